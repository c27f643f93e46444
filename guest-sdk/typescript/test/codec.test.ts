import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import Big from "big.js";

import { packKey, packState, unpackKey, unpackState } from "../src/codec/packed";
import { Reader, Unreadable } from "../src/codec/reader";
import { decodeValue, encodeValue } from "../src/codec/value";
import { type Type, t } from "../src/types";
import { edgeChecks } from "./edges";
import { MISFITS, checks, hex, unhex } from "./vectors";

test("values and rows are encoded as in the vectors", () => {
  const all = [...checks(Big)];
  assert.ok(all.length > 100);
  for (const [name, actual, expected] of all) assert.equal(actual, expected, name);
});

test("values at the edges of their types have the digests that the glue must have too", () => {
  for (const [name, actual, expected] of edgeChecks()) assert.equal(actual, expected, name);
});

test("a value that does not fit is an error that names its place and not the value", () => {
  for (const [{ shape }, value, message] of MISFITS) {
    assert.throws(
      () => encodeValue(shape, value),
      (error: Error) => error.message.includes(message) && !error.message.includes("secret"),
      message,
    );
  }
});

test("fields are read in any order, and unknown ones are skipped", () => {
  const stored = encodeValue(t.record({ c: t.text, b: t.u8, a: t.bool }).shape, { a: true, b: 2, c: "dropped" });
  assert.deepEqual(decodeValue(t.record({ a: t.bool, b: t.u64, d: t.text.optional() }).shape, stored), {
    a: true,
    b: 2n,
  });
  assert.throws(() => decodeValue(t.record({ d: t.text }).shape, stored), Unreadable);
});

test("bytes of another type are unreadable", () => {
  const cases: [Type, string][] = [
    [t.u8, "0001"],
    [t.u64, "ff"],
    [t.bool, "02"],
    [t.text, "ff"],
    [t.f64, "00"],
    [t.list(t.u8), "0501"],
  ];
  for (const [{ shape }, bytes] of cases) assert.throws(() => decodeValue(shape, unhex(bytes)), Unreadable, bytes);
});

test("keys and states of jobs are packed as by the Rust SDK", () => {
  const key = t.tuple(t.text, t.i16, t.u64, t.bool).shape;
  const packedKey = packKey(key, ["a\0", -2, 1n, true]);
  assert.equal(hex(packedKey), "6100ff0000" + "7ffe" + "0000000000000001" + "01");
  assert.deepEqual(unpackKey(key, new Reader(packedKey)), ["a\0", -2, 1n, true]);

  const states: [Type, unknown, string][] = [
    [t.text, "ab", "6162"],
    [t.decimal(Big, 2), Big("-0.02"), "fe" + "ff".repeat(15)],
    [t.uuid, "00112233-4455-6677-8899-aabbccddeeff", "00112233445566778899aabbccddeeff"],
    [t.u64, 2n, "0200000000000000"],
    [t.tuple(t.text, t.i16.optional(), t.list(t.f32)), ["a", -2, [1.5]], "0161" + "01feff" + "010000c03f"],
    [t.record({ id: t.u64 }), { id: 42n }, "05e06a38012a"],
  ];
  for (const [{ shape }, value, expected] of states) {
    assert.equal(hex(packState(shape, value)), expected);
    assert.deepEqual(unpackState(shape, unhex(expected)), value);
  }
});

test("a map is stored in the order of its keys", () => {
  const cases: [Type, unknown[]][] = [
    [t.i64.optional(), [undefined, -256n, -1n, 0n, 255n, 256n]],
    [t.f64, [-Infinity, -2, -1, 0, 0.5, Infinity, NaN]],
    [t.text, ["", "a", "a\0", "b", "\uffff", "😀"]],
    [t.enum("Status", ["paid", "open", "due"]), ["due", "open", "paid"]],
    [t.bool, [false, true]],
    [t.enum("Size", ["s", "m", "l"], { ordered: true }), ["s", "m", "l"]],
    [t.decimal(Big, 1), ["-1", "9.5", "10"].map((text) => Big(text))],
  ];
  for (const [key, keys] of cases) {
    const { shape } = t.map(key, t.u8);
    const stored = encodeValue(shape, new Map(keys.toReversed().map((key) => [key, 0])));
    assert.deepEqual([...(decodeValue(shape, stored) as Map<unknown, number>).keys()], keys);
  }
});
