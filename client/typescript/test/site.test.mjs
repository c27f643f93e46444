// What a page of a site learns, and what its visitors read.

import assert from "node:assert/strict";
import { test } from "node:test";

import { createClient } from "@hostd/client";

import { text } from "../dist/typed.js";
import { start } from "./fake.mjs";

test("a page is outdated while the site has another deploy, also with a new client", async (t) => {
  const { client, node } = await start(t);
  let deploy = "first";
  node.answers.hello = node.answers.members = () => ({ result: { ...node.view(), deploy } });
  const seen = [];
  client.onOutdated((isOutdated) => seen.push(isOutdated));
  // An older node names no deploy.
  for (const [next, expected] of [["first", false], [undefined, false], ["second", true], ["first", false]]) {
    deploy = next;
    await client.members();
    assert.equal(client.isOutdated(), expected);
  }
  assert.deepEqual(seen, [true, false]);

  deploy = "third";
  const afterLogin = createClient({ servers: node.address, tls: false });
  t.after(() => afterLogin.close());
  await afterLogin.members();
  assert.equal(afterLogin.isOutdated(), true);
});

test("a page gets plain words, and the advice as their cause", async (t) => {
  assert.throws(() => text.decode(1), /hostctl/);
  globalThis.location = new URL("https://blog.test");
  t.after(() => delete globalThis.location);
  assert.throws(() => text.decode(1), { message: "this page is out of date; reload the page", cause: /hostctl/ });

  const { client, node } = await start(t);
  node.isSilent = true;
  const message = "the server does not answer; try again later";
  await assert.rejects(client.call("get", [], { timeoutMs: 50 }), { code: "timeout", message });
});
