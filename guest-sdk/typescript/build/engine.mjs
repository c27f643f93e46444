// Runs the engine and the glue in Node.js, to load the plugin's module once while it is built.

import { Buffer } from "node:buffer";
import process from "node:process";

import { addShortArenas, fillArenas, fillHoles, makeImmortal } from "./heap.mjs";
import { hashesWhileLoading } from "./imports.mjs";
import { fixedRandom } from "./layout.mjs";
import { BuildError } from "./tools.mjs";

const PAGE_BYTES = 4 << 10;
const COMMAND_BUCKETS = 64;
const SAMPLE_SLOTS = 64;
const ARENA_BYTES = 16 << 10;
const FIRST_OUTPUT_BYTES = 1 << 10;
const SHARED_BUFFER_BYTES = 8 << 10;

/** The engine asks whether to go on after every 10 000 jumps and calls. A module that needs more is taken to be in an endless loop. */
const POLLS_MAX = 20_000;

const EARLY_USES = {
  clock: "reads the clock at the top level of a module. The date is 1970 there; read it in a command",
  random:
    "draws a random number at the top level of a module. It is always the same there, and a generator that it seeds " +
    "repeats its numbers in each call; draw it in a command",
};

const EXCEPTION = 6n << 32n;

/**
 * The functions of the engine that the build calls. A `bigint` is a JavaScript value, and most numbers are addresses.
 *
 * @typedef {{ memory: WebAssembly.Memory, __indirect_function_table: WebAssembly.Table, __stack_pointer: WebAssembly.Global }
 *   & Record<"_initialize" | "qjs_init" | "qjs_get_context_ptr" | "qjs_get_runtime_ptr" | "calloc" | "free" | "js_malloc_rt"
 *     | "JS_SetHostPromiseRejectionTracker" | "JS_SetPropertyStr" | "JS_ToCStringLen2" | "JS_FreeCString"
 *     | "JS_FreeValue" | "JS_ComputeMemoryUsage" | "qjs_set_interrupt_handler", (...values: (number | bigint)[]) => number>
 *   & Record<"JS_Call" | "JS_Eval" | "JS_GetException" | "JS_NewArray" | "JS_NewCFunction2" | "JS_NewObject" | "JS_NewStringLen",
 *     (...values: (number | bigint)[]) => bigint>} Exports
 */

/** An instance of the engine, with the glue's functions in the global `__native`. */
export class Engine {
  #engine;
  #glue;
  #context;
  #runtime;
  #tracker = 0;
  #polls = 0;
  #isPreparing = false;
  /** @type {(what: "clock" | "random") => void} */
  #onUse = () => {};

