import { NOW, words } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Fields, type Query, type ReadTable, duration, query, read, t, table, write } from "../src";
import { Arguments } from "../src/arguments";
import { listQueries } from "../src/query";
import { describe } from "../src/runtime/describe";
import { parseTime } from "../src/time";

function parse(fields: Fields, call: string): object {
  words.splice(0, words.length, ...call.split(" ").filter(Boolean));
  return new Arguments("go", fields).parse();
}

test("keywords come in any order and case, after the optional arguments", () => {
  const fields = { key: t.text, count: t.u8.optional(), byAmount: t.i64.keyword("BY"), onlyNew: t.flag("NX") };
  assert.deepEqual(parse(fields, "by"), { key: "by", onlyNew: false });
  assert.deepEqual(parse(fields, "a nx by -5"), { key: "a", byAmount: -5n, onlyNew: true });
  assert.deepEqual(parse(fields, "a 7 BY 0"), { key: "a", count: 7, byAmount: 0n, onlyNew: false });
  const usage = "usage: go key [count] [BY by-amount] [NX]";
  assert.throws(() => parse(fields, ""), { code: "wrong_arity", message: `wrong number of arguments; ${usage}` });
  assert.throws(() => parse(fields, "a 07"), { message: `\`count\` must be an integer in range; ${usage}` });
  for (const call of ["a NX NX", "a BY", "a 1 2"]) assert.throws(() => parse(fields, call), /keywords are unknown/);
});

test("alternating arguments come in whole groups", () => {
  const fields = { pairs: t.alternating({ key: t.text.key(), value: t.bool }).secret() };
  assert.deepEqual(parse(fields, "a 1 b false"), {
    pairs: [
      { key: "a", value: true },
      { key: "b", value: false },
    ],
  });
  assert.throws(() => parse(fields, "a 1 b"), {
    message: "wrong number of arguments; usage: go key value [key value ...]",
  });
  assert.deepEqual(
    new Arguments("go", fields).parameters.map(({ secret }) => secret),
    [false, true],
  );
});

test("durations and times are parsed as hostd checks them", () => {
  assert.equal(duration("1h 30min 1.5s"), 5_401_500_000_000n);
  for (const text of ["", "5", "5x", "s", "5s!"]) assert.throws(() => duration(text), RangeError, text);
  assert.equal(parseTime("-5s"), NOW - 5_000_000_000n);
  assert.equal(parseTime("1970-01-01T00:00:03.25Z"), 2_250_000_000n);
  assert.equal(parseTime("3000000000"), 2_000_000_000n);
  assert.equal(parseTime("tomorrow"), undefined);
});

test("a declaration that cannot work is refused", () => {
  assert.throws(() => parse({ a: t.u8.optional(), b: t.u8 }, ""), /ambiguous/);
  assert.throws(() => parse({ a: t.u8.repeated(), b: t.flag("NX") }, ""), /ambiguous/);
  assert.throws(() => parse({ a: t.list(t.text).key() }, ""), /access rules/);
  assert.throws(() => t.list(t.text.secret()), /cannot be secret/);
  assert.throws(() => t.record({ a: t.text.key() }), /only for the arguments/);
  assert.throws(() => table("rows", t.record({ a: t.f64 }), { key: ["a"] }), /cannot be optional, a float or secret/);
  const Lists = t.record({ id: t.u8, a: t.list(t.u8), b: t.list(t.u8), c: t.list(t.u8.optional()) });
  assert.throws(() => table("rows", Lists, { key: ["a"] }), /sorted by `a`/);
  assert.throws(() => table("rows", Lists, { key: ["id"], indexes: { both: ["a", "b"] } }), /sorted by `b`/);
  assert.throws(() => table("rows", Lists, { key: ["id"], indexes: { by_c: ["c"] } }), /sorted by `c`/);
  assert.throws(() => t.record({ ["__proto__"]: t.text }), /another name/);
  assert.throws(() => t.record({ constructor: t.text.optional() }), /another name/);
  assert.throws(() => parse({ valueOf: t.flag("V") }, ""), /another name/);
});

test("a plugin without tables does not import them, and takes cursors for its callees", () => {
  assert.deepEqual(describe({ commands: {} }, [], { name: "a" }).unused, [
    "hostd:plugin/tables@0.1.0",
    "hostd:plugin/triggers@0.1.0",
    "hostd:plugin/logins@0.1.0",
    "hostd:plugin/queries@0.1.0",
    "hostd:plugin/settings@0.1.0",
    "hostd:plugin/pending@0.1.0",
    "hostd:plugin/relations@0.1.0",
    "hostd:plugin/indexes@0.1.0",
  ]);
  for (const after of ["cFQMJ35G2", ".cFQMJ35G2", "cFQIAwqCfSg.cFQMJ35G2"]) {
    assert.deepEqual(parse({ after: t.cursor }, after), { after });
  }
  for (const after of ["nonsense", ".", "cFQMJ35G2."]) assert.throws(() => parse({ after: t.cursor }, after), /a cursor/);
});

// `npm run check` fails if one of these lines compiles.
const rows = table("rows", t.record({ a: t.text, b: t.u64 }), { key: ["a", "b"], indexes: { by_b: ["b"] } });
read({
  run(view) {
    // @ts-expect-error A read cannot write.
    view.table(rows).put({ a: "", b: 0n });
    // @ts-expect-error The key has two fields.
    view.table(rows).get("a");
    // @ts-expect-error The index begins with a bigint.
    view.table(rows).index("by_b").eq("a");
    // @ts-expect-error A number has no prefix.
    view.table(rows).index("by_b").startingWith(1n);
    // @ts-expect-error The index has no list.
    view.table(rows).index("by_b").containing(1n);
    // @ts-expect-error The field is not selected.
    void view.table(rows).select("a").get(["a", 1n])?.b;
    // @ts-expect-error There is no such field.
    view.table(rows).all().select("c");
    // A helper can ask for fewer fields than a table has.
    void (view.table(rows).all().range({}) satisfies Query<{ a: string }>);
    void (view.table(rows).all().range({}) satisfies Query<unknown>);
    void (view.table(rows) satisfies ReadTable<{ a: string }, [string, bigint], unknown>);
  },
});
write({
  rejects: ["sold_out"],
  run(ctx) {
    // @ts-expect-error The code is not declared.
    throw ctx.reject("soldout", "");
  },
});
// @ts-expect-error The reply has another type.
write({ reply: t.i64, run: () => 1 });

test("an ordered enum compares its values in their declared order", () => {
  const Size = t.enum("Size", ["small", "large"], { ordered: true });
  assert.deepEqual([Size.compare("small", "large"), Size.compare("large", "large"), Size.compare("large", "small")], [-1, 0, 1]);
  assert.throws(() => Size.compare("small", "tiny" as "small"), /two of small, large/);
});

test("a query that the plugin does not list fails the build", () => {
  const [listed, forgotten] = ["select 1", "select 2"].map((sql) => query({ row: t.u32, sql }));
  assert.throws(() => listQueries({ listed: listed! }), /add this query to `queries` of the plugin: select 2/);
  assert.throws(() => listQueries({ forgotten: forgotten!, again: forgotten! }), /'again' is listed twice/);
});
