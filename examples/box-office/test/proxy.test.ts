// The box office behind each proxy of docs/reference/proxy.md: with TLS, at a public name, under a prefix, and while the page's node is cut off.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { Page } from "playwright-core";
import { start } from "../app.js";
import { errors, logIn, openBrowser, tokenOf } from "./browser.js";
import { format, freeAddress, startNetwork } from "./network.js";
import { CLIENT, NODE_FLAGS, PROXIES, type Proxy, PUBLIC_URL, startProxy } from "./proxies.js";
import { until } from "./until.js";

const say = (step: string) => console.log(`${process.uptime().toFixed(1)} s: ${step}`);
const network = await startNetwork();
const app = await start(say, { publicUrl: PUBLIC_URL, network: (id) => [...network.flags(id), ...NODE_FLAGS] });
const nodes = [...app.nodes.keys()];
const ask = async (...words: string[]) => JSON.parse(await app.hostctl("-o", "json", ...words));
const bearer = (secret: string) => ({ authorization: `Bearer ${secret}`, "content-type": "application/json" });
const isReady = async (node: string) => (await fetch(`http://${node}/readyz`, { method: "HEAD" }).catch(() => undefined))?.ok === true;

async function expect(answer: Promise<IncomingMessage>, status: number, body = /^/): Promise<void> {
  const response = await answer;
  const received = await text(response);
  assert.equal(response.statusCode, status, received);
  assert.match(received, body);
}

/** A node on loopback without access rules. Only the manual's flags keep its clients from being admins. */
async function startNodeWithoutRules(): Promise<string> {
  const address = format(await freeAddress());
  const flags = ["--data", join(app.directory, "no-rules"), "--listen", address, "--log-level", "error", ...NODE_FLAGS];
  const node = spawn("hostd", flags, { stdio: ["ignore", "ignore", "inherit"] });
  process.prependListener("exit", () => node.kill("SIGKILL"));
  await until("the node without rules is ready", () => isReady(address));
  return address;
}

async function outsiderIsNoAdmin(proxy: Proxy): Promise<void> {
  for (const headers of [{}, { host: "localhost" }, { host: "localhost", "x-forwarded-for": "127.0.0.1" }]) {
    assert.match(await text(await proxy.send("/v1/log", headers)), /"code":"(unauthenticated|permission_denied)"/);
  }
}

async function auditLogHasClientAddress(proxy: Proxy, admin: string): Promise<void> {
  const { secret } = await ask("user", "add", admin);
  await app.hostctl("policy", "allow", admin, "admin");
  const headers = { ...bearer(secret), "x-forwarded-for": "203.0.113.7", forwarded: "for=203.0.113.7" };
  await until("the proxy's node knows the admin", async () => (await proxy.send("/v1/log", headers)).resume().statusCode === 200);
  const lines = () => [1, 2, 3].flatMap((id) => readLines(join(app.directory, `node-${id}/audit.log`)));
  const records = () => lines().map((line) => JSON.parse(line)).filter((record) => record.identity === admin);
  await until("the request is in the audit log", async () => records().length > 0);
  for (const { from } of records()) assert.equal(from.split(":")[0], CLIENT);
}

/** The complete lines of a file that may not exist yet. */
function readLines(file: string): string[] {
  return readFileSync(file, { encoding: "utf8", flag: "a+" }).split("\n").slice(0, -1);
}

/** Both are beyond the proxies' defaults. The errors are the node's own. */
async function largeRequestsArrive(proxy: Proxy, token: string): Promise<void> {
  await expect(proxy.send("/v1/log", { ...bearer("x".repeat(12 << 10)), cookie: `a=${"x".repeat(8 << 10)}` }), 401, /unauthenticated/);
  await expect(proxy.send("/v1/call/shop/hold", bearer(token), `[${" ".repeat(2 << 20)}"nobody", 1]`), 403, /permission_denied/);
}

async function eventsArrive(proxy: Proxy, token: string): Promise<void> {
  const stream = await proxy.send("/v1/live/shop/seats?read=stale", bearer(token));
  let received = "";
  for await (const chunk of stream) if ((received += chunk).includes("event: reply")) break;
  assert.match(received, /event: reply/);
}

/** Returns a function that tells the number of the node that has last sent the page a reply of a live query. */
function followNode(page: Page): () => number {
  let current = 0;
  page.on("websocket", (socket) => {
    let node = 0;
    socket.on("framereceived", ({ payload }) => {
      node ||= Number(/"node":(\d+)/.exec(String(payload))?.[1] ?? 0);
      if (payload.includes('"event":"reply"')) current = node;
    });
  });
  return () => current;
}

async function sellWhileCutOff(page: Page, nodeOfPage: () => number, seat: number): Promise<void> {
  const cutOff = nodeOfPage();
  assert.ok(cutOff > 0, "the answer to hello names the node");
  const charges = app.payments.accepted.size;
  network.cutOff = cutOff;
  await page.click(`#seat-${seat}`);
  await page.click(`#pay-${seat}`);
  await page.waitForSelector(`#seat-${seat}.own:is(.paying, .paid)`);
  await until("the card is charged", async () => app.payments.accepted.size === charges + 1);
  assert.equal(await page.locator("#error").textContent(), "");
  assert.notEqual(nodeOfPage(), cutOff);
  await until("the node knows that it is cut off", async () => !(await isReady(nodes[cutOff - 1]!)));
}

/** By POST, which no proxy repeats at another node. */
async function callsAvoidCutOffNode(proxy: Proxy, token: string): Promise<void> {
  await until("two calls for each node succeed in a row", async () => {
    for (let count = 0; count < 2 * nodes.length; count++) {
      if ((await proxy.send("/v1/call/shop/seats", bearer(token), "[]")).resume().statusCode !== 200) return false;
    }
    return true;
  });
}

const withoutRules = await startNodeWithoutRules();
for (const [index, program] of PROXIES.entries()) {
  say(`Starting ${program}`);
  await outsiderIsNoAdmin(await startProxy(program, app.directory, nodes.map(() => withoutRules), app.url));
  for (const node of nodes) await until(`${node} is ready`, () => isReady(node));
  await until("all nodes vote", async () => (await ask("status")).every(({ role }: { role: string }) => role !== "learner"));
  const proxy = await startProxy(program, app.directory, nodes, app.url);
  const page = await openBrowser(860, proxy.browserFlags);
  const nodeOfPage = followNode(page);
  await logIn(page, PUBLIC_URL, program);
  assert.equal(page.url(), PUBLIC_URL);
  const token = await tokenOf(page);

  say("Sending requests");
  await outsiderIsNoAdmin(proxy);
  await expect(proxy.send("/v1/log", bearer(token)), 403);
  await auditLogHasClientAddress(proxy, `${program}-admin`);
  await largeRequestsArrive(proxy, token);
  await eventsArrive(proxy, token);

  // Behind nginx the page loses the leader, so that for a moment no node is ready.
  if (program === "nginx") await app.hostctl("member", "transfer", `${nodeOfPage()}`);
  say(`Selling while node ${nodeOfPage()} is cut off`);
  await sellWhileCutOff(page, nodeOfPage, index + 1);
  say("Calling over HTTP");
  await callsAvoidCutOffNode(proxy, token);
  network.cutOff = undefined;
  await page.context().browser()?.close();
}
assert.deepEqual(errors, []);
say("Done");
process.exit();
