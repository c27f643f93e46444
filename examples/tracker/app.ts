// Starts all parts on this machine: three nodes, the page, and the box office's mock of a login provider.

import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { sign } from "@octokit/webhooks-methods";
import { build } from "esbuild";
import { type Cluster, createCluster } from "../box-office/cluster.js";
import { startLogin } from "../box-office/mocks/login.js";
import { serveFiles } from "../box-office/mocks/serve.js";

export interface App extends Cluster {
  url: string;
  /** Sends the webhook that GitHub sends for a commit. */
  push(commit: { id: string; message: string }, secret?: string): Promise<Response>;
}

export async function start(): Promise<App> {
  const cluster = createCluster("tracker");

  const files = new Map([["/", { type: "text/html", text: readFileSync("web/index.html", "utf8") }]]);
  const [url, issuer] = await Promise.all([serveFiles(files), startLogin("tracker")]);

  const secrets = join(cluster.directory, "webhook-secrets");
  const githubSecret = randomBytes(32).toString("hex");
  mkdirSync(secrets, { mode: 0o700 });
  writeFileSync(join(secrets, "github"), githubSecret);

  console.log("Starting three nodes");
  const flags = ["--listen", "127.0.0.1:0", "--cors", url, "--webhook-secrets", secrets];
  await cluster.startNodes(() => [...flags, "--jwt-issuer", issuer, "--jwt-audience", "tracker"]);

  console.log("Deploying app.toml, and making the typed client");
  await cluster.hostctl("deploy", "--yes");
  await cluster.hostctl("plugin", "client", "tracker", "--lang", "typescript", "--out", "web");

  const define = { SETTINGS: JSON.stringify({ issuer, servers: [...cluster.nodes.keys()] }) };
  const bundle = await build({ entryPoints: ["web/main.tsx"], bundle: true, format: "esm", define, write: false });
  files.set("/main.js", { type: "text/javascript", text: bundle.outputFiles[0]!.text });

  const push: App["push"] = async (commit, secret = githubSecret) => {
    const [address] = [...cluster.nodes].find(([, node]) => node.exitCode === null && node.signalCode === null) ?? [];
    const body = JSON.stringify({ ref: "refs/heads/main", commits: [commit] });
    const headers = { "content-type": "application/json", "x-hub-signature-256": await sign(secret, body) };
    return fetch(`http://${address}/app/tracker/hooks/github`, { method: "POST", headers, body });
  };
  return { ...cluster, url, push };
}
