import assert from "node:assert/strict";
import { test } from "node:test";

import { date, duration, formatTime, parseTime, time, timestamp } from "../dist/typed.js";

const TEXT = "2040-06-01T09:00:00.000003316Z";
const invalid = { code: "invalid_argument" };

test("a time goes back with every digit", () => {
  const early = ["0001-01-01T00:00:00.000Z", "0099-01-01T00:00:00.000100Z", "1969-12-31T23:59:59.999999999Z"];
  for (const text of [...early, TEXT, "9999-12-31T23:59:59.999999999Z"]) {
    for (const codec of [time, timestamp]) assert.equal(codec.encode(codec.decode(text)), text);
    assert.equal(JSON.stringify(timestamp.decode(text)), `"${text}"`);
  }
  assert.equal(formatTime(parseTime("2040-06-01T11:00:00.0000033160+02:00")), TEXT);
});

test("other code sees an ordinary Date", () => {
  const cut = new Date("2040-06-01T09:00:00Z");
  assert.deepEqual(time.decode(TEXT), cut);
  assert.equal(JSON.stringify(time.decode(TEXT)), JSON.stringify(cut));
});

test("a Date that is set to another time has no hidden digits", () => {
  const changed = parseTime(TEXT);
  changed.setUTCHours(0, 0, 0, 0);
  for (const text of [formatTime(changed), changed.toJSON()]) assert.equal(text, "2040-06-01T00:00:00.000Z");
});

test("what is no exact time or day is refused", () => {
  for (const rest of ["", "T09:00:00", "T23:59:60Z", "T24:00:00Z", "T09:00:00.0000000001Z", "T00:00:00+01:00"]) {
    assert.throws(() => parseTime(`0001-01-01${rest}`), invalid);
  }
  for (const value of [new Date(NaN), new Date(3e14), new Date("0000-12-31"), TEXT, 0, undefined]) {
    assert.throws(() => timestamp.encode(value), invalid);
  }
  assert.equal(date.encode(date.decode("0004-02-29")), "0004-02-29");
  assert.throws(() => date.encode(new Date()), invalid);
  for (const text of ["2040-02-30", TEXT]) assert.throws(() => date.decode(text), { code: "mismatch" });
});

test("a duration goes back as it came, or is refused", () => {
  for (const text of ["0s1ns", "8589934s591999999ns", "18446744073s709000000ns"]) {
    assert.equal(duration.encode(duration.decode(text)), text);
  }
  for (const text of ["8760h1ns", "8760h999us999ns", "18446744073s709551615ns"]) {
    const read = duration.decode(text);
    assert.throws(() => duration.encode(read), invalid);
  }
});
