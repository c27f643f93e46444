import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import process from "node:process";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { createClient } from "@hostd/client";

import { Endpoint } from "../dist/endpoint.js";
import { settingsOf } from "../dist/settings.js";
import { error, TEST_TIMEOUT_MS, start, stopTimeouts } from "./fake.mjs";

// Several of these wait for the client's own timers.
describe("the choice of the node", { concurrency: true, timeout: TEST_TIMEOUT_MS }, () => {
  test("the leader is followed, also after it has changed", async (t) => {
    const { client, cluster, nodes } = await start(t, 3);
    for (const leader of [2, 3]) {
      cluster.leader = leader;
      // A call that stays open makes the client probe, without a loop of calls.
      for (const node of nodes)
        node.answers.read = ({ command }) => (command === "slow" ? undefined : { result: node.id });
      client.call("slow", [], { timeoutMs: Infinity }).catch(() => {});
      await nodes[leader - 1].request("members");
      while ((await client.call("get")) !== leader);
    }
  });

  test("a write moves on from a silent node with its number", async (t) => {
    const { client, nodes } = await start(t, 2);
    assert.equal(await client.call("incr"), 1);
    nodes[0].isSilent = true;
    assert.equal(await client.call("incr"), 2);
    assert.deepEqual(nodes[1].got("call")[0].session, nodes[0].got("call")[1].session);
  });

  test("members that join later are learnt", async (t) => {
    const { client, cluster, nodes } = await start(t, 2);
    const joined = cluster.members.pop();
    await client.call("incr");
    cluster.members.push(joined);
    assert.equal((await client.members()).length, 2);
    nodes[0].isSilent = true;
    assert.equal(await client.call("incr"), 2);
  });

  test("a write moves on from a node that is cut off and holds it", async (t) => {
    const { client, cluster, nodes } = await start(t, 2);
    await client.call("incr");
    cluster.leader = 2;
    nodes[0].script("call", undefined);
    nodes[0].script("members", { result: { ...nodes[0].view(), leader: null } });
    assert.equal(await client.call("incr"), 2);
  });

  test("a write moves on from a leader without a majority", async (t) => {
    const { client, nodes } = await start(t, 2);
    nodes[0].script("call", error("no_quorum"));
    assert.equal(await client.call("incr"), 2);
  });

  test("a learnt address of another cluster gets no calls", async (t) => {
    const { client, nodes } = await start(t, 2);
    nodes[1].script("hello", { result: { ...nodes[1].view(), cluster: "other" } });
    nodes[0].script("call", error("no_leader"), error("no_leader"), error("no_leader"), { result: 1 });
    assert.equal(await client.call("incr"), 1);
    await nodes[1].request("hello");
    assert.deepEqual(nodes[1].got("call"), []);
  });

  test("a process lives as long as its calls, and an idle client does not hold it", async (t) => {
    const { node } = await start(t);
    node.script("call", error("no_leader"), { result: 7 });
    const program = `import { connect } from "@hostd/client";
      const client = await connect({ servers: "${node.address}", tls: false, timeoutMs: Infinity });
      console.log(String(await client.call("incr")));`;
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], {
      signal: t.signal,
    });
    assert.equal(stdout, "7\n");
  });
});

test("calls do not wait for a leader that cannot be reached", async (t) => {
  stopTimeouts(t);
  const { client, cluster, nodes } = await start(t, 2);
  cluster.leader = 2;
  nodes[1].script("hello", undefined);
  assert.equal(await client.call("incr"), 1);
  await nodes[1].request("hello");
  assert.equal(await client.call("incr"), 1);
});

test("a wrong secret is tried once", async (t) => {
  stopTimeouts(t);
  const { client, node } = await start(t, 1, { secret: "wrong" });
  node.script("hello", error("unauthenticated"));
  await assert.rejects(client.call("incr"), { code: "unauthenticated", outcomeUnknown: false });
  assert.deepEqual(
    node.got("hello").map(({ secret }) => secret),
    ["wrong"],
  );
});

test("a client that may not list the members stays at its node", async (t) => {
  stopTimeouts(t);
  const { cluster, nodes } = await start(t, 2);
  Object.assign(cluster, { members: [], leader: null });
  const client = createClient({ servers: nodes.map(({ address }) => address), tls: false });
  for (let round = 0; round < 5; round++) {
    await client.members();
    assert.equal(await client.call("incr"), 1);
  }
  await client.close();
  assert.deepEqual(nodes[1].requests, []);
});

test("an address that was given up is not dialled again", async () => {
  const dial = () => assert.fail("dialled");
  const settings = settingsOf({ servers: "localhost" }, dial);
  const endpoint = new Endpoint(settings.servers[0], false, settings, { closed() {} });
  endpoint.close();
  assert.deepEqual([await endpoint.reach(), endpoint.error], [undefined, undefined]);
});
