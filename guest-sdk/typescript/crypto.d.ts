// What a plugin has of Web Crypto and of `node:crypto`.

/** A key for HMAC. */
declare class CryptoKey {
  private constructor();
  readonly type: "secret";
  readonly algorithm: { name: "HMAC"; hash: { name: string }; length: number };
  readonly extractable: boolean;
  readonly usages: ("sign" | "verify")[];
}

/** SHA-1, SHA-256, SHA-384, SHA-512, and HMAC with them. hostd computes them, at little fuel. */
interface SubtleCrypto {
  digest(algorithm: string | { name: string }, data: ArrayBuffer | ArrayBufferView): Promise<ArrayBuffer>;
  importKey(
    format: "raw",
    key: ArrayBuffer | ArrayBufferView,
    algorithm: { name: string; hash: string | { name: string }; length?: number },
    extractable: boolean,
    usages: readonly ("sign" | "verify")[],
  ): Promise<CryptoKey>;
  sign(algorithm: string | { name: string }, key: CryptoKey, data: ArrayBuffer | ArrayBufferView): Promise<ArrayBuffer>;
  verify(
    algorithm: string | { name: string },
    key: CryptoKey,
    signature: ArrayBuffer | ArrayBufferView,
    data: ArrayBuffer | ArrayBufferView,
  ): Promise<boolean>;
}

/** Hashes, and random bytes that are fit for secrets. */
declare const crypto: {
  /** Fills an array. */
  getRandomValues<T extends ArrayBufferView>(array: T): T;
  /** A UUID of version 4. */
  randomUUID(): string;
  readonly subtle: SubtleCrypto;
};

declare module "node:crypto" {
  type BinaryLike = string | ArrayBufferView;
  type BinaryToTextEncoding = "hex" | "base64" | "base64url" | "latin1" | "binary";
  type Encoding = BinaryToTextEncoding | "utf8" | "utf-8" | "utf16le" | "ascii";

  interface Hmac {
    update(data: BinaryLike, encoding?: Encoding): this;
    digest(): Buffer;
    digest(encoding: BinaryToTextEncoding): string;
  }

  interface Hash extends Hmac {
    copy(): Hash;
  }

  /** The algorithms are `md5`, `sha1`, `sha224`, `sha256`, `sha384` and `sha512`. */
  function createHash(algorithm: string): Hash;
  function createHmac(algorithm: string, key: BinaryLike | ArrayBuffer, options?: { encoding?: Encoding }): Hmac;
  /** A hash in one call, by default in hex. */
  function hash(algorithm: string, data: BinaryLike, encoding?: BinaryToTextEncoding): string;
  function hash(algorithm: string, data: BinaryLike, encoding: "buffer"): Buffer;
  /** Throws if the lengths differ. */
  function timingSafeEqual(one: ArrayBuffer | ArrayBufferView, other: ArrayBuffer | ArrayBufferView): boolean;
  /** Random bytes that are fit for secrets. */
  function randomBytes(size: number): Buffer;
  function randomBytes(size: number, done: (error: null, bytes: Buffer) => void): void;
  const randomUUID: typeof crypto.randomUUID;
  const getRandomValues: typeof crypto.getRandomValues;
  const subtle: SubtleCrypto;
  const webcrypto: typeof crypto;
}

declare module "crypto" {
  export * from "node:crypto";
}
