// `localeCompare` and `Intl.Collator`: the Unicode Collation Algorithm (UTS #10) for Latin, Greek and Cyrillic letters and
// common signs. A comparison that depends on the order of other characters fails.

import { define, unsupported } from "../runtime/unsupported";
import { type Options, cached, choice, idOf, only, provide, tagsOf } from "./locale";

const PUNCTUATION = "\t\n\v\f\r _-‐‒–—―,;:!¡?¿.·'‹›\"«»()[]{}§¶@*/\\&#%‰†‡•";
const SIGNS = "`´^¯¨¸°©®←→+±÷×<=>¬|¦~−";
const CURRENCIES = "¤¢$£¥€₹₽";
const LATIN = "abcdeəfghiıjklmnŋopqĸrstŧuvwxyzþ";
const GREEK = "αβγδεζηθικλμνξοπρστυφχψω";
const CYRILLIC = "абвгдђеєжзѕиійјклљмнњопрстћуфхцчџшщъыьэюя";

/** Accents in their order. The capitals stand for marks that only the letters of `EXPANSIONS` have. */
const ACCENTS =
  "\u0313\u0314\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335\u0309\u030f\u0311\u031b\u0323\u0324\u0325\u0326\u032d\u032e\u0330\u0331ABCD";

/** Characters that sort as others do, and the rank of their form, which counts last. */
// prettier-ignore
const EXPANSIONS: Record<string, [string, number]> = {
  ø: ["o\u0338", 0], ł: ["l\u0335", 0], đ: ["d\u0335", 0], ħ: ["h\u0335", 0],
  æ: ["aAe", 1], œ: ["oAe", 1], ß: ["sAs", 1], ð: ["dA", 1], ґ: ["гA", 1], ĳ: ["ij", 1], µ: ["μ", 1], "…": ["...", 1],
  "‘": ["'A", 1], "’": ["'B", 1], "‚": ["'C", 1], "“": ['"A', 1], "”": ['"B', 1], "„": ['"C', 1],
  ª: ["a", 4], º: ["o", 4], ς: ["σ", 4], "\xa0": [" ", 4], "\u202f": [" ", 4],
};

/** For each language, runs of letters that follow the first of their run, and what it has further rules for, in NFD. */
const TAILORINGS: Record<string, [runs: string, refused?: RegExp]> = {
  "en de fr it nl pt id ca ru bg el": [""],
  "ja ko zh hi": ["", /[^\t\n\r -~]/],
  es: ["n ñ"],
  pl: ["a ą,c ć,e ę,l ł,n ń,o ó,s ś,z ź ż"],
  ro: ["a ă â,i î,s ș,t ț", /[st]\u0327/i],
  cs: ["c č,h ch,r ř,s š,z ž", /cH|[cC][hH]\p{M}/u],
  sk: ["a ä,c č,h ch,o ô,r ř,s š,z ž", /cH|[cC][hH]\p{M}/u],
  sl: ["c č ć,d đ,s š,z ž"],
  tr: ["c ç,g ğ,h ı,o ö,s ş,u ü", /I(?!\u0307)\p{M}/u],
  uk: ["г ґ,і ї"],
  "sv fi": ["þ å ä ö", /[đðþæøœŋŧ]|[uo]\p{M}*\u030b|u\p{M}*\u0308|e\p{M}*\u0328|o\p{M}*\u0302/iu],
  "nb da": ["þ æ ø å", /[đðþœ]|[aou]\p{M}*[\u0308\u030b]|e\p{M}*\u0328|aa/iu],
};

/** The place of a base letter, an accent and a form. A character without a known place has -1, and itself. */
type Element = [primary: number, secondary: number, tertiary: number, unknown?: string];

/** Letters that come after all of an alphabet's. */
const LATER =
  /^[\u05d0-\u05ea\u0627-\u063a\u0641-\u064a\u0904-\u0939\u0e01-\u0e2e\u3041-\u3096\u30a1-\u30fa\u4e00-\u9fff\uac00-\ud7a3]/;
/** These are somewhere among the signs. */
const EMOJI = /^[\u2600-\u2767\u2b50\u{1f300}-\u{1f64f}\u{1f680}-\u{1f6c5}\u{1f90c}-\u{1f9ff}]/u;

const code = String.fromCharCode;
const isDigit = (character = "") => character >= "0" && character <= "9";

/** Keeps the results of a function until the command ends, since sorting asks for each text many times. */
function remembered<T>(compute: (text: string) => T): (text: string) => T {
  const known = new Map<string, T>();
  return (text) => {
    let result = known.get(text);
    if (result !== undefined) return result;
    if (known.size === 0) queueMicrotask(() => known.clear());
    if (known.size === 50_000) known.clear();
    known.set(text, (result = compute(text)));
    return result;
  };
}

