import "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Infer, Timestamp, type Type, t, table } from "../src";
import { Rows } from "../src/table/rows";

const Item = t.record({ id: t.u32, gift_note: t.text.optional() });
const Tree: Type = t.union("Tree", { none: null, leaf: Item, fork: t.map(t.u8, t.tuple(t.u8, t.lazy(() => Tree))) });
const Order = t.record({
  id: t.u32,
  status: t.text,
  n: t.u32,
  items: t.list(Item),
  deleted: t.timestamp.optional(),
  comment: t.text.optional(),
  tree: Tree.optional(),
});
type Change = (row: Infer<typeof Order>) => unknown;

const order = { id: 1, status: "open", n: 0, items: [{ id: 7 }] };

function orders(): Rows {
  const rows = new Rows(table("orders", Order, { key: ["id"] }).layout);
  rows.put(order);
  return rows;
}

test("update throws for a change that it would lose", () => {
  const changes: Change[] = [
    () => ({ status: "paid" }),
    () => ({ stauts: "paid" }),
    () => ({ id: 2 }),
    (row) => ({ ...row, status: "paid" }),
    (row) => (row.n++, { status: "paid" }),
    (row) => Object.assign(row, { stauts: "paid" }),
    async (row) => row.n++,
    function* (row) {
      yield row.n++;
    },
  ];
  for (const change of changes) {
    const rows = orders();
    assert.throws(() => rows.update(1, change as never), /function of `update`|name it `status`/, String(change));
    assert.deepEqual(rows.get(1), order);
  }
});

test("update stores a change in place, whatever its expression returns", () => {
  const changes: Change[] = [
    (row) => row.n++,
    (row) => row.items.pop(),
    (row) => row.items.splice(1),
    (row) => (row.items[0] = { id: 7 }),
    (row) => (row.deleted = new Timestamp(0n)),
    (row) => Object.assign(row, { status: "paid" }),
    (row) => ({ n: ++row.n }),
  ];
  for (const change of changes) {
    const [rows, expected] = [orders(), structuredClone(order)];
    change(expected);
    rows.update(1, change as never);
    assert.deepEqual(rows.get(1), expected, String(change));
  }
});

test("a misspelt field is an error at any depth", () => {
  const item = { id: 1, giftNote: "a" };
  const tree = { tag: "fork", value: new Map([[1, [2, { tag: "leaf", value: item }]]]) };
  for (const more of [{ coment: "a" }, { commnet: "a" }, { items: [item] }, { tree }]) {
    assert.throws(() => orders().put({ ...order, ...more }), /would lose the property .*; name it/);
    assert.throws(() => orders().insert({ ...order, ...more, id: 2 }), /would lose the property/);
  }
});

test("other undeclared properties are refused too", () => {
  for (const more of [{ notify: true }, { delete: false }, { Comment: "a", comment: undefined }]) {
    assert.throws(() => orders().put({ ...order, ...more }), /would lose the property/);
  }
});
