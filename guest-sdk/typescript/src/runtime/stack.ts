// Names the author's files and lines in errors.

/** What build/bundle.mjs makes of the source map. */
export interface SourceLines {
  files: string[];
  /** For each line of the bundle, with commas between them: nothing, or the file's index, a colon and the line. */
  places: string;
}

let source: SourceLines = { files: [], places: "" };

export function setSourceLines(lines: SourceLines): void {
  source = lines;
}

/** The places of the calls in a stack trace, without those in the SDK. The innermost comes first. */
function placesIn(stack: string): string[] {
  const lines = Array.from(stack.matchAll(/bundle\.js:(\d+)/g), ([, line]) => Number(line));
  const places = source.places.split(",", Math.max(0, ...lines));
  return lines.flatMap((line) => {
    const [file, number] = places[line - 1]?.split(":") ?? [];
    return number ? [`${source.files[Number(file)]}:${number}`] : [];
  });
}

/** One line about an exception for the client, and its stack trace for the log. */
export function explain(error: unknown): { summary: string; trace: string } {
  if (!(error instanceof Error)) {
    const summary = `a value of the type ${typeof error} was thrown; throw an Error, which has a file and line, or a Rejection`;
    return { summary, trace: summary };
  }
  const text = `${error.name}: ${error.message}`;
  const places = placesIn(String(error.stack));
  const place = places.find((place) => !place.includes("node_modules/")) ?? places[0];
  return { summary: place ? `${place}: ${text}` : text, trace: [text, ...places].join("\n    at ") };
}
