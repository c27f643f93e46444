// The interfaces `zones` and `hashes`, which a plugin imports only if it uses them.

import { createHash, createHmac } from "node:crypto";
import process from "node:process";

/** In the order of wit/hashes.wit. */
const HASHES = ["md5", "sha1", "sha224", "sha256", "sha384", "sha512"];

/** How the SDK calls each interface. The bundler drops unused code, and numbers a name that two modules have. */
const CALLS = {
  "hostd:plugin/hashes@0.1.0": /\bnative\d*\.hash[A-Z]/,
  "hostd:plugin/zones@0.1.0": /\bnative\d*\.zone[A-Z]/,
};

const INTERPRETED_HASHES =
  /node_modules\/(@noble\/hashes(?=\/(?:esm\/)?(?:sha[125]|legacy))|(?:crypto-js|fast-sha256|hash\.js|js-md5|js-sha(?:1|256|512)|jssha|md5|sha\.js)(?=\/))/;

/**
 * The interfaces that a bundle never calls.
 *
 * @param {string} code
 */
export function unusedImports(code) {
  return Object.entries(CALLS).flatMap(([name, call]) => (call.test(code) ? [] : [name]));
}

/**
 * Prints a note for each package that computes what hostd does much faster.
 *
 * @param {string[]} files The sources of the bundle.
 */
export function adviseOnPackages(files) {
  for (const name of new Set(files.flatMap((file) => INTERPRETED_HASHES.exec(file)?.[1] ?? []))) {
    process.stdout.write(
      `note: ${name} hashes in the interpreter. createHash and createHmac of "node:crypto", and crypto.subtle, ` +
        "need about a thousandth of the fuel for each byte\n",
    );
  }
}

/**
 * The functions of `hashes` for the top level of a module.
 *
 * @param {{ memory: import("node:buffer").Buffer, store(bytes: Uint8Array): number }} engine
 * @returns {Record<string, (...values: number[]) => unknown>}
 */
export function hashesWhileLoading(engine) {
  const bytes = (at = 0, size = 0) => engine.memory.subarray(at, at + size);
  const give = (/** @type {Uint8Array} */ digest, to = 0) => {
    const address = engine.store(digest);
    new Uint32Array(engine.memory.buffer, to).set([address, digest.length]);
  };
  return {
    "hostd:plugin/hashes@0.1.0 digest": (hash, at, size, to) =>
      give(createHash(String(HASHES[hash])).update(bytes(at, size)).digest(), to),
    "hostd:plugin/hashes@0.1.0 hmac": (hash, key, keySize, at, size, to) =>
      give(createHmac(String(HASHES[hash]), bytes(key, keySize)).update(bytes(at, size)).digest(), to),
  };
}
