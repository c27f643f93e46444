// A cursor is `c`, then a place in a query and its checksum in base64url, as in the Rust SDK.

import { concat, hash, littleEndian } from "../bytes";
import { native } from "../native";

/** What a cursor must be, for an error. */
export const CURSOR = "a cursor: the `next` of a page";

/** The engine has these functions of ES2026. */
interface Base64 {
  toBase64(options: object): string;
  fromBase64(text: string, options: object): Uint8Array;
}

const FORMAT = { alphabet: "base64url", omitPadding: true };

const checksum = (place: Uint8Array) => littleEndian(BigInt(hash(place)), 4);

export function encodeCursor(place: Uint8Array): string {
  return `c${(concat(place, checksum(place)) as unknown as Base64).toBase64(FORMAT)}`;
}

export function decodeCursor(text: string): Uint8Array | undefined {
  if (!/^c[\w-]+$/.test(text) || text.length % 4 === 2) return undefined;
  const bytes = (Uint8Array as unknown as Base64).fromBase64(text.slice(1), FORMAT);
  const place = bytes.subarray(0, -4);
  return native.compare(bytes.subarray(-4), checksum(place)) === 0 ? place : undefined;
}
