import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import Big from "big.js";

import { t } from "../src";
import { positional } from "../src/calls/untyped";
import { encodeValue } from "../src/codec/value";
import { decimalShape } from "../src/decimal";

test("text has exactly the scale's decimals, and neither an exponent nor a negative zero", () => {
  const cases: [Big, number, string][] = [
    [Big("1e-8"), 8, "0.00000001"],
    [Big("1e21"), 0, "1000000000000000000000"],
    [Big("-0.004").round(2), 2, "0.00"],
    [Big("-0.5"), 2, "-0.50"],
    [Big(0), 0, "0"],
    [Big("0.1").plus("0.2"), 28, "0.3".padEnd(30, "0")],
  ];
  for (const [value, scale, text] of cases) assert.equal(decimalShape(Big, scale).show(value), text);
  assert.equal(positional([Big("1e-8")]).at(-1), "0.00000001");
});

test("text is read only if it needs no rounding", () => {
  const shape = decimalShape(Big, 2);
  for (const text of ["1", "-1.5", "01.2500", "9".repeat(26)]) assert.deepEqual(shape.parse(text), Big(text));
  for (const text of ["", "-", ".5", "5.", "1e2", "1.001", "9".repeat(27)]) assert.equal(shape.parse(text), undefined, text);
});

test("a value that does not fit names its field and the remedy", () => {
  const { shape } = t.record({ total: t.decimal(Big, 2) });
  const cases: [unknown, RegExp][] = [
    [19.99, /`.total` must be a Big, such as Big\("19.99"\), but is a number/],
    ["19.99", /but is a string/],
    [Big(0.1 + 0.2), /`.total` must be a Big with at most 2 decimals.*round\(2,/],
    [Big("1e-999999"), /at most 2 decimals/],
    [Big("-1e26"), /at most 26 digits before the point/],
  ];
  for (const [total, message] of cases) assert.throws(() => encodeValue(shape, { total }), message);
  const twice = new Map(["1", "1.0"].map((text) => [Big(text), 0]));
  assert.throws(() => encodeValue(t.map(t.decimal(Big, 2), t.u8).shape, twice), /the same decimal twice/);
});

test("operators do not compare decimals as text", () => {
  t.decimal(Big, 2);
  assert.throws(() => Big(10) < Big(9), /use its methods/);
  assert.deepEqual([`${Big("2.25").sqrt()}`, Big("1.5").toNumber()], ["1.5", 1.5]);
});

test("a declaration needs big.js and a scale", () => {
  for (const other of [2, Number]) assert.throws(() => t.decimal(other as never, 2), /npm install big.js/);
  for (const scale of [undefined, -1, 29, 0.01]) assert.throws(() => t.decimal(Big, scale as never), /from 0 to 28/);
});
