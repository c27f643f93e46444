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

/** `PATH:LINE: ` of the author's code that has called this running function, or nothing. */
export function sourcePrefix(called: unknown): string {
  // Each frame costs about 10 000 units of fuel, and the first is usually the author's.
  const trace = { stack: "" };
  const limit = errors.stackTraceLimit;
  errors.stackTraceLimit = 1;
  errors.captureStackTrace(trace, called);
  errors.stackTraceLimit = limit;
  const place = placeOf(String(trace.stack).split(BUNDLE)[1] ?? "");
  return place && !place.includes("node_modules/") ? `${place}: ` : prefixOf(placesIn(String(new Error().stack)));
}

/** The places of the running calls, without those in packages. If there are none, that of the trace `fallback`. */
export function runningPlaces(fallback: string): string[] {
  const own = placesIn(String(new Error().stack)).filter((place) => !place.includes("node_modules/"));
  return own.length > 0 ? [...new Set(own)] : placesIn(fallback).slice(0, 1);
}

/** While modules load: the line that runs in the innermost one, or the author's line that this has called. */
export function loadingPlace(): string {
  // The bundler wraps each module in one of these functions.
  const [inModule = ""] = String(new Error().stack).split(/at __(?:init|require)/);
  return prefixOf(placesIn(inModule)).slice(0, -2);
}

/** One line about an exception for the client, and its stack trace for the log. `fallback` is a trace to use if it has none. */
export function explain(error: unknown, fallback = ""): { prefix: string; summary: string; trace: string } {
  const isError = error instanceof Error;
  const text = isError
    ? `${error.name}: ${error.message}`.slice(0, TEXT_MAX)
    : `a value of the type ${typeof error} was thrown; throw an Error or a Rejection`;
  const own = isError ? placesIn(String(error.stack)) : [];
  const calls = own.length > 0 ? own : placesIn(fallback).slice(0, 1);
  const prefix = prefixOf(calls);
  return { prefix, summary: prefix + text, trace: [text, ...new Set(calls)].join("\n    at ") };
}
