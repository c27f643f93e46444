// Stands in for the glue, so that the SDK loads in Node.js. It makes no plans, so all tests here use the codec in
// TypeScript. The plugin in fixtures/features checks the glue against the same vectors.

import { Buffer } from "node:buffer";
import { createHash, createHmac } from "node:crypto";

import type { Native } from "../src/native";

/** The cluster's time. Its dates are one second later. */
export const NOW = 1_000_000_000_000n;

/** The words of the running call. */
export const words: (string | Uint8Array)[] = [];

/** The functions through which calls and requests leave the plugin. A test replaces them. */
export const host: Pick<Native, "call" | "send"> = { call: () => [], send: () => undefined };

const HASHES = ["md5", "sha1", "sha224", "sha256", "sha384", "sha512"];

const state = new Map<string, Uint8Array>();

/** A table has only the row that was written last. Keys and indexes are hostd's, so scripts test those. */
const tables: { encode: (row: object) => Uint8Array; decode: (bytes: Uint8Array) => object; row?: Uint8Array }[] = [];

function putRow(this: number, row: object): void {
  tables[this]!.row = tables[this]!.encode(row);
}

const native: Partial<Native> = {
  toBytes: (text) => (text.isWellFormed() ? new TextEncoder().encode(text) : undefined),
  toText: (bytes) => Buffer.from(bytes).toString(),
  join: (parts) => Uint8Array.from(parts.flatMap((part) => [...part])),
  wordCount: () => words.length,
  word: (index) => new Uint8Array(Buffer.from(words[index] ?? "")),
  log: () => undefined,
  runJobs: () => undefined,
  parseWord: (_text, index) => words[index],
  compare: Buffer.compare,
  timingSafeEqual: (left, right) => Buffer.compare(left, right) === 0,
  hashDigest: (hash, data) => new Uint8Array(createHash(HASHES[hash]!).update(data).digest()),
  hashHmac: (hash, key, data) => new Uint8Array(createHmac(HASHES[hash]!, key).update(data).digest()),
  hasOnly: (object, names) => Object.keys(object ?? {}).every((name) => names[name]),
  lookUp(key) {
    return this[0](key as never);
  },
  timestampText(nanos) {
    const fraction = ((nanos % 10n ** 9n) + 10n ** 9n) % 10n ** 9n;
    const seconds = new Date(Number((nanos - fraction) / 10n ** 6n)).toISOString().slice(0, 19);
    return `${seconds}${`.${String(fraction).padStart(9, "0")}`.replace(/\.?(000)+$/, "")}Z`;
  },
  timestampDate: (nanos) => (nanos % 10n ** 6n ? undefined : new Date(Number(nanos / 10n ** 6n))),
  openQueries: () => undefined,
  user: () => undefined,
  copy: (object) => ({ ...object }),
  call: (target, args) => host.call(target, args),
  send: (parts) => host.send(parts),
  get: (key) => state.get(key.join()),
  put: (key, value) => void state.set(key.join(), value),
  addCommand: () => undefined,
  declaration: () => undefined,
  plan: () => 0,
  atom: () => 0,
  address: () => 0,
  openTable: (_id, _key, _row, _encodeKey, encode, decode) => tables.push({ encode, decode }) - 1,
  getRow() {
    const { row, decode } = tables[this]!;
    return row && decode(row);
  },
  insertRow: putRow,
  putRow,
  replaceRow(_key, row) {
    putRow.call(this, row);
  },
  hasRow: () => false,
  deleteRow: () => undefined,
  nextId: () => 1n,
  now: () => NOW,
  date: () => NOW + 1_000_000_000n,
};

Object.assign(globalThis, { __native: native });
