// The option `timeZone`. Offsets come from the cluster each time, because its rules can be updated.

import { utf8 } from "../bytes";
import { native } from "../native";
import { MENTION, isLoading, unsupported } from "../runtime/unsupported";
import { zones } from "./date";
import { type Texts, section } from "./locale";

const QUARTER_SECONDS = 91 * 86_400;

/** Zones that Node.js can have, and the IANA database does not. */
const NOT_IANA = /^([+-]\d\d(:?\d\d)?|ACT|AET|AGT|ART|BET|CAT|CNT|CTT|EAT|ECT|IET|MIT|NET|PLT|PNT|PRT|[ABCIJNPSV]ST)$/i;

/** Zones that had daylight saving time for years on end, or changed their standard time with it, until 2012. */
const IRREGULAR =
  /Argentina|Asuncion|Buenos_Aires|Catamarca|Cordoba|Davis|Havana|Jujuy|Mendoza|Novosibirsk|Tehran|Volgograd/;
const IRREGULAR_UNTIL = Date.UTC(2013) / 1000;

/** The beginning of the last year that CLDR's names cover. */
const NAMED_YEAR = Date.UTC(2025) / 1000;

/** The offsets of the year from an instant on. */
function offsetsFrom(offset: (instant: number) => number, instant: number): string {
  return [...new Set([0, 1, 2, 3].map((at) => offset(instant + at * QUARTER_SECONDS)))].sort().join();
}

/** The cluster knows only offsets. Daylight saving time is one that is lower both some months before and after. */
function isDaylight(offset: (instant: number) => number, instant: number): boolean | undefined {
  const now = offset(instant);
  const [before, after] = [-1, 1].map((way) =>
    [1, 2, 3, 4].some((at) => offset(instant + way * at * QUARTER_SECONDS) < now),
  );
  return before === after ? before : undefined;
}

zones.find = (given) => {
  const bytes = utf8(given.toWellFormed());

  function unknown(): never {
    if (NOT_IANA.test(given)) unsupported(`time zone "${given}"`, 'use a name such as "America/New_York"');
    throw new RangeError(`Invalid time zone specified: ${given}`);
  }

  function id(): string {
    const name = native.zoneName(bytes) ?? unknown();
    return section<string | undefined>("und", `alias ${name}`) ?? name;
  }

  function offset(instant: number): number {
    if (instant < -62_135_596_800 || instant > 253_402_300_800)
      unsupported("time zones outside the years 1 to 9999", "use UTC");
    return native.zoneOffset(bytes, instant) ?? unknown();
  }

  function name(locale: string, width: string, instant: number): string | undefined {
    if (!section("und", "metazones Etc/GMT")) unsupported("option timeZoneName", MENTION);
    const periods = section<[string, number, number][] | undefined>("und", `metazones ${id()}`);
    const [metazone, from = 0, to = Infinity] = periods?.find(([, from, to]) => from <= instant && instant < to) ?? [];
    const of = (key?: string) => section<Record<string, Texts> | undefined>(locale, `names ${key}`)?.[width];
    const { standard, daylight } = { ...of(metazone), ...of(id()) };
    if (!standard && !daylight) return undefined;
    // The old name of a zone with newer rules would mean another time, so it is shown by its offset.
    const isLater = instant > NAMED_YEAR + 4 * QUARTER_SECONDS;
    if (isLater && offsetsFrom(offset, instant) !== offsetsFrom(offset, NAMED_YEAR)) return undefined;
    const isSummer = isDaylight(offset, instant);
    const hasMoved = Math.min(from ? instant - from : Infinity, to - instant) < 4 * QUARTER_SECONDS;
    if (isSummer === undefined || hasMoved || (instant < IRREGULAR_UNTIL && IRREGULAR.test(id()))) {
      unsupported(`timeZoneName for ${given} at a time when its rules changed`, 'use "shortOffset"');
    }
    // CLDR's mark for a name that a locale does not inherit.
    return (isSummer ? daylight : standard)?.replace("∅∅∅", "");
  }

  // The build has no zones, so a format at the top level of a module checks its zone when it is used.
  if (!isLoading) id();
  return { id, offset, name };
};
