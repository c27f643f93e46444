// Patches the code of the engine's version that package.json pins.

/* eslint-disable no-control-regex -- the patterns match machine code */

import { Buffer } from "node:buffer";

import { TYPES, assemble, leb128 } from "./assemble.mjs";
import { FAST_PATHS, POLL_COUNTER } from "./fast-paths.mjs";
import { IMMORTAL } from "./heap.mjs";
import { BuildError } from "./tools.mjs";

/** Instructions of WebAssembly, as text with one character for each byte. */
const [IF, ELSE, END, GET, SET, TEE, CONST] = ["\x04\x40", "\x05", "\x0b", "\x20", "\x21", "\x22", "\x41"];
const [LOAD, EQZ, NE, SUB, DROP] = ["\x28\x02", "\x45", "\x47", "\x6b", "\x1a"];

/** The same byte before a load is the local or the offset 16. */
const CALL = /\x10(?!\x28\x02[^\x40\x7e\x7f])/;

/** From an object to its count, which is in the header of its block. */
const TO_COUNT = `${CONST}\x04${SUB}`;
const THE_IMMORTAL = CONST + leb128(IMMORTAL);

const IMPORTED_FUNCTIONS = 12;
const POLL_INTERVAL = 10_000;

/** @type {{ pattern: RegExp, places: number, replace: (all: string, ...groups: (string | undefined)[]) => string }[]} */
const REPLACEMENTS = [
  // `count++` and `count--` leave an immortal object alone. Locals may keep the old and the new count.
  {
    pattern: /\x41\x04\x6b\x22([\0-\x7f])(\x20\1\x28\x02\0(?:\x22([\0-\x7f]))?\x41\x01[\x6a\x6b](?:\x22([\0-\x7f]))?\x36\x02\0)/g,
    places: 452,
    replace(_all, address, change, old, next) {
      const kept = [old, next].map((local) => (local === undefined ? "" : THE_IMMORTAL + SET + local)).join("");
      const isMortal = `${TO_COUNT}${TEE}${address}${LOAD}\0${THE_IMMORTAL}${NE}`;
      return `${isMortal}${IF}${GET}${address}${change}${kept && ELSE}${kept}${END}`;
    },
  },
  // `set_array_length` deletes the items of a sparse array in a loop over its shape, and skips some if that is compacted
  // meanwhile. So the loop begins anew when the shape has no deleted properties. Locals 9 and 10 are its index and offset.
  {
    pattern: /(\x10\x74\x1a)(\x20\x01\x28\x02\x0c)(?=\x22\x08)/g,
    places: 1,
    replace: (_all, deletion, shape) =>
      `${deletion}${shape}${LOAD}\x1c${EQZ}${IF}${CONST}\0${SET}\x09${CONST}\x2c${SET}\x0a${END}${shape}`,
  },
  // After each opcode, the interpreter tests a flag of the runtime for printing it. Nothing sets that flag.
  {
    pattern: /((?:\x20\x0e|\x20\x07\x41\x08\x6a)\x28\x02\0)?\x2d\0\xf9\x05\x41\x80\x01\x71\x04\x40\x20\x07\x20[\x06\x08]\x20\x0b\x41\0\x10\x62\x0b/g,
    places: 222,
    replace: (_all, runtime) => (runtime ? "" : DROP),
  },
  // A poll restarts the counter of fast-paths.mjs, and the context's own stays expired.
  {
    pattern: /\x41\x90\xce\0(?=\x36\x02\xa4\x02)/g,
    places: 1,
    replace: () => assemble(`(global.set ${POLL_COUNTER} ${POLL_INTERVAL}) 0`, {}),
  },
];

/**
 * Returns the patched module.
 *
 * @param {Buffer} engine
 */
