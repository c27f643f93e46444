// Which globals of Node.js a plugin gets, and what it is told about the others.

/** The modules of src/ that install globals, in the order in which they load, and the words that ask for each. */
const PROVIDED = {
  "globals/global": /\bglobal\b/,
  // `toDate` of a timestamp makes a date too.
  "globals/date": /\b(to)?Date\b/,
  "globals/strings": /\.(normalize|split)\(/,
  "globals/console": /\bconsole\b/,
  "globals/clone": /\bstructuredClone\b/,
  "globals/buffer": /\bBuffer\b/,
  "globals/url": /\bURL(SearchParams)?\b/,
  "globals/events": /\b(Event|CustomEvent|EventTarget|AbortController|AbortSignal)\b/,
  "globals/headers": /\bHeaders\b/,
  // This makes the plugin larger, so the mere word is not enough.
  "globals/subtle": /\.subtle\b|\["subtle"\]|"subtle" in |\bsubtle\b[\w\s,:]*\} =|\bCryptoKey\b/,
  "intl/locale": /\bIntl\b/,
  "intl/tag": /\bIntl\.Locale\b/,
  "intl/case": /\btoLocale(Upper|Lower)Case\b/,
  "intl/collator": /\b(localeCompare|Collator)\b/,
  "intl/number": /\b(toLocaleString|NumberFormat)\b/,
  "intl/plural": /\bPluralRules\b/,
  "intl/relative": /\bRelativeTimeFormat\b/,
  "intl/list": /\bListFormat\b/,
  "intl/date": /\b(toLocale(Date|Time)?String|DateTimeFormat)\b/,
};

/** @param {string} code The plugin and its packages, without the SDK. */
export function modulesFor(code) {
  const modules = Object.entries(PROVIDED).flatMap(([module, words]) => (words.test(code) ? [module] : []));
  // Dates in UTC do without the code and the import for zones.
  return modules.includes("intl/date") && /\btimeZone\b/.test(code) ? [...modules, "intl/zone"] : modules;
}

const ADVICE = {
  "fetch Request Response WebSocket EventSource XMLHttpRequest":
    "send requests through the outbox, with ctx.endpoint, and answer them in a command with a `route`",
  "setTimeout setInterval setImmediate clearTimeout clearInterval clearImmediate":
    "a command runs to its end at once; use ctx.timer, a job or a schedule",
  "process navigator __dirname __filename localStorage sessionStorage":
    "every node must compute the same; keep settings in a table, or pass them as arguments",
  "Blob File FormData": "use a Uint8Array for bytes, and URLSearchParams for a form",
  [`ReadableStream ReadableStreamDefaultReader ReadableStreamBYOBReader ReadableStreamBYOBRequest
    ReadableByteStreamController ReadableStreamDefaultController WritableStream WritableStreamDefaultController
    WritableStreamDefaultWriter TransformStream TransformStreamDefaultController ByteLengthQueuingStrategy
    CountQueuingStrategy TextEncoderStream TextDecoderStream`]:
    "a command has all of its bytes at once; use a Uint8Array",
  "CompressionStream DecompressionStream": "use a package such as fflate",
  "BroadcastChannel MessageChannel MessagePort MessageEvent CloseEvent Atomics":
    "a command has one thread; use ctx.publish or ctx.call",
  WebAssembly: "make that code a plugin of its own, and use ctx.call",
  [`Performance PerformanceEntry PerformanceMark PerformanceMeasure PerformanceObserver PerformanceObserverEntryList
    PerformanceResourceTiming performance.mark performance.measure performance.getEntries performance.getEntriesByName
    performance.getEntriesByType performance.clearMarks performance.clearMeasures performance.timerify`]:
    "the clock stands still in a command; `hostd dev` prints the fuel of each call",
  "Crypto SubtleCrypto": "use the global `crypto`",
  Temporal: "use Timestamp, CalendarDate and TimeZone of @hostd/sdk",
  "URLPattern Intl.Segmenter Intl.DisplayNames Intl.DurationFormat Intl.supportedValuesOf":
    "do this in the client, or import a polyfill",
};

/** What to use instead of each missing global. */
export const MISSING = new Map(
  Object.entries(ADVICE).flatMap(([names, advice]) => names.split(/\s+/).map((name) => [name, advice])),
);

/** Has esbuild mark the uses of missing globals, since it can tell them from variables of the same name. */
export const MARKS = {
  ...Object.fromEntries([...MISSING.keys()].map((name) => [name, `__missing_${name.replace(".", "$")}`])),
  // esbuild's own default, which it drops if `process` is defined.
  "process.env.NODE_ENV": '"development"',
};

/**
 * Makes each marked use fail by name, and leaves feature tests as they were. No line moves.
 *
 * @param {string} code
 * @param {(line: number) => [file: string, line: number] | undefined} ownPlace The author's place of a line of the code.
 */
export function guardMissing(code, ownPlace) {
  /** @type {Map<string, string>} */
  const warnings = new Map();
  const mark = /(typeof |new )?\b__missing_([\w$]+)(?=(\(|\.|\[| (?:\?\?|\|\|)?= )?)/g;
  const lines = code.split("\n").map((text, index) =>
    text.replace(mark, (all, before = "", marked, after = "") => {
      const name = marked.replace("$", ".");
      if (!MISSING.has(name)) return all;
      const place = ownPlace(index);
      const key = `${place?.[0]} ${name}`;
      const isCall = before === "new " || after === "(";
      if (!isCall && (name.includes(".") || after.includes("=") || (before && !after))) {
        warnings.set(key, "");
        return before + name;
      }
      const text = `a plugin has no ${name}: ${MISSING.get(name)}`;
      if (place && !warnings.has(key)) warnings.set(key, `warning: ${place.join(":")}: ${text}\n`);
      // A polyfill can still have defined it.
      return `${before}(globalThis.${name} ?? __missing(${JSON.stringify(text)}, false))`;
    }),
  );
  return { code: lines.join("\n"), warnings: [...warnings.values()].join("") };
}

/**
 * Replaces the type checker's advice to install types for a missing global.
 *
 * @param {string} errors
 */
export function adviseOnTypes(errors) {
  return errors.replace(/Cannot find name '(\w+)'.*/g, (all, name) =>
    MISSING.has(name) ? `a plugin has no ${name}: ${MISSING.get(name)}` : all,
  );
}

/**
 * The globals that both the SDK and the plugin declare, as for a polyfill. Any other error of types can follow from that.
 *
 * @param {string} errors
 */
export function redeclared(errors) {
  const names = Array.from(errors.matchAll(/error TS(?:2300|2403|2451):[^'\n]*'(\w+)'/g), ([, name = ""]) => name);
  return [...new Set(names)].filter((name) => modulesFor(name).length > 0);
}
