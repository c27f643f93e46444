// Rewrites the author's object literals that begin with a spread, which a page often has for each of its rows. The engine lists
// and defines the properties one by one, and glue/spread.wat copies them at once, with a quarter of the fuel:
//
//     { ...row, author: find(row), likes }
//     __hostdDefine(__hostdCopy(row), "author", find(row), "likes", likes)
//
//     { ...row, ...patch, [field]: value }
//     __hostdDefine(__hostdMerge(__hostdCopy(row), patch), __hostdKey(field), value)
//
// src/runtime/spreads.ts defines these functions.

import { PATTERN, editsOfPattern } from "./rests.mjs";
import { edit, maskLiterals, mayTakeName, separators } from "./syntax.mjs";

/** @typedef {import("./syntax.mjs").Edit} Edit */

/** What comes before braces that cannot be a parameter or a part of a pattern. */
const BEFORE_EXPRESSION = /(?:[=?] |\breturn |\.[\w$]+\()$/;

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
  const inOwnCode = (/** @type {RegExp} */ pattern) => [...masked.matchAll(pattern)].filter(({ index }) => isOwn(lineOf(index)));
  const edits = [
    ...inOwnCode(/(?<!\bnew )\{\s*\.\.\./g).flatMap(({ 0: head, index }) => editsOfLiteral(code, masked, index, index + head.length)),
    ...inOwnCode(PATTERN).flatMap(({ 0: pattern, index }) => editsOfPattern(code, masked, index, index + pattern.length)),
  ];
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
 * None if the literal has a method, an accessor or a prototype, or gives a function its name.
 *
 * @param {string} code
 * @param {string} masked
 * @param {number} brace The offset of the literal.
 * @param {number} source The offset of what it spreads first.
 * @returns {Edit[]}
 */
function editsOfLiteral(code, masked, brace, source) {
  const ends = separators(masked, source);
  const last = Number(ends.at(-1));
  if (ends.length === 1 && !isLiteral(masked, brace, last + 1)) return [];
  /** The outermost call comes first. */
  const calls = ["__hostdCopy("];
  /** @type {Edit[]} */
  const edits = [[source - 3, source, ""], [last, last + 1, ")"]];
  for (const [position, comma] of ends.slice(0, -1).entries()) {
    const at = comma + 1 + masked.slice(comma + 1, ends[position + 1]).search(/\S/);
    const isSpread = masked.startsWith("...", at);
    const call = isSpread ? "__hostdMerge(" : "__hostdDefine(";
    if (isSpread || calls[0] !== call) {
      calls.unshift(call);
      edits.push([comma, comma + 1, "),"]);
    }
    /** @type {Edit[]} */
    const ofMember = isSpread ? [[at, at + 3, ""]] : editsOfProperty(code, masked, at, Number(ends[position + 1]));
    if (ofMember.length === 0) return [];
    edits.push(...ofMember);
  }
  return [[brace, brace + 1, calls.join("")], ...edits];
}

/**
 * Whether braces with only a spread are surely a literal. They could be a pattern, too.
 *
 * @param {string} masked
 * @param {number} start
 * @param {number} end
 */
function isLiteral(masked, start, end) {
  const [before, after] = [masked.slice(Math.max(start - 80, 0), start), masked.slice(end, end + 4)];
  return before.endsWith("=> (") ? /^\)(?! =>)/.test(after) : BEFORE_EXPRESSION.test(before) && !after.startsWith(" = ");
}

/**
 * Turns a property into two arguments, its key and its value. None if it is not a plain property.
 *
 * @param {string} code
 * @param {string} masked
 * @param {number} start
 * @param {number} end
 * @returns {Edit[]}
 */
function editsOfProperty(code, masked, start, end) {
  const isComputed = masked[start] === "[";
  const colon = isComputed
    ? Number(separators(masked, start + 1).at(-1)) + 1
    : start + (/^(?:[a-zA-Z_$][\w$]*|~+)/.exec(masked.slice(start, end))?.[0].length ?? 0);
  const [key, value] = [code.slice(start, colon), masked.slice(colon, end)];
  const isName = /^[a-zA-Z_$]/.test(key);
  if (/^["']?__proto__\b/.test(key) || !(isName || /^["'[]/.test(key))) return [];
  if (isName && value.trim() === "") return [[start, start, `"${key}", `]];
  if (value[0] !== ":" || mayTakeName(value.slice(1))) return [];
  if (isComputed) return [[start, start + 1, "__hostdKey(("], [colon - 1, colon + 1, ")),"]];
  return [[start, colon + 1, isName ? `"${key}",` : `${key},`]];
}
