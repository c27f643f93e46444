import { words } from "./native";

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { type PluginOptions, Rejection, mayChange, maySee, t, table } from "../src";
import { encodeValue } from "../src/codec/value";
import { declared } from "../src/ownership";
import { describe } from "../src/runtime/describe";
import { install } from "../src/runtime/dispatch";
import { runOwnershipCheck } from "../src/runtime/ownership";

const rows = table("rows", t.record({ id: t.u8 }), { key: ["id"] });

const yes = () => true;
const stored = (id: number) => encodeValue(rows.layout.row, { id });

function load(more: Partial<PluginOptions>) {
  const options = { commands: {}, tables: [rows], ...more };
  return describe(options, install(options), { name: "a" });
}

beforeEach(() => {
  declared.clear();
  words.splice(0, words.length, stored(1));
});

test("ownership checks are in the schema, and are no commands", () => {
  assert.ok(!("ownership" in load({}).schema));
  const ownership = [maySee(rows, yes, { publicFields: ["id"] }), mayChange(rows, yes, { except: ["reset"] })];
  const { schema, description } = load({ ownership });
  assert.deepEqual(JSON.parse(JSON.stringify(schema)).ownership, [
    { table: "rows", action: "see", fields: ["id"], except: [] },
    { table: "rows", action: "change", fields: [], except: ["reset"] },
  ]);
  assert.deepEqual(description.commands, []);
});

test("an ownership check that would never run is refused", () => {
  const one = maySee(rows, yes);
  assert.throws(() => load({}), /add this check to `ownership`/);
  // @ts-expect-error It has no name.
  assert.throws(() => load({ ownership: { one } }), /is an array of maySee/);
  // @ts-expect-error A function is no check.
  assert.throws(() => load({ ownership: [one, yes] }), /is an array of maySee/);
  assert.throws(() => load({ ownership: [one], tables: [] }), /add the table 'rows'/);
  assert.throws(() => load({ ownership: [one, maySee(rows, yes)] }), /two checks say who may see/);
  // @ts-expect-error The option is `publicFields`.
  assert.throws(() => maySee(rows, yes, { sharedFields: ["id"] }), /no option `sharedFields`/);
  // @ts-expect-error It is no array.
  assert.throws(() => maySee(rows, yes, { except: "reset" }), /arrays of names/);
  // @ts-expect-error A name is no table.
  assert.throws(() => maySee("rows", yes), /is a table/);
  // @ts-expect-error Only mayChange gets the change.
  assert.throws(() => maySee(rows, (_view: unknown, _row: unknown, change: boolean) => change), /function of \(view, row\)/);
  // @ts-expect-error The table has no such field.
  maySee(rows, yes, { publicFields: ["name"] });
});

test("only true allows, and only false and a rejection refuse", async () => {
  for (const wrap of [(run: () => unknown) => run, (run: () => unknown) => () => Promise.resolve().then(run)]) {
    const outcome = async (run: () => unknown) => await runOwnershipCheck(maySee(rows, wrap(run) as () => boolean));
    assert.equal(await outcome(yes), 1);
    assert.equal(await outcome(() => false), 0);
    assert.equal(await outcome(() => assert.fail(Rejection.notFound("no team"))), 0);
    await assert.rejects(() => outcome(() => assert.fail(new RangeError("a bug"))), /a bug/);
    for (const result of [undefined, null, 1, "yes", {}]) await assert.rejects(() => outcome(() => result), /return true or false/);
  }
});

test("a change has the rows and the changed fields", () => {
  const seen: unknown[] = [];
  const check = mayChange(rows, (_view, row, { before, after, fields }) => seen.push([row.id, before?.id, after?.id, ...fields]) > 0);
  const present = (id: number) => Uint8Array.of(1, ...stored(id));
  for (const change of [[present(2), present(3), "id", "other"], ["", present(3)], [present(2), ""]]) {
    words.splice(1, words.length, ...change);
    assert.equal(runOwnershipCheck(check), 1);
  }
  assert.deepEqual(seen, [[1, 2, 3, "id", "other"], [1, undefined, 3], [1, 2, undefined]]);
});
