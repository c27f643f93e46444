// `structuredClone`: https://html.spec.whatwg.org/#structuredserializeinternal

import { isCalendarValue } from "../calendar";
import { isDecimal } from "../decimal";
import { define } from "../runtime/unsupported";

const ERRORS = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

function refuse(what: string): never {
  throw new DOMException(`${what} could not be cloned.`, "DataCloneError");
}

/** A copy of an object that is built in, without the values that can lead back to it. */
function shell(value: object, seen: Map<unknown, unknown>): object | undefined {
  if (value instanceof Date) return new Date(value.getTime());
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (value instanceof RegExp) return new RegExp(value.source, value.flags);
  // Timestamps, dates and decimals are immutable, and would lose their methods.
  if (isCalendarValue(value) || isDecimal(value) || value instanceof SharedArrayBuffer) return value;
  if (value instanceof ArrayBuffer) {
    if (value.detached) refuse("A detached ArrayBuffer");
    const copy = new ArrayBuffer(
      value.byteLength,
      value.resizable ? { maxByteLength: value.maxByteLength } : undefined,
    );
    new Uint8Array(copy).set(new Uint8Array(value));
    return copy;
  }
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  if (ArrayBuffer.isView(value)) {
    const length = "length" in value ? value.length : value.byteLength;
    return new (Reflect.get(globalThis, tag))(clone(value.buffer, seen), value.byteOffset, length);
  }
  if (value instanceof DOMException) return new DOMException(value.message, value.name);
  if (value instanceof Error) {
    const copy = new (ERRORS.find(({ name }) => name === value.name) ?? Error)(value.message || undefined);
    define(copy, { stack: value.stack });
    return copy;
  }
  if ([Boolean, Number, String, BigInt].some((type) => value instanceof type)) return Object(value.valueOf());
  if (/^(Weak(Map|Set)|Promise|Symbol|URL(SearchParams)?|CryptoKey|Intl\..*|.*(Iterator|Generator))$/.test(tag))
    refuse(`#<${tag}>`);
  return value instanceof WeakRef ? refuse("#<WeakRef>") : undefined;
}

function clone(value: unknown, seen: Map<unknown, unknown>): unknown {
  if (typeof value === "function" || typeof value === "symbol") refuse(String(value));
  if (typeof value !== "object" || value === null) return value;
  if (seen.has(value)) return seen.get(value);
  const isArray = Array.isArray(value);
  const special = isArray || Object.getPrototypeOf(value) === Object.prototype ? undefined : shell(value, seen);
  const copy = special ?? (isArray ? new Array(value.length) : {});
  seen.set(value, copy);
  if (!special) {
    for (const key of Object.keys(value)) {
      if (key === "__proto__")
        Object.defineProperty(copy, key, { writable: true, enumerable: true, configurable: true });
      (copy as Record<string, unknown>)[key] = clone((value as Record<string, unknown>)[key], seen);
    }
  } else if (copy instanceof Map) {
    for (const [key, item] of value as typeof copy) copy.set(clone(key, seen), clone(item, seen));
  } else if (copy instanceof Set) {
    for (const item of value as typeof copy) copy.add(clone(item, seen));
  } else if (value instanceof Error && Object.hasOwn(value, "cause")) {
    define(copy, { cause: clone(value.cause, seen) });
  }
  return copy;
}

define(globalThis, {
  structuredClone(...values: [unknown?, { transfer?: Iterable<ArrayBuffer> }?]): unknown {
    if (values.length === 0) throw new TypeError("structuredClone needs a value");
    const moved = [...(values[1]?.transfer ?? [])];
    if (!moved.every((it) => it instanceof ArrayBuffer)) throw new TypeError("only an ArrayBuffer can be transferred");
    const copy = clone(values[0], new Map());
    for (const buffer of moved) buffer.transfer(0);
    return copy;
  },
});