  /**
   * @param {Uint8Array} engineBinary
   * @param {Uint8Array} glueBinary
   */
  constructor(engineBinary, glueBinary) {
    // The time is 0, so that the same sources make the same plugin.
    /** @type {(clock: number, precision: bigint, at: number) => number} */
    const clock = (_clock, _precision, at) => (this.#onUse("clock"), this.memory.fill(0, at, at + 8), 0);
    const poll = () => {
      if (++this.#polls < POLLS_MAX) return 0;
      throw new BuildError("the plugin does not finish loading; look for an endless loop at the top level of a module");
    };
    /** @type {Record<string, unknown>} */
    const imports = { clock_time_get: clock, host_interrupt: poll, random_get: fixedRandom(this) };
    const engine = /** @type {Exports} */ (instantiate(engineBinary, (_, name) => imports[name] ?? (() => 0)));
    this.#engine = engine;
    const host = this.#host();
    this.#glue = instantiate(glueBinary, (module, name) =>
      module === "engine"
        ? /** @type {WebAssembly.Exports} */ (engine)[name]
        : this.#unlessPreparing(module, host[`${module} ${name}`] ?? refuse(module)),
    );

    engine._initialize();
    // Each call writes the runtime, which is allocated next. This keeps it within one page.
    this.allocate(PAGE_BYTES - (this.allocate(1) % PAGE_BYTES));
    engine.qjs_init();
    engine.qjs_set_interrupt_handler(1);
    this.#context = engine.qjs_get_context_ptr();
    this.#runtime = engine.qjs_get_runtime_ptr();
    // A small call uses the end of the arena, and the beginnings of the output and of the buffer's two areas: two pages in all.
    const arena = this.#allocatePages(ARENA_BYTES + SHARED_BUFFER_BYTES + PAGE_BYTES) + PAGE_BYTES / 4;
    const returned = arena + ARENA_BYTES;
    const output = returned + 64;
    this.set({
      context: this.#context,
      runtime: this.#runtime,
      commands: this.allocate(4 * COMMAND_BUCKETS),
      samples: this.allocate(4 * SAMPLE_SLOTS),
      arena,
      arenaSize: ARENA_BYTES,
      arenaLeft: ARENA_BYTES,
      returned,
      result: returned + 32,
      output,
      firstOutput: output,
      capacity: FIRST_OUTPUT_BYTES,
      buffer: output + FIRST_OUTPUT_BYTES + 8,
      emptyObject: Number(BigInt.asUintN(32, engine.JS_NewObject(this.#context))),
      emptyArray: Number(BigInt.asUintN(32, engine.JS_NewArray(this.#context))),
    });
    this.#addNatives();
  }

  /** The engine's memory. It moves when it grows. */
  get memory() {
    return Buffer.from(this.#engine.memory.buffer);
  }

  /** @param {number} size */
  allocate(size) {
    return this.#engine.calloc(1, size);
  }

  /** @param {number} size */
  #allocatePages(size) {
    return Math.ceil(this.allocate(size + PAGE_BYTES) / PAGE_BYTES) * PAGE_BYTES;
  }

  /**
   * Copies bytes into the engine, with a zero after them, and returns their address.
   *
   * @param {Uint8Array} bytes
   */
  store(bytes) {
    const address = this.allocate(bytes.length + 1);
    this.memory.set(bytes, address);
    return address;
  }

  /**
   * Sets globals of the glue.
   *
   * @param {Record<string, number>} values
   */
  set(values) {
    for (const [name, value] of Object.entries(values))
      /** @type {WebAssembly.Global} */ (this.#glue[name]).value = value;
  }

  /** @param {string} code */
  evaluate(code, file = "build.js") {
    const bytes = Buffer.from(code);
    const address = this.store(bytes);
    const value = this.#engine.JS_Eval(this.#context, address, bytes.length, this.store(Buffer.from(file)), 0);
    this.memory.fill(0, address, address + bytes.length);
    this.#engine.free(address);
    if (value !== EXCEPTION) return value;
    throw new BuildError(
      `the plugin failed while it loaded: ${this.text(this.#engine.JS_GetException(this.#context))}`,
    );
  }

  /**
   * Converts a value to a string, and releases it.
   *
   * @param {bigint} value
   */
  text(value) {
    const address = this.#engine.JS_ToCStringLen2(this.#context, 0, value, 0);
    const text = this.memory.toString("utf8", address, this.memory.indexOf(0, address));
    this.#engine.JS_FreeCString(this.#context, address);
    this.#engine.JS_FreeValue(this.#context, value);
    return text;
  }

  /**
   * The memory and the glue's globals, ready for the first command.
   *
   * @param {boolean} isReset Whether hostd puts the memory back after each call.
   */
  snapshot(isReset) {
    const address = (/** @type {string} */ code) => Number(BigInt.asUintN(32, this.evaluate(code)));
    this.set({ dispatch: address("__sdk.dispatch"), sample: address("__sdk.sample") });
    const idle = this.evaluate("Math.abs");
    this.evaluate("__sdk = undefined; __native.collect(); delete globalThis.__native");
    // A poll takes a stack trace, so the engine's countdown to the next one must be full when a call begins.
    for (const polls = this.#polls; this.#polls === polls; ) this.#engine.JS_Call(this.#context, idle, 0n, 0, 0);
    if (isReset) {
      fillArenas(this, this.#runtime, (bytes) => this.#engine.js_malloc_rt(this.#runtime, bytes));
      // The threshold for a collection must count those blocks.
      /** @type {(...values: (number | bigint)[]) => unknown} */ (this.#glue["native:collect"])(0, 0n, 0, 0);
      makeImmortal(this.memory, this.#runtime);
      const page = this.#allocatePages(PAGE_BYTES);
      addShortArenas(this.memory, this.#runtime, page);
      // The engine links each new object and string to the last one, so these are in that page too.
      this.#engine.JS_NewObject(this.#context);
      this.#engine.JS_NewStringLen(this.#context, this.store(Buffer.from("last")), 4);
      fillHoles(this, (bytes) => this.allocate(bytes), this.#engine.free);
    }
    /** @type {Record<string, number>} */
    const globals = {};
    for (const [name, item] of Object.entries(this.#glue)) {
      if (item instanceof WebAssembly.Global) globals[name] = item.value;
    }
    // The stack is at the start of the memory, and unused now.
    return { memory: this.memory.fill(0, 0, this.#engine.__stack_pointer.value), globals };
  }

  /** How many objects the collector has to visit. */
  countObjects() {
    // A `JSMemoryUsage`: integers of 64 bits, of which the tenth is this number.
    const usage = this.allocate(256);
    this.#engine.JS_ComputeMemoryUsage(this.#runtime, usage);
    const count = this.memory.readUint32LE(usage + 9 * 8);
    this.#engine.free(usage);
    return count;
  }

  /**
   * From now on, warns once of each line that reads the clock or draws a random number.
   */
  warnOfEarlyUses() {
    const shown = new Set();
    this.#onUse = (what) => {
      const place = this.text(this.evaluate("__sdk.loadingPlace()"));
      if (!place || shown.has(place) || (what === "random" && isHarmless(place))) return;
      shown.add(place);
      process.stdout.write(`warning: ${place} ${EARLY_USES[what]}\n`);
    };
  }

  /**
   * Runs statements for what they leave in the SDK's caches. Their errors and their output are dropped.
   *
   * @param {string[]} statements
   */
  prepare(statements) {
    this.#onUse = () => {};
    this.#isPreparing = true;
    for (const statement of statements) this.evaluate(`__sdk.whileLoading(() => { try { ${statement} } catch {} })`);
    this.#isPreparing = false;
  }

  /**
   * While {@link prepare} runs, the log is silent and no time zone is found.
   *
   * @param {string} module
   * @param {(...values: number[]) => unknown} provided
   * @returns {(...values: number[]) => unknown}
   */
  #unlessPreparing(module, provided) {
    return (...values) => {
      if (!this.#isPreparing || !/\/(log|zones)@/.test(module)) return provided(...values);
      // The last parameter is the address of an optional result.
      return module.includes("/zones@") ? void this.memory.writeUint8(0, values.at(-1)) : undefined;
    };
  }

  /** Has the engine tell the SDK of promises that are rejected without a handler. */
  trackRejections() {
    this.set({ track: Number(BigInt.asUintN(32, this.evaluate("__sdk.track"))) });
    this.#engine.JS_SetHostPromiseRejectionTracker(this.#runtime, this.#tracker, 0);
  }

  /** Appends the native functions to the table, in the order in which hostctl links them. */
  #addNatives() {
    const natives = this.evaluate("globalThis.__native = {}");
    for (const [exported, item] of Object.entries(this.#glue)) {
      if (!exported.startsWith("native:")) continue;
      const pointer = this.#engine.__indirect_function_table.grow(1, item);
      if (exported === "native:trackRejection") {
        this.#tracker = pointer;
        continue;
      }
      const name = this.store(Buffer.from(exported.slice("native:".length)));
      const native = this.#engine.JS_NewCFunction2(this.#context, pointer, name, 0, 0, 0);
      this.#engine.JS_SetPropertyStr(this.#context, natives, name, native);
    }
  }

  /**
   * What a module can use while it loads. As in hostd before the first command, the time is 0 and random numbers are fixed.
   *
   * @returns {Record<string, (...values: number[]) => unknown>}
   */
  #host() {
    let seed = 0n;
    return {
      ...hashesWhileLoading(this),
      "hostd:plugin/random@0.1.0 next": () => {
        this.#onUse("random");
        return (seed = BigInt.asIntN(64, seed * 6364136223846793005n + 1442695040888963407n));
      },
      "wasi:random/random@0.2.0 get-random-bytes": () => {
        const place = this.text(this.evaluate("__sdk.loadingPlace()"));
        throw new BuildError(`${place} gets random bytes from \`crypto\` while the plugin loads; make ids in a command`.trim());
      },
      "hostd:plugin/log@0.1.0 write": (_level, at = 0, size = 0) =>
        process.stdout.write(`${this.memory.toString("utf8", at, at + size)}\n`),
    };
  }
}

/**
 * Many packages draw a number for an internal name. Those that make ids or random data must not.
 *
 * @param {string} place
 */
function isHarmless(place) {
  const name = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(place)?.[1];
  return name !== undefined && !/id\b|random|seed|chance|faker/.test(name.replace("valid", ""));
}

/** @param {string} module */
function refuse(module) {
  return () => {
    throw new BuildError(`the plugin uses ${module} while it loads; do that in a command`);
  };
}

/**
 * @param {Uint8Array} binary
 * @param {(module: string, name: string) => unknown} provide
 */
function instantiate(binary, provide) {
  const compiled = new WebAssembly.Module(new Uint8Array(binary));
  /** @type {WebAssembly.Imports} */
  const imports = {};
  for (const { module, name } of WebAssembly.Module.imports(compiled)) {
    (imports[module] ??= {})[name] = /** @type {WebAssembly.ImportValue} */ (provide(module, name));
  }
  return new WebAssembly.Instance(compiled, imports).exports;
}
