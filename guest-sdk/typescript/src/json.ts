// JSON for the bodies of requests and responses. A value is kept or refused.

import { Misfit } from "./misfit";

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

export function stringify(json: unknown): string {
  const text = JSON.stringify(json, exactly) as string | undefined;
  if (text === undefined) throw new Misfit("a value that JSON has", json).within("json");
  return text;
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
