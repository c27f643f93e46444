/** The entry point for Node.js. */

import { Client, connected } from "./client.js";
import { withEnvironment } from "./node/environment.js";
import { fetcher } from "./node/fetch.js";
import { dialer } from "./node/socket.js";
import { tlsOf } from "./node/tls.js";
import { settingsOf } from "./settings.js";
import type { ClientOptions } from "./types.js";

export * from "./api.js";

/** Makes a client and waits until a node has accepted it. */
export async function connect(options: ClientOptions = {}): Promise<Client> {
  return connected(createClient(options));
}

/** Makes a client that connects at its first request. */
export function createClient(options: ClientOptions = {}): Client {
  const complete = withEnvironment(options, process.env);
  const tls = tlsOf(complete);
  return new Client(settingsOf(complete, dialer(tls), fetcher(tls)));
}
