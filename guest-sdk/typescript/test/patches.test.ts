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

test("after the holes are filled, blocks of all sizes begin at one address", async () => {
  const [{ BareEngine }, { fillHoles }] = await Promise.all([load("layout"), load("heap")]);
  const engine = new BareEngine(new WebAssembly.Module(stock));
  const allocate = (bytes: number): number => engine.call("calloc", 1, bytes);
  const free = (address: number) => engine.call("free", address);
  const sizes = Array.from({ length: 50 }, (_, step) => 8 + 20 * step * step);
  const places = () =>
    new Set(
      sizes.map((bytes) => {
        const block = allocate(bytes);
        free(block);
        return block;
      }),
    );
  for (const [hole] of sizes.map((bytes) => [allocate(bytes), allocate(100_000)] as const)) free(hole);
  assert.ok(places().size > 40);
  fillHoles(engine, allocate, free);
  assert.equal(places().size, 1);
});
