// The layout of the engine's memory, which the patches, heap.mjs and the glue rely on. Its numbers are in glue/layout.json.

import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { createRequire } from "node:module";

/** @type {typeof import("../glue/layout.json")} */
export const LAYOUT = createRequire(import.meta.url)("../glue/layout.json");

/**
 * The random bytes from which the engine takes the keys of its hashes. They are fixed, so that the same sources make the same plugin.
 * With a key of zeros, all short strings would have one hash. Only the third word is 0: the glue finds properties without that seed.
 */
const HASH_KEYS = createHash("sha512").update("hostd").digest().fill(0, 16, 24);

/**
 * WASI's `random_get` for an engine.
 *
 * @param {{ memory: Buffer }} engine
 * @returns {(at: number, size: number) => number}
 */
export const fixedRandom = (engine) => (at, size) => (engine.memory.fill(HASH_KEYS, at, at + size), 0);

/** An engine with nothing but its own globals, which can reach nothing outside. */
export class BareEngine {
  #exports;

  /**
   * @param {WebAssembly.Module} module
   * @param {Record<string, () => number>} provided Its other imports return 0.
   */
  constructor(module, provided = {}) {
    /** @type {Record<string, unknown>} */
    const imports = { random_get: fixedRandom(this), ...provided };
    const functions = new Proxy({}, { get: (_, name) => imports[String(name)] ?? (() => 0) });
    this.#exports = new WebAssembly.Instance(module, new Proxy({}, { get: () => functions })).exports;
    this.call("_initialize");
    this.call("qjs_init");
    this.context = Number(this.call("qjs_get_context_ptr"));
    this.runtime = Number(this.call("qjs_get_runtime_ptr"));
  }

