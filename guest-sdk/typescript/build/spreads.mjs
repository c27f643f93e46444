// Rewrites the author's object literals that begin with a spread, which a page often has for each of its rows. The engine lists
// and defines the properties one by one, and glue/spread.wat copies them at once, with a quarter of the fuel:
//
//     { ...row, author: find(row), likes }
//     __hostdDefine(__hostdCopy(row), "author", find(row), "likes", likes)

import { edit, maskLiterals } from "./syntax.mjs";

/** A name, and a value unless it is the variable of that name. A literal would give a function its name, so none may follow. */
const PROPERTY = /^(\s*)(?!__proto__\b)([a-zA-Z_$][\w$]*)(:(?![\s~]*(?:\(|async\b|function\b|class\b))|\s*$)/;

/**
 * No line moves.
 *
 * @param {string} code
 * @param {(line: number) => unknown} isOwn Whether the author has written a line of the bundle.
 * @param {Record<number, number[]>} joined From `sourceLines`. Its columns are corrected.
 */
export function rewriteSpreads(code, isOwn, joined) {
  const masked = maskLiterals(code);
  const starts = [0, ...Array.from(code.matchAll(/\n/g), ({ index }) => index + 1)];
  const lineOf = (/** @type {number} */ at) => starts.findLastIndex((start) => start <= at);
  const edits = Array.from(masked.matchAll(/(?<!\bnew )\{\s*\.\.\./g), ({ 0: head, index }) =>
    isOwn(lineOf(index)) ? editsOfLiteral(masked, index, index + head.length) : [],
  ).flat();
  for (const [from, to, text] of edits.toSorted((one, other) => other[0] - one[0])) {
    const line = lineOf(from);
    const further = joined[line + 1] ?? [];
    for (let at = 0; at < further.length; at += 2) {
      if (Number(further[at]) > from - Number(starts[line]) + 1) further[at] = Number(further[at]) + text.length - (to - from);
    }
  }
  return edit(code, edits);
}

/**
 * None unless the spread is followed by plain properties. A spread alone could be a pattern.
 *
 * @param {string} masked
 * @param {number} brace The offset of the literal.
 * @param {number} source The offset of what it spreads.
 * @returns {import("./syntax.mjs").Edit[]}
 */
function editsOfLiteral(masked, brace, source) {
  /** The offsets of its commas, and of its closing brace. */
  const ends = [];
  for (let at = source, depth = 0; depth >= 0; at++) {
    const character = masked.charAt(at);
    depth += Number("([{".includes(character)) - Number(")]}".includes(character)) - Number(at >= masked.length);
    if (depth < 0 || (depth === 0 && character === ",")) ends.push(at);
  }
  const [first = 0, last = 0] = [ends[0], ends.at(-1)];
  /** @type {import("./syntax.mjs").Edit[]} */
  const edits = [[brace, brace + 1, "__hostdDefine("], [source - 3, source, "__hostdCopy("], [first, first, ")"], [last, last + 1, ")"]];
  for (const [position, comma] of ends.slice(0, -1).entries()) {
    const [, space = "", name, colon] = PROPERTY.exec(masked.slice(comma + 1, ends[position + 1])) ?? [];
    if (!name) return [];
    const at = comma + 1 + space.length;
    edits.push(colon === ":" ? [at, at + name.length + 1, `"${name}",`] : [at, at, `"${name}", `]);
  }
  return first === last ? [] : edits;
}
