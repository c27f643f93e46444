// `console`, which writes to the node's log. Node's own code formats the values, from node-inspect-extracted.

import { format, inspect } from "library:node-inspect-extracted";

import { CalendarDate, Timestamp } from "../calendar";
import { DEBUG, ERROR, INFO, TRACE, WARN, log } from "../runtime/console";
import { explain, sourcePrefix } from "../runtime/stack";
import { define } from "../runtime/unsupported";

for (const { prototype } of [CalendarDate, Timestamp]) define(prototype, { [inspect.custom]: prototype.toString });
// The package cannot see a promise's state, and would call each one pending.
define(Promise.prototype, { [inspect.custom]: () => "Promise { <unknown> }" });
// The engine's traces have no message, and count the lines of the bundle.
define(Error.prototype, {
  [inspect.custom](depth: number | null): string {
    const more = {
      ...this,
      ...("cause" in this && { cause: this.cause }),
      ...("errors" in this && { errors: this.errors }),
    };
    const { trace } = explain(this);
    return Object.keys(more).length > 0 ? `${trace} ${inspect(more, { depth: Math.min(depth ?? 4, 4) })}` : trace;
  },
});

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === "object" && value !== null;

/** Whether `format` would only convert the value to text, for much more fuel. */
const isPlain = (value: unknown) =>
  typeof value === "string" ? !value.includes("%") : typeof value === "number" && value !== 0;

function cell(value: unknown): string {
  const depth = isObject(value) && !Array.isArray(value) && Object.keys(value).length > 2 ? -1 : 0;
  return inspect(value, { depth, maxArrayLength: 3, breakLength: Infinity });
}

/** The columns of `console.table`, each with its heading first. */
function columnsOf(data: object, properties?: string[]): (string | undefined)[][] {
  if (data instanceof Map || data instanceof Set) {
    const values = Array.from(data.values(), cell);
    const keys = data instanceof Map ? [["Key", ...Array.from(data.keys(), cell)]] : [];
    return [["(iteration index)", ...Object.keys(values)], ...keys, ["Values", ...values]];
  }
  const columns: Record<string, string[]> = Object.create(null);
  const values = ["Values"];
  Object.values(data).forEach((row, at) => {
    if (!properties && Object(row) !== row) return void (values[at + 1] = cell(row));
    for (const key of properties ?? Object.keys(row)) {
      (columns[key] ??= [key])[at + 1] = Object(row) === row && Object.hasOwn(row, key) ? cell(row[key]) : "";
    }
  });
  return [["(index)", ...Object.keys(data)], ...Object.values(columns), ...(values.length > 1 ? [values] : [])];
}

function drawTable(columns: (string | undefined)[][]): string[] {
  const widthOf = (text = "") =>
    text.replace(/\p{Mn}/gu, "").replace(/[\p{Emoji_Presentation}\u2e80-\ua4cf\uac00-\ud7a3\uff01-\uff60]/gu, "  ")
      .length;
  const widths = columns.map((column) => column.reduce((most, text) => Math.max(most, widthOf(text)), 0));
  const rule = ([left, middle, right]: string) =>
    left + widths.map((width) => "─".repeat(width + 2)).join(middle) + right;
  const [heading, ...rows] = columns[0]!.map((_, row) => {
    const cells = columns.map(({ [row]: text = "" }, at) => text + " ".repeat(widths[at]! - widthOf(text)));
    return `│ ${cells.join(" │ ")} │`;
  });
  return [rule("┌┬┐"), heading!, rule("├┼┤"), ...rows, rule("└┴┘")];
}

function makeConsole(write: (level: number, text: string) => void, prefix: (called: unknown) => string): object {
  const counts = new Map<string, number>();
  const timers = new Map<string, number>();
  let indent = "";
  const writer = (level: number) =>
    function method(...values: unknown[]): void {
      const text = values.every(isPlain) ? values.join(" ") : format(...values);
      write(level, prefix(method) + (indent ? indent + text.replaceAll("\n", `\n${indent}`) : text));
    };
  const [info, warn] = [writer(INFO), writer(WARN)];
  const ignore = () => undefined;

  function group(...label: unknown[]): void {
    if (label.length > 0) info(...label);
    indent += "  ";
  }

  function timeLog(label = "default", ...values: unknown[]): void {
    const start = timers.get(`${label}`);
    if (start === undefined) return warn(`No such label '${label}' for console.time()`);
    info("%s: %dms (the clock stands still in a command)", label, performance.now() - start, ...values);
  }

  return {
    error: writer(ERROR),
    warn,
    info,
    log: info,
    dirxml: info,
    debug: writer(DEBUG),
    trace: (...values: unknown[]) =>
      writer(TRACE)(explain(Object.assign(new Error(format(...values)), { name: "Trace" })).trace),
    dir: (value: unknown, options?: object) => info(inspect(value, options)),
    assert(condition: unknown, ...values: unknown[]): void {
      if (!condition)
        warn(typeof values[0] === "string" ? `Assertion failed: ${values.shift()}` : "Assertion failed", ...values);
    },
    table(data: unknown, properties?: string[]): void {
      // hostd cuts a long message, so each line is one.
      for (const line of isObject(data) ? drawTable(columnsOf(data, properties)) : [data]) info(line);
    },
    count(label = "default"): void {
      counts.set(`${label}`, (counts.get(`${label}`) ?? 0) + 1);
      info(`${label}: ${counts.get(`${label}`)}`);
    },
    countReset: (label = "default") => void counts.delete(`${label}`),
    group,
    groupCollapsed: group,
    groupEnd: () => void (indent = indent.slice(2)),
    time: (label = "default") => void timers.set(`${label}`, performance.now()),
    timeLog,
    timeEnd(label = "default"): void {
      timeLog(label);
      timers.delete(`${label}`);
    },
    // Without a terminal and a debugger, these do nothing in Node.js either.
    clear: ignore,
    profile: ignore,
    profileEnd: ignore,
    timeStamp: ignore,
    Console,
  };
}

interface Stream {
  write(text: string): unknown;
}

function Console(first: Stream | { stdout: Stream; stderr?: Stream }, second?: Stream): object {
  const { stdout, stderr = stdout } = "write" in first ? { stdout: first, stderr: second } : first;
  return makeConsole(
    (level, text) => (level === INFO || level === DEBUG ? stdout : stderr).write(`${text}\n`),
    () => "",
  );
}

define(globalThis, { console: makeConsole(log, sourcePrefix) });
