// Numbers, dates and bytes for people.

import { make } from "./dom.js";

/** An integer, which may be a string of digits. @type {(number: number | string) => string} */
export const count = (number) => BigInt(number).toLocaleString("en");

/** @type {(number: number, noun: string) => string} */
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** A measured value, with about three digits. @type {(number: number) => string} */
export const rounded = (number) => number.toLocaleString("en", { maximumFractionDigits: number < 10 ? 2 : number < 100 ? 1 : 0 });

/** @type {(time: number) => string} */
export const seconds = (time) => (time >= 1 ? `${rounded(time)} s` : `${rounded(time * 1000)} ms`);

/** @type {(ms: number) => string} */
export function duration(ms) {
  const [unit, length] = Object.entries({ days: 86_400_000, h: 3_600_000, min: 60_000 }).find(([, one]) => ms >= 2 * one) ?? ["s", 1000];
  return `${rounded(ms / length)} ${unit}`;
}

/** @type {(bytes: number) => string} */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; unit += 1) bytes /= 1024;
  return `${unit && bytes < 100 ? bytes.toFixed(1) : Math.round(bytes)} ${units[unit]}`;
}

/** A date in the viewer's time zone; today's has only its time. @type {(text: string | null) => Node | string} */
export function date(text) {
  if (!text) return "–";
  const when = new Date(text);
  const isToday = when.toDateString() === new Date().toDateString();
  return make("time", { datetime: text, title: text }, isToday ? when.toLocaleTimeString() : when.toLocaleString());
}

/** @type {(text: string, length: number) => string} */
export const shortened = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** Shows control characters, which are invisible or reorder text. @type {(text: string) => string} */
export const visible = (text) => text.replace(/(?![\n\t])[\p{Cc}\p{Bidi_Control}]/gu, (one) => `\\u{${one.codePointAt(0).toString(16)}}`);

/** @type {(text: string) => string} */
export const toBase64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

/** The bytes as text, if they are UTF-8 without control characters. @type {(base64: string) => string | undefined} */
export function readable(base64) {
  try {
    const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[^\P{Cc}\n\t]/u.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}
