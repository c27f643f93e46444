// `Intl.PluralRules`.

import { defineUnsupported } from "../runtime/unsupported";
import { category, decimalOf, precisionOf, round, written } from "./digits";
import { type Options, choice, defined, only, provide, resolve, section } from "./locale";

class PluralRules {
  #id;
  #options;

  constructor(locales?: unknown, options: Options = {}) {
    const { locale, id } = resolve(locales);
    only(options, { notation: "standard" });
    this.#id = id;
    this.#options = {
      locale,
      type: choice(options, "type", "cardinal ordinal") ?? "cardinal",
      ...precisionOf(options, 0, 3),
    };
  }

  select(value: number): string {
    const [number, options] = [decimalOf(String(+value)), this.#options];
    return number ? category(this.#id, written(round(number, options), options), options.type) : "other";
  }

  resolvedOptions(): Options {
    return defined({ ...this.#options, pluralCategories: Object.keys(section(this.#id, this.#options.type)).sort() });
  }
}

defineUnsupported(PluralRules.prototype, "Intl.PluralRules", ["selectRange"]);
provide("PluralRules", PluralRules);
