// Runs the cases of src/ in Node.js and in a plugin, and compares them: `node run.mjs [HOSTCTL]`, after `npm ci`.
// TIMES=20 generates more cases. BLESS=1 writes verified.json, which is needed after a change of the cases.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { SourceMap } from "node:module";
import { resolve } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { buildSync } from "esbuild";

/**
 * What a plugin may refuse, after "a plugin has no". Every other case must have Node's outcome.
 *
 * @type {Record<string, RegExp>}
 */
const REFUSALS = {
  decoders: /^TextDecoder for the bytes 0x80 to 0x9f/,
  "date-formats": /^date (format with the fields|field Y)/,
  "date-methods": /^date (format with the fields|field Y)/,
  numbers: /^notation "\w+" for |^currencyDisplay .* "tr-TR"/,
  "other-order": /^collation for the locale "fr-CA"/,
  cases: /^toLocaleUpperCase for this text in "(el|lt)"/,
};

const ATTEMPTS = {
  locale: /src\/plugin.ts:\d+: Error: a plugin has no locale "ar-EG"/,
  calendar: /no Intl option calendar: hebrew/,
  segmenter: /no Intl.Segmenter/,
  decoder: /no TextDecoder for "shift_jis"/,
  process: /src\/plugin.ts:\d+: ReferenceError: a plugin has no process: /,
  test: /undefined undefined/,
  moved: /5:00:00.{1,12}PM GMT-7/,
  validator: /no time zone "PST"/,
};

/** So many cases fit the fuel of a read. */
const BATCH = 20;
const SCRIPT = "tests/scripts/generated.script";

// Other versions have other answers. With them, a group also passes with the outcomes that this version has verified.
const isReference = process.version.startsWith("v20.20.") && process.versions.icu === "78.2";

const hostctl = process.argv[2] ? resolve(process.argv[2]) : "hostctl";
process.chdir(fileURLToPath(new URL(".", import.meta.url)));
process.env.TZ = "UTC";
buildSync({
  absWorkingDir: resolve(),
  entryPoints: ["src/groups.ts"],
  bundle: true,
  platform: "node",
  format: "esm",
  outfile: "target/groups.mjs",
});
/** @type {{ groups: Record<string, [number]>, outcomes(...batch: unknown[]): [string, string][] }} */
const { groups, outcomes } = await import(new URL("target/groups.mjs", import.meta.url).href);
const verified = JSON.parse(readFileSync("verified.json", "utf8"));

/** @type {[group: string, from: number, count: number][]} */
const batches = Object.entries(groups).flatMap(([group, [count]]) => {
  const total = count * Number(process.env.TIMES ?? 1);
  return Array.from({ length: Math.ceil(total / BATCH) }, (_, at) => [
    group,
    at * BATCH,
    Math.min(BATCH, total - at * BATCH),
  ]);
});
const calls = [
  ...batches.map((batch) => `outcomes ${batch.join(" ")}`),
  ...Object.keys(ATTEMPTS).map((name) => `attempt ${name}`),
];
mkdirSync("tests/scripts", { recursive: true });
writeFileSync(SCRIPT, calls.map((call) => `> ${call}\n---\n`).join("\n"));
const tested = spawnSync(hostctl, ["plugin", "test", "--bless"], { encoding: "utf8", maxBuffer: Infinity });
assert.equal(tested.status, 0, tested.stderr);
const replies = Object.fromEntries(
  readFileSync(SCRIPT, "utf8")
    .split(/^> /m)
    .map((block) => block.split("\n---\n")),
);

for (const group of Object.keys(groups)) {
  test(`${group}: a plugin answers as Node.js does`, () => {
    /** @type {string[]} */
    const differences = [];
    const digest = createHash("sha256");
    for (const batch of batches.filter(([name]) => name === group)) {
      const reply = replies[`outcomes ${batch.join(" ")}`];
      const actual = JSON.parse(Buffer.from(/^'(.*)'$/m.exec(reply)?.[1] ?? assert.fail(reply), "base64").toString());
      digest.update(JSON.stringify(actual));
      outcomes(...batch).forEach(([input, node], at) => {
        const plugin = actual[at][1];
        if (plugin === node || REFUSALS[group]?.test(plugin.replace("a plugin has no ", ""))) return;
        differences.push(`case ${batch[1] + at}: ${input}\n  Node.js: ${node}\n  plugin:  ${plugin}`);
      });
    }
    const sum = digest.digest("hex").slice(0, 16);
    if (sum === verified[group] && !(isReference && Intl.Collator().resolvedOptions().locale === "en-US")) return;
    assert.ok(differences.length === 0, `${differences.length} differ\n${differences.slice(0, 5).join("\n")}`);
    if (process.env.BLESS)
      writeFileSync("verified.json", `${JSON.stringify(Object.assign(verified, { [group]: sum }), null, 2)}\n`);
    if (!process.env.TIMES) assert.equal(sum, verified[group], "the cases have changed; run this with BLESS=1");
  });
}

