import { words } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type TableDefinition, convertJob, convertTable, job, plugin, t, table } from "../src";
import { concat, utf8 } from "../src/bytes";
import { convertKey } from "../src/migration";
import { describe } from "../src/runtime/describe";
import { dispatch, install } from "../src/runtime/dispatch";
import { hex, unhex } from "./vectors";

const Old = t.record({ name: t.text, visits: t.u32 });
const old = table("old", Old, { key: ["name"] }).layout;
const pages = table("pages", t.record({ path: t.text, visits: t.u64 }), { key: ["path"] });
const names = table("names", t.record({ name: t.text }), { key: ["name"] });
const oldKey = unhex("066f6c640000026100");
const keyIn = ({ layout }: TableDefinition) => utf8(String(layout.id));
const sweep = job("sweep", { state: t.u64, step: () => undefined });

const { options } = plugin({
  commands: {},
  tables: [pages, names],
  migrates: [1, 2],
  conversions: [
    convertTable(pages, {
      oldName: "old",
      old: Old,
      drops: ["old"],
      convert: ({ name, visits }) => (visits > 0 ? { path: `/${name}`, visits: BigInt(visits) } : undefined),
    }),
    convertJob(sweep, { from: [1], old: t.u8, convert: BigInt }),
  ],
});
install(options);

/** Calls the export `migrate-key`. */
function migrate(from: number, key: Uint8Array, value: Uint8Array): string[] {
  words.splice(0, 2, key, value);
  return (dispatch(4, from) as Uint8Array[]).map(hex);
}

test("a converted row is stored under its new table, or removed", () => {
  const convert = (row: object) => migrate(1, oldKey, old.encode(row));
  const expected = { path: "/a", visits: 3n };
  assert.deepEqual(
    convert({ name: "a", visits: 3 }),
    [keyIn(pages), pages.layout.encode(expected)].map(hex),
  );
  assert.deepEqual(convert({ name: "a", visits: 0 }), []);
});

test("a table's sequence moves with it, and other keys stay", () => {
  assert.deepEqual(migrate(1, unhex("086f6c640000"), unhex("07")), ["0870616765730000", "07"]);
  assert.deepEqual(migrate(1, unhex("61"), unhex("62")), ["61", "62"]);
});

test("a job keeps its token, and is converted only from the named versions", () => {
  const token = "ab".repeat(16);
  assert.deepEqual(migrate(1, sweep.prefix, unhex(`${token}05`)), [hex(sweep.prefix), `${token}0500000000000000`]);
  assert.deepEqual(migrate(2, sweep.prefix, unhex(`${token}05`)), [hex(sweep.prefix), `${token}05`]);
});

test("a row of another type fails the migration", () => {
  assert.throws(
    () => migrate(1, oldKey, concat([1, 2])),
    (rejection: unknown[]) => rejection[1] === "unreadable" && String(rejection[2]).includes("'old' has a row"),
  );
});

test("a conversion into a table that the plugin does not list says so", () => {
  const conversion = convertTable(table("old", Old, { key: ["name"] }), { old: Old, convert: (row) => row });
  assert.throws(() => conversion.apply(oldKey, old.encode({ name: "a", visits: 3 })), /add the table 'old' to `tables`/);
});

const split = [
  options.conversions![0]!,
  convertTable(names, { oldName: "old", join: ["more"], old: Old, convert: ({ name }) => ({ name }) }),
  convertTable(names, { oldName: "old", old: Old, convert: () => undefined }),
];

test("all conversions of a table run, and each new table gets the sequence once", () => {
  const keys = (key: Uint8Array, value: Uint8Array) => convertKey(split, 1, key, value)?.map(([key]) => key);
  assert.deepEqual(keys(oldKey, old.encode({ name: "a", visits: 3 })), [
    keyIn(pages),
    keyIn(names),
  ]);
  assert.deepEqual(keys(unhex("086f6c640000"), unhex("07")), ["0870616765730000", "086e616d65730000"].map(unhex));
});

test("the schema has targets, joins and losses", () => {
  const declared = plugin({ ...options, conversions: split, migrateKey: () => [], drops: ["notes"] });
  const schema = JSON.stringify(describe(declared.options, [], { name: "a" }).schema);
  for (const part of [
    '{"from":[],"table":"old","into":"pages","drops":["old"],"old":',
    '{"from":[],"tables":["old","more"],"into":"names","old":',
    '{"drops":["notes"]}',
  ]) {
    assert.ok(schema.includes(part), schema);
  }
});

test("a job has one conversion for each state version", () => {
  const adding = (from: number[]) =>
    plugin({ ...options, conversions: [...options.conversions!, convertJob(sweep, { from, old: t.u8, convert: BigInt })] });
  adding([2]);
  assert.throws(() => adding([]), /'sweep' has two conversions from state version 1/);
});
