// The patches refuse an engine that is not as they assume. The fixtures test what they do to the right one.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

/** The build finds files by its own place, so it must stay out of this test's bundle. */
const load = (name: string) => import(pathToFileURL(`build/${name}.mjs`).href);

const stock = readFileSync("node_modules/quickjs-wasi/quickjs.wasm");

test("a pass fails if the code that it changes is missing", async () => {
  const { Module } = await load("wasm");
  const passes = { ...(await load("corrections")), ...(await load("fast-paths")), ...(await load("stack")) };
  const engine = new Module(stock);
  for (const func of engine.functions) Object.assign(func, { code: [], signature: "->" });
  for (const [name, pass] of Object.entries<(engine: unknown) => void>(passes)) {
    assert.throws(() => pass(engine), /must occur once|were found|the function is/, name);
  }
});

test("a wrong offset is named", async () => {
  const [{ LAYOUT }, { patchEngine }] = await Promise.all([load("layout"), load("patches")]);
  LAYOUT.runtime.collected += 8;
  try {
    assert.throws(() => patchEngine(stock), /runtime\.collected does not fit/);
  } finally {
    LAYOUT.runtime.collected -= 8;
  }
});
