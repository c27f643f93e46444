// Makes the `SourceLines` of src/runtime/stack.ts from the bundle's source map, and sees to it that loops have lines.

import { readFileSync } from "node:fs";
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
  /** @type {Record<string, boolean>} */
  const isOfSdk = Object.create(null);
  const places = code.split("\n").flatMap((text, line) => {
    const entry = map.findEntry(line, Math.max(text.search(/\S/), 0));
    if (!("originalSource" in entry && entry.originalSource) || entry.generatedLine !== line) return [0, 0];
    const file = entry.originalSource;
    isOfSdk[file] ??= /^(<stdin>|<?data:|library:|missing:)/.test(file) || resolve(file).startsWith(join(SDK, "src/"));
    if (isOfSdk[file]) return [0, 0];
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

/**
 * Returns a function that gives the rest of the author's line for a position in the bundle, or "" if it is not the author's.
 *
 * @param {import("node:module").SourceMap} map
 * @param {ReturnType<typeof sourceLines>} lines
 */
export function ownSource(map, { files, places }) {
  /** @type {Record<string, string[]>} */
  const sources = {};
  return (/** @type {number} */ line, /** @type {number} */ column) => {
    const file = places[2 * line + 1] ? files[places[2 * line] ?? 0] : undefined;
    if (!file || file.includes("node_modules/")) return "";
    const entry = map.findEntry(line, column);
    if (!("originalLine" in entry)) return "";
    sources[file] ??= readFileSync(file, "utf8").split(/\r\n|[\r\n\u2028\u2029]/);
    return sources[file][entry.originalLine]?.slice(entry.originalColumn) ?? "";
  };
}

/** Before a statement, this is a call, and leaves it one statement. src/runtime/globals.ts defines the function. */
const MARK = "if (__loop()); else ";

/**
 * Puts a call before each of the author's loops. The engine notes its position only at calls, so a loop without any would
 * be reported at an earlier line. No line moves.
 *
 * @param {string} code
 * @param {ReturnType<typeof ownSource>} written
 * @param {ReturnType<typeof sourceLines>} lines Its columns are corrected.
 */
export function markLoops(code, written, { joined }) {
  const marked = code.split("\n").map((text, line, all) => {
    const [, { length: column } = "", keyword] = /^( +)(for|while|do)\b/.exec(text) ?? [];
    if (!keyword) return text;
    // The line can also be text in a template literal, the end of a `do`, a method, or follow a label.
    const isLoop = /^ +(for (await )?\(|while \(|do( \{)?$)/.test(text) && written(line, column).startsWith(keyword);
    if (!isLoop || /(?<!\bdefault|\bcase .*):$/.test(all[line - 1] ?? "")) return text;
    const further = joined[line + 1];
    if (further) joined[line + 1] = further.map((value, at) => (at % 2 ? value : value + MARK.length));
    return text.slice(0, column) + MARK + text.slice(column);
  });
  return marked.join("\n");
}
