// Starts all parts on this machine: three nodes, the page, and the mocks.

import { readFileSync } from "node:fs";
import { build } from "esbuild";
import { type Cluster, createCluster } from "./cluster.js";
import { startLogin } from "./mocks/login.js";
import { serveFiles } from "./mocks/serve.js";
import { type Service, startService } from "./mocks/service.js";

export interface Options {
  /** Where browsers find the page behind a proxy, such as `https://example.com/shop/`. They find the nodes at `api` below it. */
  publicUrl?: string;
  /** The flags that say how the node with this number is reached. By default it listens on a free port, and allows the page's origin. */
  network?(id: number): string[];
}

export interface App extends Cluster {
  /** Of the server that has the page's files. */
  url: string;
  payments: Service;
  crm: Service;
}

/** Starts the box office. It ends with this process, and leaves nothing behind. */
export async function start(say: (step: string) => void, { publicUrl, network }: Options = {}): Promise<App> {
  const cluster = createCluster("box-office");
  const { nodes, hostctl } = cluster;

  const [issuer, payments, crm] = await Promise.all([startLogin("box-office"), startService(), startService()]);
  const prefix = publicUrl ? new URL(publicUrl).pathname : "/";
  const files = new Map([[prefix, { type: "text/html", text: readFileSync("web/index.html", "utf8") }]]);
  const url = await serveFiles(files);

  say("Starting three nodes");
  const flags = ["--jwt-issuer", issuer, "--jwt-audience", "box-office", "--jwt-claim", "email"];
  await cluster.startNodes((id) => [...flags, ...(network?.(id) ?? ["--listen", "127.0.0.1:0", "--cors", url])]);

  say("Deploying app.toml, and making the typed client");
  Object.assign(process.env, { PAYMENTS_URL: payments.url, CRM_URL: crm.url });
  await hostctl("deploy", "--yes");
  await hostctl("plugin", "client", "shop", "--lang", "typescript", "--out", "web");

  const define = { SETTINGS: JSON.stringify({ issuer, servers: publicUrl ? [`${publicUrl}api`] : [...nodes.keys()] }) };
  const bundle = await build({ entryPoints: ["web/main.ts"], bundle: true, format: "esm", define, write: false });
  files.set(`${prefix}main.js`, { type: "text/javascript", text: bundle.outputFiles[0]!.text });
  return { ...cluster, url, payments, crm };
}
