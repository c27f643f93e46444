// Makes the bundle behave as its modules do in Node.js, where esbuild's output differs, or refuses the build.
// test/differential/src/modules has a case for each difference.

import { isPackage } from "./modules.mjs";
import { nameEdits } from "./names.mjs";
import { edit, maskLiterals } from "./syntax.mjs";
import { BuildError, compilerOptions } from "./tools.mjs";

/** @type {Record<string, string>} esbuild's warnings of code that it cannot bundle faithfully, and what to do. */
const REFUSED = {
  "direct-eval": "a plugin has no direct eval, because the build renames variables: pass them to `new Function` as arguments",
  "ignored-bare-import": 'the build would drop this import: remove it, or list the file under "sideEffects" in its package.json',
};

/** The options of esbuild on which this module relies. */
export const OPTIONS = {
  keepNames: true,
  logOverride: Object.fromEntries(Object.keys(REFUSED).map((id) => [id, /** @type {const} */ ("warning")])),
};

/**
 * esbuild makes the project's `.cjs` files strict if tsconfig.json has `strict`. It applies no tsconfig.json to a file that a
 * plugin has resolved.
 *
 * @type {import("esbuild").Plugin}
 */
export const sloppyCommonJs = {
  name: "sloppy-commonjs",
  setup(build) {
    build.onResolve({ filter: /\.cjs$/, namespace: "file" }, async ({ path, kind, importer, resolveDir, pluginData }) => {
      if (pluginData || isPackage(importer)) return undefined;
      const found = await build.resolve(path, { kind, importer, resolveDir, pluginData: true });
      // The import can also mean a `.cts` file, which tsc makes strict.
      return found.path.endsWith(".cjs") && !isPackage(found.path) ? { path: found.path, sideEffects: found.sideEffects } : undefined;
    });
  },
};

/**
 * The errors for those warnings that concern the author's code.
 *
 * @param {import("esbuild").Message[]} warnings
 */
export function refusals(warnings) {
  return warnings.flatMap(({ id, location }) =>
    REFUSED[id] && location && !isPackage(location.file) ? [{ text: REFUSED[id], location }] : [],
  );
}

/**
 * esbuild ignores `emitDecoratorMetadata`, so code that reads the metadata would find none.
 *
 * @param {string} code
 */
export function checkDecorators(code) {
  const readsMetadata = code.includes("__decorateClass(") && /"design:(type|paramtypes|returntype)"/.test(code);
  if (readsMetadata && compilerOptions().emitDecoratorMetadata) {
    throw new BuildError("a plugin has no emitDecoratorMetadata: remove it from tsconfig.json, and pass the types to the decorators");
  }
}

/**
 * esbuild makes a `var` of each `const`, `let` and `class` at the top level, which is `undefined` if it is read too early.
 * This restores the error for the author's code.
 *
 * @param {string} code
 * @param {(line: number, column: number) => string} written From `ownSource`.
 */
export function restoreDeadZones(code, written) {
  const lexical = /^(export\s+)?(default\b|const\b(?!\s+enum\b)|let\b|(abstract\s+)?class\b)/;
  const restored = code
    .split("\n")
    .map((text, line) => (text.startsWith("  var ") && lexical.test(written(line, 2)) ? text.replace("var", "let") : text));
  return restored.join("\n");
}

/**
 * The entry of a bundle. `arrange` turns its marks into functions.
 *
 * @param {string} start The path of src/runtime/start.ts.
 * @param {string[]} globals The paths of the modules that install globals.
 * @param {string} plugin The path of the author's module.
 * @param {string} registry The path of src/steps.ts.
 * @param {import("./bundle.mjs").Steps} steps
 */
export function entryOf(start, globals, plugin, registry, steps) {
  const imports = ["data:text/javascript,__hostdStrict()", start, ...globals].map((path) => `import ${JSON.stringify(path)};`);
  imports.push(`import * as plugin from ${JSON.stringify(plugin)}; import { addStep } from ${JSON.stringify(registry)};`);
  const added = steps.map(([name, file], at) => `import step${at} from ${JSON.stringify(file)}; addStep("${name}", step${at});`);
  return `${imports.join("")} ${added.join("")} __hostdEnd(plugin.default);`;
}

/**
 * The bundle has three parts. The first has the modules that load on demand, among them those in CommonJS, which are strict
 * only if they say so. The second is the SDK's runtime. The third loads the plugin, when the runtime calls it.
 *
 * @param {string} bundled
 */
export function arrange(bundled) {
  const code = bundled
    .replace(/^"use strict";/, "")
    .replace("\n  __hostdStrict();", '\n  (() => { "use strict";')
    .replace("(__hostdRest);\n", "(() => {\n")
    .replace(/\n {2}__hostdEnd\((.*)\);/, "\n  return $1; }); })();")
    // A module's namespace inherits nothing, so `commands[name]` does not find `constructor`.
    .replace(
      /\n {2}var __export\d* = \(target, all\) => \{/,
      '$& Object.defineProperty(Object.setPrototypeOf(target, null), Symbol.toStringTag, { value: "Module" });',
    );
  const masked = maskLiterals(code);
  const onDemand = masked.slice(0, masked.indexOf("\n  (() => { ~"));
  return edit(code, [...strictEdits(onDemand), ...nameEdits(code, masked)]);
}

/**
 * Makes the ECMAScript modules in the first part strict. Each is a function that runs its statements, and its declared functions.
 *
 * @param {string} masked
 * @returns {import("./syntax.mjs").Edit[]}
 */
function strictEdits(masked) {
  const bodies = Array.from(masked.matchAll(/ = __esm\d*\(\{\s+~+\(\) \{/g), ({ 0: head, index }) => index + head.length);
  /** @type {import("./syntax.mjs").Edit[]} */
  const edits = bodies.map((at) => [at, at, ' "use strict";']);
  // A function with default values for its parameters cannot have the directive itself.
  for (const { 0: head, 1: keyword, 2: name, index } of masked.matchAll(/^ {2}((?:async )?function\*?) ([^(]+)/gm)) {
    const end = masked.indexOf("\n  }\n", index) + "\n  }".length;
    edits.push([index, index + head.length, `  var ${name}; (() => { "use strict"; ${name} = ${keyword} `], [end, end, "; })();"]);
  }
  return edits;
}
