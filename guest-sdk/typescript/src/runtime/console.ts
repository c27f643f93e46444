// `console`, which writes to the node's log.

import { escapeAscii, utf8 } from "../bytes";
import { isCalendarValue } from "../calendar";
import { native } from "../native";
import { explain } from "./stack";

// The levels of wit/log.wit.
export const ERROR = 0;
const WARN = 1;
const INFO = 2;
const DEBUG = 3;
const TRACE = 4;

const DEPTH_MAX = 4;

export function log(level: number, message: string): void {
  native.log(level, utf8(message.toWellFormed()));
}

/** Unlike JSON, this has bigints, bytes and maps, and ends in cycles. */
function inspect(value: unknown, depth = 0): string {
  if (typeof value === "string") return depth === 0 ? value : JSON.stringify(value);
  if (typeof value === "function") return `[function ${value.name}]`;
  if (typeof value !== "object" || value === null || value instanceof RegExp) return String(value);
  if (value instanceof Error) return explain(value).trace;
  if (value instanceof Date || isCalendarValue(value)) return String(value.toJSON());
  if (value instanceof Uint8Array) return `b"${escapeAscii(value)}"`;
  if (depth === DEPTH_MAX) return "…";
  const inner = (item: unknown) => inspect(item, depth + 1);
  if (Array.isArray(value) || value instanceof Set) return `[${Array.from(value, inner).join(", ")}]`;
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return `{ ${entries.map(([key, item]) => `${typeof key === "string" ? key : inner(key)}: ${inner(item)}`).join(", ")} }`;
}

function writer(level: number): (...values: unknown[]) => void {
  return (...values) => {
    if (typeof values[0] === "string") {
      values[0] = values[0].replace(/%[sdifoO]/g, (mark) =>
        values.length > 1 ? inspect(values.splice(1, 1)[0]) : mark,
      );
    }
    log(level, values.map((value) => inspect(value)).join(" "));
  };
}

export const console = {
  error: writer(ERROR),
  warn: writer(WARN),
  info: writer(INFO),
  log: writer(INFO),
  debug: writer(DEBUG),
  trace: writer(TRACE),
};