  get memory() {
    return Buffer.from(/** @type {WebAssembly.Memory} */ (this.#exports.memory).buffer);
  }

  /**
   * @param {string} name
   * @param {(number | bigint)[]} values
   */
  call(name, ...values) {
    return /** @type {(...values: (number | bigint)[]) => number | bigint} */ (this.#exports[name])(...values);
  }

  /** @param {string} code */
  evaluate(code) {
    const size = Buffer.byteLength(code);
    const address = Number(this.call("calloc", 1, size + 1));
    this.memory.write(code, address);
    return BigInt(this.call("JS_Eval", this.context, address, size, address + size, 0));
  }
}

/**
 * Runs an engine, and fails unless it has each field where the layout says.
 *
 * @param {Uint8Array} binary
 */
export function checkLayout(binary) {
  const engine = new BareEngine(new WebAssembly.Module(new Uint8Array(binary)));
  checkValues(engine);
  checkAllocator(engine);
  checkObjects(engine);
}

/**
 * @param {string} what
 * @param {unknown} found
 * @param {unknown} expected
 */
function check(what, found, expected) {
  if (found !== expected) throw new Error(`${what} does not fit glue/layout.json: expected ${expected}, but found ${found}`);
}

const addressOf = (/** @type {number | bigint} */ value) => Number(BigInt.asUintN(32, BigInt(value)));

/** @param {BareEngine} engine */
function checkValues(engine) {
  const { tag, classes, object, string, native, bound } = LAYOUT;
  const make = (/** @type {string} */ code) => addressOf(engine.evaluate(code));
  const word = (/** @type {number} */ at) => engine.memory.readUint32LE(at);
  const samples = { bigInt: "1n << 80n", string: "'a'", rope: "'a' + 'b'.repeat(600)", object: "({})", shortBigInt: "1n" };
  for (const [name, code] of /** @type {[keyof typeof samples, string][]} */ (Object.entries(samples))) {
    check(`tag.${name}`, Number(engine.evaluate(code) >> 32n), tag[name]);
  }
  check("tag.undefined", Number(engine.evaluate("undefined") >> 32n), tag.undefined);
  check("the length of a string", word(make("'ab'.repeat(2)")), 4);
  check("the length of a rope", word(make(samples.rope)), 601);
  check("string.characters", word(make("'ab'.repeat(2)") + string.characters), Buffer.from("abab").readUint32LE());
  check("classes.object", engine.memory.readUint16LE(make("({})") + object.class), classes.object);
  check("classes.array", engine.memory.readUint16LE(make("[]") + object.class), classes.array);
  check("classes.date", engine.memory.readUint16LE(make("new Date(0)") + object.class), classes.date);
  check("the time of a Date", engine.memory.readBigInt64LE(make("new Date(2 ** 40)") + object.data), engine.evaluate("2 ** 40"));
  check("object.items", word(word(make("[77]") + object.items)), 77);
  check("the capacity of an array", word(make("[1, 2, 3]") + object.data), 3);
  const isExotic = (/** @type {string} */ code) => (word(make(code) + object.flags) & object.isExotic) !== 0;
  check("object.isExotic", isExotic("new Proxy({}, {})") && !isExotic("({})"), true);
  check("shape.prototype", word(word(make("({})") + object.shape) + LAYOUT.shape.prototype), make("Object.prototype"));
  const wide = make("(5n << 64n) + 7n");
  check("the limbs of a bigint", [0, 4, 8, 12].map((offset) => word(wide + offset)).join(), "3,7,0,5");
  const slice = make("(globalThis.whole = 'a'.repeat(2000)).slice(77)") + string.characters;
  check("the parent and start of a slice", [word(slice), word(slice + 4)].join(), [make("whole"), 77].join());
  check("object.length", word(make("new Uint8Array(77)") + object.length), 77);

  const made = addressOf(engine.call("JS_NewCFunction2", engine.context, 77, 0, 0, 0, 0));
  check("classes.nativeFunction", engine.memory.readUint16LE(made + object.class), classes.nativeFunction);
  check("native.pointer", word(made + native.pointer), 77);
  const data = word(make("Math.abs.bind(77, 1, 2, 3)") + object.data);
  check("object.data", word(data), make("Math.abs"));
  check("bound.this", word(data + bound.this), 77);
  check("bound.argumentCount", word(data + bound.argumentCount), 3);
}

/** @param {BareEngine} engine */
function checkAllocator(engine) {
  const { runtime, arena, header } = LAYOUT;
  const [BLOCK_BYTES, SIZE_INDEX] = [48, 4];
  const field = (/** @type {number} */ offset) => engine.memory.readUint32LE(engine.runtime + offset);
  const half = (/** @type {number} */ at) => engine.memory.readUint16LE(at);
  const allocate = () => Number(engine.call("js_malloc_rt", engine.runtime, BLOCK_BYTES - header.bytes));

  // The second block stays, so that the engine does not free the arena.
  const [blocks, bytes] = [field(runtime.blockCount), field(runtime.heapBytes)];
  const [address] = [allocate(), allocate()];
  check("runtime.blockCount", field(runtime.blockCount), blocks + 2);
  check("runtime.heapBytes", field(runtime.heapBytes), bytes + 2 * BLOCK_BYTES);
  const block = address - header.bytes;
  const index = half(block);
  const start = block - index * BLOCK_BYTES - arena.blocks;
  check("header.sizeIndex", engine.memory[block + header.sizeIndex], SIZE_INDEX);
  check("arena.sizeIndex", engine.memory[start + arena.sizeIndex], SIZE_INDEX);
  check("arena.blockCount", half(start + arena.blockCount), Math.floor((4096 - arena.blocks) / BLOCK_BYTES));
  const used = half(start + arena.usedCount);
  engine.call("js_free_rt", engine.runtime, address);
  check("arena.usedCount", half(start + arena.usedCount), used - 1);
  check("arena.firstFree", half(start + arena.firstFree), index);
  // The engine allocates from the first arena with room, and puts a new arena first in both lists.
  check("runtime.arenasWithRoom", field(runtime.arenasWithRoom + 8 * SIZE_INDEX + 4), start);
  const first = Array.from({ length: 1000 }, allocate).findLast((it) => half(it - header.bytes) === 0) ?? 0;
  check("runtime.arenas", field(runtime.arenas + 8 * SIZE_INDEX + 4), first - header.bytes - arena.blocks + arena.link);
  check("runtime.collectionThreshold", field(runtime.collectionThreshold), engine.call("JS_GetGCThreshold", engine.runtime));
  const limits = [4096, 8192].map((bytes) => (engine.call("JS_SetMaxStackSize", engine.runtime, bytes), field(runtime.stackLimit)));
  check("runtime.stackLimit", Number(limits[0]) - Number(limits[1]), 4096);
  engine.call("JS_SetMaxStackSize", engine.runtime, 0);
}

/** @param {BareEngine} engine */
function checkObjects(engine) {
  const { runtime, header, object, shape } = LAYOUT;
  const word = (/** @type {number} */ at) => engine.memory.readUint32LE(at);
  const newest = addressOf(engine.call("JS_NewObject", engine.context));
  check("runtime.collected", word(engine.runtime + runtime.collected), newest);
  check("object.bytes", engine.call("js_malloc_usable_size_rt", engine.runtime, newest), object.bytes);

  const value = engine.evaluate("globalThis.sample = { a: 77, b: 1, c: 2, d: 3, e: 4 }");
  const at = addressOf(value);
  const ofShape = (/** @type {number} */ offset) => word(at + object.shape) + offset;
  check("header.countBefore", word(at - header.countBefore), 2);
  check("header.shapeKind", word(ofShape(-header.kindBefore)) & 0x7f, header.shapeKind);
  check("object.values", word(word(at + object.values)), 77);
  check("shape.propertyCount", word(ofShape(shape.propertyCount)), 5);
  const valuesBytes = engine.call("js_malloc_usable_size_rt", engine.runtime, word(at + object.values));
  check("shape.capacity", 8 * word(ofShape(shape.capacity)), valuesBytes);
  const firstProperty = ofShape(shape.propertiesAfterMask + 4 * word(ofShape(shape.hashMask)));
  check("shape.propertiesAfterMask", word(firstProperty + 4), engine.call("JS_ValueToAtom", engine.context, engine.evaluate("'a'")));
  check("runtime.atoms", word(word(engine.runtime + runtime.atoms) + 4 * word(firstProperty + 4)), addressOf(engine.evaluate("'a'")));
  const bucket = Math.imul(word(firstProperty + 4 * 8 + 4), shape.hashFactor) >>> Math.clz32(word(ofShape(shape.hashMask)));
  check("shape.hashFactor", word(firstProperty - 4 * (bucket + 1)), 5);

  // The other bits of this word are the seed of the shape's hash table.
  check("shape.isShared", word(ofShape(shape.isShared)), 1);
  check("object.weakReferences", word(at + object.weakReferences), 0);
  const flags = engine.memory[at + object.flags];
  engine.evaluate("delete sample.b; globalThis.weak = new WeakRef(sample); Object.preventExtensions(sample)");
  check("shape.isShared", engine.memory[ofShape(shape.isShared)], 0);
  check("shape.deletedCount", word(ofShape(shape.deletedCount)), 1);
  check("object.weakReferences", word(at + object.weakReferences) !== 0, true);
  check("object.flags", engine.memory[at + object.flags] !== flags, true);
}
