// `crypto.subtle` for hashes and HMAC (https://www.w3.org/TR/webcrypto/). hostd computes them.

import { native } from "../native";
import { refuse } from "../runtime/unsupported";
import { withMissing } from "./missing";
import { type Source, bytesOf } from "./web";

type Named = string | { name: string };

/** By their numbers in wit/hashes.wit. Web Crypto has no MD5 and no SHA-224. */
const HASHES = [undefined, "SHA-1", undefined, "SHA-256", "SHA-384", "SHA-512"];

function fail(name: string, message: string): never {
  throw new DOMException(message, name);
}

function unsupported(what: string, instead: string): never {
  refuse(new DOMException(`a plugin's crypto.subtle has no ${what}; use ${instead}`, "NotSupportedError"), true);
}

function nameOf(algorithm: Named | undefined): string {
  const name = typeof algorithm === "string" ? algorithm : algorithm?.name;
  if (typeof name !== "string") throw new TypeError('an algorithm and its `hash` need a name, such as "SHA-256"');
  return name.toUpperCase();
}

function hashOf(algorithm: Named): number {
  const hash = HASHES.indexOf(nameOf(algorithm));
  return hash < 0 ? unsupported(nameOf(algorithm), "SHA-1, SHA-256, SHA-384 or SHA-512") : hash;
}

function checkHmac(algorithm: Named): void {
  if (nameOf(algorithm) !== "HMAC") unsupported(nameOf(algorithm), "HMAC");
}

/** The secret is private, so that logging a key does not show it. */
export class CryptoKey {
  readonly type = "secret";
  readonly algorithm: object;
  readonly #hash: number;
  readonly #secret: Uint8Array;

  constructor(
    hash: number,
    secret: Uint8Array,
    readonly extractable: boolean,
    readonly usages: string[],
  ) {
    if (typeof hash !== "number" || !HASHES[hash]) throw new TypeError("keys are made by crypto.subtle.importKey");
    this.#hash = hash;
    this.#secret = bytesOf(secret).slice();
    this.algorithm = { name: "HMAC", hash: { name: HASHES[hash] }, length: 8 * secret.length };
  }

  get [Symbol.toStringTag](): string {
    return "CryptoKey";
  }

  static hmac(usage: string, algorithm: Named, key: CryptoKey, data: Source): Uint8Array {
    checkHmac(algorithm);
    if (!(key instanceof CryptoKey)) throw new TypeError("the key must come from `await crypto.subtle.importKey(…)`");
    if (!key.usages.includes(usage)) fail("InvalidAccessError", `the key was not imported for "${usage}"`);
    return native.hashHmac(key.#hash, key.#secret, bytesOf(data));
  }
}

export const subtle = /* @__PURE__ */ withMissing("crypto.subtle", {
  digest: async (algorithm: Named, data: Source) => native.hashDigest(hashOf(algorithm), bytesOf(data)).buffer,

  async importKey(
    format: string,
    data: Source,
    algorithm: { name: string; hash: Named; length?: number },
    extractable: boolean,
    usages: Iterable<string>,
  ): Promise<CryptoKey> {
    checkHmac(algorithm);
    if (format !== "raw") unsupported(`keys in the format "${format}"`, '"raw"');
    const [hash, secret, uses] = [hashOf(algorithm.hash), bytesOf(data), [...new Set(usages)]];
    if (uses.length === 0 || uses.some((usage) => usage !== "sign" && usage !== "verify")) {
      fail("SyntaxError", 'the usages of a key must be "sign", "verify" or both');
    }
    const bits = 8 * secret.length;
    if (bits === 0) fail("DataError", "a key cannot be empty");
    if ((algorithm.length ?? bits) !== bits) fail("DataError", "`length` must be that of the key, in bits");
    return new CryptoKey(hash, secret, Boolean(extractable), uses);
  },

  sign: async (algorithm: Named, key: CryptoKey, data: Source) => CryptoKey.hmac("sign", algorithm, key, data).buffer,

  verify: async (algorithm: Named, key: CryptoKey, signature: Source, data: Source) =>
    native.timingSafeEqual(CryptoKey.hmac("verify", algorithm, key, data), bytesOf(signature)),
});
