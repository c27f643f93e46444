// Byte strings, and text in UTF-8.

import { Misfit } from "./misfit";
import { native } from "./native";

/** Bytes, or text that stands for its UTF-8. */
export type Bytes = Uint8Array | string;

export const EMPTY: Uint8Array = new Uint8Array(0);

export function utf8(text: unknown): Uint8Array {
  if (typeof text !== "string") throw new Misfit("a string", text);
  const bytes = native.toBytes(text);
  if (!bytes) throw new Misfit("a string without lone surrogates", text);
  return bytes;
}

/** The text, or `undefined` if the bytes are not UTF-8. */
export function fromUtf8(bytes: Uint8Array): string | undefined {
  const text = native.toText(bytes);
  const again = native.toBytes(text);
  return again && native.compare(again, bytes) === 0 ? text : undefined;
}

/** `what` names the value in the error. */
export function toBytes(value: Bytes, what: string): Uint8Array {
  if (value instanceof Uint8Array) return value;
  const bytes = typeof value === "string" ? native.toBytes(value) : undefined;
  if (!bytes) throw new Misfit("a Uint8Array, or a string without lone surrogates", value).within(what);
  return bytes;
}

/** Bytes, or the numbers of a few. */
export type Part = Uint8Array | readonly number[];

export function concat(...parts: Part[]): Uint8Array {
  return native.join(parts);
}

export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  return native.compare(bytes.subarray(0, prefix.length), prefix) === 0;
}

/** The 32-bit FNV-1a hash. */
export function hash(bytes: Uint8Array): number {
  return bytes.reduce((sum, byte) => Math.imul(sum ^ byte, 0x01000193), 0x811c9dc5) >>> 0;
}

/** The low bytes of an integer in two's complement, the lowest first. */
export function littleEndian(value: bigint, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let place = 0; place < length; place++, value >>= 8n) bytes[place] = Number(value & 0xffn);
  return bytes;
}

export function fromLittleEndian(bytes: Uint8Array, signed: boolean): bigint {
  const value = bytes.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
  return signed ? BigInt.asIntN(8 * bytes.length, value) : value;
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Bytes for a message, with `\xNN` for those that are not printable ASCII. */
export function escapeAscii(bytes: Uint8Array): string {
  const escapes: Record<number, string> = { 9: "\\t", 10: "\\n", 13: "\\r", 34: '\\"', 39: "\\'", 92: "\\\\" };
  const escape = (byte: number) =>
    escapes[byte] ??
    (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, "0")}`);
  return Array.from(bytes, escape).join("");
}
