// Makes `Date` read and write text as Node.js does in UTC. ECMAScript leaves all but one format to the engine.

import { define } from "../runtime/unsupported";

const Engine = Date;
const { parse: parseStandard, UTC } = Engine;

const STANDARD =
  /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])(?:T(?:[01]\d|2[0-3]):[0-5]\d(?::[0-5]\d(?:\.\d{3,9})?)?(?:Z|[+-][01]\d:[0-5]\d)?)?$/;
const ISO_DATE =
  /^(\d{4}|(?!-0{6})[+-]\d{6})(?!\d)(?:-(?:(0[1-9]|1[0-2])(?!\d)(?:-(?:(0[1-9]|[12]\d|3[01])(?!\d))?)?)?)?/;
const ISO_TIME = /^(?:T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])([01]\d|2[0-3]):?([0-5]\d))?)?$/i;
const MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split(" ");
const ZONES = new Map(
  Object.entries({ z: 0, ut: 0, utc: 0, gmt: 0, edt: 4, est: 5, cdt: 5, cst: 6, mdt: 6, mst: 7, pdt: 7, pst: 8 }),
);

const isNumber = (token = "") => /^\d/.test(token);
const milliseconds = (fraction = "") => Number(fraction.padEnd(3, "0").slice(0, 3));

function instant(
  [year = 0, month = 1, day = 1]: number[],
  [hour = 0, minute = 0, second = 0, ms = 0]: number[],
  offsetMinutes: number,
): number {
  if (month < 1 || month > 12 || day < 1 || day > 31 || minute > 59 || second > 59) return NaN;
  if (hour > (minute + second + ms > 0 ? 23 : 24)) return NaN;
  // `UTC` takes the years 0 to 99 for 1900 to 1999. The calendar repeats after 400 years.
  return UTC(
    year + 400 * Number(year < 100 && year >= 0),
    month - 1,
    day - 146_097 * Number(year < 100 && year >= 0),
    hour,
    minute - offsetMinutes,
    second,
    ms,
  );
}

function parse(input: string): number {
  const text = `${input}`;
  if (STANDARD.test(text)) return parseStandard(text);
  const [start = "", ...fields] = ISO_DATE.exec(text) ?? [];
  const date = fields.filter(Boolean).map(Number);
  const rest = text.slice(start.length);
  const time = /\d$/.test(start) && ISO_TIME.exec(rest);
  if (!time) return parseLoosely(rest, date);
  const [, hour = 0, minute = 0, second = 0, fraction, sign, hours = 0, minutes = 0] = time;
  return instant(
    date,
    [+hour, +minute, +second, milliseconds(fraction)],
    (sign === "-" ? -1 : 1) * (+hours * 60 + +minutes),
  );
}

/** V8's rules for other formats: a number belongs to the time or offset if one is under way, and else to the date. */
function parseLoosely(text: string, date: number[]): number {
  const tokens: string[] = text.toLowerCase().match(/\d+|[^\0-@\s]+|[^]/g) ?? [];
  const time: number[] = [];
  let [at, month, half, hasNumber] = [0, 0, "", date.length > 0];
  let zone: { sign: number; hours: number; minutes: number | undefined } | undefined;
  const skip = (token: string) => tokens[at] === token && ++at > 0;

  function addNumber(value: number): boolean {
    const fitsTime = time.length === 3 ? value < 1000 : time.length % 4 > 0 && value < 60;
    if (skip(":")) {
      if (skip(":")) return time.push(value, 0) === 2;
      skip(".");
      return time.push(value) <= 4;
    }
    if (skip(".") && fitsTime) {
      time.push(value, milliseconds(tokens[at]));
      time.length = 4;
      return isNumber(tokens[at++]);
    }
    if (zone && zone.minutes === undefined && value < 60) {
      zone.minutes = value;
      return true;
    }
    if (fitsTime) {
      time.push(value);
      time.length = 4;
      return /^[\sz+-]?$/.test(tokens[at] ?? "");
    }
    skip("-");
    return date.push(value) <= 3;
  }

  while (at < tokens.length) {
    const token = tokens[at++]!;
    if (isNumber(token)) {
      hasNumber = true;
      if (!addNumber(Number(token.replace(/^0+/, "").slice(0, 9)))) return NaN;
    } else if (token === "(") {
      for (let depth = 1; depth > 0 && at < tokens.length; at++)
        depth += Number(tokens[at] === "(") - Number(tokens[at] === ")");
    } else if ((token === "am" || token === "pm") && time.length > 0) {
      half = token;
    } else if (MONTHS.includes(token.slice(0, 3))) {
      month = MONTHS.indexOf(token.slice(0, 3)) + 1;
      skip("-");
    } else if (ZONES.has(token) && hasNumber) {
      zone = { sign: -1, hours: ZONES.get(token)!, minutes: 0 };
    } else if (/[^\0-@\s]/.test(token)) {
      if (hasNumber || isNumber(tokens[at])) return NaN;
    } else if ("+-".includes(token) && (time.length > 0 || (zone?.hours === 0 && zone.minutes === 0))) {
      const digits = isNumber(tokens[at]) ? tokens[at++]! : "";
      zone = { sign: token === "-" ? -1 : 1, hours: +digits, minutes: undefined };
      if (tokens[at] === ":") continue;
      if (digits.length < 1 || digits.length > 4) return NaN;
      [zone.hours, zone.minutes] = digits.length > 2 ? [+digits.slice(0, -2), +digits.slice(-2)] : [+digits, 0];
    } else if ("+-)".includes(token) && hasNumber) {
      return NaN;
    }
  }

  const [first, second = 1, third = 1] = date;
  if (first === undefined || (half && time[0]! > 12)) return NaN;
  if (half) time[0] = (time[0]! % 12) + (half === "pm" ? 12 : 0);
  const isYearFirst = first < 1 || first > 31;
  const year = isYearFirst ? first : month ? second : third;
  const rest = month ? [month, isYearFirst ? second : first] : isYearFirst ? [second, third] : [first, second];
  const century = year < 0 || year > 99 ? 0 : year < 50 ? 2000 : 1900;
  return instant([century + year, ...rest], time, zone ? zone.sign * (zone.hours * 60 + (zone.minutes ?? 0)) : 0);
}

function NodeDate(...values: unknown[]): unknown {
  if (!new.target) return new Engine().toString();
  let value = values[0];
  if (typeof value !== "number" && values.length === 1 && !(value instanceof Engine)) {
    if (typeof value === "object" && value && !(Symbol.toPrimitive in value)) {
      value = Engine.prototype[Symbol.toPrimitive].call(value, "number");
    }
    values[0] = typeof value === "string" ? parse(value) : value;
  }
  return Reflect.construct(Engine, values, new.target);
}

for (const name of ["toString", "toTimeString"] as const) {
  const write = Engine.prototype[name];
  define(Engine.prototype, {
    [name](): string {
      return write.call(this).replace(/GMT\+0000$/, "$& (Coordinated Universal Time)");
    },
  });
}
NodeDate.prototype = Engine.prototype;
define(NodeDate, { name: "Date", length: 7, now: Engine.now, parse, UTC });
define(Engine.prototype, { constructor: NodeDate });
define(globalThis, { Date: NodeDate });
