// The page with the endpoints of the outbox, and the requests of the chosen one.

import { get, path, post, query } from "./api.js";
import { button, code, empty, heading, make, pill, quiet, table, toggle } from "./dom.js";
import { count, counted, date, size } from "./format.js";
import { total } from "./metrics.js";
import { EVERY_MS } from "./monitor.js";
import { Panel } from "./panel.js";
import { Repair } from "./repair.js";
import { go, link } from "./route.js";
import { poll } from "./tasks.js";

const LISTED_MAX = 100;

const CONSEQUENCES = {
  Retry: "A request that has kept its response only runs its handler again. Any other one is sent again.",
  Drop: "A dropped request is not sent any more, and its handler never runs. This cannot be undone.",
};

/** @type {(endpoint: any) => Node} */
function state({ paused, last_error }) {
  if (paused) return pill(paused === "restored" ? "paused since a restore or move" : "paused", "warn");
  return last_error ? make("span", {}, pill("failing", "bad"), " ", last_error) : pill("ok", "good");
}

/** @param {any[]} endpoints */
function endpointsTable(endpoints) {
  if (endpoints.length === 0) return empty("There is no endpoint. ", code("hostctl endpoint add"), " makes one.");
  const columns = ["Name", "URL|wide", "Plugins", "Rate limit", "Pending|number", "Failed|number", "Size|number", "Oldest", "State|wide"];
  return table(columns, endpoints.map((endpoint) => [
    make("a", { href: link(["outbox", endpoint.name]) }, endpoint.name),
    code(endpoint.urls.join(" ")), endpoint.plugins.join(", "), endpoint.options.rate ?? "none", count(endpoint.pending),
    endpoint.failed ? pill(count(endpoint.failed), "bad") : "0",
    size(endpoint.backlog_bytes), date(endpoint.oldest), state(endpoint),
  ]));
}

/** @type {(endpoint: string, requests: any[], repair: Repair) => HTMLElement} */
function requestsTable(endpoint, requests, repair) {
  const change = (some) => async (action) => {
    // A large id is a string here, and must be a number there.
    const done = await post(path`/v1/outbox/${endpoint}/${action}`, `{"ids":[${some.map(({ id }) => id).join()}]}`);
    return (done.requests === some.length ? "" : `${done.requests} of `) + counted(some.length, "request");
  };
  const hasFailed = (request) => request.state.endsWith("failed");
  const rows = requests.map((request) => [
    String(request.id), request.plugin, code(`${request.method} ${request.path}`), date(request.created),
    pill(request.state.replace("_", " "), hasFailed(request) ? "bad" : ""), count(request.attempts), request.error,
    repair.buttons(`request ${request.id}`, change([request])),
  ]);
  const failed = requests.filter(hasFailed);
  return make("div", {},
    table(["Id|number", "Plugin", "Request", "Created", "State", "Attempts|number", "Error|wide", ""], rows),
    make("div.line.pager", {}, quiet(requests.length === LISTED_MAX ? `These are the first ${LISTED_MAX}.` : counted(requests.length, "request")),
      failed.length > 1 && repair.buttons(counted(failed.length, "failed request"), change(failed), ` ${failed.length} failed`)));
}

/** @type {(endpoint: string, withPending: boolean, signal: AbortSignal) => Promise<HTMLElement>} */
async function requestsSection(endpoint, withPending, signal) {
  const repair = new Repair(CONSEQUENCES);
  const panel = new Panel(() => get(path`/v1/outbox/${endpoint}` + query({ failed: !withPending, limit: LISTED_MAX })), (requests) =>
    (requests.length ? requestsTable(endpoint, requests, repair) : empty(withPending ? "No request is pending or has failed." : "No request has failed.")));
  await repair.follow(panel, (metrics) => total(metrics, "outbox_failed", `endpoint="${endpoint}"`), signal);
  const tools = make("div.line.tools", {}, toggle("Pending too", "pending", withPending, (pending) => go({ pending })), button("Refresh", () => panel.refresh()));
  return make("section", { id: "requests" }, heading(`${withPending ? "Requests" : "Failed requests"} of ${endpoint}`, tools), repair.element, panel.element);
}

/** @type {import("./main.js").Page} */
export async function outboxPage({ names: [name], parameters }, signal) {
  let endpoints = [];
  const panel = new Panel(async () => (endpoints = await get("/v1/endpoints")), endpointsTable);
  await panel.refresh();
  poll(EVERY_MS, signal, () => panel.update());
  const chosen = name || (endpoints.find((endpoint) => endpoint.failed) ?? endpoints[0])?.name;
  const requests = chosen && await requestsSection(chosen, parameters.has("pending"), signal);
  return make("div.page", {}, make("section", { id: "endpoints" }, heading("Endpoints"), panel.element), requests);
}
