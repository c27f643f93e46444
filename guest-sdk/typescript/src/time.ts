// Times and durations, which are nanoseconds in a bigint, and the text in which clients give them.

import { Timestamp, parseTimestamp } from "./calendar";
import { within } from "./misfit";
import { native } from "./native";
import { type IntegerShape, checkInteger } from "./shape";
import { t } from "./types";

const MAX = 2n ** 64n - 1n;
const SECOND = 1_000_000_000n;
const DAY = 86_400n * SECOND;

/** The units of the crate humantime, with which hostd checks durations. */
const UNITS = new Map(
  Object.entries({
    "nanos nsec ns": 1n,
    "usec us µs": 1_000n,
    "millis msec ms": 1_000_000n,
    "seconds second secs sec s": SECOND,
    "minutes minute mins min m": 60n * SECOND,
    "hours hour hrs hr h": 3_600n * SECOND,
    "days day d": DAY,
    "weeks week wks wk w": 7n * DAY,
    "months month M": 2_630_016n * SECOND,
    "years year yrs yr y": 31_557_600n * SECOND,
  }).flatMap(([names, nanos]) => names.split(" ").map((name) => [name, nanos] as const)),
);

/** What the text of a duration must be, for errors. */
export const DURATION = "a duration, such as 90s or 7d, in whole nanoseconds up to 584 years";

const ifInRange = (nanos: bigint) => (nanos >= 0n && nanos <= MAX ? nanos : undefined);

function checkTime(time: bigint | undefined): bigint {
  if (time !== undefined) return time;
  throw new RangeError("a time on the cluster's clock must be in the years 1970 to 2554; store other dates as timestamps");
}

/** The nanoseconds of a duration such as `"90s"`, `"1h30m"` or `"7d"`. */
export function duration(text: string): bigint {
  const nanos = parseDuration(text);
  if (nanos === undefined) throw new RangeError(`expected ${DURATION}`);
  return nanos;
}

export function parseDuration(text: string): bigint | undefined {
  if (text === "0") return 0n;
  // One number and its unit are usual, and take a quarter of the fuel without the pattern.
  const count = parseInt(text);
  const only = Number.isSafeInteger(count) && text.startsWith(String(count)) && UNITS.get(text.slice(String(count).length));
  if (only) return ifInRange(BigInt(count) * only);
  const part = /\s*(\d[\d\s]*)(?:\.([\d\s]+))?([a-zA-Zµ]+)\s*/y;
  let nanos = 0n;
  do {
    const [, whole = "", fraction = "", name = ""] = part.exec(text)?.map((found) => found?.replace(/\s/g, "")) ?? [];
    const unit = UNITS.get(name);
    if (unit === undefined) return undefined;
    const scaled = BigInt(whole + fraction) * unit;
    const scale = 10n ** BigInt(fraction.length);
    if (scaled % scale !== 0n) return undefined;
    nanos += scaled / scale;
  } while (part.lastIndex < text.length);
  return ifInRange(nanos);
}

/** One word that can be an argument again, in units that are always as long. */
export function formatDuration(nanos: bigint): string {
  let text = "";
  for (const name of ["h", "m", "s", "ms", "us", "ns"]) {
    const unit = UNITS.get(name) ?? 1n;
    if (nanos >= unit) text += `${nanos / unit}${name}`;
    nanos %= unit;
  }
  return text || "0s";
}

/** How far dates in UTC are ahead of the cluster's clock. */
const dateOffset = () => native.date() - native.now();

/** The Unix epoch stands for "always", as in `since 0`, so it fits with any correction of the clock. */
const timeOfDate = (nanos: bigint) => ifInRange(nanos - dateOffset()) ?? (nanos === 0n ? 0n : undefined);

export const toTimestamp = (time: bigint) => new Timestamp(checkNanos(time, "time") + dateOffset());
export const timeAfter = (delay: bigint) => checkTime(ifInRange(native.now() + checkNanos(delay, "delay")));

export function timeOf(date: Date | Timestamp): bigint {
  return checkTime(timeOfDate((date instanceof Timestamp ? date : Timestamp.fromDate(date)).epochNanoseconds));
}

/** The time at which a timer is due. For a timestamp before the clock's range, that is at once. */
export function dueTime(at: bigint | Timestamp): bigint {
  if (!(at instanceof Timestamp)) return checkNanos(at, "time");
  const time = at.epochNanoseconds - dateOffset();
  return time < 0n ? 0n : checkTime(ifInRange(time));
}

export function checkNanos(value: bigint, what: string): bigint {
  try {
    return checkInteger(t.time.shape as IntegerShape, value);
  } catch (error) {
    throw within(error, what);
  }
}

export function parseTime(text: string): bigint | undefined {
  if (text === "now") return native.now();
  if (/^(0|[1-9]\d{0,18})$/.test(text)) return timeOfDate(BigInt(text));
  const isPast = text.startsWith("-");
  const distance = parseDuration(isPast ? text.slice(1) : text);
  if (distance !== undefined) return ifInRange(native.now() + (isPast ? -distance : distance));
  // The Z is optional here, and so are the digits after the point.
  const date = parseTimestamp(text.replace(/\.?(Z|\+00:00)?$/, "Z"));
  return date && timeOfDate(date.epochNanoseconds);
}
