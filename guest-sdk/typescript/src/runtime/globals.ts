// The globals that the engine lacks, or that would differ between nodes. globals.d.ts has their types.

import { EMPTY, fromUtf8, utf8 } from "../bytes";
import { native } from "../native";
import { random } from "../random";
import { console } from "./console";

function bytesOf(input: ArrayBuffer | ArrayBufferView): Uint8Array {
  return ArrayBuffer.isView(input)
    ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength)
    : new Uint8Array(input);
}

class TextEncoder {
  readonly encoding = "utf-8";

  encode(text = ""): Uint8Array {
    return utf8(String(text).toWellFormed());
  }
}

class TextDecoder {
  readonly encoding = "utf-8";
  readonly fatal: boolean;
  readonly ignoreBOM: boolean;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    if (!/^utf-?8$/i.test(label)) throw new RangeError("a plugin's TextDecoder knows only UTF-8");
    this.fatal = fatal;
    this.ignoreBOM = ignoreBOM;
  }

  decode(input: ArrayBuffer | ArrayBufferView = EMPTY, { stream = false } = {}): string {
    if (stream) throw new TypeError("a plugin's TextDecoder does not decode streams; join the bytes first");
    const text = this.fatal ? fromUtf8(bytesOf(input)) : native.toText(bytesOf(input)).toWellFormed();
    if (text === undefined) throw new TypeError("the bytes are not UTF-8");
    return !this.ignoreBOM && text.startsWith("\ufeff") ? text.slice(1) : text;
  }
}

const crypto = {
  getRandomValues<T extends ArrayBufferView>(array: T): T {
    bytesOf(array).set(random.bytes(array.byteLength));
    return array;
  },

  /** Version 4 of RFC 9562. */
  randomUUID(): string {
    const bytes = random
      .bytes(16)
      .map((byte, at) => (at === 6 ? (byte & 0x0f) | 0x40 : at === 8 ? (byte & 0x3f) | 0x80 : byte));
    const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
    return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  },
};

// The collector runs at times that depend on earlier commands. With these two classes, no code can see when.
class WeakRef<T> {
  constructor(private readonly target: T) {}

  deref(): T {
    return this.target;
  }
}

class FinalizationRegistry {
  register(): void {}

  unregister(): boolean {
    return false;
  }
}

function refused(name: string, reason: string): () => never {
  return () => {
    throw new Error(`a plugin has no ${name}: ${reason}`);
  };
}

export function installGlobals(): void {
  // The engine's own generator would start from the same seed after each checkpoint.
  Math.random = native.randomFloat;
  // The author's line must be in the trace, below the SDK's calls.
  Object.assign(Error, { stackTraceLimit: 32 });
  Object.assign(globalThis, { console, crypto, TextEncoder, TextDecoder, WeakRef, FinalizationRegistry });
  for (const name of ["setTimeout", "setInterval", "setImmediate"]) {
    Object.assign(globalThis, { [name]: refused(name, "a command runs to its end at once; use ctx.timer or a job") });
  }
  Object.assign(globalThis, {
    fetch: refused("fetch", "every node must compute the same; send the request through the outbox, with ctx.endpoint"),
  });
}
