// Runs a generated program, and describes its values with the same text in every engine.

import { hash } from "node:crypto";

export interface Row {
  id: number;
  text: string;
  bytes: Uint8Array;
  big: bigint;
  real: number;
  list: number[];
  note?: string;
}

/** Each function writes its arguments, and returns what it reads back. */
export interface Storage extends Record<"row" | "scanned" | "slowRow", (row: Row) => Row> {
  key(key: string, big: bigint): { key: string; big: bigint };
  state(value: string | Uint8Array): Uint8Array;
}

export type Input = Pick<Row, "text" | "bytes" | "big" | "real">;

/** Has the values of its steps in `v` when it ends or throws. */
export type Program = (v: unknown[], input: Input, storage: Storage) => void;

function show(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value !== "object" || value === null) return Object.is(value, -0) ? "-0" : String(value);
  if (value instanceof Uint8Array) return `bytes ${value.length} ${hash("md5", value)}`;
  if (value instanceof Map || value instanceof Set || ArrayBuffer.isView(value)) {
    return `${value.constructor.name}(${Array.from(value as Iterable<unknown>, show)})`;
  }
  // A hole has no text, unlike `undefined`.
  if (Array.isArray(value)) return `[${value.map(show)}] of ${value.length}`;
  return `{${Object.entries(value).map(show)}}`;
}

function brief(value: unknown): string {
  const text = show(value);
  return text.length < 200 ? text : `${text.slice(0, 80).toWellFormed()}… ${text.length} ${hash("md5", text)}`;
}

/**
 * Replies with a description of each value, and with some values themselves. Nothing is described before the program has ended,
 * because reading a value can change its representation.
 */
export function run(program: Program, input: Input, storage: Storage): [string[], string, Uint8Array, bigint, number[]] {
  const values: unknown[] = [];
  const thrown: string[] = [];
  try {
    program(values, input, storage);
  } catch (error) {
    thrown.push(`throws ${(error as Error).name}`);
  }
  const text = values.findLast((it) => typeof it === "string") ?? input.text;
  const bytes = values.findLast((it) => it instanceof Uint8Array) ?? input.bytes;
  const big = BigInt.asIntN(64, values.findLast((it) => typeof it === "bigint") ?? input.big);
  const list = bytes.length < 300 ? [...bytes] : [];
  return [[...values.map(brief), ...thrown], text.isWellFormed() ? text : "", bytes, big, list];
}

/** The type of a declared value, or how its use fails. */
export function attempt(use: () => unknown): string {
  try {
    return typeof use();
  } catch (error) {
    const { name, message } = error as Error;
    return message.startsWith("a plugin has no ") ? "refused" : `throws ${name}`;
  }
}
