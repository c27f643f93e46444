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

/** For each language, runs of letters that follow the first of their run, and what it has further rules for. */
const TAILORINGS: Record<string, [runs: string, refused?: RegExp]> = {
  "en de fr it nl pt id ca ru bg el": [""],
  "ja ko zh hi": ["", /[^\t\n\r -~]/],
  es: ["n ñ"],
  pl: ["a ą,c ć,e ę,l ł,n ń,o ó,s ś,z ź ż"],
  ro: ["a ă â,i î,s ș,t ț", /[şţ]/i],
  cs: ["c č,h ch,r ř,s š,z ž", /cH/],
  sk: ["a ä,c č,h ch,o ô,r ř,s š,z ž", /cH/],
  sl: ["c č ć,d đ,s š,z ž"],
  tr: ["c ç,g ğ,h ı,o ö,s ş,u ü", /[ÌÍÎÏĨĪĬĮ]/],
  uk: ["г ґ,і ї"],
  "sv fi": ["þ å ä ö", /[đðþüűæęøőœôŋŧ]/i],
  "nb da": ["þ æ ø å", /[đðþüűäęöőœ]|aa/i],
};

/** A base letter, accent, form, and for a character without a known place: itself, and the highest place it can have. */
type Element = [primary: number, secondary: number, tertiary: number, unknown?: string, highest?: number];

class Alphabet {
  readonly order: string[];
  /** The places of the printable ASCII characters that no neighbour in ASCII changes, and else 0. */
  readonly ascii = new Uint16Array(128);
  #elements = new Map<string, Element[]>();
  #refused: RegExp | undefined;
  #hasDigraph;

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
    if (!refused)
      for (let code = 32; code < 127; code++)
        this.ascii[code] = this.order.indexOf(String.fromCharCode(code).toLowerCase());
  }

  elements(text: string, isNumeric: boolean): Element[] {
    text = text.normalize();
    const refused = this.#refused?.exec(text);
    if (refused) this.refuse(refused[0]);
    const clusters =
      text.match(this.#hasDigraph ? /\d+|[cC][hH]|[^][\u0300-\u036f]*/gu : /\d+|[^][\u0300-\u036f]*/gu) ?? [];
    return clusters.flatMap((cluster) => {
      if (cluster < "0" || cluster >= ":") return this.#of(cluster);
      const digits = [...(isNumeric ? cluster.replace(/^0+(?=.)/, "") : cluster)].flatMap((digit) => this.#of(digit));
      // Longer numbers are larger.
      return isNumeric ? [[this.order.indexOf("0") - 1 / (digits.length + 1), 1, 1] as Element, ...digits] : digits;
    });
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
    if (!hidesLetter && elements.every(([primary]) => primary >= 0)) return elements;
    if (
      /^[\u05d0-\u05ea\u0627-\u063a\u0641-\u064a\u0904-\u0939\u0e01-\u0e2e\u3041-\u3096\u30a1-\u30fa\u4e00-\u9fff\uac00-\ud7a3]/.test(
        cluster,
      )
    ) {
      return [[this.order.length, 1, 1, cluster, Infinity]];
    }
    const isEmoji = /^[\u2600-\u2767\u2b50\u{1f300}-\u{1f64f}\u{1f680}-\u{1f6c5}\u{1f90c}-\u{1f9ff}]/u.test(cluster);
    return [
      isEmoji ? [PUNCTUATION.length + 1, 1, 1, cluster, this.order.indexOf("¤")] : [0.5, 1, 1, cluster, Infinity],
    ];
  }
}

// The default is made by the build, and costs no command any fuel.
const alphabets = new Map([["en-US", new Alphabet("en-US")]]);

function compareLetters(alphabet: Alphabet, left: Element[], right: Element[]): number {
  const [a, b] = [left.filter((it) => it[0]), right.filter((it) => it[0])];
  for (let at = 0; at < a.length || at < b.length; at++) {
    // An unknown character can be ignorable, so it is not surely after the end of the other text.
    const [x, y] = [a[at] ?? [0.5, 0, 0], b[at] ?? [0.5, 0, 0]] as [Element, Element];
    if (x[0] === y[0] && x[3] === y[3]) continue;
    if ((x[4] ?? x[0]) < y[0]) return -1;
    return (y[4] ?? y[0]) < x[0] ? 1 : alphabet.refuse(x[3] ?? y[3]!);
  }
  return 0;
}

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
    const quick = alphabet.ascii.slice();
    if (numeric) quick.fill(0, 48, 58);
    if (ignorePunctuation) quick.fill(0);

    this.#compare = (first: unknown, second: unknown): number => {
      const a = `${first}`;
      const b = `${second}`;
      if (a === b) return 0;
      // Most texts differ in a letter of ASCII. An accent after it can only move it if the locale has such a letter.
      for (let at = 0, x, y; (x = quick[a.charCodeAt(at)]) && (y = quick[b.charCodeAt(at)]); at++) {
        if (x !== y) return x < y ? -1 : 1;
      }
      const [left, right] = [elementsOf(a), elementsOf(b)];
      const order = compareLetters(alphabet, left, right);
      if (order || sensitivity === "base") return order;
      const [x, y] = [details(left), details(right)];
      return x < y ? -1 : Number(x > y);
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
const compareFor = cached((locales, options) => new Collator(locales, options).compare);
define(String.prototype, {
  localeCompare(other: unknown, locales?: unknown, options?: Options): number {
    return (locales === undefined && options === undefined ? compare : compareFor(locales, options))(this, other);
  },
});
