// Makes the tables of src/intl/alphabet.ts from CLDR's order of all characters and the rules of languages (UTS #35, part 5).

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { URL } from "node:url";

import { kept, libraryFile } from "./libraries.mjs";

/**
 * The elements of each text in NFD. Each has the weights of a letter, an accent and a form, and then 2 for upper case or 1
 * for mixed case. A language puts fractions between the weights.
 *
 * @typedef {Map<string, number[][]>} Table
 */

/** The weights of Chinese characters: those that a language orders begin at the first, and the others at the second. */
const [LAST_REGULAR, HAN] = [0x10000, 0x20000];
const PLAIN = [0, 0x20, 2, 0];
const UPPER_FORMS = [8, 9, 10, 11, 12, 14, 17, 18, 29];
const PAGE = 32;

const file = (/** @type {string} */ path) => libraryFile(`cldr/3rdparty/cldr/common/${path}`);
const codeOf = (text = "") => text.codePointAt(0) ?? 0;
const hex = (digits = "") => parseInt(digits, 16);

/** @returns {Promise<Table>} */
async function rootTable() {
  /** @type {Table} */
  const table = new Map();
  for (const [, list = ""] of (await file("uca/FractionalUCA.txt")).matchAll(/^\[radical .*:(.*)\]/gm)) {
    for (const [, first, last = first] of list.matchAll(/(.)(?:-(.))?/gu)) {
      for (let code = codeOf(first); code <= codeOf(last); code++)
        table.set(String.fromCodePoint(code), [PLAIN.with(0, HAN + table.size)]);
    }
  }
  for (const [, codes = "", list = ""] of (await file("uca/allkeys_CLDR.txt")).matchAll(/^(\w[\w ]*?) +; (\S+)/gm)) {
    const elements = [...list.matchAll(/(\w+)\.(\w+)\.(\w+)(?:\]\[.(\w+)\.0000\.0000)?/g)].map((match) => {
      const [letter = 0, accent = 0, form = 0, low] = match.slice(1).map(hex);
      // Two elements together can name a Chinese character.
      const han = low && table.get(String.fromCodePoint(((letter & 0x3f) << 15) | (low & 0x7fff)))?.[0]?.[0];
      return [han || (letter < 0xfffd ? letter : letter << 5), accent, form, UPPER_FORMS.includes(form) ? 2 : 0];
    });
    table.set(String.fromCodePoint(...codes.split(" ").map(hex)), elements);
  }
  return table;
}

/** @type {(language: string, type?: string) => Promise<string>} */
async function rulesOf(language, type) {
  const xml = await file(`collation/${language.replace("nb", "no").replace("-", "_")}.xml`);
  type ??= /<defaultCollation>(\w+)/.exec(xml)?.[1] ?? "standard";
  const rules =
    new RegExp(`<collation (?![^>]*alt=)[^>]*type=.${type}.*?CDATA\\[(.*?)\\]\\]>`, "s").exec(xml)?.[1] ?? "";
  const [line, imported] = /\[import \w+-u-co-(.*?)\]/.exec(rules) ?? [];
  return line ? rules.split(line).join(await rulesOf(language, imported)) : rules;
}

/**
 * Applies rules such as `&N<ñ<<<Ñ`: after N comes the letter ñ, of which Ñ is a form.
 *
 * @param {Table} root
 * @param {string} rules
 */
