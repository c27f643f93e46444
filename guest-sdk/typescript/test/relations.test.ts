import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type TableDefinition, t, table } from "../src";
import { Arguments } from "../src/arguments";
import { Decoder } from "../src/calls/decoder";
import { describe } from "../src/runtime/describe";
import { install } from "../src/runtime/dispatch";
import { MAP } from "../src/tokens";

const Row = t.record({ id: t.u8, name: t.text, weight: t.f64 });
const keys = { key: ["id"], indexes: { by_name: ["name"] } } as const;

function importsRelations(table: TableDefinition): boolean {
  const options = { commands: {}, tables: [table] };
  return !describe(options, install(options), { name: "a" }).unused.join().includes("relations");
}

test("a plugin imports `relations` only for what an older hostd would ignore", () => {
  assert.ok(!importsRelations(table("rows", Row, { ...keys, references: [], totals: {} })));
  assert.ok(importsRelations(table("rows", Row, { ...keys, totals: { by_name: {} } })));
  assert.ok(importsRelations(table("rows", Row, { ...keys, references: [{ fields: ["id"], table: "rows" }] })));
  for (const name of [t.text.default(""), t.enum("Size", ["s"], { ordered: true })]) {
    assert.ok(importsRelations(table("rows", t.record({ id: t.u8, name }), keys)));
  }
});

test("mistakes in references and totals are refused, also without the type checker", () => {
  const reference = { fields: ["id"], table: "rows" };
  const cases: [object, RegExp][] = [
    [{ references: reference }, /must be an array/],
    [{ references: [{ ...reference, table: table("rows", Row, keys) }] }, /needs names/],
    [{ references: [{ ...reference, table: "row" }] }, /'rows' refers to 'row'; correct that name/],
    [{ references: [{ ...reference, on_delete: "cascade" }] }, /no option `on_delete`/],
    [{ references: [{ ...reference, onDelete: "set null" }] }, /"cascade" or "absent"/],
    [{ totals: { by_name: { sum: ["id"] } } }, /no option `sum`/],
  ];
  for (const [options, message] of cases) assert.throws(() => importsRelations(table("rows", Row, { ...keys, ...options })), message);
  // @ts-expect-error There is no such index.
  assert.throws(() => table("rows", Row, { ...keys, totals: { name: {} } }), /which is no index/);
  // @ts-expect-error Text has no sum.
  table("rows", Row, { ...keys, totals: { by_name: { sums: ["name"] } } });
  assert.throws(() => table("rows", Row, keys).layout.summed("weight"), /no sum of `weight`/);
});

test("a default is a value of a required field", () => {
  // @ts-expect-error It needs a bigint.
  assert.throws(() => t.record({ a: t.u64.default(0) }), /`default of a` must be a bigint/);
  assert.throws(() => t.record({ a: t.u8.default(1).optional() }), /both optional\(\) and default\(\)/);
  assert.throws(() => t.list(t.u8.default(1)), /only for the fields of records/);
  assert.throws(() => new Arguments("go", { a: t.u8.default(1) }), /make it optional\(\)/);
});

test("each reply that lacks a field gets its own copy of the default", () => {
  const { shape } = t.record({ tags: t.list(t.text).default(["new"]) });
  const read = () => new Decoder([MAP, 0]).typed(shape) as { tags: string[] };
  read().tags.push("changed");
  assert.deepEqual(read(), { tags: ["new"] });
});
