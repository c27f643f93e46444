// Checks the codecs against host/core/schema/vectors.json. It runs in Node.js, and in the engine.

import vectors from "../../../host/core/schema/vectors.json";
import { CalendarDate, Timestamp } from "../src/calendar";
import { decodeValue, encodeValue } from "../src/codec/value";
import type { DecimalClass } from "../src/decimal";
import { parseText } from "../src/parse";
import type { Shape } from "../src/shape";
import { duration } from "../src/time";
import { type Type, t } from "../src/types";

type Named = { name: string; type?: unknown; default?: string; rank?: number };

/** The caller's copy of big.js: a fixture has packages of its own. */
let Big: DecimalClass;

function fieldOf({ name, type, default: given }: Named): [string, Type] {
  const field = typeOf(type);
  return [name, given === undefined ? field : field.default(decodeValue(field.shape, unhex(given)))];
}

function typeOf(json: unknown): Type {
  if (typeof json === "string") return t[json as "text"];
  const [kind, inner] = Object.entries(json as object)[0] as [string, unknown];
  const members = (Array.isArray(inner) ? inner : []) as Named[];
  switch (kind) {
    case "decimal":
      return t.decimal(Big, inner as number);
    case "fixed_bytes":
      return t.fixedBytes(inner as number);
    case "option":
      return typeOf(inner).optional();
    case "list":
      return t.list(typeOf(inner));
    case "tuple":
      return t.tuple(...members.map(typeOf));
    case "map":
      return t.map(typeOf(members[0]), typeOf(members[1]));
    case "record":
      return t.record(Object.fromEntries(members.map(fieldOf)));
    case "enum":
      return members.some(({ type }) => type)
        ? t.union("Union", Object.fromEntries(members.map(({ name, type }) => [name, type ? typeOf(type) : null])))
        : t.enum(
            "Enum",
            members.map(({ name }) => name),
            { ordered: members[0]?.rank === 0 },
          );
    default: {
      const resolve = () => typeOf(vectors.types[inner as "Tree"]);
      return inner === "Tree" ? t.lazy(resolve) : resolve();
    }
  }
}

/** Converts typed JSON. */
function valueOf(shape: Shape, json: unknown): unknown {
  if (json === null) return undefined;
  const text = String(json);
  const items = json as unknown[];
  const object = json as Record<string, unknown>;
  switch (shape.kind) {
    case "integer":
      if (shape.wrapper) return shape.wrapper.parse(text);
      if (shape.name === "duration") return duration(text);
      if (shape.name !== "time") return shape.bytes === 8 ? BigInt(text) : Number(text);
      return BigInt(Date.parse(`${text.slice(0, 19)}Z`)) * 1_000_000n + BigInt(text.slice(20, -1).padEnd(9, "0"));
    case "converted":
      return shape.parse(text);
    case "float":
      return Number(json);
    case "bytes":
      return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
    case "option":
      return valueOf(shape.item, json);
    case "list":
      return items.map((item) => valueOf(shape.item, item));
    case "tuple":
      return shape.items.map((item, index) => valueOf(item, items[index]));
    case "map": {
      const pairs = Array.isArray(json) ? (json as unknown[][]) : Object.entries(object);
      return new Map(pairs.map(([key, value]) => [valueOf(shape.key, key), valueOf(shape.value, value)]));
    }
    case "record": {
      const present = shape.fields.filter(({ name }) => object[name] !== null);
      return Object.fromEntries(present.map(({ name, shape }) => [name, valueOf(shape, object[name])]));
    }
    case "union": {
      const variant = shape.variants.find(({ name }) => typeof json === "object" && name in object);
      return variant?.shape
        ? { tag: variant.name, value: valueOf(variant.shape, object[variant.name]) }
        : { tag: json };
    }
    case "lazy":
      return valueOf(shape.get(), json);
    default:
      return json;
  }
}

