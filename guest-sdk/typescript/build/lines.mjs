// Makes the `SourceLines` of src/runtime/stack.ts from the bundle's source map, and sees to it that loops have lines.

import { join, resolve } from "node:path";

import { SDK } from "./tools.mjs";

/**
 * The lines of the SDK have no place, so that an error in it names the line that has called it.
 *
 * @param {string} code
 * @param {import("node:module").SourceMap} map
 */
export function sourceLines(code, map) {
  /** @type {string[]} */
  const files = [];
  /** @type {Record<number, number[]>} */
  const joined = {};
  const places = code.split("\n").flatMap((text, line) => {
    const entry = map.findEntry(line, Math.max(text.search(/\S/), 0));
    if (!("originalSource" in entry && entry.originalSource) || entry.generatedLine !== line) return [0, 0];
    const file = entry.originalSource;
    if (/^(<stdin>|library:|missing:)/.test(file) || resolve(file).startsWith(join(SDK, "src/"))) return [0, 0];
    if (!files.includes(file)) files.push(file);
    let last = entry.originalLine;
    for (const { index } of file.includes("node_modules/") ? [] : text.matchAll(/[\w$]+/g)) {
      const word = map.findEntry(line, index);
      if (!("originalLine" in word) || word.originalLine === last) continue;
      last = word.originalLine;
      (joined[line + 1] ??= []).push(index + 1, last + 1);
    }
    return [files.indexOf(file), entry.originalLine + 1];
  });
  return { files, places, joined };
}

/** Before a statement, this is a call, and leaves it one statement. src/runtime/globals.ts defines the function. */
const MARK = "if (__loop()); else ";

/**
 * Puts a call before each of the author's loops. The engine notes its position only at calls, so a loop without any would
 * be reported at an earlier line. No line moves.
 *
 * @param {string} code
 * @param {import("node:module").SourceMap} map
 * @param {ReturnType<typeof sourceLines>} lines Its columns are corrected.
 */
export function markLoops(code, map, { files, places, joined }) {
  /** The indentations of the open `do` statements without a block, whose `while` begins a line too. */
  const open = new Set();
  const marked = code.split("\n").map((text, line, all) => {
    const [, { length: column } = "", keyword] = /^( +)(for |while |do\b)/.exec(text) ?? [];
    if (!keyword || (keyword === "while " && open.delete(column))) return text;
    // A line of a template literal has no entry there.
    const entry = map.findEntry(line, column);
    if (!("generatedLine" in entry) || entry.generatedLine !== line || entry.generatedColumn !== column) return text;
    if (keyword === "do" && !text.endsWith("{")) open.add(column);
    const isOwn = places[2 * line + 1] && !files[places[2 * line] ?? 0]?.includes("node_modules/");
    const hasLabel = /(?<!\bdefault|\bcase .*):$/.test(all[line - 1] ?? "");
    const isLoop = /^ +(for (await )?\(.*(;| of | in )|while \(|do( \{)?$)/.test(text);
    if (!isOwn || hasLabel || !isLoop) return text;
    const further = joined[line + 1];
    if (further) joined[line + 1] = further.map((value, at) => (at % 2 ? value : value + MARK.length));
    return text.slice(0, column) + MARK + text.slice(column);
  });
  return marked.join("\n");
}
