// Timestamps and calendar dates. The glue makes their objects without the constructors: see codec/plan.ts.

import { native } from "./native";

const { timestampDate, timestampText } = native;

const MILLISECOND = 1_000_000n;
export const SECOND = 1_000_000_000n;
const DAY = 86_400n * SECOND;
const DAY_MS = 86_400_000;

/** 0001-01-01 and 9999-12-31, since the Unix epoch. */
export const DAYS = { min: -719_162n, max: 2_932_896n };
export const NANOSECONDS = { min: DAYS.min * DAY, max: (DAYS.max + 1n) * DAY - 1n };

// What the text must be, for errors.
export const TIMESTAMP = "a timestamp such as 2025-01-31T12:00:00Z, with an offset, in the years 1 to 9999";
export const DATE = "a date such as 2025-01-31, in the years 1 to 9999";

/** Unlike `%`, it is not negative before 1970. */
function remainder(value: bigint, unit: bigint): bigint {
  const rest = value % unit;
  return rest < 0n ? rest + unit : rest;
}

function refuse(message: string): never {
  throw new RangeError(message);
}

/**
 * An instant in the years 1 to 9999, in nanoseconds. A stored one never changes, even if the cluster's clock is corrected.
 * Compare with `<`, `>` and `equals`; as for `Date`, `===` compares identities. What does not fit is a `RangeError`.
 */
export class Timestamp {
  /** Since 1970-01-01T00:00:00Z. */
  declare readonly epochNanoseconds: bigint;

  /** The instant so many nanoseconds after 1970-01-01T00:00:00Z. For a time of `ctx.now()`, use `ctx.toTimestamp`. */
  constructor(epochNanoseconds: bigint) {
    if (typeof epochNanoseconds !== "bigint") throw new TypeError("the nanoseconds of a timestamp must be a bigint");
    if (epochNanoseconds < NANOSECONDS.min || epochNanoseconds > NANOSECONDS.max)
      refuse("a timestamp must be in the years 1 to 9999");
    this.epochNanoseconds = epochNanoseconds;
    Object.freeze(this);
  }

  /** Reads RFC 3339 with any offset. It refuses leap seconds and fractions of a nanosecond. */
  static parse(this: void, text: string): Timestamp {
    return parseTimestamp(text) ?? refuse(`expected ${TIMESTAMP}`);
  }

  /** The instant of a `Date`. */
  static fromDate(this: void, date: Date): Timestamp {
    if (Number.isNaN(date.getTime())) refuse("the Date is invalid");
    return new Timestamp(BigInt(date.getTime()) * MILLISECOND);
  }

  /** For `sort`: -1, 0 or 1 if the first is before, equal to or after the second. */
  static compare(this: void, one: Timestamp, other: Timestamp): number {
    return Math.sign(Number(one.since(other)));
  }

  /** Whether both are the same instant. */
  equals(other: Timestamp): boolean {
    return this.epochNanoseconds === other.epochNanoseconds;
  }

  /** The timestamp so many nanoseconds later, or earlier if they are negative: `start.add(duration("1h"))`. */
  add(duration: bigint): Timestamp {
    return new Timestamp(this.epochNanoseconds + duration);
  }

  /** How many nanoseconds after another timestamp this one is. It is negative if this one is earlier. */
  since(other: Timestamp): bigint {
    return this.epochNanoseconds - other.epochNanoseconds;
  }

  /** Rounds down to a multiple of a duration since 1970: `start.truncate(duration("15m"))`. */
  truncate(unit: bigint): Timestamp {
    if (unit <= 0n) refuse("the unit of `truncate` must be positive");
    return this.add(-remainder(this.epochNanoseconds, unit));
  }

  /** The same instant as a `Date`. Throws if it has a fraction of a millisecond: `truncate` it first. */
  toDate(): Date {
    return timestampDate(this.epochNanoseconds) ?? refuse('a Date has only whole milliseconds; call truncate(duration("1ms")) first');
  }

  /** Its day in UTC. */
  toCalendarDate(): CalendarDate {
    return new CalendarDate(Number(this.truncate(DAY).epochNanoseconds / DAY));
  }

  /** RFC 3339 in UTC, with 0, 3, 6 or 9 decimals. */
  toString(): string {
    return timestampText(this.epochNanoseconds);
  }

  /** The same. */
  toJSON(): string {
    return this.toString();
  }

  /** Lets `<` and `>` compare timestamps. */
  [Symbol.toPrimitive](hint: string): bigint | string {
    return hint === "number" ? this.epochNanoseconds : this.toString();
  }
}

/**
 * A day of the Gregorian calendar in the years 1 to 9999, without a time zone. Compare with `<`, `>` and `equals`; as for
 * `Date`, `===` compares identities. What does not fit is a `RangeError`.
 */
export class CalendarDate {
  /** Since 1970-01-01. */
  declare readonly epochDays: number;

