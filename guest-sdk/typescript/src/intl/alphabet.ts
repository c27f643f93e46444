// The weights of a text in one language: the Unicode Collation Algorithm (UTS #10), with the tables of build/collation.mjs.

import { native } from "../native";
import { type Texts, section } from "./locale";

/** `upper` is 2 for upper case, and 1 for mixed case. */
export type Element = [letter: number, accent: number, form: number, upper: number];

/** An entry is JSON, or in base 36 how far a plain letter's weight is from its code point. */
interface Table {
  /** The entries of each 32 code points. An empty one repeats the one before, and `?` is none. */
  pages: Texts;
  sequences: Texts;
  /** The characters that continue a sequence. */
  joiners: string;
}

export interface Language extends Table {
  /** The ranges of weights that come before the other letters. */
  scripts: [from: number, to: number][];
  movesAscii: boolean;
}

const ROOT = section<Table>("und", "order");
const UNLISTED = 0x40000;

function find({ pages, sequences }: Table, text: string): Element[] | undefined {
  const code = text.codePointAt(0)!;
  const isSingle = text.length === (code > 0xffff ? 2 : 1);
  const entry = isSingle ? pages[code >> 5]?.split(" ", (code & 31) + 1).findLast(Boolean) : sequences[text];
  if (typeof entry !== "string" || entry === "?") return undefined;
  return entry[0] === "[" ? JSON.parse(entry) : [[code + parseInt(entry, 36), 32, 2, 0]];
}

const weightOf = (character: string) => find(ROOT, character)![0]![0];
const [FIRST_SIGN, ZERO, FIRST_LETTER] = [weightOf("`"), weightOf("0"), weightOf("a") - 0.5];

/** In a key these stand for themselves, so the engine makes most of it. */
const ANCHORS = Array.from(" -./0123456789abcdefghijklmnopqrstuvwxyz", (text) => ({ text, weight: weightOf(text) }));

/** Keeps the results of a function until the command ends or for longer, since sorting asks for each text many times. */
export function remembered<T>(compute: (text: string) => T, isLasting = false): (text: string) => T {
  const known = new Map<string, T>();
  return (text) => {
    let result = known.get(text);
    if (result !== undefined) return result;
    if (known.size === 0 && !isLasting) queueMicrotask(() => known.clear());
    if (known.size === (isLasting ? 4000 : 50_000)) known.clear();
    known.set(text, (result = compute(text)));
    return result;
  };
}

/** Takes the longest sequence that has an entry, again and again. It can skip marks whose order does not matter. */
function elementsIn(language: Language, cluster: string): Element[] {
  const lookUp = (text: string) => find(language, text) ?? find(ROOT, text);
  const whole = lookUp(cluster);
  if (whole) return whole;
  const elements: Element[] = [];
  for (const rest = [...cluster]; rest.length > 0;) {
    let length = Math.min(rest.length, 5);
    while (length > 1 && !lookUp(rest.slice(0, length).join(""))) length--;
    let text = rest.splice(0, length).join("");
    for (let at = 1; at < rest.length && /\p{M}/u.test(rest[at - 1]!); at++) {
      const swapped = rest[at]! + rest[at - 1];
      if (swapped.normalize("NFD") !== swapped && lookUp(text + rest[at])) text += rest.splice(at--, 1);
    }
    elements.push(...(lookUp(text) ?? [[UNLISTED + text.codePointAt(0)!, 32, 2, 0]]));
  }
  return elements;
}

export function alphabetOf(language: Language, isNumeric: boolean, ignorePunctuation: boolean) {
  const { scripts, movesAscii, joiners } = language;
  const least = ignorePunctuation ? FIRST_SIGN - 1 : 0;
  const anchors = ANCHORS.filter(({ weight }) => weight > least && (!movesAscii || weight === ZERO));
  const isLatinFirst = scripts[0]?.[0] === FIRST_LETTER;
  const elementsOf = remembered((cluster) => elementsIn(language, cluster), true);

  /** Text that sorts as a letter does: the anchor before it, and then the rank of its script and its weight. */
  function codeOf(letter: number): string {
    const script = scripts.findIndex(([from, to]) => from <= letter && letter < to);
    const place = script >= 0 && !isLatinFirst ? FIRST_LETTER : letter;
    const anchor = anchors.findLast((it) => it.weight <= place);
    if (anchor?.weight === letter) return anchor.text;
    const rank = letter <= FIRST_LETTER ? 0 : 1 + (script < 0 ? scripts.length : script);
    const [whole, fraction] = [letter & 0xffff, (letter % 1) * 0x10000];
    return (anchor?.text ?? "\0") + String.fromCharCode(128 + 32 * rank + (letter >> 16), whole, fraction);
  }

  const codesOf = remembered((cluster) => {
    if (isNumeric && cluster >= "0" && cluster < ":") {
      // Longer numbers are larger.
      const digits = cluster[0] === "0" ? String(BigInt(cluster)) : cluster;
      return `0\0${String.fromCharCode(digits.length)}${digits}`;
    }
    return elementsIn(language, cluster).reduce((key, it) => (it[0] > least ? key + codeOf(it[0]) : key), "");
  }, true);

  const number = isNumeric ? "\\d+|" : "";
  const joined = `[^][\\p{M}${ROOT.joiners}${joiners}]+`;
  const other = `[^${anchors.map(({ text }) => text.replace("-", "\\-")).join("")}]`;
  // Most lists need only the first, and the others cost much fuel to compile.
  const pattern = remembered((source) => new RegExp(source, "gu"), true);
  const [inAscii, inAny, all] = [number + other, `${number}${joined}|${other}`, `${joined}|[^]`];

  function normalize(text: string): string {
    return (isNumeric ? text.replace(/[^\P{Nd}\d]/gu, (digit) => `${weightOf(digit) - ZERO}`) : text).normalize("NFD");
  }

  return {
    /** Text that sorts by the letters alone. */
    key(text: string): string {
      if (movesAscii) return normalize(text).replace(pattern(inAny), codesOf);
      if (native.toBytes(text)?.length === text.length) return text.toLowerCase().replace(pattern(inAscii), codesOf);
      return normalize(text).toLowerCase().replace(pattern(inAny), codesOf);
    },

    elements(text: string): Element[] {
      const plain = isNumeric ? normalize(text).replace(/(?<!\d)0+(?=\d)/g, "") : normalize(text);
      let isKept = true;
      const elements = plain.match(pattern(all))?.flatMap(elementsOf) ?? [];
      return elements.filter((it) => (it[0] ? (isKept = it[0] > least) : isKept));
    },
  };
}
