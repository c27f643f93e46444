// JSON for the bodies of requests and responses. A value is kept or refused.

import { toBytes } from "./bytes";
import { pin, store } from "./codec/plan";
import { Misfit } from "./misfit";
import { native } from "./native";

/** As `JSON.parse`, but an integer that a number would round becomes a string of its digits. */
export function parse(text: string): unknown {
  const json: unknown = JSON.parse(text);
  // Searching the text costs much more fuel than looking at the values.
  if (!hasLargeNumber(json)) return json;
  const quoted = (token: string) => (isRounded(token) ? `"${token}"` : token);
  return JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, quoted));
}

function hasLargeNumber(json: unknown): boolean {
  if (typeof json === "number") return Math.abs(json) > Number.MAX_SAFE_INTEGER;
  return typeof json === "object" && json !== null && Object.values(json).some(hasLargeNumber);
}

/** A large integer stays a number only if that prints as it was written, as the floats of `JSON.stringify` do. */
function isRounded(token: string): boolean {
  return /^-?\d{16,}$/.test(token) && String(Number(token)) !== token;
}

const DATE_METHODS = ["toJSON", "toISOString", "valueOf", Symbol.toPrimitive] as const;

/** What glue/json.wat needs. */
const WORDS = store([
  pin(stringifySlowly),
  native.atom("toJSON"),
  native.atom(Symbol.toStringTag),
  ...DATE_METHODS.flatMap((name) => [native.atom(name), pin(Date.prototype[name])]),
]);
const EMPTY_ATOM = native.atom("");

function missing(json: unknown): never {
  throw new Misfit("a value that JSON has", json).within("json");
}

/** JSON in UTF-8. */
export function stringify(json: unknown): Uint8Array {
  return WORDS ? (native.stringify(WORDS, EMPTY_ATOM, json) ?? missing(json)) : stringifyInTypeScript(json);
}

/** The same without the glue. */
export const stringifyInTypeScript = (json: unknown): Uint8Array => stringifyBy(json, exactly) ?? missing(json);

function stringifyBy(json: unknown, replacer: typeof exactly): Uint8Array | undefined {
  const text = JSON.stringify(json, replacer) as string | undefined;
  return text === undefined ? undefined : toBytes(text, "body");
}

/** For a value whose `toJSON` must not run, because that of `original` has made it, or it has none. */
function stringifySlowly(value: unknown, original: unknown): Uint8Array | undefined {
  let isFirst = true;
  return stringifyBy(null, function (key, item) {
    if (!isFirst) return exactly.call(this, key, item);
    isFirst = false;
    return exactly.call({ original }, "original", value);
  });
}

function exactly(this: Record<string, unknown>, key: string, value: unknown): unknown {
  if (typeof value === "number" ? !Number.isFinite(value) : value === null && this[key] instanceof Date)
    throw new RangeError("JSON has no NaN, Infinity or invalid Date; send null or a string");
  if (typeof value === "bigint") return (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(String(value));
  // `JSON.stringify` would silently make `{}` of the first two, and an object with indexes of the third.
  if (typeof value === "object" && (value instanceof Map || value instanceof Set || value instanceof Uint8Array))
    throw new TypeError("JSON has no Map, Set or Uint8Array; convert it to an object, an array or a string");
  return value;
}
