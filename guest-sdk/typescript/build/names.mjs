// Gives functions the names that they have in the source. esbuild renames an identifier that another module has too, so a
// function's `name` would depend on unrelated code. Its option `keepNames` adds a call for each function that is made, at
// thousands of units of fuel. This removes the calls that change nothing, and makes others cheaper.

const PURE = "/* @__PURE__ */ ";

/**
 * @param {string} code
 * @param {string} masked The same code from `maskLiterals`.
 */
export function nameEdits(code, masked) {
  const helper = /^ {2}var (__name\d*) = /m.exec(masked)?.[1];
  /** @type {import("./syntax.mjs").Edit[]} */
  const edits = [];
  /** @type {number[]} */
  const open = [];
  /** @type {Map<string, boolean>} Whether the last declaration of an identifier is that of a function. */
  const isHoisted = new Map();
  for (const { 0: token, 1: keyword, 2: declared, index } of masked.matchAll(/[(){}]|\b(function|let|var)\*? ([\w$]+)/g)) {
    if (declared) isHoisted.set(declared, keyword === "function");
    else if (token === "(" || token === "{") open.push(index + 1);
    else {
      const first = open.pop() ?? 0;
      const call = first - `${helper}(`.length;
      if (token === "}" || !masked.startsWith(`${helper}(`, call) || /[\w$.]/.test(masked.charAt(call - 1))) continue;
      const comma = masked.lastIndexOf(",", index);
      // A call with a comment among its arguments has several lines, and stays.
      if (!/^, ~+$/.test(masked.slice(comma, index))) continue;
      const [value, name] = [code.slice(first, comma), code.slice(comma + 2, index)];
      if (code.startsWith(PURE, call - PURE.length)) {
        edits.push(...inExpression(code, call - PURE.length, first, comma, name));
      } else if (masked[index + 1] === ";" && `"${value}"` === name) {
        edits.push([call, index + 1, ""]);
      } else if (masked[index + 1] === ";" && isHoisted.get(value)) {
        // A function can be used before its declaration, so the call moves to the start of the body, after a directive.
        const body = open.at(-1) ?? 0;
        const start = body + (/^\s*"use strict";/.exec(code.slice(body, body + 200))?.[0].length ?? 0);
        edits.push([start, start, ` ${code.slice(call, index + 2)}`], [call, index + 1, ""]);
      }
    }
  }
  return edits;
}

/**
 * Replaces the call around a function expression. Columns stay, unless the name is very long.
 *
 * @param {string} code
 * @param {number} call The offset of the call.
 * @param {number} first The offset of the function.
 * @param {number} end The offset after the function.
 * @param {string} name As a string literal.
 * @returns {import("./syntax.mjs").Edit[]}
 */
function inExpression(code, call, first, end, name) {
  /** @type {(before: string, after: string) => import("./syntax.mjs").Edit[]} */
  const around = (before, after) => [
    [call, first, before.padEnd(first - call)],
    [end, end + name.length + 3, after.padEnd(name.length + 3)],
  ];
  const own = /^(?:async )?(?:function\*?|class) ([^\s({]+)/.exec(code.slice(first, end))?.[1];
  if (own) return `"${own}"` === name ? around("(", ")") : [];
  // The language names an anonymous function after the variable or property that it initialises.
  const target = /(?:^|[\s({[])([\w$#]+)(?::| (?:\?\?|\|\||&&)?=) $/.exec(code.slice(call - name.length - 8, call))?.[1];
  if (`"${target}"` === name) return around("", "");
  return name === '"__proto__"' ? [] : around(`{ ${name}:`, `}[${name}]`);
}
