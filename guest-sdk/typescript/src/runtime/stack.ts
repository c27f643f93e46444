// Names the author's files and lines in errors and in the log.

/** What build/lines.mjs makes of the source map. */
export interface SourceLines {
  files: string[];
  /** For each line of the bundle, two numbers: the file's index, and the line in it or 0. */
  places: number[];
  /** For each line of the bundle that joins several of the author's: where each further one begins, and its number. */
  joined: Record<number, number[]>;
}

/** hostd cuts long lines, and a trace has its places after the text. */
const TEXT_MAX = 800;

const BUNDLE = "bundle.js:";

let files: string[] = [];
let places = new Uint32Array();
let joined: SourceLines["joined"] = {};

export function setSourceLines(lines: SourceLines): void {
  ({ files, joined } = lines);
  places = Uint32Array.from(lines.places);
}

/** `position` begins with `LINE:COLUMN` in the bundle. */
function placeOf(position: string): string | undefined {
  const inBundle = parseInt(position);
  let line = places[2 * inBundle - 1];
  const further = joined[inBundle];
  if (further) {
    const column = parseInt(position.slice(position.indexOf(":") + 1));
    for (let at = 0; further[at]! <= column; at += 2) line = further[at + 1];
  }
  return line ? `${files[places[2 * inBundle - 2]!]}:${line}` : undefined;
}

/** The places of the calls in a stack trace, without those in the SDK. The innermost comes first. */
function placesIn(stack: string): string[] {
  return stack.split(BUNDLE).flatMap((position) => placeOf(position) ?? []);
}

function prefixOf(calls: string[]): string {
  const place = calls.find((place) => !place.includes("node_modules/")) ?? calls[0];
  return place ? `${place}: ` : "";
}

const errors = Error as unknown as { stackTraceLimit: number; captureStackTrace(to: object, above: unknown): void };

const { captureStackTrace } = errors;
const engineTrace = Object.getOwnPropertyDescriptor(Error.prototype, "stack")?.get;

/** The traces of the objects that were given to `Error.captureStackTrace`. */
export const captured = new WeakMap<object, string>();

/** The engine's trace of an error, with positions in the bundle. Programs see another `stack`: see ./reflection.ts. */
export function traceOf(error: Error): string {
  return String(captured.get(error) ?? engineTrace?.call(error) ?? error.stack);
}

/** The engine's trace of the calls that have led to this running function. Each costs about 10 000 units of fuel. */
export function traceAbove(called: unknown, calls: number): string {
  const trace = { stack: "" };
  const limit = errors.stackTraceLimit;
  errors.stackTraceLimit = calls;
  captureStackTrace(trace, called);
  errors.stackTraceLimit = limit;
  return trace.stack;
}

/** The place of the innermost call of a trace that is in the bundle, unless it is in the SDK or in a package. */
export function ownCaller(trace: string): string | undefined {
  const place = placeOf(String(trace).split(BUNDLE)[1] ?? "");
  return place?.includes("node_modules/") ? undefined : place;
}

/** The lines of a trace with the places in the sources, without the calls in the SDK and in the engine. */
export function inSources(trace: string): string[] {
  return trace.split("\n").flatMap((call) => {
    const [head, position = ""] = call.split(BUNDLE);
    const place = placeOf(position);
    return place ? `${head}${place})` : [];
  });
}

/** `PATH:LINE: ` of the author's code that has called this running function, or nothing. */
export function sourcePrefix(called: unknown): string {
  // The first call is usually the author's.
  const place = ownCaller(traceAbove(called, 1));
  return place ? `${place}: ` : prefixOf(placesIn(traceOf(new Error())));
}

/** The places of the running calls, without those in packages. If there are none, that of the trace `fallback`. */
export function runningPlaces(fallback: string): string[] {
  const own = placesIn(traceOf(new Error())).filter((place) => !place.includes("node_modules/"));
  return own.length > 0 ? [...new Set(own)] : placesIn(fallback).slice(0, 1);
}

/** While modules load: the line that runs in the innermost one, or the author's line that this has called. */
export function loadingPlace(): string {
  // The bundler wraps each module that loads on demand in one of these functions.
  const [inModule = ""] = traceOf(new Error()).split(/at __(?:init|require)/);
  return prefixOf(placesIn(inModule)).slice(0, -2);
}

/** One line about an exception for the client, and its stack trace for the log. `fallback` is a trace to use if it has none. */
export function explain(error: unknown, fallback = ""): { prefix: string; summary: string; trace: string } {
  const isError = error instanceof Error;
  const text = isError
    ? `${error.name}: ${error.message}`.slice(0, TEXT_MAX)
    : `a value of the type ${typeof error} was thrown; throw an Error or a Rejection`;
  const own = isError ? placesIn(traceOf(error)) : [];
  const calls = own.length > 0 ? own : placesIn(fallback).slice(0, 1);
  const prefix = prefixOf(calls);
  return { prefix, summary: prefix + text, trace: [text, ...new Set(calls)].join("\n    at ") };
}
