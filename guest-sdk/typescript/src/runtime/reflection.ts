// What a program sees of its own source. The text and the lines of the bundle change with unrelated code, so they stay hidden.

import { captured, inSources, ownCaller, traceAbove } from "./stack";
import { define, defineUnsupportedValues, unsupported } from "./unsupported";

const errors = Error as unknown as Record<"prepareStackTrace" | "stackTraceLimit" | "captureStackTrace", never>;

/** As in Node.js, `stack` begins with the error's text, and names the source files. */
function installStacks(): void {
  const engineTrace = Object.getOwnPropertyDescriptor(Error.prototype, "stack")!.get!;
  const stack = {
    get(this: object): unknown {
      const trace = captured.get(this) ?? engineTrace.call(this);
      if (typeof trace !== "string" || errors.prepareStackTrace) return trace;
      return [Error.prototype.toString.call(this), ...inSources(trace)].join("\n");
    },
    set(this: object, stack: unknown): void {
      define(this, { stack });
    },
    configurable: true,
  };
  Object.defineProperty(Error.prototype, "stack", stack);
  function captureStackTrace(target: object, above: unknown = captureStackTrace): void {
    const trace = traceAbove(above, errors.stackTraceLimit);
    // A package that sets `prepareStackTrace` removes it again before it reads the result.
    if (errors.prepareStackTrace) return define(target, { stack: trace });
    captured.set(Object.defineProperty(target, "stack", stack), trace);
  }
  define(Error, { captureStackTrace });
}

/** Packages get the text, because many of them read it to recognise classes and built-in functions. */
function hideFunctionTexts(): void {
  const engineText = Function.prototype.toString;
  const methods = {
    toString(this: unknown): string {
      const text = engineText.call(this);
      // Built-in functions such as `String` and `join` can be between the caller and this one.
      if (text.endsWith("[native code]\n}") || !ownCaller(traceAbove(methods.toString, 3))) return text;
      return unsupported("source text of a function", "the build rewrites it; call the function, or use its `name`");
    },
  };
  define(Function.prototype, methods);
  for (const name of ["fileName", "lineNumber", "columnNumber"]) Reflect.deleteProperty(Function.prototype, name);
}

export function installReflection(): void {
  installStacks();
  hideFunctionTexts();
  // build/bundle.mjs puts this in the place of `import.meta`.
  const meta = Object.create(null);
  defineUnsupportedValues(meta, "import.meta", ["url", "dirname", "filename", "resolve"], "it has no files; import the data");
  define(globalThis, { __importMeta: meta });
}
