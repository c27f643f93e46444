// Decodes the functions of a WebAssembly module into instructions, and encodes them again. It knows the features that the engine
// is compiled with, and fails on any other. The format is in chapter 5 of the WebAssembly specification.

import { Buffer } from "node:buffer";

/**
 * @typedef {object} Instruction
 * @property {string} name As in the text format. One without a name in {@link NAMES} has its opcode here, in decimal.
 * @property {(number | bigint)[]} operands Its immediates. A load or store has only its offset, as the alignment is just a hint.
 *
 * @typedef {object} Func
 * @property {number} index
 * @property {string} signature Such as `i32 i64 -> i32`.
 * @property {string[]} locals The types of its parameters, and then of its other locals.
 * @property {Instruction[]} code
 */

/** Runs of instructions, by the opcode of the first. */
const NAMES = {
  0x00: "unreachable",
  0x02: "block loop if else",
  0x0b: "end br br_if br_table return call call_indirect",
  0x1a: "drop select",
  0x20: "local.get local.set local.tee global.get global.set",
  0x28: "i32.load i64.load f32.load f64.load i32.load8_s i32.load8_u i32.load16_s i32.load16_u",
  0x35: "i64.load32_u",
  0x36: "i32.store i64.store f32.store f64.store i32.store8 i32.store16",
  0x41: "i32.const i64.const f32.const f64.const i32.eqz i32.eq i32.ne i32.lt_s i32.lt_u i32.gt_s i32.gt_u i32.le_s i32.le_u",
  0x4e: "i32.ge_s i32.ge_u i64.eqz i64.eq i64.ne i64.lt_s i64.lt_u i64.gt_s",
  0x6a: "i32.add i32.sub i32.mul i32.div_s i32.div_u i32.rem_s i32.rem_u i32.and i32.or i32.xor i32.shl i32.shr_s i32.shr_u",
  0x86: "i64.shl i64.shr_s i64.shr_u",
  0xa7: "i32.wrap_i64",
};

const nameOf = Array.from({ length: 256 }, (_, opcode) => String(opcode));
for (const [first, names] of Object.entries(NAMES)) nameOf.splice(Number(first), names.split(" ").length, ...names.split(" "));
const opcodeOf = new Map(nameOf.map((name, opcode) => [name, opcode]));

/** @type {Record<string, number>} */
export const TYPES = { i32: 0x7f, i64: 0x7e, f32: 0x7d, f64: 0x7c, none: 0x40 };

const SECTIONS = { types: 1, imports: 2, functions: 3, tables: 4, globals: 6, exports: 7, code: 10 };

/** Marks an export as a global. */
const GLOBAL_KIND = 3;

/** The prefix of saturating conversions (0 to 7), `memory.copy` (10) and `memory.fill` (11). */
const PREFIX = 0xfc;

/** @typedef {"none" | "index" | "indexes" | "table" | "memory" | "signed" | "f32" | "f64" | "prefixed" | "unknown"} Immediates */

/** What follows each opcode. */
const IMMEDIATES = nameOf.map((name, opcode) => {
  if (/^(block|loop|if|br|br_if|call|(local|global)\..*)$/.test(name) || opcode === 0x3f || opcode === 0x40) return "index";
  if (opcode >= 0x28 && opcode <= 0x3e) return "memory";
  if (opcode <= 0x01 || (opcode >= 0x45 && opcode <= 0xc4) || /^(else|end|return|drop|select)$/.test(name)) return "none";
  /** @type {Record<string, Immediates>} */
  const others = {
    br_table: "table",
    call_indirect: "indexes",
    "i32.const": "signed",
    "i64.const": "signed",
    "f32.const": "f32",
    "f64.const": "f64",
    [PREFIX]: "prefixed",
  };
  return others[name] ?? "unknown";
});

/** A module whose functions can be changed. */
export class Module {
  /** @type {Func[]} Those that it defines. */
  functions = [];
  /** @type {string[]} The signature of each type. */
  types;
  /** The number of entries in its table of functions. */
  tableSize;
  /** @type {[id: number, content: Uint8Array][]} */
  #sections = [];
  #header;
  #imported;
  #exports;

