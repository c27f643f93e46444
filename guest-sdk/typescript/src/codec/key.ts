// The encoding of keys of docs/schema.md: FoundationDB's tuple encoding.

import { concat, escapeAscii, fromLittleEndian, littleEndian, utf8 } from "../bytes";
import { native } from "../native";
import * as shapes from "../shape";
import type { Field, Shape } from "../shape";
import { Reader, escapeZeros } from "./reader";

const BYTES = 0x01;
const TEXT = 0x02;
const ZERO = 0x14;
/** An integer of 9 bytes has its length after the first byte, inverted if it is negative. */
const LONG = 9;
const FLOAT = 0x21;
const FALSE = 0x26;

/** Whether a type can be a field of an index. */
export function isSortable(shape: Shape): boolean {
  if (shape.kind === "option") return isSortable(shape.item);
  return ["bool", "integer", "float", "text", "bytes", "enum"].includes(shape.kind);
}

/** Encodes one field of a key. */
export function encodeKey(shape: Shape, value: unknown): Uint8Array {
  switch (shape.kind) {
    case "option":
      return shapes.isAbsent(value) ? Uint8Array.of(0) : encodeKey(shape.item, value);
    case "bool":
      return Uint8Array.of(FALSE + Number(shapes.checkBool(value)));
    case "integer": {
      const integer = shapes.checkInteger(shape, value);
      let length = 0;
      for (let rest = integer < 0n ? -integer : integer; rest > 0n; rest >>= 8n) length++;
      const [code, bits] = integer < 0n ? [ZERO - length, integer - 1n] : [ZERO + length, integer];
      const head = length === LONG ? [code, integer < 0n ? 0xff - LONG : LONG] : [code];
      return concat(head, littleEndian(bits, length).reverse());
    }
    case "float": {
      const bytes = new Uint8Array(Float64Array.of(shapes.checkFloat(shape.name, value)).buffer);
      const bits = fromLittleEndian(bytes, true);
      return concat([FLOAT], littleEndian(bits < 0n ? ~bits : bits | (1n << 63n), 8).reverse());
    }
    case "text":
      return concat([TEXT], escapeZeros(utf8(value)), [0]);
    case "enum":
      return concat([TEXT], escapeZeros(utf8(shapes.checkVariant(shape, value).name)), [0]);
    case "bytes":
      return concat([BYTES], escapeZeros(shapes.checkBytes(shape.length, value)), [0]);
    default:
      throw new TypeError(`rows cannot be sorted by a ${shape.kind}`);
  }
}

/** A primary key for a message, with `/` between its fields. The declared ones tell timestamps and dates from numbers. */
export function keyText(key: Uint8Array, declared: readonly Field[] = []): string {
  const fields: unknown[] = [];
  for (const input = new Reader(key); !input.isDone;) {
    const code = input.byte();
    if (code === BYTES) fields.push(escapeAscii(input.unescape()));
    else if (code === TEXT) fields.push(native.toText(input.unescape()));
    else if (code >= FALSE) fields.push(code > FALSE);
    else {
      const length = Math.abs(code - ZERO);
      if (length === LONG) input.byte();
      const bits = fromLittleEndian(input.take(length).toReversed(), false);
      const integer = code < ZERO ? bits + 1n - (1n << BigInt(8 * length)) : bits;
      const shape = declared[fields.length]?.shape;
      fields.push((shape?.kind === "integer" && shapes.fromInteger(shape, integer)) || integer);
    }
  }
  return fields.join("/");
}
