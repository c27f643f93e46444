import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { createClient } from "@hostd/client";

import { DROP, error, reply, start, TEST_TIMEOUT_MS } from "./fake.mjs";

/** A token function that gives these in turn, and throws those that are errors. */
function tokens(...all) {
  return async () => {
    const token = all.length > 1 ? all.shift() : all[0];
    if (token instanceof Error) throw token;
    return token;
  };
}

const secrets = (node, op) => node.got(op).map(({ secret }) => secret);

/** The first `hello` gets this expiry, and no later one any. */
function expireIn(node, ms) {
  node.script("hello", { result: { ...node.view(), expires_in_ms: ms } }, { result: node.view() });
}

describe("tokens", { concurrency: true, timeout: TEST_TIMEOUT_MS }, () => {
  test("a token is renewed on its connection, each time before it expires", async (t) => {
    const { client, node } = await start(t, 1, { token: tokens("a", "b", "c") });
    expireIn(node, 200);
    node.script("renew", { result: { expires_in_ms: 200 } }, { result: { expires_in_ms: 2 ** 40 } });
    await client.members();
    await node.request("renew", 1);
    assert.deepEqual([secrets(node, "hello"), secrets(node, "renew")], [["a"], ["b", "c"]]);
  });

  test("a refused renewal gives a new connection, on which queries go on", async (t) => {
    const { client, node } = await start(t, 1, { token: tokens("a", "b", "c") });
    expireIn(node, 200);
    node.script("renew", error("unauthenticated"));
    node.answers.subscribe = () => reply(node.got("hello").length);
    for await (const connections of client.live("get")) if (connections === 2) break;
    assert.deepEqual(secrets(node, "hello"), ["a", "c"]);
  });

  test("the function is asked again after it has failed, and after `unauthenticated`", async (t) => {
    const { client, node } = await start(t, 1, { token: tokens(new Error("offline"), "old", "a", "b") });
    node.script("hello", error("unauthenticated"), { result: node.view() });
    node.script("call", error("unauthenticated"), { result: 1 });
    assert.equal(await client.call("incr"), 1);
    assert.deepEqual(secrets(node, "hello"), ["old", "a", "b"]);
  });

  test("a token that stays refused, or none, ends calls and queries", async (t) => {
    for (const token of ["s3cret", tokens("s3cret"), tokens("s3cret", undefined)]) {
      const { client, node } = await start(t, 1, { token });
      node.script("hello", { result: node.view() }, error("unauthenticated"));
      node.script("subscribe", DROP);
      const ended = await new Promise((resolve) => client.live("get").subscribe(assert.fail, resolve));
      for (const failed of [ended, await client.call("get").catch((failed) => failed)]) {
        assert.equal(failed.code, "unauthenticated");
        assert.doesNotMatch(inspect([failed, client], { depth: 9 }), /s3cret/);
      }
    }
  });

  test("a token is the only login, and does not travel unencrypted", () => {
    for (const options of [
      { token: "" },
      { token: 7 },
      { token: "t", secret: "s" },
      { token: tokens("t"), identity: "admin" },
      { token: tokens("t"), servers: "node.invalid:11001" },
    ]) {
      assert.throws(() => createClient({ tls: false, ...options }), { code: "invalid_config" });
    }
  });
});