  /** @param {Uint8Array} binary */
  constructor(binary) {
    const module = new Reader(binary);
    this.#header = module.take(8);
    while (!module.isAtEnd) this.#sections.push([module.unsigned(), module.sized()]);

    const type = (/** @type {Reader} */ from) => known(Object.keys(TYPES)[0x7f - from.byte()], "type of value");
    this.types = this.#section(SECTIONS.types).list((from) => {
      from.byte();
      return [...from.list(type), "->", ...from.list(type)].join(" ");
    });
    this.#imported = this.#section(SECTIONS.imports).list((from) => {
      const [, , kind] = [from.sized(), from.sized(), from.byte(), from.unsigned()];
      if (kind !== 0) throw new Error("the module imports something other than a function");
    }).length;
    const tables = this.#section(SECTIONS.tables);
    // The number of tables, the type of the first one's entries, and whether it has a maximum.
    tables.take(3);
    this.tableSize = tables.unsigned();
    const exports = this.#section(SECTIONS.exports).list((from) => {
      return { name: Buffer.from(from.sized()).toString(), kind: from.byte(), index: from.unsigned() };
    });
    this.#exports = new Map(exports.filter(({ kind }) => kind === 0).map(({ name, index }) => [name, index]));

    const types = this.#section(SECTIONS.functions).list((from) => from.unsigned());
    this.functions = this.#section(SECTIONS.code).list((from, position) => {
      const body = new Reader(from.sized());
      const signature = known(this.types[types[position] ?? -1], "type of function");
      const words = signature.split(" ");
      const locals = words.slice(0, words.indexOf("->"));
      locals.push(...body.list(() => Array(body.unsigned()).fill(type(body))).flat());
      const code = [];
      while (!body.isAtEnd) code.push(body.instruction());
      return { index: this.#imported + position, signature, locals, code };
    });
  }

  /** @param {number | bigint | undefined} index */
  at(index) {
    return known(this.functions[Number(index) - this.#imported], `function ${index}`);
  }

  /** @param {string} name */
  exported(name) {
    return this.at(known(this.#exports.get(name), `export ${name}`));
  }

  /**
   * The functions that one calls directly, in the order of their first calls.
   *
   * @param {Func} caller
   */
  callees(caller) {
    const indexes = new Set(caller.code.filter(({ name }) => name === "call").map(({ operands }) => Number(operands[0])));
    return [...indexes].filter((index) => index >= this.#imported).map((index) => this.at(index));
  }

  /**
   * Adds a global of the type `i32`, and returns its index.
   *
   * @param {number} value
   * @param {string} [exportedAs] A global with this name is constant.
   */
  addGlobal(value, exportedAs) {
    const index = this.#add(SECTIONS.globals, (global) => {
      global.append([Number(TYPES.i32), exportedAs ? 0 : 1]);
      global.instruction({ name: "i32.const", operands: [value] });
      global.instruction({ name: "end", operands: [] });
    });
    if (!exportedAs) return index;
    this.#add(SECTIONS.exports, (entry) => {
      entry.sized(Buffer.from(exportedAs));
      entry.append([GLOBAL_KIND]);
      entry.unsigned(index);
    });
    return index;
  }

  /**
   * Adds a function without code, with the type of another one.
   *
   * @param {Func} model
   */
  addFunction({ signature, locals }) {
    const position = this.#add(SECTIONS.functions, (entry) => entry.unsigned(this.types.indexOf(signature)));
    const parameters = locals.slice(0, signature.split(" ").indexOf("->"));
    this.functions.push({ index: this.#imported + position, signature, locals: parameters, code: [] });
    return this.at(this.#imported + position);
  }

  /**
   * Appends an item to a section, and returns its position.
   *
   * @param {number} wanted
   * @param {(item: Writer) => void} write
   */
  #add(wanted, write) {
    const [old, content] = [this.#section(wanted), new Writer()];
    const count = old.unsigned();
    content.unsigned(count + 1);
    content.append(old.bytes.subarray(old.at));
    write(content);
    this.#sections = this.#sections.map((section) => (section[0] === wanted ? [wanted, content.finish()] : section));
    return count;
  }

  encode() {
    const bodies = new Writer();
    bodies.unsigned(this.functions.length);
    for (const { signature, locals, code } of this.functions) {
      const body = new Writer();
      const declared = locals.slice(signature.split(" ").indexOf("->"));
      body.unsigned(declared.length);
      for (const type of declared) body.append(Uint8Array.of(1, known(TYPES[type], type)));
      for (const instruction of code) body.instruction(instruction);
      bodies.sized(body.finish());
    }
    const module = new Writer();
    module.append(this.#header);
    for (const [id, content] of this.#sections) {
      module.unsigned(id);
      module.sized(id === SECTIONS.code ? bodies.finish() : content);
    }
    return module.finish();
  }

  /** @param {number} wanted */
  #section(wanted) {
    return new Reader(known(this.#sections.find(([id]) => id === wanted), `section ${wanted}`)[1]);
  }
}

class Reader {
  at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes;
  }

  get isAtEnd() {
    return this.at >= this.bytes.length;
  }

  byte() {
    return known(this.bytes[this.at++], "end of the module");
  }

  /** @param {number} length */
  take(length) {
    return this.bytes.subarray(this.at, (this.at += length));
  }

  sized() {
    return this.take(this.unsigned());
  }

  /** @returns {number} */
  unsigned() {
    const byte = this.byte();
    return byte & 0x80 ? (byte & 0x7f) + 0x80 * this.unsigned() : byte;
  }

  /** @returns {bigint} */
  signed() {
    const byte = this.byte();
    return byte & 0x80 ? BigInt(byte & 0x7f) + 0x80n * this.signed() : BigInt.asIntN(7, BigInt(byte));
  }

  /**
   * @template T
   * @param {(from: Reader, position: number) => T} item
   */
  list(item) {
    return Array.from({ length: this.unsigned() }, (_, position) => item(this, position));
  }

  /** @returns {Instruction} */
  instruction() {
    const opcode = this.byte();
    const name = String(nameOf[opcode]);
    switch (IMMEDIATES[opcode]) {
      case "none":
        return { name, operands: [] };
      case "index":
        return { name, operands: [this.unsigned()] };
      case "indexes":
        return { name, operands: [this.unsigned(), this.unsigned()] };
      case "table":
        return { name, operands: [...this.list(() => this.unsigned()), this.unsigned()] };
      case "memory":
        this.unsigned();
        return { name, operands: [this.unsigned()] };
      case "signed":
        return { name, operands: [name === "i32.const" ? Number(this.signed()) : this.signed()] };
      case "f32":
        return { name, operands: [...this.take(4)] };
      case "f64":
        return { name, operands: [...this.take(8)] };
      case "prefixed": {
        const kind = this.unsigned();
        const memories = kind < 8 ? 0 : known({ 10: 2, 11: 1 }[kind], `instruction 0xfc ${kind}`);
        return { name, operands: [kind, ...this.take(memories)] };
      }
      default:
        throw new Error(`unknown instruction 0x${opcode.toString(16)}`);
    }
  }
}

class Writer {
  /** @type {number[]} */
  #bytes = [];

  finish() {
    return Uint8Array.from(this.#bytes);
  }

  /** @param {Iterable<number | bigint>} bytes */
  append(bytes) {
    for (const byte of bytes) this.#bytes.push(Number(byte));
  }

  /** @param {Uint8Array} bytes */
  sized(bytes) {
    this.unsigned(bytes.length);
    this.append(bytes);
  }

  /** @param {number} value */
  unsigned(value) {
    for (; value >= 0x80; value >>>= 7) this.#bytes.push(0x80 | (value & 0x7f));
    this.#bytes.push(value);
  }

  /** @param {bigint} value */
  signed(value) {
    for (; value < -0x40n || value >= 0x40n; value >>= 7n) this.#bytes.push(0x80 | Number(value & 0x7fn));
    this.#bytes.push(Number(value & 0x7fn));
  }

  /** @param {Instruction} instruction */
  instruction({ name, operands }) {
    const opcode = known(opcodeOf.get(name), name);
    const immediates = IMMEDIATES[opcode];
    this.#bytes.push(opcode);
    if (immediates === "f32" || immediates === "f64") return this.append(operands);
    if (immediates === "signed") return this.signed(BigInt(known(operands[0], "constant")));
    if (immediates === "table") this.unsigned(operands.length - 1);
    if (immediates === "memory") this.unsigned(0);
    for (const operand of operands) this.unsigned(Number(operand));
  }
}

/**
 * @template T
 * @param {T | undefined} value
 * @param {string} what
 */
export function known(value, what) {
  if (value === undefined) throw new Error(`unknown ${what}`);
  return value;
}
