/**
 * Times with nanoseconds, and their text.
 *
 * A `Date` ends at milliseconds, but a time finds its row only with all of its digits. A `Date` that has more keeps its
 * text in a hidden property. It is no subclass, so that all other code treats it like any `Date`.
 */

import { failure } from "./errors.js";

/** A registered symbol, so that two copies of this package understand each other. */
const EXACT = Symbol.for("hostd.time");
const TIME = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9})0*)?(Z|[+-]\d\d:\d\d)$/;

function isInRange(date: Date): boolean {
  return date.getUTCFullYear() >= 1 && date.getUTCFullYear() <= 9999;
}

/** Reads RFC 3339. The result is `undefined` for other text, and for a time out of range. */
export function readTime(text: string): Date | undefined {
  const [, clock, fraction = "", offset] = TIME.exec(text) ?? [];
  if (clock === undefined) return undefined;
  const digits = fraction.padEnd(9, "0");
  const date = new Date(`${clock}.${digits.slice(0, 3)}${offset}`);
  // `Date` takes 30 February for a day in March.
  if (!isInRange(date) || !new Date(`${clock}Z`).toISOString().startsWith(clock)) return undefined;
  const rest = digits.slice(3).replace(/(000)+$/, "");
  return rest ? Object.defineProperty(date, EXACT, { value: date.toISOString().replace("Z", `${rest}Z`) }) : date;
}

/** The text with more than three decimals, unless the date has been set to another time. */
function exactText(date: Date & { [EXACT]?: string }): string | undefined {
  const text = date[EXACT];
  return text && Date.parse(`${text.slice(0, 23)}Z`) === date.getTime() ? text : undefined;
}

function toJSON(this: Date): string {
  return exactText(this) ?? Date.prototype.toJSON.call(this);
}

/** Lets `JSON.stringify` write all decimals of this date. */
export function withExactJson(date: Date): Date {
  return EXACT in date ? Object.defineProperty(date, "toJSON", { value: toJSON }) : date;
}

/** Reads RFC 3339 with up to nine decimals. The `Date` keeps them all for calls, JSON and {@link formatTime}. */
export function parseTime(text: string): Date {
  const date = readTime(text);
  if (date) return withExactJson(date);
  const form = "within the years 1 to 9999, with an offset and at most nine decimals";
  throw failure("invalid_argument", `a time must be ${form}, as in 2040-06-01T09:00:00Z`);
}

/** RFC 3339 in UTC, with all decimals. Equal times have equal text, so it can be the key of a `Map`. */
export function formatTime(date: Date): string {
  // Callers in JavaScript also pass the objects of date libraries, which have this method too.
  const text = typeof date?.toISOString === "function" && !Number.isNaN(Number(date)) ? date.toISOString() : "";
  if (/^(?!0000)\d{4}-/.test(text)) return exactText(date) ?? text;
  throw failure("invalid_argument", "a time must be a valid Date within the years 1 to 9999; parseTime reads text");
}
