import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { NotFoundError, RejectedError } from "@hostd/client";

import { DROP, error, reply, start, TEST_TIMEOUT_MS } from "./fake.mjs";

const rejected = (code, more) => ({ event: "rejected", revision: "1", data: error(code, more).error });

/** Resolves when the snapshot has this status or this value. */
function reaches(live, wanted) {
  return new Promise((resolve) => {
    const check = () => [live.snapshot().status, live.snapshot().value].includes(wanted) && resolve();
    live.onChange(check);
    check();
  });
}

/** The values and error codes that callbacks have got so far. */
function record(live) {
  const seen = [];
  live.subscribe(
    (value) => seen.push(value),
    ({ code }) => seen.push(code),
  );
  return seen;
}

describe("live queries", { concurrency: true, timeout: TEST_TIMEOUT_MS }, () => {
  test("a query runs only while it has a listener", async (t) => {
    const { client, node } = await start(t);
    node.script("subscribe", reply({ base64: "/w==" }));
    const live = client.live("get", ["k"], { plugin: "kv" });
    await client.members();
    assert.deepEqual([node.got("subscribe"), client.status()], [[], "idle"]);

    for (const round of [0, 1]) {
      const stops = [];
      const listen = () => new Promise((resolve) => stops.push(live.subscribe(resolve)));
      // The second listener comes when the value is there.
      assert.deepEqual([await listen(), await listen()], [Uint8Array.of(255), Uint8Array.of(255)]);
      for (const stop of stops) stop();
      const { id, plugin, command, args } = node.got("subscribe")[round];
      assert.deepEqual([plugin, command, args], ["kv", "get", ["k"]]);
      assert.equal((await node.request("cancel", round)).id, id);
      assert.equal(live.snapshot().status, "loading");
    }
    assert.equal(node.got("subscribe").length, 2);
  });

  test("all values of a message are stored before a listener runs, or a write returns", async (t) => {
    const { client, node } = await start(t);
    const lives = ["a", "b"].map((key) => client.liveTyped("kv", "get", { key }));
    const values = () => lives.map((live) => live.snapshot().value);
    const seen = [];
    for (const { onChange } of lives) onChange(() => seen.push(values()));
    node.script("call", undefined);
    const write = client.call("incr");
    const requests = [await node.request("call"), ...node.got("subscribe")];
    node.answerTogether(requests, [{ result: 1 }, reply(1), reply(2)]);
    await write;
    assert.deepEqual(seen, [
      [1, 2],
      [1, 2],
    ]);
    assert.equal(lives[0].snapshot(), lives[0].snapshot());
  });

  test("a slow loop gets the newest value, and leaving it cancels the query", async (t) => {
    const { client, node } = await start(t);
    node.script("subscribe", reply(1));
    const seen = [];
    for await (const value of client.live("get")) {
      if (seen.push(value) === 2) break;
      node.got("subscribe")[0].answer([reply(2), { event: "unknown" }, reply(3)]);
      await client.call("incr");
    }
    assert.deepEqual(seen, [1, 3]);
    await node.request("cancel");
  });

  test("callbacks and loops go on after a rejection", async (t) => {
    const { client, node } = await start(t);
    node.script("subscribe", rejected("not_found"));
    const live = client.live("get");
    const next = async () => {
      for await (const value of live) return value;
    };
    await assert.rejects(next(), NotFoundError);
    const [second, seen] = [next(), record(live)];
    await reaches(live, "live");
    node.got("subscribe")[1].answer(rejected("rejected", { plugin_code: "SOLD" }));
    await assert.rejects(second, (failed) => failed instanceof RejectedError && failed.pluginCode === "SOLD");
    node.got("subscribe")[1].answer(reply(1));
    assert.equal(await next(), 1);
    assert.deepEqual(seen, ["not_found", "rejected", 1]);
  });

  test("an error, a signal or close ends one query, and the client's close all", async (t) => {
    const { client, node } = await start(t);
    node.answers.subscribe = ({ command }) => (command === "set" ? error("read_only") : reply(1));
    const controller = new AbortController();
    const { signal } = controller;
    const lives = [client.live("set"), client.live("get", [], { signal }), client.live("get"), client.live("get")];
    const seen = lives.map(record);
    await Promise.all([reaches(lives[0], "ended"), ...lives.slice(1).map((live) => reaches(live, 1))]);
    controller.abort();
    lives[2].close();
    assert.equal(lives[3].snapshot().status, "live");
    for await (const value of lives[3]) if (value === 1) await client.close();
    assert.deepEqual(seen, [["read_only"], [1, "cancelled"], [1], [1]]);
    assert.equal(client.status(), "closed");
    await assert.rejects(client.live("get")[Symbol.asyncIterator]().next(), { code: "closed" });
  });

  for (const failure of [DROP, error("no_leader"), error("timeout"), error("overloaded")]) {
    test(`a query goes on without a duplicate after ${failure.error?.code ?? "a lost connection"}`, async (t) => {
      const { client, node } = await start(t);
      const statuses = [];
      client.onStatus((status) => statuses.push(status));
      node.script("subscribe", reply([2 ** 53]), undefined);
      const live = client.live("get", [], { stale: true });
      const seen = record(live);
      await reaches(live, "live");
      node.got("subscribe")[0].answer(failure);
      const again = await node.request("subscribe", 1);
      assert.deepEqual(live.snapshot(), { status: "reconnecting", value: [2n ** 53n], error: undefined });
      assert.deepEqual([node.got("subscribe")[0].stale, again.stale], [true, undefined]);
      again.answer(reply([2 ** 53]));
      await reaches(live, "live");
      again.answer(reply(2));
      await reaches(live, 2);
      assert.deepEqual(seen, [[2n ** 53n], 2]);
      assert.deepEqual(statuses, ["connecting", "connected", "reconnecting", "connected"]);
    });
  }

  test("after a break, queries change together, and a slow loop skips the old value", async (t) => {
    const { client, node } = await start(t);
    node.script("subscribe", reply(1), reply(1), undefined);
    const [a, b] = [client.live("a"), client.live("b")];
    const loop = a[Symbol.asyncIterator]();
    await Promise.all([loop.next(), reaches(b, 1)]);
    node.got("subscribe")[0].answer([reply(2), DROP]);
    await node.request("subscribe", 3);
    const next = loop.next();
    node.got("subscribe")[2].answer(reply(3));
    await client.call("incr");
    assert.deepEqual([a.snapshot().value, b.snapshot().value], [2, 1]);
    node.got("subscribe")[3].answer(reply(3));
    assert.deepEqual([(await next).value, b.snapshot().value], [3, 3]);
  });

  test("queries move with the writes, and begin again when a write is answered elsewhere", async (t) => {
    const { client, cluster, nodes } = await start(t, 2);
    nodes[0].script("subscribe", reply("old"));
    nodes[0].script("call", undefined);
    const live = client.live("get");
    const [seen, write] = [record(live), client.call("incr")];
    await Promise.all([nodes[0].request("call"), reaches(live, "old")]);

    cluster.leader = 2;
    await client.members();
    const moved = await nodes[1].request("subscribe");
    await nodes[0].request("cancel");
    assert.equal(live.snapshot().status, "live");
    nodes[0].got("call")[0].answer({ result: 1 });
    await write;
    moved.answer(reply("before the write"));
    (await nodes[1].request("subscribe", 1)).answer(reply("after the write"));
    await reaches(live, "after the write");
    assert.deepEqual(seen, ["old", "after the write"]);
  });

  test("behind a proxy, a node that keeps failing is left for a new connection", async (t) => {
    const { client, node } = await start(t);
    node.answers.subscribe = () => (node.got("hello").length === 1 ? error("no_leader") : reply(1));
    await reaches(client.live("get"), 1);
  });

  test("a listener that throws is reported, and disturbs no other", async (t) => {
    const { node } = await start(t);
    node.script("subscribe", reply(1));
    const program = `
      import { createClient } from "@hostd/client";
      process.on("uncaughtException", ({ message }) => console.log(message));
      const live = createClient({ servers: "${node.address}", tls: false }).live("get");
      live.subscribe(() => { throw new Error("boom"); });
      live.subscribe((value) => (console.log(value), live.close()));`;
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program]);
    assert.equal(stdout, "1\nboom\n");
  });
});

test("a query moves on from a silent node", { timeout: TEST_TIMEOUT_MS }, async (t) => {
  const { client, nodes } = await start(t, 2);
  for (const node of nodes) node.script("subscribe", reply(node.id));
  const live = client.live("get");
  await reaches(live, 1);
  // The first probe was answered, so only a later one can find the silence.
  await client.members();
  nodes[0].isSilent = true;
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 5_000);
  await reaches(live, 2);
});
