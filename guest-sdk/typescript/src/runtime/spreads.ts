// The functions that build/spreads.mjs and build/rests.mjs call in the place of object literals and patterns.

import { native } from "../native";
import { define } from "./unsupported";

const { assign, setPrototypeOf, prototype } = Object;
const { ownKeys } = Reflect;

export function installSpreads(): void {
  define(globalThis, {
    __hostdCopy: native.spread.bind((value) => ({ ...value })),
    /** A copy of a plain object, or `undefined`. */
    __hostdPlain: native.spread.bind(() => undefined),
    __hostdDefine: native.define.bind(undefined),
    /** Without a prototype, the target inherits no setter such as `__proto__`, so `assign` defines properties as a spread does. */
    __hostdMerge: (target: object, source: unknown): object =>
      source ? setPrototypeOf(assign(setPrototypeOf(target, null), source), prototype) : target,
    /** A literal converts a computed key before it computes the value. */
    __hostdKey: (key: PropertyKey) => (typeof key === "string" || typeof key === "number" ? key : ownKeys({ [key]: 0 })[0]),
  });
}