export function patchEngine(engine) {
  const [GLOBALS, CODE] = [6, 10];
  const module = new Reader(engine.toString("latin1"));
  let patched = module.take(8);
  while (!module.isAtEnd) {
    const id = module.number();
    let content = module.sized();
    const section = new Reader(content);
    if (id === GLOBALS) {
      expect(section.number() === POLL_COUNTER);
      content = `${leb128(POLL_COUNTER + 1)}${section.rest()}${TYPES.i32}\x01${CONST}${leb128(POLL_INTERVAL)}${END}`;
    } else if (id === CODE) {
      expect(REPLACEMENTS.every(({ pattern, places }) => content.match(pattern)?.length === places));
      const bodies = Array.from({ length: section.number() }, (_, position) => {
        const body = REPLACEMENTS.reduce((code, { pattern, replace }) => code.replace(pattern, replace), section.sized());
        return sized(addFastPaths(IMPORTED_FUNCTIONS + position, body));
      });
      content = leb128(bodies.length) + bodies.join("");
    }
    patched += leb128(id) + sized(content);
  }
  return Buffer.from(patched, "latin1");
}

/** @param {boolean} holds */
function expect(holds) {
  if (!holds) throw new BuildError("quickjs.wasm is not the engine that this SDK knows; remove node_modules, and build again");
}

/**
 * Begins a function with its own fast path, and inlines those of its callees.
 *
 * @param {number} index
 * @param {string} bytes
 */
function addFastPaths(index, bytes) {
  for (const path of Object.values(FAST_PATHS)) {
    if (path.index !== index && path.inlined?.index !== index) continue;
    const [parameters, locals] = [path.parameters.split(" "), path.locals?.split(" ") ?? []];
    const around = (/** @type {string} */ slow) =>
      `(block $done ${path.result ?? "none"} (block $slow none ${path.code} (br $done)) ${slow})`;
    if (path.inlined?.index === index) {
      const { head, code, indexes } = addLocals(bytes, path.inlined.parameters, [...parameters, ...locals]);
      const parts = code.split(new RegExp(`${CALL.source}\\x${path.index.toString(16)}`));
      expect(parts.length === path.inlined.calls + 1);
      const taken = parameters.map((name) => `(local.set $${name})`).reverse().join("");
      bytes = head + parts.join(assemble(taken + around(`(call ${path.index} $${parameters.join(" $")})`), indexes));
    } else {
      const { head, code, indexes } = addLocals(bytes, parameters.length, locals);
      for (const [position, name] of parameters.entries()) indexes[name] = position;
      bytes = head + assemble(`(block $own none ${around("(br $own)")} (return))`, indexes) + code;
    }
  }
  return bytes;
}

/**
 * Splits a function's body after the declarations of its locals, and adds some.
 *
 * @param {string} bytes
 * @param {number} parameters How many the function has.
 * @param {string[]} names
 */
function addLocals(bytes, parameters, names) {
  const body = new Reader(bytes);
  // Each group of locals is a number and a type.
  const groups = Array.from({ length: body.number() }, () => ({ count: body.number(), type: body.take(1) }));
  const first = groups.reduce((sum, { count }) => sum + count, parameters);
  const declared = groups.map(({ count, type }) => leb128(count) + type);
  declared.push(...names.map((name) => `\x01${name === "value" ? TYPES.i64 : TYPES.i32}`));
  const indexes = Object.fromEntries(names.map((name, position) => [name, first + position]));
  return { head: leb128(declared.length) + declared.join(""), code: body.rest(), indexes };
}

/** Reads a binary of WebAssembly. */
class Reader {
  at = 0;

  /** @param {string} bytes */
  constructor(bytes) {
    this.bytes = bytes;
  }

  get isAtEnd() {
    return this.at >= this.bytes.length;
  }

  /** @param {number} length */
  take(length) {
    return this.bytes.slice(this.at, (this.at += length));
  }

  /** @returns {number} */
  number() {
    const byte = this.bytes.charCodeAt(this.at++);
    return byte & 0x80 ? (byte & 0x7f) + 0x80 * this.number() : byte;
  }

  rest() {
    return this.bytes.slice(this.at);
  }

  sized() {
    return this.take(this.number());
  }
}

/** @param {string} bytes */
function sized(bytes) {
  return leb128(bytes.length) + bytes;
}
