// Patches the engine. docs/internals/javascript-engine.md says how to update it.

import { createHash } from "node:crypto";
import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";

import * as corrections from "./corrections.mjs";
import * as fast from "./fast-paths.mjs";
import { checkLayout } from "./layout.mjs";
import { limitRecursion } from "./stack.mjs";
import { BuildError, SDK, tool } from "./tools.mjs";
import { Module } from "./wasm.mjs";

/** In this order, because a pass finds its place by the code that those before it have left. */
const PASSES = [
  corrections.ropesEqualStrings,
  corrections.ropesCompareWithBigInts,
  corrections.negativeBigIntsCompareWithNumbers,
  corrections.sparseArraysLoseAllItems,
  corrections.continueClosesLoopVariables,
  corrections.scopesBeginWithNewVariables,
  corrections.forAwaitAwaitsReturn,
  corrections.sortsCompareAsInNode,
  corrections.stringsSpreadIntoObjects,
  corrections.stacksBeginAboveConstructors,
  corrections.defaultValuesShareParameters,
  corrections.typedArraysIgnoreNaN,
  corrections.proxiesDefineWritableProperties,
  fast.skipImmortalCounts,
  fast.releaseValues,
  fast.allocateSmallBlocks,
  fast.callBoundNatives,
  fast.rethrowWithoutTrace,
  limitRecursion,
];

/** The files that decide the result. */
const SOURCES = ["assemble", "corrections", "fast-paths", "heap", "layout", "patches", "stack", "wasm"]
  .map((name) => `build/${name}.mjs`)
  .concat("glue/layout.json");

/** In the plugin's directory: the hash of the engine and the sources, and then the patched engine. */
const CACHE = "target/hostd-engine.cache";

/** The engine that the plugin has installed, with the patches. They take as long as the rest of a build, so it is cached. */
export async function patchedEngine() {
  const stock = await readFile(join(tool("quickjs-wasi"), "quickjs.wasm"));
  const sources = await Promise.all(SOURCES.map((file) => readFile(join(SDK, file))));
  // The hash covers the cached engine too, so that a damaged file is ignored.
  const hash = (/** @type {Uint8Array} */ patched) =>
    [stock, ...sources, patched].reduce((sum, bytes) => sum.update(bytes), createHash("sha256")).digest();
  const cached = await readFile(CACHE).catch(() => undefined);
  if (cached && hash(cached.subarray(32)).equals(cached.subarray(0, 32))) return cached.subarray(32);

  const patched = patchEngine(stock);
  // Two builds can run at the same time.
  const draft = `${CACHE}.${process.pid}`;
  await mkdir(dirname(CACHE), { recursive: true });
  await writeFile(draft, [hash(patched), patched]);
  await rename(draft, CACHE);
  return patched;
}

/** @param {Uint8Array} stock */
export function patchEngine(stock) {
  let step = checkLayout.name;
  try {
    checkLayout(stock);
    step = "decoding";
    const engine = new Module(stock);
    for (const pass of PASSES) {
      step = pass.name;
      pass(engine);
    }
    return engine.encode();
  } catch (cause) {
    const advice = "quickjs.wasm is not the engine that this SDK knows; remove node_modules, and build again";
    throw new BuildError(`${advice}\n${step}: ${/** @type {Error} */ (cause).message}`, { cause });
  }
}
