// Polls the node's health, status and metrics for all pages, and keeps a few minutes of samples for the charts.

import { get, getText, send } from "./api.js";
import { parseMetrics, quantile, total } from "./metrics.js";
import { session } from "./session.js";
import { poll } from "./tasks.js";

export const EVERY_MS = 2000;
const KEPT_MS = 300_000;

const READY_MS = 10_000;

/** After a longer time without a reading, as in a hidden tab, the charts have a gap. A balancer's nodes take turns within it. */
export const GAP_MS = 15 * EVERY_MS;

const nothingKnown = () => ({
  /** The lines of /readyz that name a problem. @type {string[]} */
  problems: [],
  isReady: false,
  /** @type {any[] | undefined} */
  members: undefined,
  /** @type {import("./metrics.js").Metrics | undefined} */
  metrics: undefined,
  /**
   * The last reading and the samples of each node that has answered, by its id. Counters of two nodes cannot be compared.
   * @type {Map<string, {at: number, metrics: import("./metrics.js").Metrics, samples: Record<string, number | undefined>[]}>}
   */
  nodes: new Map(),
  /** @type {any} */
  error: undefined,
  /** @type {any} */
  refusal: undefined,
});

/** What is known of the cluster. `members` and `metrics` are missing if the viewer may not see them. */
export const cluster = nothingKnown();

const updates = new EventTarget();
let hasRead = false;

/** Calls the listener with each reading, also with the one that is there. @type {(listener: () => void, signal?: AbortSignal) => void} */
export function onReading(listener, signal) {
  updates.addEventListener("reading", listener, { signal });
  if (hasRead) listener();
}

/** A node that was removed from the cluster still answers for itself. @type {(member: any) => boolean} */
export const isRemoved = (member) => member.reachable && member.role === "unknown";

/** @type {(node: string, after: import("./metrics.js").Metrics) => void} */
function sample(node, after) {
  const [last, at] = [cluster.nodes.get(node), Date.now()];
  const [before, elapsed] = [last?.metrics, at - last?.at];
  const samples = last?.samples.filter((old) => at - old.at < KEPT_MS) ?? [];
  cluster.metrics = after;
  cluster.nodes.set(node, { at, metrics: after, samples });
  if (!before || elapsed <= 0 || elapsed > GAP_MS) return;
  // Counters begin anew when the node restarts.
  const rate = (name) => (Math.max(0, total(after, name) - total(before, name)) * 1000) / elapsed;
  samples.push({
    at,
    calls: rate("command_calls_total"),
    errors: rate("command_rejections_total"),
    entries: rate("server_proposals_applied_total"),
    callMedian: quantile(before, after, "command_duration_seconds", 0.5),
    callTail: quantile(before, after, "command_duration_seconds", 0.99),
    syncMedian: quantile(before, after, "disk_wal_fsync_duration_seconds", 0.5),
    syncTail: quantile(before, after, "disk_wal_fsync_duration_seconds", 0.99),
  });
}

async function read() {
  const { signal } = session;
  try {
    const checks = await send("/readyz?verbose", { signal: AbortSignal.timeout(READY_MS) });
    if (signal.aborted) return;
    cluster.problems = checks.text.split("\n").filter((line) => /^\[[-!]\]/.test(line));
    cluster.isReady = checks.ok;
    if (!cluster.refusal) {
      const members = await get("/v1/status");
      if (signal.aborted) return;
      cluster.members = members;
      const { text, headers } = await getText("/metrics");
      if (signal.aborted) return;
      sample(headers.get("hostd-node") ?? "?", parseMetrics(text));
    }
    cluster.error = undefined;
  } catch (error) {
    if (signal.aborted) return;
    if (error.code === "permission_denied") Object.assign(cluster, { refusal: error, error: undefined, members: undefined, metrics: undefined });
    else cluster.error = error;
  }
  hasRead = true;
  updates.dispatchEvent(new Event("reading"));
}

/** Forgets what the last viewer has seen, and polls for the present one. */
export function restartMonitor() {
  Object.assign(cluster, nothingKnown());
  hasRead = false;
  if (!session.needsLogin) poll(EVERY_MS, session.signal, read);
}

/** Asks again for what was refused. */
export function retryMonitor() {
  cluster.refusal = undefined;
  return read();
}

/**
 * Calls `load` when a figure of the cluster differs from that at the last call, at most once in `ms`. It is for the
 * lists of admins, which are not polled because the audit log notes each request for them. The function that it
 * returns makes the next reading count as a change.
 * @type {(figure: (metrics: import("./metrics.js").Metrics) => unknown, ms: number, signal: AbortSignal, load: () => unknown) => () => void}
 */
export function whenChanged(figure, ms, signal, load) {
  let seen = cluster.metrics && figure(cluster.metrics);
  let loadedAt = 0;
  onReading(() => {
    if (!cluster.metrics || figure(cluster.metrics) === seen || Date.now() - loadedAt < ms) return;
    [seen, loadedAt] = [figure(cluster.metrics), Date.now()];
    load();
  }, signal);
  return () => ([seen, loadedAt] = [undefined, 0]);
}
