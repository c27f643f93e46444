// Parses one argument, or the id of a timer.

import { fromUtf8 } from "./bytes";
import { Unreadable } from "./codec/reader";
import { decodeValue } from "./codec/value";
import { type Shape, fromInteger } from "./shape";
import { CURSOR, isCursor } from "./table/cursor";
import { DURATION, parseDuration, parseTime } from "./time";

/** The value, or `undefined` if the word is none of this type. */
export function parseWord(shape: Shape, word: Uint8Array): unknown {
  if (shape.kind === "bytes") return (shape.length ?? word.length) === word.length ? word : undefined;
  if (isCompound(shape)) {
    try {
      return decodeValue(shape, word);
    } catch (error) {
      if (error instanceof Unreadable) return undefined;
      throw error;
    }
  }
  const text = fromUtf8(word);
  return text === undefined ? undefined : parseText(shape, text);
}

/** Whether callers give it as JSON, which hostd converts to the value encoding. */
export function isCompound(shape: Shape): boolean {
  if (shape.kind === "union") return shape.variants.some((variant) => variant.shape);
  return ["record", "list", "tuple", "map", "lazy"].includes(shape.kind);
}

export function parseText(shape: Shape, text: string): unknown {
  switch (shape.kind) {
    case "text":
      return shape.isCursor && !isCursor(text) ? undefined : text;
    case "bool":
      return text === "true" || text === "1" ? true : text === "false" || text === "0" ? false : undefined;
    case "integer":
      if (shape.wrapper) return shape.wrapper.parse(text);
      if (shape.name === "time") return parseTime(text);
      if (shape.name === "duration") return parseDuration(text);
      return /^(0|-?[1-9]\d{0,19})$/.test(text) ? fromInteger(shape, BigInt(text)) : undefined;
    case "float": {
      if (/^[+-]?inf(inity)?$/i.test(text)) return text.startsWith("-") ? -Infinity : Infinity;
      const number = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text) ? Number(text) : NaN;
      const rounded = shape.name === "f32" ? Math.fround(number) : number;
      return Number.isFinite(rounded) ? rounded : undefined;
    }
    case "enum":
    case "union":
      if (!shape.variants.some(({ name }) => name === text)) return undefined;
      return shape.kind === "enum" ? text : { tag: text };
    case "converted":
      return shape.parse(text);
    default:
      return undefined;
  }
}

/** What a word of this type must be, for an error. */
export function wanted(shape: Shape): string {
  if (isCompound(shape)) return "a value of its type";
  switch (shape.kind) {
    case "text":
      return shape.isCursor ? CURSOR : "text in UTF-8";
    case "bool":
      return "true or false";
    case "integer":
      if (shape.wrapper) return shape.wrapper.syntax;
      if (shape.name === "time")
        return "a time from 1970 to 2554: now, -5m, 2025-01-31T12:00:00Z, or nanoseconds since the Unix epoch";
      return shape.name === "duration" ? DURATION : "an integer in range";
    case "float":
      return shape.name === "f32" ? "a number in range" : "a number";
    case "enum":
    case "union":
      return `one of ${shape.variants.map(({ name }) => name).join(", ")}`;
    case "converted":
      return shape.syntax;
    default:
      return shape.kind === "bytes" ? `${shape.length} bytes` : "a value of its type";
  }
}
