import assert from "node:assert/strict";
import { test } from "node:test";

import { DROP, error, start } from "./fake.mjs";

const begin = (resume) => ({ event: "begin", resume, data: {} });
const present = (key) => ({ event: "present", data: { keys: [{ type: "present", key }] } });
const synced = (revision) => ({ event: "synced", resume: revision, data: { revision } });
const changed = (index, ...keys) => ({
  event: "changed",
  resume: `${index}-1`,
  data: { changes: keys.map((key) => ({ type: "put", key })) },
});

async function take(watch, count) {
  const events = [];
  while (events.length < count) events.push((await watch.next()).value);
  return events.map(({ type, key }) => key ?? type);
}

test("a watch continues after its last event", async (t) => {
  const { client, node } = await start(t);
  node.script(
    "watch",
    [begin("3-0"), DROP],
    [begin("3-0"), changed(4, "a", "b"), { event: "progress", resume: "9-0" }, error("overloaded")],
    [begin("9-0"), { event: "future" }, changed(9, { base64: "/w==" })],
  );
  const watch = await client.watch({ plugin: "kv" });
  assert.deepEqual([await take(watch, 1), watch.resumeFrom], [["a"], "3-0"]);
  assert.deepEqual([await take(watch, 1), watch.resumeFrom], [["b"], "4-1"]);
  assert.deepEqual(await take(watch, 1), [Uint8Array.of(255)]);
  assert.deepEqual(
    node.got("watch").map(({ from }) => from),
    [undefined, "3-0", "9-0"],
  );
});

test("an incomplete snapshot begins again, and a complete one does not", async (t) => {
  const { client, node } = await start(t);
  node.script(
    "watch",
    [begin(), present("a"), DROP],
    [begin(), present("b"), synced("5-0"), DROP],
    [begin("5-0"), changed(5, "c")],
  );
  const watch = await client.watch({ plugin: "kv", present: true });
  assert.deepEqual(await take(watch, 5), ["a", "reset", "b", "synced", "c"]);
  assert.deepEqual(
    node.got("watch").map(({ present, from }) => present ?? from),
    [true, true, "5-0"],
  );
});

test("credit is granted as events are read", async (t) => {
  const { client, node } = await start(t);
  node.answers.watch = ({ credit }) => [
    begin("1-0"),
    ...Array.from({ length: credit - 1 }, (_, index) => changed(index, "k")),
  ];
  const watch = await client.watch({ plugin: "kv" });
  await client.members();
  assert.deepEqual(node.got("credit"), []);
  await take(watch, 40);
  await client.members();
  assert.deepEqual(
    node.got("credit").map(({ count }) => count),
    [32],
  );
});

test("compacted ends a watch only when no member has the changes", async (t) => {
  const { client, nodes } = await start(t, 3);
  for (const node of nodes) node.script("watch", error("compacted"));
  await assert.rejects(client.watch({ plugin: "kv", from: "1-0" }), { code: "compacted" });
  nodes[2].script("watch", [begin("1-0"), changed(1, "a")]);
  assert.deepEqual(await take(await client.watch({ plugin: "kv", from: "1-0" }), 1), ["a"]);
});

test("break, close and a signal each cancel a watch at the node", async (t) => {
  const { client, node } = await start(t);
  node.script("watch", [begin("1-0"), changed(1, "a")], [begin("1-0")]);
  for await (const event of await client.watch({ plugin: "kv" })) if (event.key === "a") break;

  const closed = await client.watch({ plugin: "kv" });
  const next = closed.next();
  closed.close();
  assert.equal((await next).done, true);

  const controller = new AbortController();
  const cancelled = (await client.watch({ plugin: "kv", signal: controller.signal })).next();
  controller.abort();
  await assert.rejects(cancelled, { code: "cancelled" });

  await node.request("cancel", 2);
  assert.deepEqual(
    node.got("cancel").map(({ id }) => id),
    node.got("watch").map(({ id }) => id),
  );
});

test("each part of a snapshot gives credit", async (t) => {
  const { client, node } = await start(t);
  node.script("watch", [begin(), present("a"), present("b"), present("c")]);
  await take(await client.watch({ plugin: "kv", present: true }), 2);
  await client.members();
  assert.deepEqual(
    node.got("credit").map(({ count }) => count),
    [2, 1],
  );
});

test("a node that begins and then says compacted is asked again only at a later revision", async (t) => {
  const { client, nodes } = await start(t, 3);
  for (const node of nodes) {
    node.answers.watch = ({ from }) => {
      if (node.got("watch").length > 2) return [begin(from), changed(9, "asked too often")];
      return [begin(from), ...(node.id === 2 && from === "1-0" ? [changed(1, "a")] : []), error("compacted")];
    };
  }
  const watch = await client.watch({ plugin: "kv", from: "1-0" });
  assert.deepEqual(await take(watch, 1), ["a"]);
  await assert.rejects(watch.next(), { code: "compacted" });
  assert.deepEqual(
    nodes.map((node) => node.got("watch").map(({ from }) => from)),
    [["1-0", "1-1"], ["1-0"], ["1-1"]],
  );
});

test("a revision is not used in another cluster", async (t) => {
  const { client, cluster, node } = await start(t);
  node.answers.watch = () => [begin("3-0")];
  const watch = await client.watch({ plugin: "kv" });
  cluster.name = "restored";
  node.got("watch")[0].answer(DROP);
  await assert.rejects(watch.next(), { code: "compacted" });
  assert.equal(node.got("watch").length, 1);
});
