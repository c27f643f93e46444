// Encodes and decodes values at the edges of each type. Node.js runs the codec in TypeScript, and the engine runs the glue's
// where it can, so both must get the same digest.

import { concat, hash } from "../src/bytes";
import { CalendarDate, Timestamp } from "../src/calendar";
import { packKey, packState, unpackState } from "../src/codec/packed";
import { decodeValue, encodeValue } from "../src/codec/value";
import { Misfit } from "../src/misfit";
import { type Type, t } from "../src/types";
import { show } from "./vectors";

const BIGINTS = [0, 7, 8, 15, 16, 24, 31, 32, 40, 55, 56, 63, 64].flatMap((bits) => {
  const power = 1n << BigInt(bits);
  return [power - 1n, power, -power, -power - 1n];
});
const NUMBERS = [...BIGINTS.map(Number), -0, 0.5, NaN, Infinity, -Infinity, 5e-324];
const TEXTS = ["", "\0", "a\0b", "é", "\ufeff", "\ud7ff", "\ud800", "a\udc00", "😀", "\udc00\ud800"];
// The glue copies 8 characters at a time.
const WORDS = [6, 7, 8, 15].flatMap((length) => ["a", "é"].map((last) => "b".repeat(length) + last));
const LONG = [126, 127, 128, 16_383, 16_384].map((length) => "é".repeat(length >> 1) + "a".repeat(length & 1));

/** A view whose length follows its buffer. */
function resized(from: number, to: number): Uint8Array {
  const buffer = new ArrayBuffer(from, { maxByteLength: 8 });
  const bytes = new Uint8Array(buffer);
  buffer.resize(to);
  return bytes.fill(7);
}

const BYTES = [[], [0], [0, 255], [255, 0, 1]].map((bytes) => Uint8Array.from([9, ...bytes]).subarray(1));

const INSTANTS = [...BIGINTS, -62_135_596_800n * 10n ** 9n, 253_402_300_800n * 10n ** 9n - 1n].map((nanos) => new Timestamp(nanos));
const KEYS = [["b", "a", "é"], ["\uffff", "😀", "a"], [2, 10, -1], [2n, 10n, -1n], [true, false], [0.5, -0.5, -1], ["a", 1]];
const MAPS = KEYS.map((keys) => new Map<unknown, unknown>(keys.map((key, index) => [key, index])));
const SPARSE = t.record({ a: t.u8.optional(), b: t.u8.nullable().optional(), c: t.u8.optional(), d: t.u8.nullable() });
const NAMES = Array.from({ length: 40 }, (_, index) => `f${index}`);
const WIDE = t.record(Object.fromEntries(NAMES.map((name) => [name, t.u8.optional()])));
const WIDE_VALUES = [[0, 40], [0, 32], [0, 35], [1, 33], [8, 40], [39, 40]].map(([from, to]) =>
  Object.fromEntries(NAMES.slice(from, to).map((name, index) => [name, index])),
);

const EDGES: Record<string, [Type[], unknown[]]> = {
  small: [[t.u8, t.i8, t.u16, t.i16, t.u32, t.i32], NUMBERS],
  big: [[t.u64, t.i64], BIGINTS],
  float: [[t.f64, t.f32], NUMBERS],
  text: [[t.text], [...TEXTS, ...WORDS, ...LONG, "ab".repeat(2000).slice(1)]],
  bytes: [
    [t.bytes, t.fixedBytes(2)],
    [...BYTES, resized(4, 2), resized(2, 4)],
  ],
  other: [
    [t.bool, t.enum("Edge", ["", "0", "a"]), t.text.optional()],
    [true, false, "", "0", "a", 0, null, undefined],
  ],
  calendar: [
    [t.timestamp, t.date],
    [...INSTANTS, ...[-719_162, -1, 0, 2_932_896].map((days) => new CalendarDate(days))],
  ],
  maps: [[t.text, t.i8, t.i64, t.bool, t.f32, t.enum("Key", ["é", "b", "a"])].map((key: Type) => t.map(key, t.u8)), MAPS],
  compound: [
    [t.tuple(), t.tuple(t.u8, t.text), t.union("Edge", { none: null, unit: t.unit, some: t.u8.optional() }), SPARSE],
    [[], [1], [1, "a"], [1, "a", 2], ...["none", "unit", "some", "other"].map((tag) => ({ tag, value: 1 })), { tag: "some" }],
  ],
  sparse: [[SPARSE], [{ d: null }, { a: 1, d: 4 }, { b: null, d: 4 }, { a: null, c: 3, d: 4 }, { b: 2, c: 3, d: null }, { a: 1 }]],
  wide: [[WIDE], WIDE_VALUES],
};

function* results(type: Type, value: unknown): Generator<Uint8Array | string> {
  const { shape } = t.record({ one: type, list: t.list(type), last: type.optional() });
  const bytes = encodeValue(shape, { one: value, list: [value], last: value });
  yield bytes;
  yield show(decodeValue(shape, bytes)).slice(0, type === WIDE ? undefined : 200);
  yield show(unpackState(type.shape, packState(type.shape, value))).slice(0, 200);
  if (type.shape.kind === "integer") yield packKey(type.shape, value);
}

function digest(group: string): number {
  const [types = [], values = []] = EDGES[group] ?? [];
  const parts: (Uint8Array | string)[] = [];
  for (const type of types) {
    for (const value of values) {
      try {
        parts.push(...results(type, value));
      } catch (error) {
        if (!(error instanceof Misfit)) throw error;
        parts.push("misfit");
      }
    }
  }
  return hash(concat(...parts.map((part) => (typeof part === "string" ? new TextEncoder().encode(part) : part))));
}

/** As the codec in TypeScript computes them. */
const DIGESTS: Record<string, number> = {
  small: 2119485362,
  big: 2477189381,
  float: 815425373,
  text: 2147781293,
  bytes: 2045488538,
  other: 1133647940,
  calendar: 1025402359,
  maps: 2801079586,
  compound: 3576389580,
  sparse: 3177098997,
  wide: 3908820694,
};

/** For each group of types: its name, its digest, and the expected one. */
export function edgeChecks(groups = Object.keys(DIGESTS)): [name: string, actual: string, expected: string][] {
  return groups.map((group) => [`edges ${group}`, String(digest(group)), String(DIGESTS[group])]);
}
