// `Intl.DateTimeFormat`, and the locale methods of `Date`.

import { MENTION, define, defineUnsupported, unsupported } from "../runtime/unsupported";
import {
  type Options,
  type Part,
  type Texts,
  cached,
  choice,
  defined,
  integer,
  joined,
  only,
  provide,
  resolve,
  section,
} from "./locale";
import { TOKEN, combine, patternFor } from "./skeleton";

/** Instants and offsets are in seconds. */
export interface Zone {
  id(): string;
  offset(instant: number): number;
  /** Such as "EST", if the locale has a name. */
  name(locale: string, width: string, instant: number): string | undefined;
}

const UTC: Zone = {
  id: () => "UTC",
  offset: () => 0,
  name: (locale, width) => section<Record<string, Texts>>(locale, "names UTC")[width]?.standard,
};

/** zone.ts replaces `find` in the plugins that have it. */
export const zones: { find(name: string): Zone } = { find: () => unsupported("option timeZone", MENTION) };

const digits = (letter: string) => ({ numeric: letter, "2-digit": letter + letter });
const words = (letter: string) => ({ short: letter.repeat(3), long: letter.repeat(4), narrow: letter.repeat(5) });

/** The skeleton for each value of each option. */
const COMPONENTS: Record<string, Texts> = {
  weekday: { ...words("E"), short: "E" },
  era: words("G"),
  year: digits("y"),
  month: { ...digits("M"), ...words("M") },
  day: digits("d"),
  hour: digits("h"),
  minute: digits("m"),
  second: digits("s"),
  timeZoneName: {
    short: "z",
    long: "zzzz",
    shortOffset: "O",
    longOffset: "OOOO",
    shortGeneric: "v",
    longGeneric: "vvvv",
  },
};
const HOURS: Texts = { h11: "K", h12: "h", h23: "H", h24: "k" };

/** The skeleton of the options, with the defaults of the method: `Date`, `Time`, "" for both, and none for the class. */
function skeletonOf(options: Options, method?: string): string {
  let skeleton = "S".repeat(integer(options, "fractionalSecondDigits", 1, 3) ?? 0);
  for (const [name, values] of Object.entries(COMPONENTS)) {
    if (options[name] !== undefined) skeleton += values[choice(options, name, Object.keys(values).join(" "))!];
  }
  if (skeleton.includes("v")) unsupported(`timeZoneName "${options.timeZoneName}"`, 'use "short" or "long"');
  if (options.dateStyle || options.timeStyle) {
    if (!skeleton && !(method && options[method === "Date" ? "timeStyle" : "dateStyle"])) return "";
    throw new TypeError(
      "Invalid option: dateStyle or timeStyle does not go with the other options, or with this method",
    );
  }
  if ((method === "Date" ? /[EyMd]/ : method === "Time" ? /[hmsS]/ : /[EyMdhmsS]/).test(skeleton)) return skeleton;
  return skeleton + (method === "" ? "yMdhms" : method === "Time" ? "hms" : "yMd");
}

function offsetName(id: string, offset: number, isLong: boolean): string {
  const { gmtFormat, hourFormat } = section(id, "offsets");
  const [, sign, separator] = /^(.*?)H+(.*)mm/.exec(hourFormat!.split(";")[Number(offset < 0)]!)!;
  const fields = new Date(Math.abs(offset) * 1000)
    .toISOString()
    .slice(11, 19)
    .replace(isLong ? /:00$/ : /^0|(:00)+$/g, "");
  return gmtFormat!.replace("{0}", sign + fields.replaceAll(":", separator!));
}

/** `local` shows the zone's time as if it were UTC. */
type Field = [type: string, write: (local: Date, instant: number) => string];

function fieldOf(id: string, token: string, zone: Zone): Field {
  const { 0: letter, length } = token;
  const pad = (value: number) => String(value).padStart(length, "0");
  const width = length === 5 ? "narrow" : length === 4 ? "wide" : "abbreviated";
  const names = (name: string) =>
    section<Record<string, Record<string, Texts>>>(id, name)[
      letter === "L" || letter === "c" ? "stand-alone" : "format"
    ]![width]!;
  const year = (local: Date) => Math.max(local.getUTCFullYear(), 1 - local.getUTCFullYear());
  switch (letter) {
    case "G": {
      const eras = section<Record<string, Texts>>(id, "eras")[
        length === 5 ? "eraNarrow" : length === 4 ? "eraNames" : "eraAbbr"
      ]!;
      return ["era", (local) => eras[Number(local.getUTCFullYear() > 0)]!];
    }
    case "y":
      return ["year", (local) => pad(length === 2 ? year(local) % 100 : year(local))];
    case "M":
    case "L": {
      const months = length > 2 && names("months");
      return ["month", (local) => (months ? months[local.getUTCMonth() + 1]! : pad(local.getUTCMonth() + 1))];
    }
    case "E":
    case "c": {
      const days = Object.values(names("days"));
      return ["weekday", (local) => days[local.getUTCDay()]!];
    }
    case "d":
      return ["day", (local) => pad(local.getUTCDate())];
    case "a": {
      const periods = names("dayPeriods");
      return ["dayPeriod", (local) => periods[local.getUTCHours() < 12 ? "am" : "pm"]!];
    }
    case "h":
    case "K":
      return ["hour", (local) => pad(local.getUTCHours() % 12 || (letter === "h" ? 12 : 0))];
    case "H":
    case "k":
      return ["hour", (local) => pad(local.getUTCHours() || (letter === "k" ? 24 : 0))];
    case "m":
      return ["minute", (local) => pad(local.getUTCMinutes())];
    case "s":
      return ["second", (local) => pad(local.getUTCSeconds())];
    case "S":
      return ["fractionalSecond", (local) => pad(Math.floor(local.getUTCMilliseconds() / 10 ** (3 - length)))];
    case "z":
    case "O": {
      const name = (instant: number) => letter === "z" && zone.name(id, length === 4 ? "long" : "short", instant);
      return ["timeZoneName", (_, instant) => name(instant) || offsetName(id, zone.offset(instant), length === 4)];
    }
    default:
      return unsupported(`date field ${token} of the locale "${id}"`);
  }
}

