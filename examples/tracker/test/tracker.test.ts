// Two users work in two browser windows, on three nodes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createClient } from "@hostd/client";
import { chromium, type Locator, type Page } from "playwright-core";
import { TIMEOUT_MS, until } from "../../box-office/test/until.js";
import { start } from "../app.js";

const app = await start();
await app.hostctl("plugin", "test", "plugin");

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? String(execFileSync("which", ["chromium"])).trim() });
const errors: Error[] = [];

async function logIn(name: string, width: number): Promise<Page> {
  const page = await browser.newPage({ viewport: { width, height: 600 } });
  page.on("pageerror", (error) => errors.push(error)).setDefaultTimeout(TIMEOUT_MS);
  await page.goto(app.url);
  await enter(page, "Any name", name);
  await page.getByText("Create a team").waitFor();
  return page;
}

async function enter(page: Page, label: string, text: string): Promise<void> {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
}

const click = (within: Page | Locator, name: string): Promise<void> => within.getByRole("button", { name, exact: true }).click();
const row = (page: Page, title: string): Locator => page.getByRole("listitem").filter({ hasText: title });
const lists = (page: Page, titles: string[]): Promise<void> =>
  until(`the list is ${titles}`, async () => `${await page.locator("h3").allTextContents()}` === `${titles}`);

console.log("Teams");
const [owner, guest] = await Promise.all([logIn("owner", 960), logIn("guest", 380)]);
await enter(owner, "New team", "Box office");
await owner.getByText("No issues.").waitFor();
await enter(guest, "New team", "Box office");
await guest.getByText("This name is taken").waitFor();
await enter(owner, "New member", "guest");

console.log("Live pages and search");
const titles: string[] = [];
async function create(title: string): Promise<void> {
  await enter(owner, "New issue", title);
  await row(owner, title).waitFor();
  titles.unshift(title);
}
for (const letter of "ABCDEFGHIJ") await create(`Check the prices of row ${letter}`);
await create("Receipts show <b> as text");
await guest.reload();
await lists(guest, titles.slice(0, 10));
await click(guest, "Load more");
await create("Held seats are hard to see");
await lists(guest, titles);
await enter(guest, "Search", "SEATS ha");
await lists(guest, ["Held seats are hard to see"]);

console.log("Attachments");
const picture = "../box-office/screenshot.png";
await row(owner, "Held seats").getByLabel("Attach").setInputFiles(picture);
await guest.waitForFunction("document.images[0]?.naturalWidth > 0");
assert.ok(await guest.evaluate("document.documentElement.scrollWidth <= innerWidth"));
const id = (await guest.getByRole("img").getAttribute("src"))?.split("/").at(-1);
const admin = createClient({ servers: [...app.nodes.keys()], pki: join(app.directory, "pki"), timeoutMs: TIMEOUT_MS });
assert.deepEqual(Buffer.from(await (await admin.fetch("tracker", `/files/${id}`)).arrayBuffer()), readFileSync(picture));
const refused = await admin.fetch("tracker", "/issues/1/files?name=note", { method: "POST", body: "text" });
assert.equal((await refused.json()).plugin_code, "not_member");

console.log("The digest");
assert.match(await app.hostctl("timer", "list", "--pending"), /digest/);
await app.hostctl("call", "tracker.digest", new Date(Date.now() + 24 * 3600_000).toISOString());
await owner.getByText("12 still open.").waitFor();
if (process.env.SCREENSHOT) await owner.screenshot({ path: process.env.SCREENSHOT });

console.log("The webhook");
const commit = { id: "c0ffee123456", message: "Darker seats. Fixes #12" };
assert.equal((await app.push(commit, "another secret")).status, 401);
assert.equal((await app.push(commit)).status, 200);
await guest.getByText("No issues.").waitFor();
await click(guest, "Closed");

console.log("The same delivery again, after the pages' node is killed");
const [node] = app.nodes.values();
await Promise.all([once(node!, "exit"), node!.kill("SIGKILL")]);
await click(row(guest, "closed by commit c0ffee1"), "Reopen");
await guest.getByText("No issues.").waitFor();
assert.equal((await app.push(commit)).status, 200);
await create("Sell the last seat");
await lists(owner, titles);
await owner.waitForFunction("document.images[0]?.naturalWidth > 0");

assert.deepEqual(errors, []);
await browser.close();
process.exit();
