// Patches the engine for immortal objects, whose reference counts do not change, as in Python (PEP 683).
//
// After each call, hostd copies back the pages that the call has written. With ordinary counts those are all pages with a
// function, string or shape that it has used. The code and the offsets here are those of the engine's version that package.json pins.

import { Buffer } from "node:buffer";

import { BuildError } from "./tools.mjs";

/** The count of an immortal object. No other count comes near it, so it does no harm where the engine still changes it. */
export const IMMORTAL = 0x3a5c_7e11;

/** Instructions of WebAssembly, as text with one character for each byte. */
const [IF, ELSE, END, RETURN, GET, SET, TEE, CONST] = ["\x04\x40", "\x05", "\x0b", "\x0f", "\x20", "\x21", "\x22", "\x41"];
const [LOAD, STORE, NE, GT, SUB, WRAP] = ["\x28\x02\0", "\x36\x02\0", "\x47", "\x4a", "\x6b", "\xa7"];

/** From an object to its count, which is in the header of its block. */
const TO_COUNT = `${CONST}\x04${SUB}`;
const THE_IMMORTAL = CONST + leb128(IMMORTAL);

/** `count++` and `count--`: a local with the count's address, the change, and locals that keep the old and the new count. */
// eslint-disable-next-line no-control-regex -- it matches machine code
const CHANGE = /\x41\x04\x6b\x22([\0-\x7f])(\x20\1\x28\x02\0(?:\x22([\0-\x7f]))?\x41\x01[\x6a\x6b](?:\x22([\0-\x7f]))?\x36\x02\0)/g;

/** How often the engine has it. */
const CHANGES = 452;

/**
 * The beginning of a function that releases the value in its second parameter. It returns unless the value is to be freed. The
 * engine is compiled for size, and takes two calls and a frame to find that out.
 */
const RELEASE = (() => {
  const address = `${GET}\x01${WRAP}${TO_COUNT}`;
  const count = address + LOAD;
  // Only values with a tag from -9 to -1 have a count.
  const hasNone = `${GET}\x01\x42\x80\x80\x80\x80\xf0\x7e\x54`;
  const decrement = `${count}${THE_IMMORTAL}${NE}${IF}${address}${count}${CONST}\x01${SUB}${STORE}${END}`;
  return `${hasNone}${IF}${RETURN}${END}${count}${CONST}\x01${GT}${IF}${decrement}${RETURN}${END}`;
})();

/**
 * Returns an engine that leaves the counts of immortal objects alone.
 *
 * @param {Buffer} engine
 */
export function respectImmortals(engine) {
  const [EXPORTS, CODE] = [7, 10];
  const module = new Reader(engine.toString("latin1"));
  const imported = WebAssembly.Module.imports(new WebAssembly.Module(new Uint8Array(engine))).length;
  const releasing = new Set();
  let [patched, changes] = [module.take(8), 0];
  /** @type {(all: string, address: string, change: string, old?: string, next?: string) => string} */
  const guard = (_all, address, change, old, next) => {
    changes++;
    const kept = [old, next].map((local) => (local === undefined ? "" : THE_IMMORTAL + SET + local)).join("");
    return `${TO_COUNT}${TEE}${address}${LOAD}${THE_IMMORTAL}${NE}${IF}${GET}${address}${change}${kept && ELSE}${kept}${END}`;
  };
  while (!module.isAtEnd) {
    const id = module.number();
    let content = module.sized();
    const section = new Reader(content);
    if (id === EXPORTS) {
      for (let left = section.number(); left > 0; left--) {
        const [name, , index] = [section.sized(), section.number(), section.number()];
        if (name === "JS_FreeValue" || name === "JS_FreeValueRT") releasing.add(index - imported);
      }
    } else if (id === CODE) {
      const bodies = Array.from({ length: section.number() }, (_, index) => {
        const body = section.sized().replace(CHANGE, guard);
        return sized(releasing.has(index) ? prepend(body, RELEASE) : body);
      });
      content = leb128(bodies.length) + bodies.join("");
    }
    patched += leb128(id) + sized(content);
  }
  if (changes !== CHANGES || releasing.size !== 2) {
    throw new BuildError("quickjs.wasm is not the engine that this SDK knows; remove node_modules, and build again");
  }
  return Buffer.from(patched, "latin1");
}

/**
 * @param {string} body
 * @param {string} code
 */
function prepend(body, code) {
  const rest = new Reader(body);
  // Each group of locals is a number and a type.
  for (let left = 2 * rest.number(); left > 0; left--) rest.number();
  return body.slice(0, rest.at) + code + body.slice(rest.at);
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

  sized() {
    return this.take(this.number());
  }
}

/**
 * Encodes a natural number, so that it can be read with or without a sign.
 *
 * @param {number} number
 * @returns {string}
 */
function leb128(number) {
  return number < 0x40 ? String.fromCharCode(number) : String.fromCharCode(0x80 | (number & 0x7f)) + leb128(number >>> 7);
}

/** @param {string} bytes */
function sized(bytes) {
  return leb128(bytes.length) + bytes;
}
