// Runs adapter.mjs in Chromium, with the same protocol on stdin and stdout: `node browser.mjs --port N`.
//
// The page is at http://127.0.0.1:N, so the nodes need `--cors` for that origin. It loads the built package as plain ES
// modules. HOSTCTL_SERVER and HOSTCTL_SECRET are passed on to it. CHROMIUM names the program if it is not `chromium`.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { URL } from "node:url";
import { parseArgs } from "node:util";

import { WebSocketServer } from "ws";

const START_MS = 60_000;

const PAGE = `<!doctype html>
<script type="importmap">{"imports": {"@hostd/client": "/dist/browser.js"}}</script>
<script type="module">
  const control = new WebSocket("ws://" + location.host);
  const fail = (error) => control.close(4000, String(error).slice(0, 100));
  control.onmessage = async ({ data }) => {
    try {
      const [{ createClient }, { serve }] = await Promise.all([import("@hostd/client"), import("/adapter.mjs")]);
      const client = createClient(JSON.parse(data));
      const take = serve(client, (line) => control.send(line));
      control.onmessage = ({ data }) => (data ? take(data) : client.close().then(() => control.close(1000))).catch(fail);
      control.send("ready");
    } catch (error) {
      fail(error);
    }
  };
</script>`;

async function respond({ url }, response) {
  if (url === "/") return response.writeHead(200, { "content-type": "text/html" }).end(PAGE);
  const built = /^\/dist\/(\w+\.js)$/.exec(url)?.[1];
  if (!built && url !== "/adapter.mjs") return response.writeHead(404).end();
  const file = built ? new URL(built, import.meta.resolve("@hostd/client")) : new URL("adapter.mjs", import.meta.url);
  const script = await readFile(file).catch(() => undefined);
  response.writeHead(script ? 200 : 404, { "content-type": "text/javascript" }).end(script);
}

function startChromium(origin, profile) {
  const flags = [
    ...["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server", "--disable-sync"],
    ...["--disable-background-networking", "--disable-component-update", "--disable-background-timer-throttling"],
    ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
    // Chromium exits when this pipe closes, so it does not outlive this process.
    "--remote-debugging-pipe",
    `--user-data-dir=${profile}`,
  ];
  return spawn(process.env.CHROMIUM ?? "chromium", [...flags, origin], {
    stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"],
  });
}

/** Passes lines between this process and the page, until the page has closed its client. */
async function relay(page) {
  const ended = once(page, "close").then(([code, reason]) => {
    if (code !== 1000) throw new Error(`the page has failed: ${code} ${reason}`);
  });
  page.send(JSON.stringify({ servers: process.env.HOSTCTL_SERVER, secret: process.env.HOSTCTL_SECRET || undefined }));
  await Promise.race([once(page, "message"), ended]);
  page.on("message", (line) => process.stdout.write(`${line}\n`));
  createInterface({ input: process.stdin })
    .on("line", (line) => line.trim() && page.send(line))
    .on("close", () => page.send(""));
  await ended;
}

const { values } = parseArgs({ options: { port: { type: "string", default: "0" } } });
const server = createServer(respond).listen(Number(values.port), "127.0.0.1");
await once(server, "listening");
const origin = `http://127.0.0.1:${server.address().port}`;
const sockets = new WebSocketServer({ server, verifyClient: (client) => client.origin === origin });

const profile = await mkdtemp(join(tmpdir(), "hostd-chromium-"));
const chromium = startChromium(origin, profile);
const exited = once(chromium, "exit");
try {
  const [page] = await Promise.race([
    once(sockets, "connection"),
    exited.then(() => Promise.reject(new Error("Chromium has exited"))),
    setTimeout(START_MS, null, { ref: false }).then(() =>
      Promise.reject(new Error("Chromium has not loaded the page")),
    ),
  ]);
  await relay(page);
} finally {
  chromium.kill();
  await exited.catch(() => {});
  await rm(profile, { recursive: true, force: true, maxRetries: 5 });
}
process.exit(0);
