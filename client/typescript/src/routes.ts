/** Requests to the HTTP routes of plugins. It must not know whether it runs in Node.js or in a browser. */

import type { Cluster } from "./cluster.js";
import { failure } from "./errors.js";
import { conclude, route } from "./retry.js";
import type { Settings } from "./settings.js";
import type { Task } from "./task.js";

/** The URL of a route, at the node or proxy that has this WebSocket. */
export function routeUrl(socket: URL, plugin: string, path: string): string {
  const root = socket.href.replace(/^ws/, "http").replace(/v1\/socket$/, "");
  const base = `${root}app/${encodeURIComponent(plugin)}/`;
  const { href } = new URL(base + path.replace(/^\//, ""));
  // With `..`, a user's text in the path could direct the login to any operation of the node.
  if (!href.startsWith(base)) throw failure("invalid_argument", `the path leads out of /app/${plugin}/; remove its ".."`);
  return href;
}

/** Sends one request to a node that is up. The task ends when the response begins. */
export async function fetchRoute(
  cluster: Cluster,
  settings: Settings,
  task: Task,
  { plugin, path, init }: { plugin: string; path: string; init: RequestInit },
): Promise<Response> {
  const abort = new AbortController();
  const signal = init.signal ? AbortSignal.any([init.signal, abort.signal]) : abort.signal;
  try {
    const { url } = await route(cluster, task);
    const request = new Request(routeUrl(url, plugin, path), init);
    const authorization = await task.join(settings.login.authorization());
    if (authorization && !request.headers.has("authorization")) request.headers.set("authorization", authorization);
    // The size of a body is not known here, so no limit would suit every upload.
    task.setTimeout(Infinity);
    return await task.join(settings.fetch(request, signal)).catch((cause: unknown) => {
      abort.abort();
      const error = task.stopped ?? failure("unreachable", `${url.host}: no response`, cause);
      throw conclude(error, request.method !== "GET" && request.method !== "HEAD");
    });
  } finally {
    task.end();
  }
}
