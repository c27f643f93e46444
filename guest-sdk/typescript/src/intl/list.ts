// `Intl.ListFormat`.

import { type Options, type Part, choice, joined, provide, resolve, section } from "./locale";

class ListFormat {
  #options;
  #patterns;

  constructor(locales?: unknown, options: Options = {}) {
    const { locale, id } = resolve(locales);
    const type = choice(options, "type", "conjunction disjunction unit") ?? "conjunction";
    const style = choice(options, "style", "long short narrow") ?? "long";
    const name = { conjunction: "standard", disjunction: "or" }[type] ?? type;
    this.#options = { locale, type, style };
    this.#patterns = section(id, `listPattern-type-${name}${style === "long" ? "" : `-${style}`}`);
  }

  format(list?: Iterable<string>): string {
    return joined(this.formatToParts(list));
  }

  formatToParts(list: Iterable<string> = []): Part[] {
    return [...list].flatMap((item, at, { length }) => {
      if (typeof item !== "string") throw new TypeError(`Iterable yielded ${item} which is not a string`);
      const place = length === 2 ? "2" : at === 1 ? "start" : at === length - 1 ? "end" : "middle";
      // In the supported locales, each pattern is `{0}`, a separator and `{1}`.
      let value = at === 0 ? "" : this.#patterns[place]!.slice(3, -3);
      if (this.#options.locale.startsWith("es")) {
        if (/^(i|hi(?![ae]))/i.test(item)) value = value.replace(" y ", " e ");
        if (/^(h?o|8|11( |$))/i.test(item)) value = value.replace(" o ", " u ");
      }
      return [...(value ? [{ type: "literal", value }] : []), { type: "element", value: item }];
    });
  }

  resolvedOptions(): Options {
    return { ...this.#options };
  }
}

provide("ListFormat", ListFormat);
