// Tells code from literals and comments in the output of esbuild, and edits it. No edit may add or remove a line.

const STRING = /"[^"\\]*(?:\\[^][^"\\]*)*"|'[^'\\]*(?:\\[^][^'\\]*)*'/y;
const COMMENT = /\/\/.*|\/\*[^]*?\*\//y;
const PATTERN = /\/(?:[^\\/[\n]|\\.|\[(?:[^\\\]\n]|\\.)*\])+\//y;
/** From the start of a template or the end of a substitution, to the next substitution or the end. */
const TEMPLATE = /[`}][^`\\$]*(?:(?:\\[^]|\$(?!\{))[^`\\$]*)*(?:`|\$\{)/y;
/** esbuild puts a space on both sides of a division. Before the first is an operand, and not an operator or a keyword. */
const DIVISION = /(?<=(?:[\w$)\]}"'`/]|\+\+|--) )(?<![^\w$.#](?:return|case|typeof|void|in|else|do|throw|yield|await) )\/=? /y;

/**
 * The code with `~` for each character of a string, template text, regular expression or comment, so that offsets stay.
 *
 * @param {string} code
 */
export function maskLiterals(code) {
  const next = /["'`/{}]/g;
  const read = (/** @type {RegExp} */ token, /** @type {number} */ at) => ((token.lastIndex = at), token.exec(code)?.[0]);
  /** @type {("block" | "substitution")[]} */
  const open = [];
  /** @type {Edit[]} */
  const edits = [];
  for (let found; (found = next.exec(code));) {
    const { 0: first, index: at } = found;
    let literal;
    if (first === "{") open.push("block");
    else if (first === "/") literal = read(COMMENT, at) ?? (read(DIVISION, at) ? undefined : read(PATTERN, at));
    else if (first === '"' || first === "'") literal = read(STRING, at);
    else if (first === "`" || open.pop() === "substitution") {
      literal = read(TEMPLATE, at);
      if (literal?.endsWith("${")) open.push("substitution");
    }
    if (!literal) continue;
    next.lastIndex = at + literal.length;
    edits.push([at, next.lastIndex, "~".repeat(literal.length)]);
  }
  if (open.length > 0) throw new Error("the SDK cannot read the output of this version of esbuild");
  return edit(code, edits);
}

/**
 * The offsets of the commas from `start` on that are outside of brackets, and last that of the next closing bracket or semicolon.
 *
 * @param {string} masked
 * @param {number} start
 */
export function separators(masked, start) {
  const found = [];
  for (let at = start, depth = 0; ; at++) {
    const character = masked.charAt(at);
    depth += Number("([{".includes(character)) - Number(")]}".includes(character));
    if (depth < 0 || at >= masked.length || (depth === 0 && character === ";")) return [...found, at];
    if (depth === 0 && character === ",") found.push(at);
  }
}

/**
 * Whether an expression could be an anonymous function or class, which gets the name of the variable or property that it initialises.
 *
 * @param {string} masked
 */
export function mayTakeName(masked) {
  return /^[\s~(]*(?:async|function|class)\b|^[\s~]*\([^]*=>/.test(masked);
}

/** @typedef {[from: number, to: number, text: string]} Edit */

/**
 * @param {string} code
 * @param {Edit[]} edits They do not overlap.
 */
export function edit(code, edits) {
  let done = 0;
  const parts = edits
    .sort((one, other) => one[0] - other[0] || one[1] - other[1])
    .map(([from, to, text]) => code.slice(done, ((done = to), from)) + text);
  return parts.join("") + code.slice(done);
}
