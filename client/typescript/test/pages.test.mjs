import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { livePages } from "@hostd/client";

import { DROP, error, reply, start, TEST_TIMEOUT_MS } from "./fake.mjs";

const SIZE = 4;

const range = (first, end) => Array.from({ length: end - first }, (_, at) => first + at);
const ids = ({ rows }) => rows.map(({ id }) => id);

/** A list on a node that pages through `table.ids` as wit/tables.wit says. A cursor is the id before it. */
async function open(t, table) {
  const { client, node } = await start(t);
  const ended = [];
  const page = (request) => {
    const { after = "" } = request.args;
    if (table.refuses?.(after)) {
      ended.push(request);
      return error("invalid_argument");
    }
    const [from, to] = after.split(".");
    const all = table.ids.filter((id) => (!from || id > from) && (!to || id <= to));
    const rows = all.length > SIZE ? all.slice(0, to ? SIZE / 2 : SIZE) : all;
    const next = rows === all ? (to ?? null) : String(rows.at(-1));
    return reply({ rows: rows.filter((id) => !table.hides?.(id)).map((id) => ({ id })), next });
  };
  node.answers.subscribe = page;
  const list = livePages((after) => client.liveTyped("shop", "orders", { after }));
  const seen = [];
  const stop = list.onChange(() => seen.push(list.snapshot()));
  const running = () =>
    node.got("subscribe").filter(({ id }) => ![...ended, ...node.got("cancel")].some((one) => one.id === id));
  /** Waits until the client asks for nothing more, and returns the cursors of its pages. */
  const settle = async () => {
    for (let count; count !== node.got("subscribe").length; await client.members()) {
      count = node.got("subscribe").length;
      await client.members();
    }
    return running().map(({ args }) => args.after);
  };
  const change = (changes) => {
    Object.assign(table, changes);
    node.answerTogether(running(), running().map(page));
    return settle();
  };
  await settle();
  list.loadMore();
  list.loadMore();
  return { list, seen, stop, node, settle, change, cursors: await settle() };
}

describe("live pages", { concurrency: true, timeout: TEST_TIMEOUT_MS }, () => {
  test("pages are pinned, split, joined and released", async (t) => {
    const { list, seen, stop, settle, change, cursors } = await open(t, { ids: [1, 2, 3, 4, 10, 20, 30, 40, 50] });
    assert.deepEqual(cursors, [".4", "4.40"]);
    const before = seen.splice(0).at(-1);
    assert.deepEqual(await change({ ids: [2, 3, 4, 10, 15, 20, 30, 40, 50] }), [".4", "4.15", "15.40"]);
    assert.deepEqual(seen.map(ids), [[2, 3, 4, 10, 15, 20, 30, 40]]);
    assert.equal(list.snapshot().rows.at(-1), before.rows.at(-1));
    assert.deepEqual(await change({ ids: [2, 30, 50] }), [".40"]);
    stop();
    assert.deepEqual([await settle(), list.snapshot().status], [[], "loading"]);
  });

  test("a list follows the end that it has reached, up to a limit", async (t) => {
    const { list, change } = await open(t, { ids: [] });
    await change({ ids: range(1, 12) });
    assert.deepEqual([ids(list.snapshot()), list.snapshot().hasMore], [range(1, 12), false]);
    assert.equal((await change({ ids: range(1, 2000) })).length, 256);
    assert.deepEqual([ids(list.snapshot()), list.snapshot().hasMore], [range(1, 1025), true]);
  });

  test("pages whose rows the command filters come to rest", async (t) => {
    const { list, change } = await open(t, { ids: range(1, 20) });
    await change({ hides: (id) => id !== 7 });
    assert.deepEqual(ids(list.snapshot()), [7]);
  });

  test("the rows stay over a break", async (t) => {
    const { list, seen, node } = await open(t, { ids: range(1, 20) });
    const { rows } = seen.splice(0).at(-1);
    node.got("subscribe")[0].answer(DROP);
    await new Promise((resolve) => list.onChange(() => list.snapshot().status === "live" && resolve()));
    assert.equal(seen.map(({ status }) => status).join(), "reconnecting,live");
    assert.ok(seen.every((one) => one.rows === rows));
  });

  test("a list begins again when its cursors are void, and ends with an older SDK", async (t) => {
    const { list, change } = await open(t, { ids: range(1, 20) });
    assert.deepEqual(await change({ ids: range(2, 20), refuses: (after) => after.includes("4") }), [".5"]);
    assert.deepEqual(await change({ refuses: (after) => after.includes(".") }), []);
    assert.equal(list.snapshot().status, "ended");
    assert.match(list.snapshot().error.message, /SDK before 0\.4/);
  });
});
