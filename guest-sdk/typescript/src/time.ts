// Times and durations, which are nanoseconds in a bigint, and the text in which clients give them.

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

const clamp = (nanos: bigint) => (nanos < 0n ? 0n : nanos > MAX ? MAX : nanos);

/** The nanoseconds of a duration such as `"90s"`, `"1h30m"` or `"7d"`. */
export function duration(text: string): bigint {
  const nanos = parseDuration(text);
  if (nanos === undefined) throw new RangeError("a duration has numbers with units, such as 90s, 1h30m or 7d");
  return nanos;
}

export function parseDuration(text: string): bigint | undefined {
  if (text === "0") return 0n;
  const part = /\s*(\d[\d\s]*)(?:\.([\d\s]+))?([a-zA-Zµ]+)\s*/y;
  let nanos = 0n;
  do {
    const [, whole = "", fraction = "", name = ""] = part.exec(text)?.map((found) => found?.replace(/\s/g, "")) ?? [];
    const unit = UNITS.get(name);
    if (unit === undefined) return undefined;
    nanos += (BigInt(whole + fraction) * unit) / 10n ** BigInt(fraction.length);
  } while (part.lastIndex < text.length);
  return clamp(nanos);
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

export const timeOfDate = (nanos: bigint) => clamp(nanos - dateOffset());
export const dateOfTime = (time: bigint) => clamp(time + dateOffset());
export const timeAfter = (delay: bigint) => clamp(native.now() + checkNanos(delay, "delay"));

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
  if (distance !== undefined) return clamp(native.now() + (isPast ? -distance : distance));
  const [, day, minute, second, fraction = ""] =
    /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d):(\d\d)(?:\.(\d*))?(?:Z|\+00:00)?$/.exec(text) ?? [];
  // A leap second counts as the second before it.
  const millis = Date.parse(`${day}T${minute}:${second === "60" ? "59" : second}Z`);
  if (!(millis >= 0)) return undefined;
  return timeOfDate(BigInt(millis) * 1_000_000n + BigInt(fraction.padEnd(9, "0").slice(0, 9)));
}
