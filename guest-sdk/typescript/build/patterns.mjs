// The engine tries a regular expression at every position of a text, even if it begins with `^`. A tokenizer such as marked's
// then needs quadratic time. This turns that search off in the bytecode of the engine's version that package.json pins.

import { BuildError } from "./tools.mjs";

const [ANY, TEXT_START, GOTO, SPLIT_GOTO_FIRST, SPLIT_NEXT_FIRST, MATCH, SAVE_START, SAVE_END] = [
  6, 9, 13, 14, 15, 16, 19, 20,
];

/** Bytecode follows its length. It begins with a loop that tries the pattern, or else skips a character. */
const SEARCH = Uint8Array.of(SPLIT_GOTO_FIRST, 6, 0, 0, 0, ANY, GOTO, 245, 255, 255, 255, SAVE_START, 0);
const END = Uint8Array.of(SAVE_END, 0, MATCH);

/**
 * Changes the patterns that exist after the module has loaded, which include all literals.
 *
 * @param {import("node:buffer").Buffer} memory
 */
export function anchorPatterns(memory) {
  let changed = 0;
  for (let at = memory.indexOf(SEARCH, 4); at >= 0; at = memory.indexOf(SEARCH, at + 1)) {
    const code = memory.subarray(at, at + memory.readUint32LE(at - 4));
    if (!code.subarray(-END.length).equals(END) || !isAnchored(code)) continue;
    code[0] = GOTO;
    changed++;
  }
  // The SDK itself has such patterns.
  if (changed === 0) throw new BuildError("quickjs-wasi compiles regular expressions in a way that this SDK does not know");
}

/**
 * Whether every alternative begins with `^`. With the flag `m`, that is another instruction.
 *
 * @param {import("node:buffer").Buffer} code
 */
function isAnchored(code) {
  const reached = new Set([SEARCH.length]);
  for (const at of reached) {
    if (code[at] === SAVE_START) reached.add(at + 2);
    else if (code[at] === SPLIT_NEXT_FIRST) reached.add(at + 5).add(at + 5 + code.readInt32LE(at + 1));
    else if (code[at] !== TEXT_START) return false;
  }
  return true;
}
