// Builds the package. When another project installs it from its directory, npm runs this without installing the compiler.

import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import process from "node:process";

const run = (...args) => execFileSync(process.execPath, args, { stdio: ["ignore", process.stderr, process.stderr] });
const compiler = "node_modules/typescript/bin/tsc";

if (![compiler, "node_modules/@types/react"].every(existsSync)) {
  // The options undo those that npm passes on from the other project.
  const own = ["--prefix=.", "--include=dev", "--no-global", "--no-dry-run", "--ignore-scripts"];
  run(process.env.npm_execpath, "ci", ...own);
}
run(compiler);
