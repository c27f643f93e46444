// Patches the code of the engine's version that package.json pins.

/* eslint-disable no-control-regex -- the patterns match machine code */

import { Buffer } from "node:buffer";

import { BuildError } from "./tools.mjs";

/**
 * The reference count of an immortal object, which does not change, as in Python (PEP 683). hostd copies back the pages that a
 * call has written, and with ordinary counts those are all pages with a function, string or shape that it has used. No other
 * count comes near this one, so it does no harm where the engine still changes it.
 */
export const IMMORTAL = 0x3a5c_7e11;

/** Instructions of WebAssembly, as text with one character for each byte. */
const [IF, ELSE, END, RETURN, GET, SET, TEE, CONST] = ["\x04\x40", "\x05", "\x0b", "\x0f", "\x20", "\x21", "\x22", "\x41"];
const [LOAD, STORE, EQZ, NE, GT, SUB, WRAP] = ["\x28\x02", "\x36\x02", "\x45", "\x47", "\x4a", "\x6b", "\xa7"];

/** From an object to its count, which is in the header of its block. */
const TO_COUNT = `${CONST}\x04${SUB}`;
const THE_IMMORTAL = CONST + leb128(IMMORTAL);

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
];

/**
 * The beginning of a function that releases the value in its second parameter. It returns unless the value is to be freed. The
 * engine is compiled for size, and takes two calls and a frame to find that out.
 */
const RELEASE = (() => {
  const address = `${GET}\x01${WRAP}${TO_COUNT}`;
  const count = `${address}${LOAD}\0`;
  // Only values with a tag from -9 to -1 have a count.
  const hasNone = `${GET}\x01\x42\x80\x80\x80\x80\xf0\x7e\x54`;
  const decrement = `${count}${THE_IMMORTAL}${NE}${IF}${address}${count}${CONST}\x01${SUB}${STORE}\0${END}`;
  return `${hasNone}${IF}${RETURN}${END}${count}${CONST}\x01${GT}${IF}${decrement}${RETURN}${END}`;
})();

/**
 * Returns the patched module.
 *
 * @param {Buffer} engine
 */
export function patchEngine(engine) {
  const [EXPORTS, CODE] = [7, 10];
  const module = new Reader(engine.toString("latin1"));
  const imported = WebAssembly.Module.imports(new WebAssembly.Module(new Uint8Array(engine))).length;
  /** @type {number[]} */
  const releasing = [];
  let patched = module.take(8);
  while (!module.isAtEnd) {
    const id = module.number();
    let content = module.sized();
    const section = new Reader(content);
    if (id === EXPORTS) {
      for (let left = section.number(); left > 0; left--) {
        const [name, , index] = [section.sized(), section.number(), section.number()];
        if (name === "JS_FreeValue" || name === "JS_FreeValueRT") releasing.push(index - imported);
      }
    } else if (id === CODE) {
      const found = REPLACEMENTS.every(({ pattern, places }) => content.match(pattern)?.length === places);
      if (!found || releasing.length !== 2) {
        throw new BuildError("quickjs.wasm is not the engine that this SDK knows; remove node_modules, and build again");
      }
      const bodies = Array.from({ length: section.number() }, (_, index) => {
        const body = REPLACEMENTS.reduce((code, { pattern, replace }) => code.replace(pattern, replace), section.sized());
        return sized(releasing.includes(index) ? prepend(body, RELEASE) : body);
      });
      content = leb128(bodies.length) + bodies.join("");
    }
    patched += leb128(id) + sized(content);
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
