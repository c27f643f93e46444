// Prints the files that the plugin in the current directory imports, one a line, also if they have errors.

import { spawnSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";

const require = createRequire(resolve("package.json"));

// Only the type checker reads files of which just types are imported.
const typescript = require.resolve("typescript/package.json");
const tsc = resolve(typescript, "..", require(typescript).bin.tsc);
spawnSync(process.execPath, [tsc, "--listFilesOnly"], { stdio: "inherit" });

const steps = (existsSync("migrations") ? readdirSync("migrations") : []).filter((name) => /^\d.*\.ts$/.test(name));

/** @type {import("esbuild").BuildOptions} */
const options = {
  entryPoints: [resolve(require("./package.json").main ?? "src/plugin.ts"), ...steps.map((name) => resolve("migrations", name))],
  outdir: "target",
  bundle: true,
  write: false,
  platform: "browser",
  logLevel: "silent",
  plugins: [{ name: "list", setup: (build) => build.onLoad({ filter: /./ }, ({ path }) => void console.log(path)) }],
};
// The build has shown the errors.
await Promise.allSettled([require("esbuild").build(options)]);
