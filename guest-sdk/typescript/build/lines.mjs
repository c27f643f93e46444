// Makes the `SourceLines` of src/runtime/stack.ts from the bundle's source map.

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
