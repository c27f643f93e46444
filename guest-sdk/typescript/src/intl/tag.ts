// `Intl.Locale`. Without its weeks, date libraries assume that every week begins on Monday.

import { defineClasses, defineUnsupported, defineUnsupportedValues, unsupported } from "../runtime/unsupported";
import { type Options, type Texts, defined, idOf, intl, section, tagsOf } from "./locale";

class Locale {
  readonly baseName: string;
  readonly language: string | undefined;
  readonly region: string | undefined;
  readonly numeric = false;
  #id: string;

  constructor(tag: unknown, options: Options = {}) {
    for (const name in defined(options)) unsupported(`Intl.Locale option ${name}`);
    this.baseName = tagsOf(String(tag))[0]!;
    this.#id = idOf(this.baseName);
    [this.language, this.region] = this.baseName.split("-");
  }

  get weekInfo(): object {
    return this.getWeekInfo();
  }

  getWeekInfo(): object {
    const weeks = section<Record<string, Texts>>("und", "weeks");
    const of = (name: string) => weeks[name]![this.#id.slice(3)] ?? weeks[name]!["001"]!;
    const day = (name: string) => "mon tue wed thu fri sat sun".split(" ").indexOf(of(name)) + 1;
    const weekend = [...new Set([day("weekendStart"), day("weekendEnd")])];
    return { firstDay: day("firstDay"), weekend, minimalDays: Number(of("minDays")) };
  }

  toString(): string {
    return this.baseName;
  }
}

for (const name of ["calendars", "collations", "hourCycles", "numberingSystems", "textInfo", "timeZones"]) {
  defineUnsupportedValues(Locale.prototype, "Intl.Locale", [name]);
  defineUnsupported(Locale.prototype, "Intl.Locale", [`get${name[0]!.toUpperCase()}${name.slice(1)}`]);
}
defineUnsupported(Locale.prototype, "Intl.Locale", ["maximize", "minimize"]);
defineClasses(intl, { Locale }, "Intl.");