export const hex = (bytes: Uint8Array) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
export const unhex = (text: string) => Uint8Array.from(text.match(/../g) ?? [], (byte) => parseInt(byte, 16));

/** Text that is equal for equal values. */
export function show(value: unknown): string {
  const replace = (_: string, item: unknown) =>
    item instanceof Map
      ? [...item]
      : typeof item === "object"
        ? item
        : `${typeof item} ${Object.is(item, -0) ? "-0" : String(item)}`;
  return JSON.stringify(value, replace);
}

/** Text, and what it is read as unless it is refused. The `Date` of each engine accepts other mistakes. */
const DATE_TEXTS: [type: Type, text: string, read?: string][] = [
  [t.timestamp, "1965-03-04t01:00:00.5000000000+02:30", "1965-03-03T22:30:00.500Z"],
  [t.timestamp, "0099-12-31 23:00:00-23:59", "0100-01-01T22:59:00Z"],
  [t.timestamp, "2040-06-01T09:00:00"],
  [t.timestamp, "2040-06-01T24:00:00Z"],
  [t.timestamp, "2040-02-30T09:00:00Z"],
  [t.timestamp, "2016-12-31T23:59:60Z"],
  [t.timestamp, "2040-06-01T09:00:00.0000000001Z"],
  [t.timestamp, "0001-01-01T00:00:00+00:01"],
  [t.timestamp, "9999-12-31T23:59:59-00:01"],
  ...["1900-02-29", "2040-01-32", "2040-01-00", "2040-13-01", "0000-12-31", "2040-6-1"].map(
    (text): [Type, string] => [t.date, text],
  ),
];

/** For each check: what it is about, the result, and the expected result. */
export function* checks(big: DecimalClass): Generator<[name: string, actual: string, expected: string]> {
  Big = big;
  for (const { type, json, hex: expected } of vectors.values) {
    const { shape } = typeOf(type);
    const value = valueOf(shape, json);
    const name = `${JSON.stringify(type)} ${expected.slice(0, 20)}`;
    yield [`encode ${name}`, hex(encodeValue(shape, value)), expected];
    yield [`decode ${name}`, show(decodeValue(shape, unhex(expected))), show(value)];
    if (shape.kind === "converted") yield [`text of ${name}`, shape.show(value), String(json)];
    if (type === "timestamp" || type === "date") yield [`text of ${name}`, String(value), String(json)];
  }
  for (const [{ shape }, text, expected] of DATE_TEXTS) yield [text, String(parseText(shape, text)), String(expected)];
  for (const { table, row, row_key, row_value } of vectors.tables) {
    const { shape } = typeOf(table.row);
    yield [`row ${row_key}`, hex(encodeValue(shape, valueOf(shape, row))), row_value];
  }
  yield* decimalChecks();
  yield* defaultChecks();
}

const WIDE_UNITS: [units: bigint, hex: string][] = [
  [2n ** 64n, "000000000000000001"],
  [-(10n ** 27n), "00000018c37f2f60c3d1c4fc"],
  [10n ** 28n - 1n, "ffffff0f6102253e5ece4f20"],
];

/** A decimal is stored as its units, and is read as its constructor makes it. */
function* decimalChecks(): ReturnType<typeof checks> {
  const parts = (value: unknown) => String(Object.entries(value as object).slice(0, 3));
  for (const scale of [0, 2, 28]) {
    const { shape } = t.decimal(Big, scale);
    for (const units of [0n, -1n, 1000n, 100500n, 10n ** 18n - 1n, 10n ** 18n, -(2n ** 63n)]) {
      const [text, bytes] = [`${units}e-${scale}`, encodeValue(t.i64.shape, units)];
      yield [`encode ${text}`, hex(encodeValue(shape, new Big(text))), hex(bytes)];
      yield [`decode ${text}`, parts(decodeValue(shape, bytes)), parts(new Big(text))];
    }
    for (const [units, bytes] of WIDE_UNITS) {
      const text = `${units}e-${scale}`;
      yield [`encode ${text}`, hex(encodeValue(shape, new Big(text))), bytes];
      yield [`decode ${text}`, parts(decodeValue(shape, unhex(bytes))), parts(new Big(text))];
    }
  }
}

