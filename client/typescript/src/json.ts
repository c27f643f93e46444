/** JSON with exact 64-bit integers and with bytes. */

import { failure } from "./errors.js";
import type { Argument, Json, Reply } from "./types.js";

/** A node closes the connection if a message is nested 128 deep. This also ends cycles. */
const DEPTH_MAX = 100;

const LONE_SURROGATE = /\p{Surrogate}/u;
const LONG_NUMBER = /[:,[]\s*-?\d{16}/;
const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Encodes a value. It refuses what `JSON.stringify` would change silently, or a node could not parse. */
export function encode(value: unknown, depth = 0): string {
  switch (typeof value) {
    case "string":
      if (LONE_SURROGATE.test(value))
        throw invalid("a string has half of a surrogate pair; pass a Uint8Array for bytes");
      return JSON.stringify(value);
    case "number":
      if (!Number.isFinite(value)) return `"${value}"`;
      // `String` rounds large integers to the shortest digits that identify them.
      return Math.abs(value) > Number.MAX_SAFE_INTEGER && Math.abs(value) < 2 ** 64 ? `${BigInt(value)}` : `${value}`;
    case "bigint":
      return value >= -(2n ** 63n) && value < 2n ** 64n ? `${value}` : `"${value}"`;
    case "boolean":
      return `${value}`;
    case "object":
      if (depth > DEPTH_MAX) throw invalid(`the arguments are nested more than ${DEPTH_MAX} deep`);
      return value === null ? "null" : encodeObject(value, depth + 1);
    default:
      throw invalid(`a value of the type ${typeof value} cannot be sent`);
  }
}

function encodeObject(value: object, depth: number): string {
  if (value instanceof Uint8Array) return `{"base64":"${toBase64(value)}"}`;
  if (Array.isArray(value)) return `[${Array.from(value, (item) => encode(item, depth)).join(",")}]`;
  const kind = Object.prototype.toString.call(value);
  if (kind !== "[object Object]") throw invalid(`${kind} cannot be sent; convert it to JSON first`);
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return `{${members.map(([name, member]) => `${encode(name)}:${encode(member, depth)}`).join(",")}}`;
}

/** Encodes positional arguments. */
export function encodeArguments(args: readonly Argument[]): string {
  if (!Array.isArray(args)) throw invalid('give the arguments as an array, as in call("get", ["key"])');
  const encoded = Array.from(args, (argument: unknown, index) => {
    if (argument === undefined || (typeof argument === "object" && !(argument instanceof Uint8Array))) {
      throw invalid(`argument ${index + 1} must be a string, number, bigint, boolean or Uint8Array`);
    }
    return encode(argument);
  });
  return `[${encoded.join(",")}]`;
}

function invalid(message: string): Error {
  return failure("invalid_argument", message);
}

/** Parses an array or object. Integers that a `number` would round become `bigint`. */
export function decode(text: string): unknown {
  if (!LONG_NUMBER.test(text)) return JSON.parse(text);
  // A reviver cannot see the source in every browser, so long integers pass the parser as strings with a unique mark.
  let mark: string;
  do mark = `bigint${Math.random()}:`;
  while (text.includes(mark));
  const revive = (_: string, value: unknown) =>
    typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value;
  return JSON.parse(quoteLongIntegers(text, mark), revive);
}

function quoteLongIntegers(text: string, mark: string): string {
  // A pattern for whole strings would overflow the stack on long ones.
  const tokens = /\\.|"|-?\d[\d.eE+-]*/g;
  let inString = false;
  return text.replace(tokens, (token) => {
    if (token === '"') inString = !inString;
    const isLong = !inString && /^-?\d{16,20}$/.test(token) && !Number.isSafeInteger(Number(token));
    return isLong ? `"${mark}${token}"` : token;
  });
}

/** Replaces each `{"base64": …}` in an untyped reply by its bytes. */
export function decodeReply(value: Json): Reply {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(decodeReply);
  const bytes = decodeBytes(value);
  if (bytes instanceof Uint8Array) return bytes;
  const map: Record<string, Reply> = value;
  for (const [name, member] of Object.entries(value)) map[name] = decodeReply(member);
  return map;
}

/** The bytes of `{"base64": …}`. Any other value is returned as it is. */
export function decodeBytes(value: Json): Json | Uint8Array {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  const text = value.base64;
  if (typeof text !== "string" || Object.keys(value).length !== 1 || text.length % 4 !== 0 || !BASE64.test(text)) {
    return value;
  }
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  try {
    UTF8.decode(bytes);
    // A node sends UTF-8 as a string, so this is a map whose only key is "base64".
    return value;
  } catch {
    return bytes;
  }
}

export function toBase64(bytes: Uint8Array): string {
  const step = 8192;
  let binary = "";
  for (let start = 0; start < bytes.length; start += step) {
    binary += String.fromCharCode(...bytes.subarray(start, start + step));
  }
  return btoa(binary);
}