const compile = (method?: string) =>
  cached((locales, options = {}) => {
    const { locale, id } = resolve(locales);
    only(options, { calendar: "gregory", numberingSystem: "latn", dayPeriod: undefined });
    const { timeZone = "UTC", hour12 } = options;
    const zone = /^(etc\/)?(utc|uct|gmt([+-]?0)?|universal|zulu)$/i.test(`${timeZone}`)
      ? UTC
      : zones.find(`${timeZone}`);
    const [dateStyle, timeStyle] = ["dateStyle", "timeStyle"].map((name) =>
      choice(options, name, "full long medium short"),
    );
    const cycle =
      choice(options, "hourCycle", "h11 h12 h23 h24") ?? (section<string>(id, "hour") === "h" ? "h12" : "h23");
    const hourCycle = hour12 === undefined ? cycle : !hour12 ? "h23" : id === "ja-JP" ? "h11" : "h12";
    const withHours = (text: string) =>
      text.replace(TOKEN, (it) => ("hHkK".includes(it[0]!) ? HOURS[hourCycle]!.repeat(it.length) : it));

    const skeleton = skeletonOf(options, method);
    const styled = (name: string, style?: string) => (style ? section(id, name)[style]! : "");
    let pattern = combine(id, dateStyle!, styled("dateFormats", dateStyle), styled("timeFormats", timeStyle));
    if (skeleton || withHours(pattern) !== pattern) pattern = withHours(patternFor(id, withHours(skeleton || pattern)));

    const shown: Texts = {};
    const fields = pattern.match(/([a-zA-Z])\1*|(?:'[^']*'|[^a-zA-Z'])+/g)!.map((token): Field => {
      if (!/^[a-z]/i.test(token)) {
        const text = token.replace(/'('?)/g, "$1");
        return ["literal", () => text];
      }
      const field = fieldOf(id, token, zone);
      shown[field[0]] = token;
      return field;
    });
    return { locale, zone, hourCycle, dateStyle, timeStyle, shown, fields };
  });

type Compiled = ReturnType<ReturnType<typeof compile>>;

function partsOf({ zone, fields }: Compiled, date: Date | number = Date.now()): Part[] {
  const time = Math.trunc(+date);
  if (!(Math.abs(time) <= 8.64e15)) throw new RangeError("Invalid time value");
  const instant = Math.floor(time / 1000);
  const local = new Date(time + zone.offset(instant) * 1000);
  return fields.map((field) => ({ type: field[0], value: field[1](local, instant) }));
}

/** Node.js has CLDR's narrow space before AM and PM only in the parts. */
const textOf = (format: Compiled, date?: Date | number) => joined(partsOf(format, date)).replaceAll("\u202f", " ");

const compileForClass = compile();

class DateTimeFormat {
  #format;

  constructor(locales?: unknown, options?: Options) {
    this.#format = compileForClass(locales, options);
  }

  get format(): (date?: Date | number) => string {
    return (date) => textOf(this.#format, date);
  }

  formatToParts(date?: Date | number): Part[] {
    return partsOf(this.#format, date);
  }

  resolvedOptions(): Options {
    const { locale, zone, hourCycle, dateStyle, timeStyle, shown } = this.#format;
    const options: Options = { locale, calendar: "gregory", numberingSystem: "latn", timeZone: zone.id() };
    if (shown.hour) Object.assign(options, { hourCycle, hour12: hourCycle < "h2" });
    if (dateStyle || timeStyle) return defined({ ...options, dateStyle, timeStyle });
    for (const [name, values] of Object.entries(COMPONENTS)) {
      const token = shown[name]?.replace(/[HkK]/g, "h").replaceAll("L", "M").replaceAll("c", "E");
      options[name] = token && (Object.keys(values).find((value) => values[value] === token) ?? "short");
    }
    return defined({ ...options, fractionalSecondDigits: shown.fractionalSecond?.length });
  }
}

defineUnsupported(
  DateTimeFormat.prototype,
  "Intl.DateTimeFormat",
  ["formatRange", "formatRangeToParts"],
  "format both dates",
);
provide("DateTimeFormat", DateTimeFormat);

for (const method of ["", "Date", "Time"]) {
  const compileForMethod = compile(method);
  define(Date.prototype, {
    [`toLocale${method}String`](locales?: unknown, options?: Options): string {
      return isNaN(this.getTime()) ? "Invalid Date" : textOf(compileForMethod(locales, options), this.getTime());
    },
  });
}