function* defaultChecks(): ReturnType<typeof checks> {
  const { shape } = t.record({ a: t.u8.default(7), b: t.u8, c: t.text.default("") });
  const cases: [stored: Type, read: object][] = [
    [t.record({ b: t.u8 }), { a: 7, b: 2, c: "" }],
    [t.record({ a: t.u8, b: t.u8, c: t.text }), { a: 0, b: 2, c: "x" }],
    [t.record({ b: t.u8, a: t.u8 }), { a: 0, b: 2, c: "" }],
    [t.record({ c: t.text, removed: t.u8.optional(), b: t.u8 }), { a: 7, b: 2, c: "x" }],
  ];
  for (const [stored, read] of cases) {
    yield ["default", show(decodeValue(shape, encodeValue(stored.shape, { ...read, removed: 1 }))), show(read)];
  }
}

/** Values that no codec may store, each with its error. */
export const MISFITS: [type: Type, value: unknown, message: string][] = [
  [t.u8, 256, "the value must be a number that is an integer from 0 to 255, but is the number 256"],
  [t.u32, -1, "from 0 to 4294967295"],
  [t.u32, 2 ** 32, "from 0 to 4294967295"],
  [t.i32, 19.99 * 100, "but is the number 1998.9999999999998"],
  [t.i32, NaN, "an integer"],
  [t.i32, 1n, "but is the bigint 1"],
  [t.i64, 1, "but is the number 1"],
  [t.i64, 2n ** 63n, "but is the bigint 9223372036854775808"],
  [t.u64, -1n, "but is the bigint -1"],
  [t.u64, -(2n ** 40n), "but is the bigint -1099511627776"],
  [t.u64, 2n ** 64n, "but is the bigint 18446744073709551616"],
  [t.u64, 2n ** 200n, "but is another bigint"],
  [t.timestamp, 0n, "must be a Timestamp, but is a bigint"],
  [t.timestamp, new Date(0), "must be a Timestamp, but is a Date"],
  [t.timestamp, { epochNanoseconds: 0n }, "must be a Timestamp"],
  [t.timestamp, undefined, "must be a Timestamp"],
  [t.date, new Timestamp(0n), "must be a CalendarDate"],
  [t.time, new Timestamp(0n), "must be a bigint"],
  [t.map(t.date, t.u8), new Map([1, 2].map((count) => [new CalendarDate(0), count])), "the same date twice"],
  [t.uuid, "123e4567-e89b-12d3-a456-42661417400g", "a UUID such as"],
  [t.uuid, "123e4567-e89b-12d3-a4560426614174000", "a UUID such as"],
  [t.uuid, "123e4567-e89b-12d3-a456-4266141740000", "a UUID such as"],
  [t.uuid, new Uint8Array(16), "a UUID such as"],
  [t.record({ a: t.u8.default(1) }), {}, "`.a` must be a number"],
  [t.f32, 1e300, "the range of f32"],
  [t.f64, "1", "but is a string"],
  [t.bool, 1, "a boolean"],
  [t.text, "a\ud800", "without lone surrogates"],
  [t.text, 1, "a string"],
  [t.bytes, new Uint16Array(1), "a Uint8Array"],
  [t.fixedBytes(2), new Uint8Array(3), "of length 2"],
  [t.enum("Status", ["open"]), "length", "one of open"],
  [t.list(t.u8), "12", "an array"],
  [t.tuple(t.u8), [1, 2], "an array of length 1"],
  [t.record({ a: t.text }), {}, "`.a` must be a string, but is undefined"],
  [t.record({ a: t.list(t.record({ b: t.u8 })) }), { a: [{ b: 1 }, { b: "secret" }] }, "`.a[1].b` must be"],
];