  /** The date so many days after 1970-01-01. */
  constructor(epochDays: number) {
    if (!Number.isInteger(epochDays) || epochDays < DAYS.min || epochDays > DAYS.max)
      refuse("a date must be a whole day in the years 1 to 9999");
    this.epochDays = epochDays;
    Object.freeze(this);
  }

  /** Reads `YYYY-MM-DD`. */
  static parse(this: void, text: string): CalendarDate {
    return parseDate(text) ?? refuse(`expected ${DATE}`);
  }

  /** January is month 1. A day that does not exist, such as February 30, is refused. */
  static of(this: void, year: number, month: number, day: number): CalendarDate {
    const padded = (part: number, length: number) => String(part).padStart(length, "0");
    return CalendarDate.parse(`${padded(year, 4)}-${padded(month, 2)}-${padded(day, 2)}`);
  }

  /** For `sort`: -1, 0 or 1 if the first is before, equal to or after the second. */
  static compare(this: void, one: CalendarDate, other: CalendarDate): number {
    return Math.sign(one.daysSince(other));
  }

  /** From 1 to 9999. */
  get year(): number {
    return midnight(this).getUTCFullYear();
  }

  /** From 1 to 12. */
  get month(): number {
    return midnight(this).getUTCMonth() + 1;
  }

  /** From 1 to 31. */
  get day(): number {
    return midnight(this).getUTCDate();
  }

  /** From 1 for Monday to 7 for Sunday. */
  get dayOfWeek(): number {
    return midnight(this).getUTCDay() || 7;
  }

  /** Whether both are the same day. */
  equals(other: CalendarDate): boolean {
    return this.epochDays === other.epochDays;
  }

  /** The date so many days later, or earlier if they are negative. */
  addDays(days: number): CalendarDate {
    return new CalendarDate(this.epochDays + days);
  }

  /** The same day so many months later, or earlier if they are negative. Throws if that month has no such day. */
  addMonths(months: number): CalendarDate {
    const total = 12 * this.year + this.month - 1 + months;
    const first = CalendarDate.of(Math.floor(total / 12), (total % 12) + 1, 1);
    const date = first.addDays(this.day - 1);
    if (date.month === first.month) return date;
    throw new RangeError(`${first.toString().slice(0, 7)} has no day ${this.day}; add months to a day up to the 28th`);
  }

  /** How many days after another date this one is. It is negative if this one is earlier. */
  daysSince(other: CalendarDate): number {
    return this.epochDays - other.epochDays;
  }

  /** The midnight in UTC with which it begins. */
  start(): Timestamp {
    return new Timestamp(BigInt(this.epochDays) * DAY);
  }

  /** `YYYY-MM-DD`. */
  toString(): string {
    return timestampText(BigInt(this.epochDays) * DAY).slice(0, 10);
  }

  /** The same. */
  toJSON(): string {
    return this.toString();
  }

  /** Lets `<` and `>` compare dates. */
  [Symbol.toPrimitive](hint: string): number | string {
    return hint === "number" ? this.epochDays : this.toString();
  }
}

const midnight = (date: CalendarDate) => new Date(date.epochDays * DAY_MS);

export function isCalendarValue(value: unknown): value is Timestamp | CalendarDate {
  return value instanceof Timestamp || value instanceof CalendarDate;
}

/** Whether the day of `YYYY-MM-DD` is in its month. `Date` makes March 2 of February 30. */
function exists(date: string): boolean {
  const day = Number(date.slice(8));
  return day <= 28 || new Date(date).getUTCDate() === day;
}

const DAY_SYNTAX = String.raw`(?!0000)\d{4}-(?:0[1-9]|1[0-2])-(?!00)\d\d`;
const MINUTE_SYNTAX = String.raw`(?:[01]\d|2[0-3]):[0-5]\d`;
const DATE_SYNTAX = new RegExp(`^${DAY_SYNTAX}$`);
const TIMESTAMP_SYNTAX = new RegExp(
  String.raw`^(${DAY_SYNTAX})[Tt ](${MINUTE_SYNTAX}:[0-5]\d)(?:\.(\d{1,9})0*)?(?:[Zz]|([+-]${MINUTE_SYNTAX}))$`,
);

export function parseDate(text: string): CalendarDate | undefined {
  return DATE_SYNTAX.test(text) && exists(text) ? new CalendarDate(Date.parse(text) / DAY_MS) : undefined;
}

export function parseTimestamp(text: string): Timestamp | undefined {
  const parts = TIMESTAMP_SYNTAX.exec(text);
  if (!parts || !exists(parts[1]!)) return undefined;
  const { 1: day, 2: time, 3: fraction, 4: offset = "Z" } = parts;
  let nanos = BigInt(Date.parse(`${day}T${time}${offset}`)) * MILLISECOND;
  if (fraction) nanos += BigInt(fraction.padEnd(9, "0"));
  return nanos >= NANOSECONDS.min && nanos <= NANOSECONDS.max ? new Timestamp(nanos) : undefined;
}