class Alphabet {
  readonly order: string[];
  #elements = new Map<string, Element[]>();
  #refused: RegExp | undefined;
  #hasDigraph;
  #cluster;

  constructor(readonly id: string) {
    const tailoring =
      id !== "fr-CA" && Object.entries(TAILORINGS).find(([languages]) => languages.includes(id.slice(0, 2)));
    const [runs, refused] = tailoring ? tailoring[1] : unsupported(`collation for the locale "${id}"`, 'use "en"');
    const letters = /^(ru|bg|uk)/.test(id)
      ? CYRILLIC + LATIN + GREEK
      : id === "el-GR"
        ? GREEK + LATIN + CYRILLIC
        : LATIN + GREEK + CYRILLIC;
    this.order = ["", ...PUNCTUATION, ...SIGNS, ...CURRENCIES, ..."0123456789", ...letters];
    for (const [first, ...rest] of runs.split(",").map((run) => run.split(" ")))
      this.order.splice(this.order.indexOf(first!) + 1, 0, ...rest);
    this.#refused = refused;
    this.#hasDigraph = runs.includes("ch");
    this.#cluster = new RegExp(`${this.#hasDigraph ? "[cC][hH]|" : ""}[^][\\u0300-\\u036f]*`, "gu");
  }

  /** Makes keys that sort by base letters alone. A character without a known place is between two NULs. */
  keyMaker(isNumeric: boolean, ignorePunctuation: boolean): (text: string) => string {
    const least = ignorePunctuation ? PUNCTUATION.length : 0;
    const zero = code(this.order.indexOf("0"));
    const codeOf = remembered((cluster) =>
      this.#of(cluster).reduce(
        (key, it) => key + (it[3] ? `\0${escape(it[3])}\0` : it[0] > least ? code(it[0]) : ""),
        "",
      ),
    );
    // The engine looks up the characters that stand alone, which costs far less than a loop or a regular expression.
    const alone = new Map<string, string>();
    return (given) => {
      const text = given.normalize();
      const refused = this.#refused?.exec(text.normalize("NFD"));
      if (refused) this.refuse(refused[0].normalize());
      const codes = text.split("").map(alone.get, alone);
      for (let at = 0, end = 0; (at = codes.indexOf(undefined, end)) >= 0;) {
        for (end = at; isNumeric && isDigit(text[end]);) end++;
        if (end > at) {
          while (text[at] === "0") at++;
          // Longer numbers are larger.
          codes[end - 1] = zero + code(1 + end - at) + text.slice(at, end);
          continue;
        }
        const isMark = text[at]! >= "\u0300" && text[at]! <= "\u036f";
        if (isMark && alone.has(text[at - 1]!)) at--;
        this.#cluster.lastIndex = at;
        const [cluster] = this.#cluster.exec(text)!;
        codes.fill("", at, (end = at + cluster.length))[at] = codeOf(cluster);
        const canJoin = isMark || !cluster.isWellFormed() || (this.#hasDigraph && "cC".includes(cluster));
        if (cluster.length === 1 && !canJoin && alone.size < 1000) alone.set(cluster, codes[at]!);
      }
      return codes.join("");
    };
  }

