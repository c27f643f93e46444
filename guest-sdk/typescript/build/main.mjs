// Makes the snapshot of a plugin. hostctl runs this in the plugin's directory, with a directory that has `glue.wasm`, and
// finds `engine.wasm`, `memory.bin`, `globals.json` and `unused.json` there afterwards.

import { existsSync, readFileSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { setFlagsFromString } from "node:v8";

import { BundleError, bundle } from "./bundle.mjs";
import { storeDescription } from "./describe.mjs";
import { Engine } from "./engine.mjs";
import { patchedEngine } from "./patches.mjs";
import { adviseOnPackages, unusedImports } from "./imports.mjs";
import { findMistakes } from "./mistakes.mjs";
import { anchorPatterns } from "./patterns.mjs";
import { BuildError, checkTypes, requireInPlugin } from "./tools.mjs";

/** To collect garbage among so many objects takes about a quarter of a command's fuel. */
const OBJECTS_MAX = 50_000;

// Optimising the engine would take V8 as long as the rest of the build, and speeds up even a slow module by only a sixth.
setFlagsFromString("--no-wasm-dynamic-tiering --no-wasm-tier-up");

/**
 * @param {string} work
 * @param {import("./bundle.mjs").Steps} steps
 */
async function snapshot(work, steps) {
  // Unlike JSON.parse, and as npm does, this accepts a byte order mark.
  const manifest = requireInPlugin("./package.json");
  if (manifest.workspaces && !manifest.main && !existsSync("src/plugin.ts")) {
    throw new BundleError("this is a workspace; name the directory of one of its plugins");
  }
  const binary = await patchedEngine();
  const { code, lines, locales, formats, warnings } = await bundle(manifest.main ?? "src/plugin.ts", steps);
  adviseOnPackages(lines.files);
  const engine = new Engine(binary, await readFile(join(work, "glue.wasm")));

  // The engine keeps the source of every function, so data in the bundle would be in its memory several times.
  engine.evaluate('void Object.defineProperty(globalThis, "__cldr", { value: {} })');
  for (const [id, sections] of Object.entries(locales))
    engine.evaluate(`void (__cldr["${id}"] = ${JSON.stringify(sections)})`);

  // The SDK's runtime loads first, so that it can name the author's lines if the author's module throws.
  engine.evaluate(code, "bundle.js");
  engine.trackRejections();
  engine.warnOfEarlyUses();
  const { version, description } = manifest;
  // The package `@shop/votes` is the plugin `votes`.
  const name = manifest.name?.replace(/^@[^/]+\//, "");
  const input = JSON.stringify({ name, version, summary: description, lines });
  const loaded = JSON.parse(
    engine.text(engine.evaluate(`JSON.stringify(__sdk.load(JSON.parse(${JSON.stringify(input)})))`)),
  );
  if ("error" in loaded) throw new BuildError(`the plugin failed while it loaded: ${loaded.error}`);
  storeDescription(engine, loaded);
  engine.prepare(formats);

  const objects = engine.countObjects();
  if (objects > OBJECTS_MAX) {
    process.stdout.write(
      `warning: the plugin keeps ${objects} objects after it has loaded, so a command that collects garbage can run out of ` +
        "fuel. Keep large data in a table, a string or a typed array\n",
    );
  }

  const { memory, globals } = engine.snapshot(loaded.resetsMemory);
  anchorPatterns(memory);
  await writeFile(join(work, "engine.wasm"), binary);
  await writeFile(join(work, "memory.bin"), memory);
  await writeFile(join(work, "globals.json"), JSON.stringify(globals));
  await writeFile(join(work, "unused.json"), JSON.stringify([...loaded.unused, ...unusedImports(code)]));
  const mistakes = await findMistakes(lines.files, loaded);
  if (mistakes.length > 0) throw new BuildError(mistakes.join("\n"));
  return warnings;
}

const work = process.argv[2] ?? "target";
/** @type {import("./bundle.mjs").Steps} */
const code = JSON.parse(readFileSync(join(work, "steps.json"), "utf8"));
const [types, built] = await Promise.allSettled([checkTypes(work, code.map(([, file]) => file)), snapshot(work, code)]);
// The type checker reports the same lines, unless the plugin declares the missing global.
if (types.status === "fulfilled" && built.status === "fulfilled") process.stdout.write(built.value);
// If a module cannot be bundled, the type checker's advice about it is wrong for a plugin.
const steps = built.status === "rejected" && built.reason instanceof BundleError ? [built] : [types, built];
for (const step of steps) {
  if (step.status === "fulfilled") continue;
  process.stderr.write(`${step.reason instanceof BuildError ? step.reason.message : step.reason.stack}\n`);
  process.exitCode = 1;
}
