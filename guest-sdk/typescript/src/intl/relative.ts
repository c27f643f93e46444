// `Intl.RelativeTimeFormat`.

import { category } from "./digits";
import { type Options, type Part, type Texts, choice, fill, joined, only, provide, resolve, section } from "./locale";
import { NumberFormat } from "./number";

class RelativeTimeFormat {
  #id;
  #options;
  #numbers;

  constructor(locales?: unknown, options: Options = {}) {
    const { locale, id } = resolve(locales);
    only(options, { numberingSystem: "latn" });
    const style = choice(options, "style", "long short narrow") ?? "long";
    this.#id = id;
    this.#options = {
      locale,
      style,
      numeric: choice(options, "numeric", "always auto") ?? "always",
      numberingSystem: "latn",
    };
    this.#numbers = new NumberFormat(locale, { roundingMode: "halfEven" });
  }

  format(value: number, unit: string): string {
    return joined(this.formatToParts(value, unit));
  }

  formatToParts(given: number, units: string): Part[] {
    const { style, numeric } = this.#options;
    const [value, unit] = [+given, String(units).replace(/s$/, "")];
    const field = section<Options | undefined>(this.#id, `relative ${unit}${style === "long" ? "" : `-${style}`}`);
    if (!field || unit.includes("-")) throw new RangeError(`Invalid unit argument for format() '${units}'`);
    if (!isFinite(value)) throw new RangeError("Value need to be finite number for Intl.RelativeTimeFormat");
    // ICU takes a value within half a percent of a day for "tomorrow".
    const word =
      numeric === "auto" &&
      Math.abs(value) < 2.1 &&
      field[`relative-type-${Math.trunc(value * 100 + Math.sign(value) / 2) / 100}`];
    if (word) return fill(word as string);
    const patterns = field[`relativeTime-type-${1 / value < 0 ? "past" : "future"}`] as Texts;
    const parts = this.#numbers.formatToParts(Math.abs(value)).map((part) => ({ ...part, unit }));
    const digits = (type: string) => joined(parts.filter((part) => part.type === type));
    return fill(patterns[category(this.#id, [digits("integer"), digits("fraction")])] ?? patterns.other!, parts);
  }

  resolvedOptions(): Options {
    return { ...this.#options };
  }
}

provide("RelativeTimeFormat", RelativeTimeFormat);
