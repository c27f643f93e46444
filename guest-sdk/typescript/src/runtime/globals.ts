// The globals that every plugin has. build/globals.mjs adds the others on demand, and globals.d.ts has the types of all.

import { crypto } from "../crypto/web";
import { TextDecoder, TextEncoder } from "../globals/text";
import { native } from "../native";
import { installReflection } from "./reflection";
import { installSpreads } from "./spreads";
import { MENTION, define, defineClasses, defineUnsupported, defineUnsupportedValues, refuse } from "./unsupported";

// The collector runs at times that depend on earlier commands. With these two classes, no code can see when.
class WeakRef<T> {
  constructor(private readonly target: T) {}

  deref(): T {
    return this.target;
  }
}

class FinalizationRegistry {
  register(): void {}

  unregister(): boolean {
    return false;
  }
}

function refused(name: string, reason: string): () => never {
  return () => refuse(new Error(`a plugin has no ${name}: ${reason}`), false);
}

/** The engine makes a built-in function when it is first used, which would be in each call. */
function makeBuiltIns(): void {
  const iterators = [[].values(), new Map().values(), new Set().values(), ""[Symbol.iterator](), "".matchAll(/a/g)];
  const found = new Set<object>([globalThis, ...iterators, (function* () {})()]);
  for (const object of found) {
    const values = Reflect.ownKeys(object).map((key) => Object.getOwnPropertyDescriptor(object, key)?.value);
    for (const value of [Object.getPrototypeOf(object), ...values]) if (Object(value) === value) found.add(value);
  }
}

type KeyOf<Key> = (item: unknown, index: number) => Key;

/** The engine's own leave the iterator open after an exception, pass a `this`, and convert a key to a string twice. */
function replaceGroupBy(): void {
  const check = (keyOf: unknown): void => {
    if (typeof keyOf !== "function") throw new TypeError("not a function");
  };
  define(Object, {
    groupBy(items: Iterable<unknown>, keyOf: KeyOf<PropertyKey>) {
      check(keyOf);
      const groups: Record<PropertyKey, unknown[]> = Object.create(null);
      let index = 0;
      for (const item of items) (groups[keyOf(item, index++)] ??= []).push(item);
      return groups;
    },
  });
  define(Map, {
    groupBy(items: Iterable<unknown>, keyOf: KeyOf<unknown>) {
      check(keyOf);
      const groups = new Map<unknown, unknown[]>();
      let index = 0;
      for (const item of items) {
        const key = keyOf(item, index++);
        if (!groups.get(key)?.push(item)) groups.set(key, [item]);
      }
      return groups;
    },
  });
}

export function installGlobals(): void {
  makeBuiltIns();
  replaceGroupBy();
  // The engine's own generator would start from the same seed in each call.
  Math.random = native.randomFloat;
  // The author's line must be in the trace, below the SDK's calls.
  Object.assign(Error, { stackTraceLimit: 32 });
  Object.assign(globalThis, { crypto });
  defineClasses(globalThis, { TextEncoder, TextDecoder, WeakRef, FinalizationRegistry });
  for (const name of ["setTimeout", "setInterval", "setImmediate"]) {
    Object.assign(globalThis, { [name]: refused(name, "a command runs to its end at once; use ctx.timer or a job") });
  }
  Object.assign(globalThis, {
    fetch: refused("fetch", "every node must compute the same; send the request through the outbox, with ctx.endpoint"),
  });
  // build/globals.mjs puts calls of this in the place of missing globals.
  define(globalThis, { __missing: (text: string, isFatal: boolean) => refuse(new ReferenceError(text), isFatal) });
  // build/lines.mjs puts a call of this before each loop.
  define(globalThis, { __loop: Boolean });
  installSpreads();
  installReflection();
  // The SDK's own patterns and those of earlier commands would overwrite the last match.
  const lastMatch = "$1 $2 $3 $4 $5 $6 $7 $8 $9 input $_ lastMatch $& lastParen $+ leftContext $` rightContext $'";
  defineUnsupportedValues(RegExp, "RegExp", lastMatch.split(" "), "use the result of `exec` or `match`");
  // The engine has these methods, but ignores the locale.
  defineUnsupported(String.prototype, "String", ["localeCompare", "toLocaleLowerCase", "toLocaleUpperCase"], MENTION);
  defineUnsupported(Date.prototype, "Date", ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"], MENTION);
  for (const { prototype, name } of [Number, BigInt]) defineUnsupported(prototype, name, ["toLocaleString"], MENTION);
}
