// Finds the build's tools. They are installed in the plugin's directory, because the SDK can be a link to a checkout
// that has no packages of its own.

import { execFile, execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { URL, fileURLToPath } from "node:url";

import { adviseOnTypes, redeclared } from "./globals.mjs";

/** An error whose message is all that the author needs. */
export class BuildError extends Error {}

/** The SDK's directory. */
export const SDK = fileURLToPath(new URL("..", import.meta.url));

/** Loads the packages of the plugin. */
export const requireInPlugin = createRequire(resolve("package.json"));

/** @param {string} directory */
const manifest = (directory) => JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));

/**
 * The directory of one of the SDK's peer dependencies.
 *
 * @param {string} name
 */
export function tool(name) {
  // In a copy that hostctl has made they are called `tools`, so that npm does not install them beside the copy.
  const { peerDependencies, tools = peerDependencies } = manifest(SDK);
  const wanted = tools[name];
  const advice = `run \`npm install --save-dev --save-exact ${name}@${wanted}\``;
  let directory;
  try {
    directory = dirname(requireInPlugin.resolve(`${name}/package.json`));
  } catch {
    throw new BuildError(`the package ${name} is not installed; ${advice}`);
  }
  // The glue depends on how this version of the engine represents values.
  if (name === "quickjs-wasi" && manifest(directory).version !== wanted) {
    throw new BuildError(`this SDK needs version ${wanted} of ${name}; ${advice}`);
  }
  return directory;
}

/** The script of the plugin's TypeScript compiler. */
function compiler() {
  const directory = tool("typescript");
  return join(directory, manifest(directory).bin.tsc);
}

/** @returns {Record<string, unknown>} Those of tsconfig.json, and of the files that it extends. */
export function compilerOptions() {
  return JSON.parse(execFileSync(process.execPath, [compiler(), "--showConfig"], { encoding: "utf8" })).compilerOptions;
}

/**
 * Runs the plugin's TypeScript compiler, and fails with its errors.
 *
 * @param {string} work A directory of this build.
 * @param {string[]} steps The code of the steps, which is checked whatever tsconfig.json includes.
 */
export async function checkTypes(work, steps) {
  if (!existsSync("tsconfig.json")) {
    throw new BuildError(
      "there is no tsconfig.json; copy the one that `hostctl plugin new DIR --lang typescript` writes",
    );
  }
  const command = [compiler(), "--noEmit", "--pretty", "false"];
  // Most of a full check is for the SDK's sources. The compiler compares contents, and ignores a damaged file.
  command.push("--incremental", "--tsBuildInfoFile", "target/hostd.tsbuildinfo");
  if (steps.length > 0) {
    const files = [resolve(requireInPlugin("./package.json").main ?? "src/plugin.ts"), ...steps];
    const project = join(work, "tsconfig.json");
    writeFileSync(project, JSON.stringify({ extends: resolve("tsconfig.json"), compilerOptions: { rootDir: "/" }, files }));
    command.push("--project", project);
  }
  await new Promise((done, fail) => {
    execFile(process.execPath, command, (error, stdout, stderr) => {
      if (!error) return done(undefined);
      const errors = adviseOnTypes(`${stdout}${stderr}`.trim() || error.message);
      const names = redeclared(errors).join(", ");
      if (!names) return fail(new BuildError(errors));
      process.stdout.write(
        `warning: the SDK has ${names}; until you remove your own, errors of types only warn\n${errors}\n`,
      );
      done(undefined);
    });
  });
}
