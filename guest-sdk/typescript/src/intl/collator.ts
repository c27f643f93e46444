// `localeCompare` and `Intl.Collator`.

import { define, unsupported } from "../runtime/unsupported";
import { type Element, type Language, alphabetOf, remembered } from "./alphabet";
import { type Options, cached, choice, firstTag, only, provide, section } from "./locale";

/** A region changes the order only in Chinese and in the French of Canada. */
function languageOf(tag: string): Language {
  const name = /^(?!fr-CA|zh-(?!CN))(\w+)(-[A-Z\d]+)?$/.exec(tag)?.[1];
  const advice = /^(ja|ko|zh)$/.test(`${name}`) ? `the build adds it if the code has the string "${name}"` : 'use "en"';
  return (
    section<Language | undefined>("und", `order ${name}`) ?? unsupported(`collation for the locale "${tag}"`, advice)
  );
}

class Collator {
  #options;
  #compare;

  constructor(locales?: unknown, options: Options = {}) {
    const locale = firstTag(locales);
    only(options, { usage: "sort", collation: "default" });
    const sensitivity = choice(options, "sensitivity", "base accent case variant") ?? "variant";
    const caseFirst =
      choice(options, "caseFirst", "upper lower false") ?? (locale.startsWith("da") ? "upper" : "false");
    const [numeric, ignorePunctuation] = [!!options.numeric, !!options.ignorePunctuation];
    this.#options = { locale, usage: "sort", sensitivity, ignorePunctuation, collation: "default", numeric, caseFirst };

    const alphabet = alphabetOf(languageOf(locale), numeric, ignorePunctuation);
    const caseOf = (it: Element) => (!it[1] ? 3 : caseFirst === "upper" ? 2 - it[3] : it[3]);
    const keyOf = remembered(alphabet.key);
    // What decides between texts with the same letters, as text that sorts by its code units.
    const detailsOf = remembered((text) => {
      const elements = alphabet.elements(text);
      const level = (weight: (it: Element) => number) =>
        elements.map(weight).reduce((key, it) => (it ? key + String.fromCharCode(it, (it % 1) * 0x10000) : key), "");
      if (sensitivity === "case") return level((it) => it[0] && 1 + caseOf(it));
      const accents = level((it) => it[1]);
      if (sensitivity === "accent") return accents;
      return `${accents}\0${level((it) => it[2] && it[2] + (caseFirst === "false" ? 0 : 64 * caseOf(it)))}`;
    });

    this.#compare = (first: unknown, second: unknown): number => {
      const a = typeof first === "string" ? first : `${first}`;
      const b = typeof second === "string" ? second : `${second}`;
      if (a === b) return 0;
      const x = keyOf(a);
      const y = keyOf(b);
      if (x !== y) return x < y ? -1 : 1;
      return sensitivity === "base" ? 0 : detailsOf(a) < detailsOf(b) ? -1 : Number(detailsOf(a) > detailsOf(b));
    };
  }

  get compare(): (a: unknown, b: unknown) => number {
    return this.#compare;
  }

  resolvedOptions(): Options {
    return { ...this.#options };
  }
}

provide("Collator", Collator);

const { compare } = new Collator();
// The build looks up the common characters, so that no command pays for it.
const COMMON = String.fromCharCode(...Array(256).keys());
compare(COMMON, `${COMMON}\0`);
compare("a", "A");
const compareFor = cached((locales, options) => new Collator(locales, options).compare);
let last = { locales: undefined as unknown, options: {} as Options, compare };

/** A sort passes equal options in each call, and this check costs a fraction of `compareFor`. */
function recent(locales: unknown, options: Options = {}): typeof compare {
  const was = last.options;
  const isSame =
    locales === last.locales &&
    typeof locales !== "object" &&
    options.numeric === was.numeric &&
    options.sensitivity === was.sensitivity &&
    options.caseFirst === was.caseFirst &&
    options.ignorePunctuation === was.ignorePunctuation &&
    !options.usage &&
    !options.collation;
  if (!isSame) {
    const { numeric, sensitivity, caseFirst, ignorePunctuation } = options;
    last = {
      locales,
      options: { numeric, sensitivity, caseFirst, ignorePunctuation },
      compare: compareFor(locales, options),
    };
  }
  return last.compare;
}

define(String.prototype, {
  localeCompare(other: unknown, locales?: unknown, options?: Options): number {
    return (locales === undefined && options === undefined ? compare : recent(locales, options))(this, other);
  },
});
