// Runs generated programs, the values that the types declare, and the modules of language/src in Node.js and in a plugin, and
// compares them: `node language.mjs [HOSTCTL]`, after `npm ci`. SEEDS=5001-7000 or SEEDS=5123 generates other programs.
// About 2 000 of them fit into a plugin.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { PRELUDE, SAMPLES, declaredValues } from "./declared.mjs";
import { generateFlow } from "./flows.mjs";
import { generate, stepsFor } from "./programs.mjs";

const SCRIPT = "tests/scripts/generated.script";
const [firstSeed = 0, lastSeed = firstSeed] = (process.env.SEEDS ?? "1-600").split("-").map(Number);

const hostctl = process.argv[2] ? resolve(process.argv[2]) : "hostctl";
process.chdir(fileURLToPath(new URL("language", import.meta.url)));
process.env.TZ = "UTC";
for (const directory of ["target", "tests/scripts", "node_modules", "../node_modules/.cache"]) mkdirSync(directory, { recursive: true });
// To unpack the locale data again would take ten seconds.
if (!existsSync("node_modules/.cache")) symlinkSync("../../node_modules/.cache", "node_modules/.cache");
copyFileSync("../../../../../hostctl/templates/typescript/tsconfig.json.in", "tsconfig.json");

writeFileSync("target/samples.ts", SAMPLES);
const declared = declaredValues("tsconfig.json", "target/samples.ts");
const programs = Array.from({ length: lastSeed - firstSeed + 1 }, (_, at) => generate(firstSeed + at));
const flows = programs.map((_, at) => generateFlow(firstSeed + at));
const functions = programs.map(({ steps }) => steps.map((code, at) => `  v[${at}] = ${code};\n`).join(""));
writeFileSync(
  "target/generated.js",
  `${PRELUDE}export const declared = [\n${declared.map(({ code }) => `() => ${code},\n`).join("")}];
  export const flows = [\n${flows.join(",\n")}];
  export const programs = [\n${functions.map((body) => `(v, input, storage) => {\n${body}},\n`).join("")}];`,
);
writeFileSync(
  "target/generated.d.ts",
  'export const declared: (() => unknown)[], flows: import("../src/flow.js").Flow[], programs: import("../src/observe.js").Program[];',
);

// Node.js gets the modules one by one, so no bundler has a part in its answers.
const compile = "--ignoreConfig --noCheck --isolatedModules --target es2023 --module preserve --rootDir src --outDir target/node";
const sources = ["src/flow.ts", "src/observe.ts", "src/recursion.ts", "src/modules/index.ts"];
execFileSync("../node_modules/.bin/tsc", [...compile.split(" "), ...sources]);
cpSync("src/modules/package", "target/node/modules/package", { recursive: true });
copyFileSync("src/modules/own.cjs", "target/node/modules/own.cjs");
const load = (/** @type {string} */ file) => import(new URL(`language/target/${file}`, import.meta.url).href);
const files = ["generated.js", "node/flow.js", "node/observe.js", "node/recursion.js", "node/modules/index.js"];
const [generated, { runFlow }, { run, attempt }, { recursions }, modules] = await Promise.all(files.map(load));

const quoted = (/** @type {Uint8Array | string} */ value) => `"${Buffer.from(value).toString("hex").replace(/../g, "\\x$&")}"`;
const calls = [
  "declared",
  ...Object.keys({ ...modules.asInNode, ...modules.stacks }).map((name) => `modules ${name}`),
  ...Object.keys(modules.refused).map((name) => `refused '${name}'`),
  ...Object.keys(recursions).map((name) => `recursion '${name}'`),
  ...flows.map((_, at) => `flow ${at}`),
  ...programs.map(({ input: { text, bytes, big, real } }, at) =>
    `${real ? "mixed" : "simple"} ${at} ${quoted(text)} ${quoted(bytes)} ${big} ${real ? `'${real}'` : ""}`.trim(),
  ),
];
writeFileSync(SCRIPT, calls.map((call) => `> ${call}\n---\n`).join("\n"));
const tested = spawnSync(hostctl, ["plugin", "test", "--bless"], { encoding: "utf8", maxBuffer: Infinity });
assert.equal(tested.status, 0, tested.stderr);
const blocks = readFileSync(SCRIPT, "utf8").split(/^> .*\n---\n/m).slice(1);
rmSync(SCRIPT);

/** Text with one character for each byte, so that replies of both kinds can be compared as strings. */
const asBytes = (/** @type {Uint8Array | string} */ value) => Buffer.from(value).toString("latin1");

/** @type {Record<string, string>} */
const ESCAPES = { n: "\n", r: "\r", t: "\t", 0: "\0" };

/**
 * The bytes for an escape sequence of a script.
 *
 * @param {string} escape
 */
function unescaped(escape) {
  if (escape[1] === "x") return String.fromCharCode(parseInt(escape.slice(2), 16));
  if (escape[1] === "u") return asBytes(String.fromCodePoint(parseInt(escape.slice(3), 16)));
  return ESCAPES[escape.slice(1)] ?? escape.slice(1);
}

