// Runs nginx and HAProxy with the configurations of the manual. Only addresses, files, the user and the number of workers differ.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { request } from "node:https";
import { userInfo } from "node:os";
import { join } from "node:path";
import { format, freeAddress } from "./network.js";
import { TIMEOUT_MS, until } from "./until.js";

export const PROXIES = ["nginx", "haproxy"] as const;
const NAME = "example.com";
export const PUBLIC_URL = `https://${NAME}/shop/`;

/** Where the requests of {@link Proxy.send} come from. The nodes see the proxy at 127.0.0.1. */
export const CLIENT = "127.0.0.77";

export interface Proxy {
  /** With these, Chromium finds the public name at the proxy, trusts its certificate, and resolves no other name. */
  browserFlags: string[];
  /** Requests a route of the nodes: GET, or POST if there is a body. */
  send(route: string, headers?: OutgoingHttpHeaders, body?: string): Promise<IncomingMessage>;
}

/** The manual's first block in this language, with replacements. */
function fromManual(language: string, replacements: Record<string, string>): string {
  const blocks = readFileSync("../../docs/reference/proxy.md", "utf8").split("```");
  let block = blocks.find((one) => one.startsWith(`${language}\n`))?.slice(language.length) ?? "";
  for (const [old, replacement] of Object.entries(replacements)) {
    assert.ok(block.includes(old), `docs/reference/proxy.md has no "${old}" in a block of ${language}`);
    block = block.replaceAll(old, replacement);
  }
  assert.doesNotMatch(block, /\b10\.0\.0\./, "a test must stay on loopback");
  return block;
}

/** What the manual adds to the command of each node. */
export const NODE_FLAGS = fromManual("sh", { "hostd …": "", "10.0.0.10": "127.0.0.1" }).trim().split(/\s+/);

/** Each writes its configuration into the directory, and returns its arguments. */
const CONFIGURE = {
  nginx(directory: string, listen: string, common: Record<string, string>): string[] {
    const paths = ["client_body", "proxy", "fastcgi", "scgi", "uwsgi"].map((kind) => `${kind}_temp_path ${kind};`);
    const configuration = fromManual("nginx", {
      ...common,
      "listen 443": `listen ${listen}`,
      "user www-data;": userInfo().uid === 0 ? "user root;" : "",
      "worker_processes auto;": "worker_processes 2;",
      "/run/": "",
      "/var/log/nginx/error.log": "stderr",
      "http {": `http { access_log off; ${paths.join(" ")}`,
    });
    writeFileSync(join(directory, "nginx.conf"), configuration);
    return ["-p", directory, "-c", "nginx.conf", "-e", "stderr", "-g", "daemon off;"];
  },
  haproxy(directory: string, listen: string, common: Record<string, string>): string[] {
    const own = { "bind :443": `bind ${listen}`, "user haproxy": "", "group haproxy": "", "/dev/log local0": "stderr local0 err" };
    writeFileSync(join(directory, "haproxy.cfg"), fromManual("haproxy", { ...common, ...own }));
    return ["-f", join(directory, "haproxy.cfg"), "-db", "-n", "200"];
  },
};

/** Writes a self-signed certificate for the public name, and its key. Returns the certificate. */
function makeCertificate(directory: string): Buffer {
  const words = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${NAME} -addext subjectAltName=DNS:${NAME}`;
  execFileSync("openssl", [...words.split(" "), "-out", `${NAME}.pem`, "-keyout", `${NAME}.pem.key`], { cwd: directory, stdio: "pipe" });
  return readFileSync(join(directory, `${NAME}.pem`));
}

/** Starts a proxy before three nodes and a web server, with its files below `parent`. It ends with this process. */
export async function startProxy(program: (typeof PROXIES)[number], parent: string, nodes: string[], web: string): Promise<Proxy> {
  const directory = mkdtempSync(join(parent, program));
  const ca = makeCertificate(directory);
  const address = await freeAddress();
  const flags = CONFIGURE[program](directory, format(address), {
    ...Object.fromEntries(nodes.map((node, index) => [`10.0.0.${index + 1}:11001`, node])),
    "10.0.0.20:8080": new URL(web).host,
    "/etc/ssl/private": directory,
  });
  const child = spawn(program, flags, { stdio: ["ignore", "inherit", "inherit"], env: { PATH: `${process.env.PATH}:/usr/sbin` } });
  process.prependListener("exit", () => child.kill());

  const send: Proxy["send"] = async (route, headers, body) => {
    const connection = { ...address, localAddress: CLIENT, servername: NAME, ca, agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const head = { method: body === undefined ? "GET" : "POST", path: `/shop/api${route}`, headers: { host: NAME, ...headers } };
    const [response] = await once(request({ ...connection, ...head }).end(body), "response");
    return response;
  };
  await until(`${program} serves`, async () => {
    assert.equal(child.exitCode, null, `${program} has ended`);
    return (await send("/readyz").catch(() => undefined))?.resume().statusCode === 200;
  });

  const key = new X509Certificate(ca).publicKey.export({ type: "spki", format: "der" });
  const browserFlags = [
    "--no-proxy-server",
    `--host-resolver-rules=MAP ${NAME} ${format(address)}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
    `--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`,
  ];
  return { browserFlags, send };
}
