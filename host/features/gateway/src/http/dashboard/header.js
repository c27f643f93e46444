// The state of the cluster at the top of every page.

import { backupProblems } from "./backup.js";
import { fill, find, make } from "./dom.js";
import { count } from "./format.js";
import { total } from "./metrics.js";
import { cluster, isRemoved } from "./monitor.js";

/** @returns {[text: string, style: string]} */
function state() {
  const members = cluster.members?.filter((member) => !isRemoved(member));
  if (cluster.error) return [cluster.error.code === "no_answer" ? "this node does not answer" : "no status", "bad"];
  if (members && !members.some((member) => member.leader)) return ["no leader", "bad"];
  if (!cluster.isReady) return ["this node is not ready", "bad"];
  if (!members) return ["ready", "good"];
  return members.every((member) => member.health === "ok") ? ["healthy", "good"] : ["degraded", "warn"];
}

/** @type {(id: string, measure: (metrics: import("./metrics.js").Metrics) => number) => void} */
function showBadge(id, measure) {
  const failed = cluster.metrics ? measure(cluster.metrics) : 0;
  Object.assign(find(id), { hidden: failed === 0, textContent: count(failed) });
}

/** Removes what the last viewer has seen. */
export function clearHeader() {
  document.title = "hostd";
  Object.assign(find("state"), { textContent: "loading", className: "pill" });
  fill(find("seen"));
  for (const id of ["problems", "failed-timers", "failed-requests", "backup-problems"]) Object.assign(find(id), { hidden: true, textContent: "" });
}

export function showHeader() {
  const [text, style] = state();
  // Screen readers announce each change of this element.
  if (find("state").textContent !== text) Object.assign(find("state"), { textContent: text, className: `pill ${style}` });
  document.title = `hostd – ${text}`;
  if (!cluster.error) find("seen").textContent = `updated ${new Date().toLocaleTimeString()}`;
  const problem = (line) => make(`li.notice.${line.startsWith("[-]") ? "bad" : "warn"}`, {}, line.slice(3));
  fill(find("problems"), ...cluster.problems.map(problem));
  find("problems").hidden = cluster.problems.length === 0;
  showBadge("failed-timers", (metrics) => total(metrics, "plugin_failed_timers"));
  showBadge("failed-requests", (metrics) => total(metrics, "outbox_failed"));
  showBadge("backup-problems", backupProblems);
}
