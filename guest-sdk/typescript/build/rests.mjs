// Rewrites the author's patterns that end with a rest, in declarations, `for … of` and parameters. The engine lists and defines the
// remaining properties one by one. It takes less fuel to copy a plain object at once, and to delete the others:
//
//     const { id, ...rest } = row;
//     let source = row; const copy = __hostdPlain(source), { id } = copy ? source : …, rest = copy ? (delete copy["id"], copy) : …;
//
// The engine still takes every other value apart, so getters and proxies see the same calls.

import { mayTakeName, separators } from "./syntax.mjs";

/** @typedef {import("./syntax.mjs").Edit} Edit */

/** A key, its variable, and a constant default value. Other default values and nested patterns can run code before the rest is made. */
const MEMBER = String.raw`(?:[a-zA-Z_$][\w$]*|~+(?=:))(?:: [\w$]+)?(?: = (?:-?[\d.]+|~+|true|false|null|\[\]|\{\}))?`;

/** It also matches literals such as `{ id, ...row }`. */
export const PATTERN = new RegExp(String.raw`\{\s*(?:${MEMBER},\s*)*\.\.\.[\w$]+\s*\}`, "g");

/** A function or a method, up to its parameters. esbuild puts a space after `if` and `catch`. A generator's body would run too late. */
const FUNCTION = /(?:\bfunction ?[\w$]*|^ *(?:static )?(?:async )?[\w$#]+)$/;

/** What comes before an arrow function that surely goes on to the next separator, unlike one in a template or before the `:` of a `?`. */
const BEFORE_ARROW = /(?:\(|\b(?:const|let) [\w$]+ = +)(?:async )?$/;

/**
 * None unless the braces are a pattern in one of the three places.
 *
 * @param {string} code
 * @param {string} masked
 * @param {number} start The offset of a match of `PATTERN`.
 * @param {number} end The offset after it.
 * @returns {Edit[]}
 */
export function editsOfPattern(code, masked, start, end) {
  const bindings = bindingsOf(code, masked, start, end)?.join(", ");
  if (!bindings) return [];
  const before = masked.slice(masked.lastIndexOf("\n", start) + 1, start);
  const variable = `__hostdSource${start}${code.slice(start, end).replace(/[^\n]/g, "")}`;
  const [, loop, keyword] = /(?:^ *|(\bfor (?:await )?\())(const|let) $/.exec(before) ?? [];
  if (!keyword) {
    const ofBody = editsOfBody(code, masked, before, start, end, `var ${bindings};`);
    return ofBody.length > 0 ? [[start, end, variable], ...ofBody] : [];
  }
  const [stop = 0] = separators(masked, end);
  const isSimple = loop
    ? masked.startsWith(" of ", end) && masked.startsWith(") {", stop)
    : masked.startsWith(" = ", end) && masked[stop] === ";" && !mayTakeName(masked.slice(end + " = ".length, stop));
  // The body of a loop cannot declare the same names, because esbuild renames a variable that hides another.
  const at = stop + (loop ? ") {" : ";").length;
  return isSimple ? [[start - keyword.length - 1, end, `let ${variable}`], [at, at, ` ${keyword} ${bindings};`]] : [];
}

/**
 * Begins a function with a statement. None unless the pattern is its parameter, and all others are plain names.
 *
 * @param {string} code
 * @param {string} masked
 * @param {string} before The line up to the pattern.
 * @param {number} start
 * @param {number} end
 * @param {string} statement
 * @returns {Edit[]}
 */
function editsOfBody(code, masked, before, start, end, statement) {
  const head = /^(.*)\((?:[\w$]+, )*$/.exec(before)?.[1];
  const [after, arrow] = /^(?:, [\w$]+)*\) (?:(=> )|(?=\{))/.exec(masked.slice(end, end + 200)) ?? [];
  if (head === undefined || !after || !(arrow || FUNCTION.test(head))) return [];
  const body = end + after.length;
  const [stop = 0] = separators(masked, body);
  // The statement would overwrite an inner function that has the name of a parameter, and `arguments` outside of strict mode.
  const names = new Set(masked.slice(start, end).match(/[\w$]+/g));
  const words = masked.slice(body, stop).matchAll(/\barguments\b|\bfunction\*? ([\w$]+)/g);
  if ([...words].some(([, name]) => !name || names.has(name))) return [];
  if (masked[body] === "{") return [[body + 1, body + 1, ` ${statement}`]];
  const mayEndInTemplate = masked[stop] === "," && code.slice(body, stop).includes("`");
  return BEFORE_ARROW.test(head) && !mayEndInTemplate ? [[body, body, `{ ${statement} return (`], [stop, stop, "); }"]] : [];
}

/**
 * Each `target = value` that replaces the pattern, all for one line.
 *
 * @param {string} code
 * @param {string} masked
 * @param {number} start
 * @param {number} end
 */
function bindingsOf(code, masked, start, end) {
  const [source, copy] = [`__hostdSource${start}`, `__hostdCopy${start}`];
  const ends = separators(masked, start + 1);
  const members = ends.map((to, position) => code.slice((ends[position - 1] ?? start) + 1, to).trim());
  const rest = String(members.pop()).slice("...".length);
  const keys = members.map((member) => /^"[^"\\]*"(?=:)/.exec(member)?.[0] ?? `"${/^[\w$]*/.exec(member)?.[0]}"`);
  // A mask can also hide a template or a comment.
  const isUnusual = /[`/]|\b__proto__\b/.test(code.slice(start, end)) || keys.includes('""') || new Set(keys).size < keys.length;
  if (isUnusual) return undefined;
  const values = keys.map((key, position) => `${key}: value${position}, `).join("");
  const byEngine = `(({ ${values}...rest }) => ({ ${values}__hostd: rest }))(${source})`;
  return [
    `${copy} = __hostdPlain(${source})`,
    `{ ${members.join(", ")} } = ${copy} ? ${source} : ${source} = ${byEngine}`,
    `${rest} = ${copy} ? (${keys.map((key) => `delete ${copy}[${key}], `).join("")}${copy}) : ${source}.__hostd`,
  ];
}
