// Names the author's files and lines in errors.

/** What build/bundle.mjs makes of the source map. */
export interface SourceLines {
  files: string[];
  /** For each line of the bundle, two numbers: the file's index, and the line in it or 0. */
  places: number[];
}

/** hostd cuts long lines, and a trace has its places after the text. */
const TEXT_MAX = 800;

let files: string[] = [];
let places = new Uint32Array();

export function setSourceLines(lines: SourceLines): void {
  files = lines.files;
  places = Uint32Array.from(lines.places);
}

/** The places of the calls in a stack trace, without those in the SDK. The innermost comes first. */
function placesIn(stack: string): string[] {
  return [...stack.matchAll(/bundle\.js:(\d+)/g)].flatMap(([, inBundle]) => {
    const [file = 0, line] = places.subarray(2 * (Number(inBundle) - 1));
    return line ? [`${files[file]}:${line}`] : [];
  });
}

/** One line about an exception for the client, and its stack trace for the log. `fallback` is a trace to use if it has none. */
export function explain(error: unknown, fallback = ""): { summary: string; trace: string } {
  const isError = error instanceof Error;
  const text = isError
    ? `${error.name}: ${error.message}`.slice(0, TEXT_MAX)
    : `a value of the type ${typeof error} was thrown; throw an Error or a Rejection`;
  const own = isError ? placesIn(String(error.stack)) : [];
  const calls = own.length > 0 ? own : placesIn(fallback).slice(0, 1);
  const place = calls.find((place) => !place.includes("node_modules/")) ?? calls[0];
  return { summary: place ? `${place}: ${text}` : text, trace: [text, ...new Set(calls)].join("\n    at ") };
}
