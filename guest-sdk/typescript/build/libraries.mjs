// The npm packages behind the globals. Each is fetched when a plugin first needs it, so other plugins install nothing.
// libraries.json pins their contents, and with that the plugin's, whatever else the project has installed.

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { gunzipSync, gzipSync } from "node:zlib";

import { BuildError, SDK } from "./tools.mjs";

/** @type {Record<string, { version: string, integrity: string }>} */
const PINNED = JSON.parse(readFileSync(join(SDK, "build/libraries.json"), "utf8"));

const CACHE = resolve("node_modules/.cache/hostd");

/** @type {Map<string, Promise<Map<string, Buffer>>>} */
const opened = new Map();

/**
 * The text of a file such as `buffer/index.js`, or "" if the package does not have it.
 *
 * @param {string} path
 */
export async function libraryFile(path) {
  const [name = "", ...rest] = path.split("/");
  const pinned = PINNED[name];
  if (!pinned) throw new Error(`libraries.json does not have ${name}`);
  // The locale data unpack to hundreds of megabytes, so only the files that are read go to the disk.
  return kept(name, rest.join("+"), async () => {
    if (!opened.has(name)) opened.set(name, download(name, pinned).then(unpack));
    return (await opened.get(name))?.get(`package/${rest.join("/")}`) ?? "";
  });
}

/**
 * Text that is made from a package once, and then comes from the disk.
 *
 * @param {string} name
 * @param {string} key
 * @param {() => Promise<Buffer | string>} make
 */
export async function kept(name, key, make) {
  const file = join(CACHE, `${name}@${PINNED[name]?.version}`, `${key}.gz`);
  if (!existsSync(file)) {
    const contents = await make();
    await create(file, (draft) => writeFileSync(draft, gzipSync(contents)));
  }
  return gunzipSync(readFileSync(file)).toString();
}

/**
 * Makes a file appear whole, because two builds can run at the same time.
 *
 * @param {string} file
 * @param {(draft: string) => unknown} write
 */
async function create(file, write) {
  mkdirSync(dirname(file), { recursive: true });
  const drafts = mkdtempSync(`${file}-`);
  try {
    const draft = join(drafts, file.slice(dirname(file).length));
    await write(draft);
    renameSync(draft, file);
  } finally {
    rmSync(drafts, { recursive: true });
  }
}

/**
 * npm runs in the plugin's directory, so it uses the project's registry and the user's cache.
 *
 * @param {string} name
 * @param {{ version: string, integrity: string }} pinned
 */
async function download(name, { version, integrity }) {
  const [wanted, file] = [`${name}@${version}`, join(CACHE, `${name}-${version}.tgz`)];
  if (existsSync(file)) return readFileSync(file);
  process.stdout.write(`fetching ${wanted} for the plugin's globals\n`);
  await create(file, async (draft) => {
    const flags = ["--prefer-offline", "--ignore-scripts", "--loglevel=error", "--pack-destination", dirname(draft)];
    await promisify(execFile)("npm", ["pack", wanted, ...flags]).catch((error) => {
      throw new BuildError(
        `cannot fetch ${wanted}, which a global of this plugin needs; run \`npm cache add ${wanted}\` ` +
          `while the registry is reachable\n${error.stderr || error.message}`,
      );
    });
    if (`sha512-${createHash("sha512").update(readFileSync(draft)).digest("base64")}` !== integrity) {
      throw new BuildError(
        `${wanted} does not have the checksum that the SDK expects; see \`npm config get registry\``,
      );
    }
  });
  return readFileSync(file);
}

/**
 * The files of a ustar archive: each has a header of 512 bytes with its name and octal size.
 *
 * @param {Buffer} archive
 */
function unpack(archive) {
  const tar = gunzipSync(archive, { chunkSize: 1 << 20 });
  /** @type {Map<string, Buffer>} */
  const files = new Map();
  for (let at = 0; tar[at];) {
    const size = parseInt(tar.toString("latin1", at + 124, at + 136), 8);
    files.set(tar.toString("utf8", at, tar.indexOf(0, at)), tar.subarray(at + 512, at + 512 + size));
    at += 512 + Math.ceil(size / 512) * 512;
  }
  return files;
}
