/** HTTP requests with the client's CA and certificate, for which Node's own `fetch` has no option. */

import type { IncomingMessage } from "node:http";
import { Agent, request as send } from "node:https";
import { Readable } from "node:stream";
import type { ConnectionOptions } from "node:tls";

import type { Fetch } from "../settings.js";

const STATUSES_WITHOUT_BODY = [204, 205, 304];

export function fetcher(tls: ConnectionOptions): Fetch {
  if (!tls.secureContext) return (request, signal) => fetch(request, { signal });
  // The global agent would give one client the connection, and so the identity, of another.
  const agent = new Agent(tls);
  return async (request, signal) => {
    const { url, method } = request;
    const sent: Record<string, string> = {};
    request.headers.forEach((value, name) => (sent[name] = value));
    const body = Buffer.from(await request.arrayBuffer());
    if (request.body) sent["content-length"] = String(body.length);
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      send(url, { agent, method, signal, headers: sent }, resolve).on("error", reject).end(body);
    });
    const { statusCode: status = 0, statusMessage: statusText, headersDistinct } = answer;
    const headers = new Headers();
    for (const [name, values = []] of Object.entries(headersDistinct)) {
      for (const value of values) headers.append(name, value);
    }
    const stream = Readable.toWeb(answer) as ReadableStream<Uint8Array>;
    return new Response(STATUSES_WITHOUT_BODY.includes(status) ? null : stream, { status, statusText, headers });
  };
}
