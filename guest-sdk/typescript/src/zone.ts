// Time zones (wit/zones.wit). It must not know their rules, which are in the cluster's state.

import { utf8 } from "./bytes";
import { CalendarDate, SECOND, Timestamp } from "./calendar";
import { native } from "./native";
import { checkOptions } from "./options";
import { Rejection } from "./rejection";

const DAY_SECONDS = 86_400;

/** What the calendars and clocks of a zone show. */
export interface LocalTime {
  date: CalendarDate;
  /** From 0 to 23. */
  hour: number;
  minute: number;
  second: number;
  nanosecond: number;
  /** How far the zone is ahead of UTC. */
  offsetSeconds: number;
}

const PARTS = { date: true, hour: true, minute: true, second: true, nanosecond: true, offsetSeconds: true };

function part(name: string, count: number, value = 0): number {
  if (Number.isInteger(value) && value >= 0 && value < count) return value;
  throw new RangeError(`\`${name}\` must be an integer from 0 to ${count - 1}`);
}

/** A zone of the IANA database. Each use looks it up, and throws the rejection `invalid_argument` if it is unknown. */
export class TimeZone {
  private readonly id: Uint8Array;

  /** The name can be in any case, such as `Europe/Berlin` or `utc`. */
  constructor(name: string) {
    this.id = utf8(name);
  }

  /** The name as the database spells it. Read it to check a zone before you store it. */
  get name(): string {
    return native.zoneName(this.id) ?? this.unknown();
  }

  /** The date and time in this zone at an instant. */
  toLocal(timestamp: Timestamp): LocalTime {
    const whole = timestamp.truncate(SECOND);
    const instant = Number(whole.epochNanoseconds / SECOND);
    const offsetSeconds = native.zoneOffset(this.id, instant) ?? this.unknown();
    const days = Math.floor((instant + offsetSeconds) / DAY_SECONDS);
    const seconds = instant + offsetSeconds - days * DAY_SECONDS;
    return {
      date: new CalendarDate(days),
      hour: Math.floor(seconds / 3600),
      minute: Math.floor(seconds / 60) % 60,
      second: seconds % 60,
      nanosecond: Number(timestamp.since(whole)),
      offsetSeconds,
    };
  }

  /**
   * The instant of a date and time in this zone; parts that are left out are 0. If the clocks show it twice, this is the
   * first, unless `offsetSeconds` is that of the second. If they skip it, it is later by the gap: 02:30 becomes 03:30.
   */
  toTimestamp(time: Pick<LocalTime, "date"> & Partial<LocalTime>): Timestamp {
    const { date, hour, minute, second, nanosecond, offsetSeconds } = checkOptions("a local time", time, PARTS);
    const seconds = 3600 * part("hour", 24, hour) + 60 * part("minute", 60, minute) + part("second", 60, second);
    const local = date.epochDays * DAY_SECONDS + seconds;
    const fits = offsetSeconds !== undefined && native.zoneOffset(this.id, local - offsetSeconds) === offsetSeconds;
    const offset = fits ? offsetSeconds : (native.zoneLocalOffset(this.id, local) ?? this.unknown());
    return new Timestamp(BigInt(local - offset) * SECOND + BigInt(part("nanosecond", 1e9, nanosecond)));
  }

  /** The instant at which a day begins in this zone. */
  startOf(date: CalendarDate): Timestamp {
    let latest = Number(this.toTimestamp({ date }).epochNanoseconds / SECOND);
    const offset = native.zoneOffset(this.id, latest)!;
    // The two differ only in a gap, which can begin before midnight.
    for (let earliest = date.epochDays * DAY_SECONDS - offset; earliest < latest;) {
      const middle = Math.floor((earliest + latest) / 2);
      if (native.zoneOffset(this.id, middle) === offset) latest = middle;
      else earliest = middle + 1;
    }
    return new Timestamp(BigInt(latest) * SECOND);
  }

  /** The name as it was given. */
  toJSON(): string {
    return native.toText(this.id);
  }

  private unknown(): never {
    const name = native.toText(this.id.subarray(0, 64));
    throw Rejection.invalidArgument(`unknown time zone '${name}'; use a name such as Europe/Berlin`);
  }
}
