// Bundles the author's module, its packages, the SDK and the globals that they mention into one script.

import { SourceMap } from "node:module";
import { join, resolve } from "node:path";

import { localeData } from "./cldr.mjs";
import { formatUses } from "./formats.mjs";
import { MARKS, guardMissing, modulesFor } from "./globals.mjs";
import { markLoops, ownSource, sourceLines } from "./lines.mjs";
import { builtins, isPackage, libraries } from "./modules.mjs";
import { OPTIONS, arrange, checkDecorators, entryOf, refusals, restoreDeadZones, sloppyCommonJs } from "./semantics.mjs";
import { rewriteSpreads } from "./spreads.mjs";
import { BuildError, SDK, requireInPlugin, tool } from "./tools.mjs";

/** A line of a template, such as an item of a list in Markdown, can begin as a comment does. */
const COMMENT = /^(?!.*\$\{)\s*(\/\/|\/\*\*(?!.*\*\/.)|\* (?![\w.]+\())/;

/** @typedef {[name: string, file: string][]} Steps The steps in migrations/ that have code. */

/** The errors of esbuild. */
export class BundleError extends BuildError {}

/**
 * Returns the script, and for each of its lines the place in the sources. The script defines `__sdk`, and needs
 * the locales as `__cldr`.
 *
 * @param {string} entry
 * @param {Steps} steps
 */
export async function bundle(entry, steps = []) {
  const source = (/** @type {string} */ module) => join(SDK, `src/${module}.ts`);
  const plugin = [resolve(entry), ...steps.map(([, file]) => file)].map((file) => `require(${JSON.stringify(file)}).default`).join(";");
  /** @type {Set<string>} */
  const required = new Set();

  // The first pass is without the SDK, and shows what is left of the plugin after tree shaking.
  const used = await compile(plugin, required, { external: ["@hostd/sdk"], plugins: [builtins(required, true), sloppyCommonJs] });
  const texts = used.code.split("\n").map((text) => (COMMENT.test(text) ? "" : text));
  const [all, own] = [texts.join("\n"), texts.filter((_, line) => ownPlace(used.lines, line)).join("\n")];
  const modules = modulesFor(all);
  checkDecorators(all);

  const contents = entryOf(source("runtime/start"), modules.map(source), resolve(entry), source("steps"), steps);
  const { code, lines } = await compile(contents, required, {
    ...OPTIONS,
    // Shared code gets the plugin's SDK, also if npm has installed another plugin's copy above it.
    alias: { "@hostd/sdk": join(SDK, "src/index.ts") },
    define: { ...MARKS, "import.meta": "__importMeta" },
    plugins: [libraries(), builtins(required, false), sloppyCommonJs],
  });
  const placeOf = (/** @type {number} */ line) => ownPlace(lines, line);
  return {
    ...guardMissing(rewriteSpreads(arrange(code), placeOf, lines.joined), placeOf),
    lines,
    formats: formatUses(all),
    locales: await localeData(modules, all, own),
  };
}

/**
 * @param {string} contents
 * @param {Set<string>} required Gets the calls of `require` that esbuild cannot do without.
 * @param {import("esbuild").BuildOptions} options
 * @returns {Promise<{ code: string, lines: ReturnType<typeof sourceLines> }>}
 */
async function compile(contents, required, options) {
  /** @type {typeof import("esbuild")} */
  const esbuild = requireInPlugin(tool("esbuild"));
  const bundleError = async (/** @type {import("esbuild").PartialMessage[]} */ errors) =>
    new BundleError((await esbuild.formatMessages(errors, { kind: "error" })).join("").trim());
  let files, warnings;
  try {
    ({ outputFiles: files, warnings } = await esbuild.build({
      ...options,
      stdin: { contents, resolveDir: resolve() },
      absWorkingDir: resolve(),
      outfile: "bundle.js",
      write: false,
      bundle: true,
      format: "iife",
      platform: "browser",
      target: "es2023",
      sourcemap: "external",
      sourcesContent: false,
      logLevel: "silent",
    }));
  } catch (error) {
    const { errors } = /** @type {Partial<import("esbuild").BuildFailure>} */ (error);
    if (!errors) throw error;
    const known = required.size;
    for (const { text, location, detail } of errors) {
      if (detail instanceof BuildError) throw detail;
      const module = /^Could not resolve "(.*)"/.exec(text)?.[1];
      if (module && location) required.add(`${resolve(location.file)} ${module}`);
    }
    if (required.size > known) return compile(contents, required, options);
    throw await bundleError(errors);
  }
  const refused = refusals(warnings);
  if (refused.length > 0) throw await bundleError(refused);
  const [map = "", code = ""] = [".map", ".js"].map((end) => files.find((file) => file.path.endsWith(end))?.text);
  const sourceMap = new SourceMap(JSON.parse(map));
  const lines = sourceLines(code, sourceMap);
  const written = ownSource(sourceMap, lines);
  return { code: markLoops(restoreDeadZones(code, written), written, lines), lines };
}

/**
 * The place of a line of the bundle, if the author has written it.
 *
 * @param {ReturnType<typeof sourceLines>} lines
 * @param {number} index
 * @returns {[string, number] | undefined}
 */
function ownPlace({ files, places }, index) {
  const [file, line] = [files[places[2 * index] ?? 0], places[2 * index + 1]];
  return file && line && !isPackage(file) ? [file, line] : undefined;
}
