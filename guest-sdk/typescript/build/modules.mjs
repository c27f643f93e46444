// Tells esbuild about the modules that are not files of the project: those of Node.js, and the SDK's libraries.

import { isBuiltin } from "node:module";
import { join, posix } from "node:path";

import { libraryFile } from "./libraries.mjs";
import { BuildError, SDK } from "./tools.mjs";

/** @type {Record<string, [imported: string, required: string]>} */
const BUILTINS = { buffer: ["globals/buffer.ts", "globals/buffer.ts"], crypto: ["crypto/node.ts", "crypto/node.cjs"] };

/** @param {string} file */
export const isPackage = (file) => /(^|[\\/])node_modules[\\/]/.test(file);

/**
 * `require` inside `try` is a feature test, and keeps throwing. `required` has the other ones, as `FILE MODULE`.
 *
 * @param {Set<string>} required
 * @param {boolean} external Leaves the SDK's modules out of the bundle.
 * @returns {import("esbuild").Plugin}
 */
export const builtins = (required, external) => ({
  name: "builtins",
  setup(build) {
    const refusal = (/** @type {string} */ path) =>
      `"${path}" is a module of Node.js, which a plugin does not have: it has no files, network or processes. ` +
      "Use the command's context, a global such as URL, or a package that also runs in browsers";
    build.onResolve(
      { filter: /^[a-z]/, namespace: "file" },
      async ({ path, kind, importer, resolveDir, pluginData }) => {
        if (pluginData || !isBuiltin(path)) return undefined;
        // A package can have the name of a built-in module, or be told to do without it in browsers.
        const found = await build.resolve(path, { kind, resolveDir, pluginData: true });
        if (found.errors.length === 0) return undefined;
        if (kind === "require-call" && !required.has(`${importer} ${path}`)) return undefined;
        const file = BUILTINS[path.replace("node:", "")]?.[Number(kind === "require-call")];
        if (file) return external ? { external } : { path: join(SDK, "src", file) };
        return isPackage(importer) ? { path, namespace: "missing" } : { errors: [{ text: refusal(path) }] };
      },
    );
    // esbuild copies a module's own properties, and keeps its prototype.
    build.onLoad({ filter: /./, namespace: "missing" }, ({ path }) => ({
      contents: `module.exports = Object.create(new Proxy({}, { get: (_, name) =>
        name === "__esModule" ? undefined : __missing(String(name) + ": " + ${JSON.stringify(refusal(path))}, true) }));`,
    }));
  },
});

/**
 * Resolves `library:PACKAGE`, and `library:cldr` to the locale data. These paths are the same on every machine.
 *
 * @returns {import("esbuild").Plugin}
 */
export const libraries = () => ({
  name: "libraries",
  setup(build) {
    const namespace = "library";
    const find = async (/** @type {string} */ path) => {
      if (path === "cldr") return { path, namespace };
      if (!/\/./.test(path)) {
        path = posix.join(path, JSON.parse(await libraryFile(posix.join(path, "package.json"))).main);
      }
      return { path: /\.js(on)?$/.test(path) ? path : `${path}.js`, namespace };
    };
    build.onResolve({ filter: /^library:/ }, ({ path }) => find(path.slice("library:".length)));
    build.onResolve({ filter: /./, namespace }, ({ path, importer }) =>
      find(path.startsWith(".") ? posix.join(importer, "..", path) : path),
    );
    build.onLoad({ filter: /./, namespace }, async ({ path }) => {
      if (path === "cldr") return { contents: "export default __cldr" };
      const contents = await libraryFile(path);
      if (path.startsWith("node-inspect-extracted/")) {
        // It copies the methods of a list of globals, of which the engine lacks one.
        const patched = contents.replace('["Atomics",', "[");
        if (patched === contents) throw new BuildError(`${path} is not the version that this SDK knows`);
        return { contents: patched };
      }
      if (path !== "tr46/lib/mappingTable.json") return { contents };
      // As arrays, this table would be 11 000 objects for the collector to visit.
      const rows = JSON.parse(contents).map((/** @type {unknown} */ row) => JSON.stringify(row));
      return {
        contents: `module.exports = new Proxy(${JSON.stringify(rows.join("\n"))}.split("\\n"),
          { get: (rows, at) => JSON.parse(rows[at]) });`,
      };
    });
  },
});