// The build's modules find the plugin by the current directory.
const { bundle } = await import("../../build/bundle.mjs");
const { adviseOnTypes, redeclared } = await import("../../build/globals.mjs");

/** @param {string} source */
function bundleOf(source) {
  writeFileSync("target/sample.js", source);
  return bundle("target/sample.js");
}

test("a plugin gets only the globals and locales that it mentions", async () => {
  assert.doesNotMatch((await bundleOf("const unused = () => new URL(); // Intl\nexport default 1")).code, /library:/);
  const { code, locales } = await bundleOf('export default () => new Date().toLocaleDateString("de")');
  assert.deepEqual(Object.keys(locales), ["und", "en-US", "de-DE"]);
  assert.doesNotMatch(code, /whatwg-url|native\d*\.zone/);
});

test("the text of a plugin is not taken for code, nor its code for a comment", async () => {
  const { code } = await bundleOf("export default (a) => `a subtle __missing_word\n* ${a.toLocaleDateString()}`");
  assert.match(code, /intl\/date.*a subtle __missing_word/s);
  assert.doesNotMatch(code, /native\d*\.hash/);
});

test("a package can fall back from a missing class, and have lines without a source", async () => {
  assert.match((await bundleOf("export default () => new Blob()")).code, /no Blob: .*", false\)/);
  const { sourceLines } = await import("../../build/lines.mjs");
  const map = new SourceMap(JSON.parse('{ "version": 3, "sources": ["a.js"], "mappings": "AAAA;A;AACA" }'));
  assert.deepEqual(sourceLines("a\nb\nc", map).places, [0, 1, 0, 0, 0, 2]);
});

test("a plugin can have its own types for a global", () => {
  const errors = ["URL", "mine"].map((name) => `a.ts(1,1): error TS2300: Duplicate identifier '${name}'.`);
  assert.deepEqual(redeclared(errors.join("\n")), ["URL"]);
});

test("the build names what is missing, and leaves feature tests alone", async () => {
  const { warnings } = await bundleOf(
    'export default () => {\nif (typeof Blob !== "undefined") new Blob();\nfetch();\n}',
  );
  assert.match(warnings, /^warning: target\/sample.js:3: a plugin has no fetch: .*outbox.*\n$/);
  assert.match(
    adviseOnTypes("a.ts(1,1): error TS2591: Cannot find name 'process'. Do you need…"),
    /no process: .*arguments$/,
  );
  await assert.rejects(bundleOf('import "node:fs"'), /"node:fs" is a module of Node.js.*sample.js:1/s);
  mkdirSync("target/node_modules", { recursive: true });
  writeFileSync("target/node_modules/reader.js", 'exports.read = () => require("fs").readFileSync("a")');
  assert.match((await bundleOf('export { read } from "reader"')).code, /missing:fs/);
});

test("the build refuses what it cannot bundle faithfully", async () => {
  await assert.rejects(bundleOf('const a = 1;\nexport default () => eval("a")'), /no direct eval.*sample.js:2/s);
  mkdirSync("target/node_modules/pure", { recursive: true });
  writeFileSync("target/node_modules/pure/package.json", '{ "sideEffects": false }');
  writeFileSync("target/node_modules/pure/index.js", "globalThis.registered = true");
  await assert.rejects(bundleOf('import "pure"; export default 1'), /would drop this import.*sample.js:1/s);

  mkdirSync("target/decorated", { recursive: true });
  writeFileSync("target/decorated/a.ts", 'const d = (it: object) => Reflect.get(it, "design:type"); @d export default class {}');
  const compilerOptions = { experimentalDecorators: true, emitDecoratorMetadata: true };
  writeFileSync("target/decorated/tsconfig.json", JSON.stringify({ compilerOptions }));
  const script = 'import("../../../../build/bundle.mjs").then(({ bundle }) => bundle("a.ts"))';
  const build = () => execFileSync(process.execPath, ["-e", script], { cwd: "target/decorated", stdio: "pipe" });
  assert.throws(build, /a plugin has no emitDecoratorMetadata/);
});

test("a date from a timestamp is as in Node.js, also if the plugin does not mention the class", async () => {
  assert.match((await bundleOf("export default (time) => `${time.toDate()}`")).code, /Coordinated Universal Time/);
});

test("what is missing fails by name", () => {
  for (const [name, expected] of Object.entries(ATTEMPTS)) {
    const reply = replies[`attempt ${name}`];
    // Only the log has an uncaught error.
    assert.match(reply.includes("trapped") ? tested.stderr : reply, expected);
  }
});
