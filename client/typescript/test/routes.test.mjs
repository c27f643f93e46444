// @ts-check
import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";

import { createClient } from "@hostd/client";

import { start, TEST_TIMEOUT_MS } from "./fake.mjs";

describe("routes", { concurrency: true, timeout: TEST_TIMEOUT_MS }, () => {
  test("a URL keeps the proxy's prefix, and stays inside the plugin", () => {
    const client = createClient({ servers: "https://127.0.0.1/api", token: "token" });
    for (const path of ["/files/a b?size=2", "files/a%20b?size=2"]) {
      assert.equal(client.url("shop", path), "https://127.0.0.1/api/app/shop/files/a%20b?size=2");
    }
    for (const path of ["/../../v1/policy", "/%2e%2E/other", "..\\other"]) {
      assert.throws(() => client.url("shop", path), { code: "invalid_argument" });
    }
    assert.throws(() => client.url("..", "/v1/policy"), { code: "invalid_argument" });
  });

  test("a request has the client's login, and any status is returned", async (t) => {
    for (const [login, header] of [
      [{}, "none"],
      [{ secret: "s" }, "Bearer s"],
      [{ token: async () => "t" }, "Bearer t"],
      [{ password: "ä" }, "Basic OsOk"],
    ]) {
      const { client, node } = await start(t, 1, login);
      node.http.on("request", async (request, response) => {
        const { method, url, headers } = request;
        response.writeHead(409).end(`${method} ${url} ${headers.authorization ?? "none"} ${await text(request)}`);
      });
      const response = await client.fetch("shop", "/files", { method: "PUT", body: "bytes" });
      assert.deepEqual([response.status, await response.text()], [409, `PUT /app/shop/files ${header} bytes`]);
    }
  });

  test("a write without a response has an unknown outcome", async (t) => {
    const { client, node } = await start(t);
    node.http.on("request", (request) => request.socket.destroy());
    await assert.rejects(client.fetch("shop", "/"), { code: "unreachable", outcomeUnknown: false });
    await assert.rejects(client.fetch("shop", "/", { method: "POST" }), { outcomeUnknown: true });
  });

  test("a signal and closing the client end a request", async (t) => {
    const { client, node } = await start(t);
    const abort = new AbortController();
    for (const { code, signal, end } of [
      { code: "cancelled", signal: abort.signal, end: () => abort.abort() },
      { code: "closed", end: () => client.close() },
    ]) {
      const failed = assert.rejects(client.fetch("shop", "/", { signal }), { code });
      const [, response] = await once(node.http, "request");
      await Promise.all([once(response, "close"), end(), failed]);
    }
  });
});
