// The value encoding of docs/reference/schema.md. The glue does the same faster, and leaves unusual and wrong values to this file.

import { EMPTY, type Part, fromLittleEndian, littleEndian, utf8 } from "../bytes";
import { within } from "../misfit";
import { native } from "../native";
import * as shapes from "../shape";
import type { RecordShape, Shape } from "../shape";
import { sorted } from "./order";
import { planOf } from "./plan";
import { Reader, Unreadable, encodeLength, readText, readable } from "./reader";

/** Throws a `Misfit` if the value does not fit. */
export function encodeValue(shape: Shape, value: unknown): Uint8Array {
  const plan = planOf(shape);
  return (plan && native.encode(plan, value)) || encode(shape, value);
}

/** Throws `Unreadable` if the bytes do not fit. */
export function decodeValue(shape: Shape, bytes: Uint8Array): unknown {
  const plan = planOf(shape);
  const value = plan ? native.decode(plan, bytes) : null;
  return value === null ? decode(shape, bytes) : value;
}

/** Parts that are joined at the end. */
export class Writer {
  private readonly parts: Part[] = [];

  add(bytes: Part): this {
    this.parts.push(bytes);
    return this;
  }

  /** Adds a value after its length. `step` leads to it from the value that contains it. */
  part(shape: Shape, value: unknown, step: string, isSecret?: boolean): this {
    try {
      const bytes = encodeValue(shape, value);
      return this.add(encodeLength(bytes.length)).add(bytes);
    } catch (error) {
      throw within(error, step, isSecret);
    }
  }

  tag(tag: number): this {
    return this.add([tag & 0xff, (tag >> 8) & 0xff, tag >> 16]);
  }

  finish(): Uint8Array {
    return native.join(this.parts);
  }
}

function encode(shape: Shape, value: unknown): Uint8Array {
  const out = new Writer();
  switch (shape.kind) {
    case "unit":
      return EMPTY;
    case "bool":
      return Uint8Array.of(Number(shapes.checkBool(value)));
    case "integer": {
      const integer = shapes.checkInteger(shape, value);
      let length = 0;
      while (BigInt.asIntN(8 * length, integer) !== integer) length++;
      return littleEndian(integer, length);
    }
    case "float":
      return new Uint8Array(Float64Array.of(shapes.checkFloat(shape.name, value)).buffer);
    case "text":
      return utf8(value);
    case "bytes":
      return shapes.checkBytes(shape.length, value);
    case "option":
      return shapes.isAbsent(value) ? EMPTY : out.add([1]).add(encodeValue(shape.item, value)).finish();
    case "nullable":
      return value === null ? EMPTY : out.add([1]).add(encodeValue(shape.item, value)).finish();
    case "list":
      for (const [index, item] of shapes.checkArray(undefined, value).entries())
        out.part(shape.item, item, `[${index}]`);
      return out.finish();
    case "tuple": {
      const items = shapes.checkArray(shape.items.length, value);
      shape.items.forEach((item, index) => out.part(item, items[index], `[${index}]`));
      return out.finish();
    }
    case "map":
      for (const [key, item] of sorted(shape.key, shapes.checkMap(value))) {
        out.part(shape.key, key, ".keys()").part(shape.value, item, ".values()");
      }
      return out.finish();
    case "record": {
      const record = shapes.checkObject(value);
      for (const { name, tag, shape: field, secret } of shape.fields) {
        const item = record[name];
        if (field.kind !== "option") out.tag(tag).part(field, item, `.${name}`, secret);
        else if (!shapes.isLeftOut(field, item)) out.tag(tag).part(field.item, item, `.${name}`, secret);
      }
      return out.finish();
    }
    case "enum":
    case "union": {
      const variant = shapes.checkVariant(shape, value);
      out.tag(variant.tag);
      try {
        if (variant.shape) out.add(encodeValue(variant.shape, shapes.checkObject(value).value));
      } catch (error) {
        throw within(error, ".value");
      }
      return out.finish();
    }
    case "lazy":
      return encodeValue(shape.get(), value);
    case "converted":
      return encodeValue(shape.stored, shape.toStored(value));
  }
}

const readTag = (input: Reader) => input.byte() | (input.byte() << 8) | (input.byte() << 16);

function decode(shape: Shape, bytes: Uint8Array): unknown {
  const input = new Reader(bytes);
  switch (shape.kind) {
    case "unit":
      return input.end(undefined);
    case "bool":
      return input.end(readable([false, true][input.byte()]));
    case "integer":
      return readable(bytes.length > 16 ? undefined : shapes.fromInteger(shape, fromLittleEndian(bytes, true)));
    case "float":
      return input.end(new Float64Array(input.take(8).slice().buffer)[0]);
    case "text":
      return readText(bytes);
    case "bytes":
      return input.end(input.take(shape.length ?? bytes.length).slice());
    case "option":
    case "nullable":
      if (input.isDone) return shape.kind === "option" ? undefined : null;
      if (input.byte() !== 1) throw new Unreadable();
      return decodeValue(shape.item, input.rest());
    case "list": {
      const items = [];
      while (!input.isDone) items.push(decodeValue(shape.item, input.part()));
      return items;
    }
    case "tuple":
      return input.end(shape.items.map((item) => decodeValue(item, input.part())));
    case "map": {
      const map = new Map<unknown, unknown>();
      while (!input.isDone) map.set(decodeValue(shape.key, input.part()), decodeValue(shape.value, input.part()));
      return map;
    }
    case "record":
      return decodeRecord(shape, input);
    case "enum":
    case "union": {
      const tag = readTag(input);
      const variant = readable(shape.variants.find((variant) => variant.tag === tag));
      if (variant.shape) return { tag: variant.name, value: decodeValue(variant.shape, input.rest()) };
      return input.end(shape.kind === "enum" ? variant.name : { tag: variant.name });
    }
    case "lazy":
      return decodeValue(shape.get(), bytes);
    case "converted":
      return shape.fromStored(decodeValue(shape.stored, bytes));
  }
}

function decodeRecord(shape: RecordShape, input: Reader): object {
  const parts = new Map<number, Uint8Array>();
  while (!input.isDone) parts.set(readTag(input), input.part());
  const record: Record<string, unknown> = {};
  for (const { name, tag, shape: field, byDefault } of shape.fields) {
    const part = parts.get(tag) ?? byDefault;
    if (field.kind !== "option") record[name] = decodeValue(field, readable(part));
    else if (part) record[name] = decodeValue(field.item, part);
  }
  return record;
}
