/** The entry point for browsers, and for other runtimes with a global `WebSocket`. */

import { Client, connected } from "./client.js";
import { unreachable } from "./connection.js";
import { DEFAULT_SERVER, type Dial, invalidConfig, settingsOf } from "./settings.js";
import type { ClientOptions } from "./types.js";

export * from "./api.js";

/** Makes a client and waits until a node has accepted it. */
export async function connect(options: ClientOptions = {}): Promise<Client> {
  return connected(createClient(options));
}

/** Makes a client that connects at its first request. */
export function createClient(options: ClientOptions = {}): Client {
  const file = (["pki", "identity", "ca", "cert", "key"] as const).find((name) => options[name] !== undefined);
  if (file) throw invalidConfig(`the option ${file} needs Node.js; in a browser, log in with a token or a secret`);
  const origin = globalThis.location?.origin ?? "";
  const servers = options.servers ?? (origin.startsWith("http") ? origin : DEFAULT_SERVER);
  // A URL has its own scheme.
  const tls = options.tls ?? (origin.startsWith("https:") && !String(servers).includes("://"));
  return new Client(settingsOf({ ...options, servers, tls }, dial, (request, signal) => fetch(request, { signal })));
}

const dial: Dial = (url, events) => {
  const socket = new WebSocket(url);
  // A browser does not tell a page why a handshake has failed.
  let why = `no connection; the node must be up, and allow this page with --cors ${globalThis.location?.origin}`;
  socket.onopen = () => {
    why = "the connection was closed";
    events.opened();
  };
  socket.onmessage = ({ data }) => events.received(String(data));
  socket.onclose = ({ reason }) => events.closed(unreachable(url, reason || why));
  return {
    hidesProgress: true,
    send: (text) => socket.send(text),
    close() {
      socket.onopen = socket.onmessage = socket.onclose = null;
      socket.close(1000);
    },
  };
};
