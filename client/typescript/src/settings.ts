/** Checks the options that Node.js and browsers share. */

import { failure, type HostdError } from "./errors.js";
import { Login } from "./login.js";
import type { ClientOptions } from "./types.js";

export const DEFAULT_SERVER = "127.0.0.1:11001";
const DEFAULT_PORT = 11001;
const DEFAULT_TIMEOUT_MS = 10_000;

/** A WebSocket, as the platform provides it. */
export interface Socket {
  /** It never reports {@link SocketEvents.progressed}, so the node must send large messages in parts. */
  hidesProgress?: boolean;
  send(text: string): void;
  close(): void;
}

export interface SocketEvents {
  opened(): void;
  /** Bytes have arrived, perhaps only a part of a message. Browsers do not tell that. */
  progressed(): void;
  received(text: string): void;
  /** The code is `unreachable` if another attempt may succeed. */
  closed(error: HostdError): void;
}

export type Dial = (url: URL, events: SocketEvents) => Socket;

/** The signal is apart, because Node.js forgets that of a `Request` which has become garbage. */
export type Fetch = (request: Request, signal: AbortSignal) => Promise<Response>;

export interface Settings {
  servers: URL[];
  dial: Dial;
  fetch: Fetch;
  login: Login;
  /** Whether the client may connect to a member that it has learnt. */
  mayDial(url: URL): boolean;
  /** Whether the client learns members from the node that it has reached at `url`, and whose own address is `address`. */
  discovers(url: URL, address: string): boolean;
  timeoutMs: number;
}

export function settingsOf(
  options: ClientOptions & { servers: string | readonly string[] },
  dial: Dial,
  fetch: Fetch,
): Settings {
  const { secret, password, token } = options;
  const [credential, second] = [secret, password, token].filter((given) => given !== undefined);
  if (second !== undefined) throw invalidConfig("give only one of secret, password and token");
  const isText = typeof credential === "string" && credential !== "";
  if (credential !== undefined && !isText && typeof token !== "function") {
    throw invalidConfig("the secret, password or token must be a string that is not empty");
  }
  const isSafe = (url: URL) =>
    credential === undefined || url.protocol === "wss:" || isLoopback(url) || options.allowCleartext === true;

  const words = [options.servers].flat().flatMap((text) => String(text).split(/[\s,]+/));
  const servers = words.filter((word) => word !== "").map((word) => parseServer(word, options.tls === true));
  if (servers.length === 0) throw invalidConfig(`no server is given; write host:port, such as ${DEFAULT_SERVER}`);
  const unsafe = servers.find((url) => !isSafe(url));
  if (unsafe) {
    throw invalidConfig(
      `the credential would go to ${unsafe.host} unencrypted; use TLS (pki, ca or tls), or set allowCleartext`,
    );
  }
  const hasUrl = words.some((word) => word.includes("://"));
  return {
    servers,
    dial,
    fetch,
    login: new Login(options),
    mayDial: isSafe,
    discovers: (url, address) => options.discover ?? !(hasUrl && isProxy(url, address)),
    timeoutMs: checkTimeout(options.timeoutMs ?? DEFAULT_TIMEOUT_MS, "invalid_config"),
  };
}

/** On this side of a proxy, the addresses of members may mean other machines. A node can have many names, but one port. */
function isProxy(url: URL, address: string): boolean {
  const own = urlOfAddress(address, url.protocol === "wss:");
  return url.port !== own?.port || url.pathname !== own.pathname;
}

function parseServer(text: string, tls: boolean): URL {
  const url = text.includes("://") ? urlOfBase(text) : urlOfAddress(text, tls);
  // The text is not repeated if it may contain a password.
  const shown = text.includes("@") ? "a server" : JSON.stringify(text);
  const advice = `write host:port, such as ${DEFAULT_SERVER}, or a URL, such as https://example.com/shop`;
  if (!url) throw invalidConfig(`${shown} is not an address; ${advice}`);
  if (tls && url.protocol !== "wss:") throw invalidConfig(`${shown} has no TLS; write https://, or set tls to false`);
  return url;
}

/** The WebSocket of a node at `HOST:PORT`, in the syntax of `hostctl --server`. */
export function urlOfAddress(address: string, tls: boolean): URL | undefined {
  if (!/^[\p{L}\p{N}_.:[\]-]+$/u.test(address) || (address.endsWith(":") && !address.endsWith("::"))) return undefined;
  const at = (host: string, port: string | number) => parseUrl(`${tls ? "wss" : "ws"}://${host}:${port}/v1/socket`);
  const [, host, port] = /^(.+):(\d+)$/.exec(address) ?? [];
  // Without brackets, the end of an IPv6 address looks like a port. It is one if the rest is an address.
  const withPort = host && port ? (at(host, port) ?? at(`[${host}]`, port)) : undefined;
  return withPort ?? at(address, DEFAULT_PORT) ?? at(`[${address}]`, DEFAULT_PORT);
}

/** The WebSocket below a URL, which may have the path at which a proxy serves hostd. */
function urlOfBase(text: string): URL | undefined {
  const url = parseUrl(text.replace(/^http/i, "ws"));
  if (!url || !/^wss?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) return undefined;
  url.pathname = `${url.pathname.replace(/\/(v1\/socket)?$/, "")}/v1/socket`;
  return url;
}

function parseUrl(text: string): URL | undefined {
  try {
    return new URL(text);
  } catch {
    return undefined;
  }
}

export function isLoopback(url: URL): boolean {
  return /^(localhost|\[::1\]|127(\.\d+){3})$/.test(url.hostname);
}

export function checkTimeout(ms: number, code = "invalid_argument"): number {
  if (typeof ms === "number" && ms > 0) return ms;
  throw failure(code, "timeoutMs must be a number of milliseconds above 0");
}

export function invalidConfig(message: string): HostdError {
  return failure("invalid_config", message);
}
