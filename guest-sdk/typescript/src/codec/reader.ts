// Reads encoded bytes from the front, and writes the lengths that it reads.

import { concat, fromUtf8 } from "../bytes";

/** The error for bytes that are no value of the expected type. */
export class Unreadable extends Error {
  constructor() {
    super("the bytes are not a value of this type");
  }
}

export function readable<T>(value: T | undefined): T {
  if (value === undefined) throw new Unreadable();
  return value;
}

/** Runs a decoder, and throws the error that `explain` makes if the bytes are unreadable. */
export function decoding<T>(decode: () => T, explain: () => Error): T {
  try {
    return decode();
  } catch (error) {
    throw error instanceof Unreadable ? explain() : error;
  }
}

export function readText(bytes: Uint8Array): string {
  return readable(fromUtf8(bytes));
}

/** Unsigned LEB128. */
export function encodeLength(length: number): number[] {
  const bytes = [];
  for (; length >= 0x80; length >>>= 7) bytes.push((length & 0x7f) | 0x80);
  bytes.push(length);
  return bytes;
}

/** Writes `00 FF` for each zero. */
export function escapeZeros(bytes: Uint8Array): Uint8Array {
  return bytes.includes(0) ? concat(Array.from(bytes).flatMap((byte) => (byte ? [byte] : [0, 0xff]))) : bytes;
}

export class Reader {
  private at = 0;

  constructor(private readonly bytes: Uint8Array) {}

  get isDone(): boolean {
    return this.at === this.bytes.length;
  }

  byte(): number {
    return readable(this.bytes[this.at++]);
  }

  take(length: number): Uint8Array {
    if (length > this.bytes.length - this.at) throw new Unreadable();
    return this.bytes.subarray(this.at, (this.at += length));
  }

  rest(): Uint8Array {
    return this.take(this.bytes.length - this.at);
  }

  length(): number {
    for (let length = 0, scale = 1; scale < 2 ** 32; scale *= 0x80) {
      const byte = this.byte();
      length += (byte & 0x7f) * scale;
      if (byte < 0x80) return length;
    }
    throw new Unreadable();
  }

  /** Bytes after their length. */
  part(): Uint8Array {
    return this.take(this.length());
  }

  /** Bytes with escaped zeros, up to and without the first other zero. */
  unescape(): Uint8Array {
    const bytes = [];
    for (let byte = this.byte(); byte !== 0 || this.bytes[this.at] === 0xff; byte = this.byte()) {
      bytes.push(byte);
      if (byte === 0) this.at++;
    }
    return Uint8Array.from(bytes);
  }

  /** Returns a value if it is all that the bytes have. */
  end<T>(value: T): T {
    if (!this.isDone) throw new Unreadable();
    return value;
  }
}
