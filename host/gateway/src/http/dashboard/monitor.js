// Polls the node's health, status and metrics for all pages, and keeps a few minutes of samples for the charts.

import { get, getText, isRefusal, send } from "./api.js";
import { parseMetrics, quantile, total } from "./metrics.js";
import { poll } from "./tasks.js";

export const EVERY_MS = 2000;
const KEPT_MS = 300_000;

/** After a longer time without a reading, as in a hidden tab, the charts have a gap. */
export const GAP_MS = 5 * EVERY_MS;

/** What is known of the cluster. `members` and `metrics` are missing if the viewer may not see them. */
export const cluster = {
  /** The lines of /readyz that name a problem. @type {string[]} */
  problems: [],
  isReady: false,
  /** @type {any[] | undefined} */
  members: undefined,
  /** @type {import("./metrics.js").Metrics | undefined} */
  metrics: undefined,
  /** @type {Record<string, number | undefined>[]} */
  samples: [],
  /** @type {any} */
  error: undefined,
  /** @type {any} */
  refusal: undefined,
};

const updates = new EventTarget();
let hasRead = false;
let readAt = 0;

/** Calls the listener with each reading, also with the one that is there. @type {(listener: () => void, signal?: AbortSignal) => void} */
export function onReading(listener, signal) {
  updates.addEventListener("reading", listener, { signal });
  if (hasRead) listener();
}

/** A node that was removed from the cluster still answers for itself. @type {(member: any) => boolean} */
export const isRemoved = (member) => member.reachable && member.role === "unknown";

/** @param {import("./metrics.js").Metrics} after */
function sample(after) {
  const [before, at] = [cluster.metrics, Date.now()];
  const elapsed = at - readAt;
  [cluster.metrics, readAt] = [after, at];
  if (!before || elapsed <= 0 || elapsed > GAP_MS) return;
  // Counters begin anew when the node restarts.
  const rate = (name) => (Math.max(0, total(after, name) - total(before, name)) * 1000) / elapsed;
  cluster.samples = cluster.samples.filter((old) => at - old.at < KEPT_MS);
  cluster.samples.push({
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
  try {
    const checks = await send("/readyz?verbose", { signal: AbortSignal.timeout(GAP_MS) });
    cluster.problems = checks.text.split("\n").filter((line) => /^\[[-!]\]/.test(line));
    cluster.isReady = checks.ok;
    if (!cluster.refusal) {
      cluster.members = await get("/v1/status");
      sample(parseMetrics(await getText("/metrics")));
    }
    cluster.error = undefined;
  } catch (error) {
    if (isRefusal(error)) Object.assign(cluster, { refusal: error, error: undefined, members: undefined, metrics: undefined });
    else cluster.error = error;
  }
  hasRead = true;
  updates.dispatchEvent(new Event("reading"));
}

export const startMonitor = () => poll(EVERY_MS, new AbortController().signal, read);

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
