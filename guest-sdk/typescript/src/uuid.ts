// UUIDs are strings in JavaScript, and are stored as 16 bytes.

import { toHex } from "./bytes";
import { Misfit } from "./misfit";
import type { ConvertedShape } from "./shape";

const PATTERN = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/;
const SYNTAX = "a UUID such as 123e4567-e89b-12d3-a456-426614174000";

function parse(text: string): string | undefined {
  const lowercase = text.toLowerCase();
  return PATTERN.test(lowercase) ? lowercase : undefined;
}

function show(value: unknown): string {
  const text = typeof value === "string" && parse(value);
  if (!text) throw new Misfit(`a string with ${SYNTAX}`, value);
  return text;
}

export const UUID: ConvertedShape = {
  kind: "converted",
  name: "uuid",
  stored: { kind: "bytes", length: 16 },
  syntax: SYNTAX,
  toStored: (value) => Uint8Array.from(show(value).match(/\w\w/g)!, (byte) => parseInt(byte, 16)),
  fromStored: (bytes) => toHex(bytes as Uint8Array).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"),
  parse,
  show,
};
