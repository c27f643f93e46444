import "./native";

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { type PluginOptions, invariant, read, t, table } from "../src";
import { declared } from "../src/invariant";
import { describe } from "../src/runtime/describe";
import { install, settle } from "../src/runtime/dispatch";
import { runInvariant } from "../src/runtime/invariants";

const rows = table("rows", t.record({ id: t.u8 }), { key: ["id"] });

function run(): void {}

function load(more: Partial<PluginOptions>) {
  const options = { commands: {}, ...more };
  return describe(options, install(options), { name: "a" });
}

beforeEach(() => declared.clear());

test("invariants are in the schema, and are no commands", () => {
  assert.ok(!("invariants" in load({}).schema));
  const invariants = { addsUp: invariant({ help: "It adds up.", run }), small: invariant({ each: rows, run }) };
  const { schema, description, unused } = load({ tables: [rows], invariants });
  assert.deepEqual(JSON.parse(JSON.stringify(schema)).invariants, [
    { name: "adds-up", summary: "It adds up." },
    { name: "small", summary: "", table: "rows" },
  ]);
  assert.deepEqual(description.commands, []);
  assert.ok(!unused.includes("hostd:plugin/pending@0.1.0"));
});

test("an invariant that would never run is refused", () => {
  const one = invariant({ run });
  assert.throws(() => load({}), /add this invariant to `invariants`/);
  // @ts-expect-error It is no command.
  assert.throws(() => load({ commands: { one } }), /from `commands` to `invariants`/);
  // @ts-expect-error A command is no invariant.
  assert.throws(() => load({ invariants: { one, two: read({ run }) } }), /declare 'two'/);
  // @ts-expect-error It has no name.
  assert.throws(() => load({ invariants: [one] }), /an object with their names/);
  assert.throws(() => load({ invariants: { addsUp: one, adds_up: one } }), /two invariants have the name 'adds-up'/);
  assert.throws(() => load({ invariants: { "adds up": one } }), /cannot be an invariant's name/);
  assert.throws(() => load({ invariants: { one, two: invariant({ each: rows, run }) } }), /add the table 'rows'/);
  // @ts-expect-error The option is `each`.
  assert.throws(() => invariant({ table: rows, run }), /no option `table`/);
  assert.throws(() => invariant({ run: (_view, row) => row }), /needs `each`/);
});

test("an invariant holds only if it returns nothing", () => {
  runInvariant(invariant({ run }), settle);
  for (const result of [false, true, "it is wrong", "", 0, null, new Error("it is wrong")]) {
    // @ts-expect-error It has a result.
    const returning = invariant({ run: () => result });
    assert.throws(() => runInvariant(returning, settle), { name: "Rejection", message: /return nothing, or throw/ });
  }
});

// @ts-expect-error Only invariants see pending requests.
read({ run: (view) => void view.pendingRequests("payments") });
