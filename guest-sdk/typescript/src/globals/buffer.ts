// `Buffer` and `node:buffer`, from the package buffer. The engine converts text, which is faster and adds base64url.

import { Buffer, kMaxLength } from "library:buffer";

import { fromUtf8, utf8 } from "../bytes";
import { define, defineUnsupported } from "../runtime/unsupported";
import { lossyUtf8 } from "./text";

/** Methods of ECMAScript 2026, which the engine has. */
const Bytes = Uint8Array as unknown as Record<"fromHex" | "fromBase64", (text: string) => Uint8Array> & {
  new (
    buffer: ArrayBufferLike,
    at: number,
    length: number,
  ): Uint8Array & Record<"toHex" | "toBase64", (options?: object) => string>;
};

const nameOf = (encoding: unknown): string =>
  typeof encoding === "string" && encoding ? encoding.toLowerCase().replace("utf-8", "utf8") : "utf8";

/** As in Node.js, hex ends at the first bad digit, and base64 skips bad ones. Both see only a character's low byte. */
function encode(text: string, encoding: string): Uint8Array | undefined {
  if (encoding === "utf8") return utf8(text.toWellFormed());
  if (encoding !== "hex" && encoding !== "base64" && encoding !== "base64url") return undefined;
  try {
    return encoding === "hex" ? Bytes.fromHex(text) : Bytes.fromBase64(text);
  } catch {
    text = text.replace(/[\u0100-\uffff]/g, (wide) => String.fromCharCode(wide.charCodeAt(0) & 0xff));
    if (encoding === "hex") return Bytes.fromHex(text.slice(0, text.search(/[^\da-f]|$/i) & ~1));
    const digits = text
      .replaceAll("-", "+")
      .replaceAll("_", "/")
      .replace(/=.*|[^\w+/]/gs, "");
    return Bytes.fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits);
  }
}

const { from, byteLength, isEncoding, concat } = Buffer;
const { toString, write, fill } = Buffer.prototype;

// Packages copy the static methods with `for … in`, so these stay enumerable.
Object.assign(Buffer, {
  from(value: unknown, ...rest: unknown[]): Buffer {
    const bytes = typeof value === "string" && encode(value, nameOf(rest[0]));
    return bytes ? Object.setPrototypeOf(bytes, Buffer.prototype) : Reflect.apply(from, Buffer, [value, ...rest]);
  },
  byteLength(value: string, encoding?: BufferEncoding): number {
    if (typeof value !== "string") return byteLength(value);
    if (nameOf(encoding).startsWith("base64")) return (value.replace(/(?<=.)==$|=$/s, "").length * 3) >>> 2;
    return nameOf(encoding) === "utf8" ? utf8(value.toWellFormed()).length : byteLength(value, encoding);
  },
  isEncoding: (encoding: string) => nameOf(encoding) === "base64url" || isEncoding(encoding),
  // The package fails if a part begins after `length`.
  concat(parts: Uint8Array[], length?: number): Buffer {
    return length === undefined || parts.length === 0 ? concat(parts) : concat([concat(parts)], length);
  },
});

define(Buffer.prototype as Buffer, {
  toString(encoding?: string, start = 0, end = Infinity): string {
    // To make a Buffer takes more fuel than to convert a short one.
    const part = start === 0 && end === Infinity ? this : this.subarray(Math.max(start, 0), Math.max(end, 0));
    const [bytes, name] = [new Bytes(part.buffer, part.byteOffset, part.length), nameOf(encoding)];
    if (name === "utf8") return lossyUtf8(bytes);
    if (name === "hex") return bytes.toHex();
    if (name === "base64" || name === "base64url")
      return bytes.toBase64({ alphabet: name, omitPadding: name !== "base64" });
    return toString.call(part, encoding);
  },
  write(text: string, ...rest: unknown[]): number {
    const encoding = nameOf(typeof rest.at(-1) === "string" ? rest.pop() : undefined);
    const [offset = 0, length = this.length] = rest as number[];
    if (![offset, length].every((it) => Number.isInteger(it) && it >= 0 && it <= this.length)) {
      throw new RangeError("the offset or length is outside the buffer");
    }
    const target = this.subarray(offset, offset + length);
    if (encoding === "utf8") return new TextEncoder().encodeInto(text, target).written;
    const bytes = encode(text, encoding)?.subarray(0, target.length);
    if (!bytes) return write.call(target, text, 0, /^u/.test(encoding) ? target.length & ~1 : target.length, encoding);
    target.set(bytes);
    return bytes.length;
  },
  fill(value: unknown, ...rest: unknown[]): Buffer {
    const encoding = typeof rest.at(-1) === "string" ? (rest.pop() as BufferEncoding) : undefined;
    return fill.call(this, value && typeof value === "string" ? Buffer.from(value, encoding) : value, ...rest);
  },
  [Symbol.for("nodejs.util.inspect.custom")](): string {
    const more = this.length > 50 ? ` ... ${this.length - 50} more byte${this.length > 51 ? "s" : ""}` : "";
    return `<Buffer ${this.toString("hex", 0, 50).replace(/..(?!$)/g, "$& ")}${more}>`;
  },
});

// The package takes only a Buffer here, and the bytes of arguments and rows are a Uint8Array.
for (const name of ["equals", "copy", "indexOf", "lastIndexOf"]) {
  const method = Buffer.prototype[name];
  define(Buffer.prototype, {
    [name](other: unknown, ...rest: unknown[]): unknown {
      if (other instanceof Uint8Array) other = Buffer.from(other.buffer, other.byteOffset, other.length);
      return method.call(this, other, ...rest);
    },
  });
}

// The package never finds an empty value.
for (const name of ["indexOf", "lastIndexOf"]) {
  const find = Buffer.prototype[name];
  define(Buffer.prototype as Buffer, {
    [name](value: { length?: number }, offset?: number, encoding?: string): number {
      if (value.length !== 0) return find.call(this, value, offset, encoding);
      return this.subarray(0, typeof offset === "number" ? offset : name === "indexOf" ? 0 : undefined).length;
    },
  });
}

for (const name of Object.keys(Buffer.prototype).filter((name) => name.includes("UInt")))
  Buffer.prototype[name.replace("UInt", "Uint")] = Buffer.prototype[name];
Buffer.prototype.toLocaleString = Buffer.prototype.toString;
defineUnsupported(Buffer, "Buffer", ["copyBytesFrom"], "use Buffer.from");
define(globalThis, { Buffer });

export { Buffer, kMaxLength };
export const { atob, btoa } = globalThis;
export const isUtf8 = (bytes: Uint8Array): boolean => fromUtf8(Buffer.from(bytes)) !== undefined;
export default { Buffer, kMaxLength, atob, btoa, isUtf8 };
