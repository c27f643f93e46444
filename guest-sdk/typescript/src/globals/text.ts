// `TextEncoder` and `TextDecoder`: https://encoding.spec.whatwg.org

import { EMPTY, concat, fromUtf8, utf8 } from "../bytes";
import { native } from "../native";
import { refuse, unsupported } from "../runtime/unsupported";

export class TextEncoder {
  readonly encoding = "utf-8";

  encode(text = ""): Uint8Array {
    return utf8(String(text).toWellFormed());
  }

  encodeInto(text: string, target: Uint8Array): { read: number; written: number } {
    const all = this.encode(text);
    let written = Math.min(all.length, target.length);
    while ((all[written] ?? 0) >> 6 === 2) written--;
    target.set(all.subarray(0, written));
    return { read: native.toText(all.subarray(0, written)).length, written };
  }
}

/** The length of the longest valid beginning of a character, negative if that is not all of it. */
function sequenceAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at]!;
  if (first < 0xc2 || first > 0xf4) return first < 0x80 ? 1 : -1;
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  let low = first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80;
  let high = first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf;
  for (let seen = 1; seen < length; seen++, low = 0x80, high = 0xbf) {
    const next = bytes[at + seen] ?? 0;
    if (next < low || next > high) return -seen;
  }
  return length;
}

/** Decodes UTF-8, with as many U+FFFD for invalid bytes as the standard asks for. The engine counts differently. */
export function lossyUtf8(bytes: Uint8Array): string {
  let text = fromUtf8(bytes);
  if (text !== undefined) return text;
  let start = 0;
  text = "";
  for (let at = 0; at < bytes.length;) {
    const length = bytes[at]! < 0x80 ? 1 : sequenceAt(bytes, at);
    if (length < 0) text += `${native.toText(bytes.subarray(start, at))}\ufffd`;
    at = length < 0 ? (start = at - length) : at + length;
  }
  return text + native.toText(bytes.subarray(start));
}

function fromUnits(units: Uint8Array | Uint16Array): string {
  let text = "";
  for (let at = 0; at < units.length; at += 1024)
    text += Reflect.apply(String.fromCharCode, null, units.subarray(at, at + 1024));
  return text;
}

function encodingOf(label: string): string {
  if (/^(utf-?8|unicode-1-1-utf-8)$/i.test(label)) return "utf-8";
  if (/^utf-16(le)?$/i.test(label)) return "utf-16le";
  if (/^(latin1|l1|(us-)?ascii|iso-?8859-1|(windows-|cp)1252)$/i.test(label)) return "windows-1252";
  return refuse(new RangeError(`a plugin has no TextDecoder for "${label}": use utf-8, utf-16le or latin1`), false);
}

export class TextDecoder {
  readonly encoding: string;
  readonly fatal: boolean;
  readonly ignoreBOM: boolean;
  #pending = EMPTY;
  #hasBegun = false;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    this.encoding = label === "utf-8" ? label : encodingOf(String(label).trim());
    this.fatal = fatal;
    this.ignoreBOM = ignoreBOM;
  }

  decode(input: ArrayBuffer | ArrayBufferView = EMPTY, { stream = false } = {}): string {
    const view = ArrayBuffer.isView(input) ? input : new DataView(input);
    let bytes: Uint8Array = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
    if (this.#pending.length > 0) bytes = concat(this.#pending, bytes);
    this.#pending = stream ? bytes.slice(this.#wholeLength(bytes)) : EMPTY;
    const text = this.#convert(stream ? bytes.subarray(0, bytes.length - this.#pending.length) : bytes);
    if (text === undefined) throw new TypeError(`the bytes are not ${this.encoding.toUpperCase()}`);
    const hasMark = !this.ignoreBOM && !this.#hasBegun && text.startsWith("\ufeff");
    this.#hasBegun = stream && (this.#hasBegun || text !== "");
    return hasMark ? text.slice(1) : text;
  }

  /** The length without a last character that more bytes can complete. */
  #wholeLength(bytes: Uint8Array): number {
    const { length } = bytes;
    if (this.encoding === "utf-16le") return (length & ~1) - ((bytes[(length & ~1) - 1] ?? 0) >> 2 === 0x36 ? 2 : 0);
    for (let at = Math.max(length - 3, 0); this.encoding === "utf-8" && at < length; at++) {
      if (bytes[at]! >= 0xc2 && bytes[at]! <= 0xf4 && sequenceAt(bytes, at) === at - length) return at;
    }
    return length;
  }

  #convert(bytes: Uint8Array): string | undefined {
    if (this.encoding === "utf-8") return this.fatal ? fromUtf8(bytes) : lossyUtf8(bytes);
    if (this.encoding === "windows-1252") {
      const text = fromUnits(bytes);
      // Versions of Node.js disagree about these.
      return /[\x80-\x9f]/.test(text)
        ? unsupported("TextDecoder for the bytes 0x80 to 0x9f of windows-1252", "use UTF-8")
        : text;
    }
    const length = this.#wholeLength(bytes);
    const text = fromUnits(new Uint16Array(bytes.slice(0, length).buffer)) + (length < bytes.length ? "\ud800" : "");
    return this.fatal && !text.isWellFormed() ? undefined : text.toWellFormed();
  }
}
