// Runs test262 on the stock engine and on the patched one, and fails if a test passes only on the stock one.
//
//     node test/test262.mjs DIR [PREFIX]
//
// DIR is a checkout of https://github.com/tc39/test262, and PREFIX the beginning of the tests' paths below its `test`. Each test
// runs once, in strict mode if it can. A plugin is one script and has its own `Intl`, so tests of modules and of `Intl` are left out.

import { Buffer } from "node:buffer";
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

import { addShortArenas, fillArenas, makeImmortal } from "../build/heap.mjs";
import { BareEngine } from "../build/layout.mjs";
import { patchEngine } from "../build/patches.mjs";
import { tool } from "../build/tools.mjs";

const EXCEPTION = 6n << 32n;

/** A poll comes after 10 000 jumps and calls. Tests that loop over all of Unicode need more, and would take most of the time. */
const POLLS_MAX = 100;

/** The stack is at the start of the memory, and unused between tests. */
const STACK_BYTES = 1 << 20;

/** The engine does not check again that a variable of `with` exists. The stock one passes because it takes `NaN` for an ordinary name. */
const PASSES_BY_ACCIDENT = "set-mutable-binding-binding-deleted-with-typed-array-in-proto-chain-strict-mode.js";

const [directory = "", prefix = ""] = process.argv.slice(2);
if (!directory) throw new Error("name the directory of test262");
const read = (/** @type {string[]} */ ...path) => readFileSync(join(directory, ...path), "utf8");

const HARNESS = `
  var __printed = "", print = (text) => { __printed += text; };
  var $262 = { global: globalThis, evalScript: (code) => (0, eval)(code), detachArrayBuffer: (buffer) => void buffer.transfer() };
  ${["assert.js", "sta.js", "doneprintHandle.js"].map((name) => read("harness", name)).join("\n")}`;

/** @typedef {{ code: string, isAsync: boolean, error: string | undefined }} Test `error` is the class that it must throw. */

/** Runs each test on the same snapshot of an engine's memory. */
class Runner {
  #module;
  #isPatched;
  #polls = 0;
  #loaded;

  /**
   * @param {Uint8Array} binary
   * @param {boolean} isPatched Then the heap is prepared as for a plugin.
   */
  constructor(binary, isPatched) {
    this.#module = new WebAssembly.Module(new Uint8Array(binary));
    this.#isPatched = isPatched;
    this.#loaded = this.#load();
  }

  #load() {
    this.#polls = 0;
    const engine = new BareEngine(this.#module, { host_interrupt: () => Number(++this.#polls > POLLS_MAX) });
    engine.call("qjs_set_interrupt_handler", 1);
    engine.call("JS_SetMaxStackSize", engine.runtime, 160 << 10);
    engine.evaluate(HARNESS);
    if (this.#isPatched) {
      engine.call("JS_RunGC", engine.runtime);
      fillArenas(engine, engine.runtime, (bytes) => engine.call("js_malloc_rt", engine.runtime, bytes));
      makeImmortal(engine.memory, engine.runtime);
      const page = Number(engine.call("calloc", 1, 4096));
      addShortArenas(engine.memory, engine.runtime, page);
    }
    // Most tests then fit without growing the memory, which cannot be undone.
    engine.call("free", engine.call("malloc", 512 << 10));
    return { engine, snapshot: Buffer.from(engine.memory.subarray(STACK_BYTES)) };
  }

  /** @param {Test} test */
  run(test) {
    const { engine, snapshot } = this.#loaded;
    this.#polls = 0;
    let outcome = "trapped";
    try {
      outcome = passes(engine, test) ? "passed" : this.#polls > POLLS_MAX ? "too long" : "failed";
    } catch (error) {
      if (!(error instanceof WebAssembly.RuntimeError || error instanceof RangeError)) throw error;
    }
    if (outcome === "trapped" || engine.memory.length !== STACK_BYTES + snapshot.length) this.#loaded = this.#load();
    else engine.memory.set(snapshot, STACK_BYTES);
    return outcome;
  }
}

/**
 * @param {BareEngine} engine
 * @param {Test} test
 */
function passes(engine, { code, isAsync, error }) {
  const isTrue = (/** @type {bigint | number} */ value) => value !== EXCEPTION && engine.call("JS_ToBool", engine.context, value) === 1;
  if (engine.evaluate(code) === EXCEPTION) {
    const thrown = engine.call("JS_GetException", engine.context);
    return error !== undefined && engine.call("JS_IsInstanceOf", engine.context, thrown, engine.evaluate(error)) === 1;
  }
  while (engine.call("qjs_is_job_pending")) if (Number(engine.call("qjs_execute_pending_job")) < 0) return false;
  return error === undefined && (!isAsync || isTrue(engine.evaluate("__printed === 'Test262:AsyncTestComplete'")));
}

/**
 * A test with the files that it includes, unless it is a module.
 *
 * @param {string} source
 * @returns {Test | undefined}
 */
function parse(source) {
  const header = /\/\*---([^]*?)---\*\//.exec(source)?.[1] ?? "";
  // A list of YAML is in brackets, or has a line for each item.
  const list = (/** @type {string} */ key) =>
    new RegExp(`^${key}:\\s*(\\[[^\\]]*|(?:-.*\\s+)+)`, "m").exec(header)?.[1]?.match(/\w[\w./-]*/g) ?? [];
  const flags = new Set(list("flags"));
  if (flags.has("module")) return undefined;
  const mode = flags.has("noStrict") || flags.has("raw") ? "" : '"use strict";\n';
  const included = list("includes").map((name) => `${read("harness", name)}\n`);
  const error = /^negative:[^]*?^\s+type: (\w+)/m.exec(header)?.[1];
  return { code: mode + included.join("") + source, isAsync: flags.has("async"), error };
}

const stock = readFileSync(join(tool("quickjs-wasi"), "quickjs.wasm"));
const runners = [new Runner(stock, false), new Runner(patchEngine(stock), true)];
const files = readdirSync(join(directory, "test"), { recursive: true, encoding: "utf8" }).sort();

/** @type {Record<string, number>} */
const counts = {};
const report = [];
for (const file of files.filter((it) => it.startsWith(prefix) && it.endsWith(".js") && !/_FIXTURE|intl402/.test(it))) {
  const test = parse(read("test", file));
  const [before, after] = runners.map((runner) => (test ? runner.run(test) : "module"));
  const outcome = before === after ? `both: ${before}` : `stock: ${before}, patched: ${after}`;
  counts[outcome] = (counts[outcome] ?? 0) + 1;
  if (before !== after) process.stdout.write(`${file}: ${outcome}\n`);
  const hasPassed = before === "passed" && !file.endsWith(PASSES_BY_ACCIDENT);
  if (before !== after && (hasPassed || after === "trapped")) process.exitCode = 1;
  if (after !== "passed") report.push(`${file}: ${after}\n`);
}
mkdirSync("target", { recursive: true });
writeFileSync("target/test262.txt", report.join(""));
for (const [outcome, count] of Object.entries(counts).sort()) process.stdout.write(`${count}\t${outcome}\n`);
process.stdout.write("target/test262.txt lists the tests that the patched engine does not pass\n");