  /** Compares keys that are split at their NULs, if the result is the same wherever the unknown characters belong. */
  comparePartly(a: string[], b: string[]): number {
    let at = 0;
    while (at < a.length && a[at] === b[at] && a[at + 1] === b[at + 1]) at += 2;
    if (at >= a.length) return 0;
    const [x, y] = [this.#bounds(a[at + 1] ?? ""), this.#bounds(b[at + 1] ?? "")];
    if (a[at] + x[1] < b[at] + y[0]) return -1;
    return b[at] + y[1] < a[at] + x[0] ? 1 : this.refuse(unescape(a[at + 1] ?? b[at + 1]!));
  }

  /** The lowest and highest code that an unknown character can have. */
  #bounds = remembered((escaped): [string, string] => {
    if (EMOJI.test(unescape(escaped))) return [code(PUNCTUATION.length + 1), code(this.order.indexOf("¤"))];
    return [LATER.test(unescape(escaped)) ? code(this.order.length) : "", escaped && "\uffff"];
  });

  elements(text: string, isNumeric: boolean): Element[] {
    if (isNumeric) text = text.replace(/(?<!\d)0+(?=\d)/g, "");
    return text.normalize().match(this.#cluster)?.flatMap(this.#of, this) ?? [];
  }

  refuse(text: string): never {
    const code = text.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0");
    return unsupported(
      `localeCompare or Intl.Collator for U+${code} in "${this.id}"`,
      "compare with < and >, or sort in the client",
    );
  }

  #of(cluster: string): Element[] {
    if (this.#elements.size > 500) this.#elements.clear();
    return this.#elements.get(cluster) ?? this.#elements.set(cluster, this.#compute(cluster)).get(cluster)!;
  }

  #compute(cluster: string): Element[] {
    if (/^[\u200b-\u200f\xad\ufeff]$|^\p{Variation_Selector}$|^(?![\t-\r\x85])\p{Cc}$/u.test(cluster)) return [];
    const lower = (this.id === "tr-TR" ? cluster.replace("I", "ı").replace("İ", "i") : cluster).toLowerCase();
    const form = lower === cluster ? 1 : cluster === "CH" ? 4 : 3;
    if (this.order.includes(lower)) return [[this.order.indexOf(lower), 1, form]];
    const [base = "", ...marks] = lower.normalize("NFD");
    const [expanded, rank] = (!this.order.includes(base) && EXPANSIONS[base]) || [base, 0];
    const elements = [...expanded, ...marks].map((it, at): Element => {
      if (ACCENTS.includes(it)) return [0, ACCENTS.indexOf(it) + 2, /[A-D]/.test(it) ? 2 : 1];
      return [this.order.indexOf(it), 1, at < expanded.length ? form + rank : 1];
    });
    const hidesLetter = marks.some((mark) => this.order.includes((base + mark).normalize()));
    return !hidesLetter && elements.every(([primary]) => primary >= 0) ? elements : [[-1, 1, form, lower]];
  }
}

// The default is made by the build, and costs no command any fuel.
const alphabets = new Map([["en-US", new Alphabet("en-US")]]);

class Collator {
  #options;
  #compare;

  constructor(locales?: unknown, options: Options = {}) {
    const [tag = "en-US"] = tagsOf(locales);
    const id = idOf(tag);
    only(options, { usage: "sort", collation: "default" });
    const sensitivity = choice(options, "sensitivity", "base accent case variant") ?? "variant";
    const caseFirst = choice(options, "caseFirst", "upper lower false") ?? (id === "da-DK" ? "upper" : "false");
    const [numeric, ignorePunctuation] = [!!options.numeric, !!options.ignorePunctuation];
    this.#options = {
      locale: tag,
      usage: "sort",
      sensitivity,
      ignorePunctuation,
      collation: "default",
      numeric,
      caseFirst,
    };

    const alphabet = alphabets.get(id) ?? alphabets.set(id, new Alphabet(id)).get(id)!;
    const caseOf = ([, , form]: Element) => Number((form === 3 || form === 4) !== (caseFirst === "upper"));
    // What decides between texts with the same letters, as text that sorts by its code units.
    const details = (elements: Element[]) => {
      const level = (weight: (it: Element) => number, of = elements) =>
        `${of.map((it) => String.fromCharCode(1 + weight(it))).join("")}\0`;
      if (sensitivity === "case")
        return level(
          caseOf,
          elements.filter((it) => it[0]),
        );
      return (
        level((it) => it[1]) +
        (sensitivity === "accent" ? "" : level((it) => it[2] + (caseFirst === "false" ? 0 : 8 * caseOf(it))))
      );
    };
    const elementsOf = (text: string) => {
      let isKept = true;
      const all = alphabet.elements(text, numeric);
      return ignorePunctuation
        ? all.filter((it) => (it[0] ? (isKept = !!it[3] || it[0] > PUNCTUATION.length) : isKept))
        : all;
    };
    const detailsOf = remembered((text) => details(elementsOf(text)));
    const makeKey = alphabet.keyMaker(numeric, ignorePunctuation);
    const keyOf = remembered((text) => {
      const key = makeKey(text);
      return key.includes("\0") ? key.split("\0") : key;
    });

    this.#compare = (first: unknown, second: unknown): number => {
      const a = typeof first === "string" ? first : `${first}`;
      const b = typeof second === "string" ? second : `${second}`;
      if (a === b) return 0;
      const x = keyOf(a);
      const y = keyOf(b);
      if (typeof x !== "string" || typeof y !== "string") {
        const order = alphabet.comparePartly(typeof x === "string" ? [x] : x, typeof y === "string" ? [y] : y);
        if (order) return order;
      } else if (x !== y) {
        return x < y ? -1 : 1;
      }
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
compare(`${PUNCTUATION}0123456789${LATIN}`, LATIN.toUpperCase());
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
