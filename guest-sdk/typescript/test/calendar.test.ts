import { NOW, host } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { CalendarDate, Timestamp, callee, duration, t } from "../src";
import { Decoder } from "../src/calls/decoder";
import { packKey, packState, unpackKey, unpackState } from "../src/codec/packed";
import { Reader } from "../src/codec/reader";
import { context } from "../src/context";
import { parseDuration, parseTime, timeAfter } from "../src/time";
import { ARRAY, DOUBLE, INTEGER, TEXT } from "../src/tokens";
import { hex } from "./vectors";

const last = Timestamp.parse("1969-12-31T23:59:59.999999999Z");
const day = CalendarDate.of(1969, 12, 31);

test("a duration of one number and its unit is read as any other", () => {
  const texts = ["90s", "090s", " 90s", "90 s", "9e1s", "+90s", "-90s", "0x5as", "90", "9007199254740993ns", "1.5m", "600y"];
  const seconds = 90_000_000_000n;
  const expected = [seconds, seconds, seconds, seconds, ...Array<undefined>(5), 9_007_199_254_740_993n, seconds, undefined];
  assert.deepEqual(texts.map(parseDuration), expected);
});

test("timestamps and dates compare and count, also before 1970", () => {
  assert.ok(last < last.add(1n) && day.start() < day.start().add(1n) && day > day.addDays(-1));
  assert.ok(last.toCalendarDate().equals(day) && !last.equals(day.start()));
  assert.deepEqual([Timestamp.compare(last, day.start()), CalendarDate.compare(day, day.addDays(9))], [1, -1]);
  assert.deepEqual([day.year, day.month, day.day, day.dayOfWeek, day.addDays(4).dayOfWeek], [1969, 12, 31, 3, 7]);
  assert.equal([day.addMonths(1), day.addMonths(-12)].join(), "1970-01-31,1968-12-31");
  assert.equal(last.since(day.start()), duration("1d") - 1n);
  assert.deepEqual(last.truncate(duration("1ms")).toDate(), new Date(-1));
  assert.equal(JSON.stringify([Timestamp.fromDate(new Date(-1)), day]), '["1969-12-31T23:59:59.999Z","1969-12-31"]');
});

test("a timestamp is a time with the clock's correction", () => {
  assert.equal(context.timestamp().epochNanoseconds, NOW + duration("1s"));
  assert.equal(context.timeOf(context.timestamp()), NOW);
  assert.deepEqual([parseTime("0"), parseTime("1")], [0n, undefined]);
});

test("a value that does not fit is an error and not the nearest one", () => {
  const mistakes = [
    () => last.toDate(),
    () => last.add(10_000n * duration("1y")),
    () => Timestamp.fromDate(new Date(NaN)),
    () => CalendarDate.of(2041, 2, 29),
    () => CalendarDate.of(9999, 12, 31).addDays(1),
    () => day.addDays(0.5),
    () => day.addMonths(2),
    () => context.timeOf(new Date("1965-03-04")),
    () => context.timeOf(new Date("2600-01-01")),
    () => context.call("a.b", new Date("1965-03-04")),
    () => context.endpoint("a").post("/", { json: { amount: NaN } }),
    () => context.endpoint("a").post("/", { json: { at: new Date(NaN) } }),
    () => timeAfter(2n ** 64n - 1n),
    () => duration("600y"),
    () => duration("1.5ns"),
  ];
  for (const mistake of mistakes) assert.throws(mistake, RangeError, String(mistake));
  for (const text of ["-100y", "2600-01-01T00:00:00Z", "2016-12-31T23:59:60Z", "2040-02-30T00:00:00Z"])
    assert.equal(parseTime(text), undefined, text);
  assert.throws(() => new Decoder([DOUBLE, 1e300]).typed(t.f32.shape), /must be a number/);
  assert.throws(() => new Decoder([INTEGER, 2n ** 53n + 1n]).typed(t.f64.shape), /must be a number/);
  assert.throws(() => new Decoder([INTEGER, 5n]).typed(t.timestamp.shape), /must be a timestamp/);
});

test("nested calls have timestamps and dates as text", () => {
  host.call = (_, args) => {
    assert.deepEqual(args, [ARRAY, 2, TEXT, "1969-12-31T23:59:59.999999999Z", TEXT, "1969-12-31"]);
    return args;
  };
  const echo = callee.read("a.b", { args: [t.timestamp, t.date], reply: t.tuple(t.timestamp, t.date) });
  assert.deepEqual(context.call(echo, last, day), [last, day]);
  assert.deepEqual(context.call("a.b", last, day), [String(last), String(day)]);
});

test("jobs have timestamps and dates as an i128 and an i32", () => {
  const { shape } = t.tuple(t.timestamp, t.date);
  const value = [last.add(-1n), day.addDays(2)];
  assert.equal(hex(packKey(shape, value)), `7f${"ff".repeat(14)}fe80000001`);
  assert.equal(hex(packState(shape, value)), `fe${"ff".repeat(15)}01000000`);
  assert.deepEqual(unpackKey(shape, new Reader(packKey(shape, value))), value);
  assert.deepEqual(unpackState(shape, packState(shape, value)), value);
});
