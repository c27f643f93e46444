// The plugin's plain keys and values, and counters.

import { type Bytes, EMPTY, concat, escapeAscii, toBytes } from "./bytes";
import { Misfit, within } from "./misfit";
import { native } from "./native";
import { type IntegerShape, checkInteger } from "./shape";
import { t } from "./types";

/** A range of plain keys. Without `prefix`, `start` and `end` it has all keys, also those of tables. */
export interface KeyRange {
  /** Only keys that begin with this. */
  prefix?: Bytes;
  /** The first key, inclusive. */
  start?: Bytes;
  /** The last key, exclusive. */
  end?: Bytes;
  /** From the last key to the first. */
  reverse?: boolean;
  /** At most so many keys. */
  limit?: number;
}

/** The ordered map of bytes in which everything is stored. Keys that begin with a byte below 0x10 are the SDK's. */
export interface ReadState {
  /** The value at a key. */
  get(key: Bytes): Uint8Array | undefined;
  /** The keys and values of a range, which are fetched in batches. */
  scan(range?: KeyRange): Iterable<[key: Uint8Array, value: Uint8Array]>;
}

/** {@link ReadState}, with writes. */
export interface State extends ReadState {
  /** Sets the value at a key. */
  put(key: Bytes, value: Bytes): void;
  /** Removes a key, if it exists. */
  delete(key: Bytes): void;
  /** Removes the keys of a range, from its start, and returns how many there were. */
  deleteRange(range: Omit<KeyRange, "reverse">): number;
}

/** An integer of 64 bits, which is 0 at first. */
export interface ReadCounter {
  /** Its value. */
  get(): bigint;
}

/** {@link ReadCounter}, with writes. */
export interface Counter extends ReadCounter {
  /** Sets its value. */
  set(value: bigint): void;
  /** Adds to it, and returns the sum. Throws if that needs more than 64 bits. */
  add(amount: bigint): bigint;
}

export interface Range {
  start: Uint8Array;
  end: Uint8Array | undefined;
  reverse: boolean;
  limit: number;
}

export const FIRST_BATCH = 4;
export const LARGEST_BATCH = 64;

export function checkLimit(limit: number): number {
  if (limit >= 0 && (Number.isInteger(limit) || limit === Infinity)) return limit;
  throw new Misfit("a number that is an integer from 0 on", limit).within("limit");
}

const isEmpty = ({ start, end, limit }: Range) => limit === 0 || (end !== undefined && native.compare(start, end) >= 0);

/** Yields batches of keys and values in turn, or of keys. It narrows the range to what is left. */
export function* scan(range: Range, keysOnly: boolean): Generator<Uint8Array[]> {
  const width = keysOnly ? 1 : 2;
  // A caller without a limit often stops early, so its batches begin small.
  let batch = range.limit === Infinity ? FIRST_BATCH : LARGEST_BATCH;
  for (; !isEmpty(range); batch = Math.min(2 * batch, LARGEST_BATCH)) {
    const items = native.scan(range.start, range.end, range.reverse, keysOnly, Math.min(batch, range.limit));
    const last = items[items.length - width];
    if (!last) return;
    range.limit -= items.length / width;
    if (range.reverse) range.end = last.slice();
    else range.start = concat(last, [0]);
    yield items;
  }
}

export function rangeOf({ prefix = EMPTY, start, end, reverse = false, limit = Infinity }: KeyRange): Range {
  const first = toBytes(prefix, "prefix");
  const last = first.findLastIndex((byte) => byte < 0xff);
  const after = last < 0 ? undefined : concat(first.subarray(0, last), [first[last]! + 1]);
  const from = start === undefined ? first : toBytes(start, "start");
  const to = end === undefined ? after : toBytes(end, "end");
  return {
    start: native.compare(from, first) > 0 ? from : first,
    end: to && after && native.compare(after, to) < 0 ? after : to,
    reverse: Boolean(reverse),
    limit: checkLimit(limit),
  };
}

export const state: State = {
  get: (key) => native.get(toBytes(key, "key")),
  put: (key, value) => native.put(toBytes(key, "key"), toBytes(value, "value")),
  delete: (key) => native.delete(toBytes(key, "key")),
  *scan(range = {}) {
    for (const batch of scan(rangeOf(range), false)) {
      for (let at = 0; at < batch.length; at += 2) yield [batch[at]!, batch[at + 1]!];
    }
  },
  deleteRange(keys) {
    const range = rangeOf(keys);
    return isEmpty(range)
      ? 0
      : native.deleteRange(range.start, range.end, false, false, range.limit < 2 ** 32 ? range.limit : 0);
  },
};

const I64 = t.i64.shape as IntegerShape;
const cell = new BigInt64Array(1);
const cellBytes = new Uint8Array(cell.buffer);

export class StoredCounter implements Counter {
  constructor(private readonly key: Uint8Array) {}

  get(): bigint {
    const bytes = native.get(this.key);
    if (!bytes) return 0n;
    if (bytes.length !== 8) throw new Error(`the state at key ${escapeAscii(this.key)} is no counter`);
    cellBytes.set(bytes);
    return cell[0]!;
  }

  set(value: bigint): void {
    try {
      cell[0] = checkInteger(I64, value);
    } catch (error) {
      throw within(error, "counter");
    }
    if (value === 0n) native.delete(this.key);
    else native.put(this.key, cellBytes);
  }

  add(amount: bigint): bigint {
    const sum = this.get() + amount;
    this.set(sum);
    return sum;
  }
}