/** The strings and integers of a printed reply, each as by {@link asBytes}. */
function leavesOf(block = "") {
  const leaves = block.trimEnd().split("\n").map((line) => asBytes(line.replace(/^\s*(\d+\) +)*(\(integer\) )?/, "")));
  return leaves
    .filter((leaf) => leaf !== "(empty array)")
    .map((leaf) => (/^['"]/.test(leaf) ? leaf.slice(1, -1).replace(/\\(x..|u\{\w+\}|.)/g, unescaped) : leaf));
}
const replyTo = (/** @type {string} */ call) => leavesOf(blocks[calls.indexOf(call)]);

test("each value that the types declare exists, or its use fails by name", () => {
  const outcomes = replyTo("declared");
  assert.ok(declared.length > 1500 && outcomes.length === declared.length, `${declared.length} values: ${outcomes[0]}`);
  const wrong = declared.flatMap(({ code, canBeAbsent }, at) => {
    const [plugin, node] = [outcomes[at], attempt(generated.declared[at])];
    const isRight = plugin === "refused" || (plugin === node && (plugin !== "undefined" || canBeAbsent));
    return isRight ? [] : [`${code}: ${plugin}, and ${node} in Node.js`];
  });
  assert.deepEqual(wrong, []);
});

for (const [name, inNode] of Object.entries(modules.asInNode)) {
  test(`${name}: the bundle behaves as its modules do in Node.js`, async () => {
    assert.deepEqual(replyTo(`modules ${name}`), [asBytes(JSON.stringify(await inNode()))]);
  });
}

for (const [name, inNode] of Object.entries(recursions)) {
  test(`${name}: deep recursion ends as it does in Node.js`, async () => {
    // The plugin has 2 000 levels, which Node.js does not reach through `sort`.
    assert.deepEqual(replyTo(`recursion '${name}'`), [await inNode(500)]);
  });
}

test("a stack has the error's text and the lines of the sources", () => {
  const lines = JSON.parse(replyTo("modules stack").join("")).split("\n");
  assert.equal(lines[0], "Error: sold out");
  assert.ok(lines.includes("    at fail (src/modules/other.ts:4)"), lines.join("\n"));
});

test("what depends on the bundle or on the last match fails by name", () => {
  for (const name of Object.keys(modules.refused)) {
    assert.ok(replyTo(`refused '${name}'`)[0]?.includes("trapped"), name);
    assert.ok(tested.stderr.includes(`a plugin has no ${name}: `), name);
  }
});

test("closures in generated control flow see the variables that they see in Node.js", async () => {
  const differences = [];
  for (const [at, code] of flows.entries()) {
    const [node, [plugin]] = [await runFlow(generated.flows[at]), replyTo(`flow ${at}`)];
    if (node !== plugin) differences.push(`SEEDS=${firstSeed + at}\n${code}\n  Node.js: ${node}\n  plugin:  ${plugin}`);
  }
  assertNone(differences);
});

/** @param {string[]} differences At most one for each seed. The shortest are shown. */
function assertNone(differences) {
  const shortest = differences.sort((one, other) => one.length - other.length).slice(0, 5);
  assert.ok(differences.length === 0, `${differences.length} of ${programs.length} differ\n\n${shortest.join("\n\n")}`);
}

/** What the SDK must read back: the same values, unless a string cannot be UTF-8. */
function modelOfStorage() {
  const text = (/** @type {string} */ value) => {
    if (!value.isWellFormed()) throw new TypeError("a lone surrogate");
    return value;
  };
  /** @param {{ text: string, bytes: Uint8Array, list: number[], note?: string }} given */
  const row = ({ note, ...given }) => ({
    ...given,
    text: text(given.text),
    bytes: Uint8Array.from(given.bytes),
    list: [...given.list],
    ...(note !== undefined && { note: text(note) }),
  });
  return {
    row,
    scanned: row,
    slowRow: row,
    key: (/** @type {string} */ key, /** @type {bigint} */ big) => ({ key: text(key), big }),
    state: (/** @type {string | Uint8Array} */ value) => Uint8Array.from(typeof value === "string" ? Buffer.from(text(value)) : value),
  };
}

test("generated programs give the values that they give in Node.js", () => {
  const differences = programs.flatMap(({ steps, input }, at) => {
    const [described, text, bytes, big, list] = run(generated.programs[at], { ...input, bytes: input.bytes.slice() }, modelOfStorage());
    const node = [...described, text, bytes, `${big}`, ...list.map(String)].map(asBytes);
    const plugin = leavesOf(blocks[calls.length - programs.length + at]);
    const first = [...node, undefined].findIndex((leaf, at) => leaf !== plugin[at]);
    if (first < 0) return [];
    const isStep = first < described.length && !plugin[0]?.startsWith("(error)");
    const code = isStep ? stepsFor(steps, first, (step) => /^[[{A-Z]|^bytes/.test(described[step])) : [functions[at]];
    const show = (leaf = "") => Buffer.from(leaf.slice(0, 300), "latin1").toString();
    const place = isStep ? `v[${first}]` : "the reply";
    return [`SEEDS=${firstSeed + at}, ${place}\n${code.join("\n")}\n  Node.js: ${show(node[first])}\n  plugin:  ${show(plugin[first])}`];
  });
  assertNone(differences);
});