function tailor(root, rules) {
  /** @type {Table} */
  const table = new Map();
  /** @type {(text: string, own?: Table) => number[][]} */
  const elementsOf = (text, own = table) => {
    for (let end = text.length; end > 0; end--) {
      const found = own.get(text.slice(0, end)) ?? root.get(text.slice(0, end));
      if (found) return [...found, ...elementsOf(text.slice(end), own)];
    }
    return [];
  };

  /** @type {Record<string, number[]>} */
  const taken = {};
  let lastRegular = LAST_REGULAR;
  /** @type {(weight: number, stronger: number[]) => number} */
  const following = (weight, stronger) => {
    if (weight === lastRegular) return ++lastRegular;
    const others = (taken[`${stronger} ${Math.floor(weight)}`] ??= []);
    const next = Math.min(weight + 1 / 256, ...others.filter((it) => it > weight).map((it) => (weight + it) / 2));
    others.push(next);
    return next;
  };

  /** @type {number[][]} */
  let position = [];
  /** @type {(level: number, change: typeof following) => void} */
  const move = (level, change) => {
    const at = position.findLastIndex((it, index) => index === 0 || it.slice(0, level + 1).some(Boolean));
    const stronger = position[at]?.slice(0, level) ?? [];
    const weight = change(position[at]?.[level] ?? 0, stronger);
    position = [...position.slice(0, at), [...stronger, weight, ...PLAIN.slice(level + 1)]];
  };

  const unquote = (text = "") =>
    text
      .replace(/'(.*?)'/g, (_, quoted) => quoted || "'")
      .replace(/\\(?:u(\w{4})|\\)/g, (_, code = "5c") => String.fromCharCode(hex(code)));
  const bare = rules.replace(/#.*|\[(?!before|last)\w.*\]|[ \t\r\n\u200e]/g, "");
  const TEXT = "((?:'[^']*'|[^&<=|/'])+)";
  const RULE = new RegExp(`(&|<+|=)(\\*)?(?:\\[before(\\d)\\])?(?:${TEXT}\\|)?${TEXT}(?:/${TEXT})?`, "g");
  for (const [, sign = "", isList, before, ...texts] of bare.matchAll(RULE)) {
    const [prefix = "", text = "", extension = ""] = texts.map((it) => unquote(it).normalize("NFD"));
    if (sign === "&") {
      const named = { "[lastregular]": [PLAIN.with(0, lastRegular)], "[lastsecondaryignorable]": [[0, 0, 32, 0]] };
      position = named[/** @type {keyof typeof named} */ (text)] ?? elementsOf(text);
      if (before) move(+before - 1, (weight) => weight - 0.5);
      continue;
    }
    for (const item of isList ? Array.from(unquote(texts[1]), (it) => it.normalize("NFD")) : [text]) {
      if (sign !== "=" && sign.length < 4) move(sign.length - 1, following);
      const cases = elementsOf(item, root).flatMap(([letter, , , upper = 0]) => (letter ? [upper] : []));
      const last = position.findLast(([letter]) => letter);
      const caseOf = (/** @type {number[]} */ it) => (it === last && new Set(cases).size > 1 ? 1 : cases.shift());
      const own = position.map((it) => it.with(3, (it[0] && caseOf(it)) ?? 0));
      table.set(prefix + item, [...elementsOf(prefix), ...own, ...elementsOf(extension)]);
    }
  }
  return table;
}

/**
 * The weights from the first letter of each script to that of the next.
 *
 * @param {Table} root
 */
async function scriptRanges(root) {
  const starts = (await file("uca/FractionalUCA.txt")).matchAll(/^FDD1 (\w+);.*first primary[^]*?^(?!FDD)(\w+);/gm);
  return [...starts].map((match) => {
    const [sample = "", first = ""] = match.slice(1).map((code) => String.fromCodePoint(hex(code)));
    return { sample, start: (root.get(first)?.[0]?.[0] ?? 0) - 0.5 };
  });
}

/**
 * The `Table` of src/intl/alphabet.ts.
 *
 * @param {Table} table
 */
function pack(table) {
  /** @type {Record<number, string[]>} */
  const pages = {};
  /** @type {Record<string, string>} */
  const sequences = {};
  for (const [text, elements] of table) {
    const [code, entry] = [codeOf(text), JSON.stringify(elements)];
    const letter = Number(/^\[\[(\d+),32,2,0\]\]$/.exec(entry)?.[1]);
    if ([...text].length > 1) sequences[text] = entry;
    else (pages[Math.floor(code / PAGE)] ??= [])[code % PAGE] = letter ? (letter - code).toString(36) : entry;
  }
  const shorten = (/** @type {string[]} */ page) =>
    Array.from({ length: PAGE }, (_, at) => (page[at] === page[at - 1] ? "" : (page[at] ?? "?"))).join(" ");
  return {
    pages: Object.fromEntries(Object.entries(pages).map(([number, page]) => [number, shorten(page).trimEnd()])),
    sequences,
    joiners: [...new Set(Object.keys(sequences).flatMap((text) => [...text].slice(1)))].join(""),
  };
}

/**
 * The section `order`, and `order LANGUAGE` for each language.
 *
 * @param {string[]} languages
 */
export async function collations(languages) {
  const key = createHash("sha256")
    .update(readFileSync(new URL(import.meta.url)))
    .update(languages.join());
  return JSON.parse(await kept("cldr", key.digest("hex"), async () => JSON.stringify(await sectionsFor(languages))));
}

/** @param {string[]} languages */
async function sectionsFor(languages) {
  const root = await rootTable();
  const ranges = await scriptRanges(root);
  const rangeOf = (/** @type {string} */ script) => {
    const at = ranges.findIndex(({ sample }) =>
      new RegExp(`\\p{sc=${script.replace("Kana", "Hira")}}`, "u").test(sample),
    );
    return script === "Hani" ? [LAST_REGULAR, 2 * HAN] : [ranges[at]?.start, ranges[at + 1]?.start];
  };
  /** @type {Record<string, object>} */
  const sections = { order: pack(root) };
  for (const language of languages) {
    const rules = await rulesOf(language);
    const table = tailor(root, rules);
    sections[`order ${language}`] = {
      ...pack(table),
      scripts: /\[reorder (.*?)\]/.exec(rules)?.[1]?.split(" ").map(rangeOf) ?? [],
      movesAscii: [...table.keys()].some((text) => /^\w+$/.test(text)),
    };
  }
  return sections;
}
