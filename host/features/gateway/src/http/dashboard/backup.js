// The page of the continuous backup: each archive with its lag and what it can restore, and what each member does.

import { get } from "./api.js";
import { coverageView } from "./coverage.js";
import { code, figure, heading, make, pill, quiet, table } from "./dom.js";
import { count, counted, date, duration, size } from "./format.js";
import { total } from "./metrics.js";
import { EVERY_MS } from "./monitor.js";
import { Panel } from "./panel.js";
import { poll } from "./tasks.js";

/** As for the alert `HostdBackupLagging`. */
const LAG_MS_MAX = 60_000;

const ROLES = { uploader: "good", off: "warn", unreachable: "bad" };

/** @type {(metrics: import("./metrics.js").Metrics) => number} */
export const backupProblems = (metrics) =>
  total(metrics, "backup_gaps") + Number(total(metrics, "backup_failing") > 0 || total(metrics, "backup_lag_seconds") * 1000 > LAG_MS_MAX);

/** @type {(members: any[]) => HTMLElement} */
const switchedOff = (members) => make("div.card.rows", {},
  make("h3", {}, members.every(({ role }) => role === "off") ? "The backup is off" : "The backup is off on all members that answer"),
  make("p", {}, "Replicas do not help against a wrong command or a bad version. To be able to restore any moment, restart each node with one of these:"),
  make("pre.command", {}, "--backup-to /mnt/backup/hostd"),
  make("pre.command", {}, "--backup-to s3://BUCKET/PREFIX --backup-recipient age1…"),
  quiet(code("--backup-recipient"), " encrypts the archive, and ", code("--backup-keep"), " sets how far back it reaches: 7 days by default."));

/** @type {(member: any) => Node | false} */
function problem({ id, role, error, lag_ms }) {
  if (error) return make("p.notice.bad", {}, `Node ${id}: ${error}`);
  if (role === "off") return make("p.notice.warn", {}, `Node ${id} runs without --backup-to, so it cannot take over the backup.`);
  return lag_ms > LAG_MS_MAX && make("p.notice.bad", {}, `The backup of node ${id} lacks the writes of the last ${duration(lag_ms)}.`);
}

/** A member for each archive, if possible its uploader. Equal locations may be on different disks. @type {(members: any[]) => any[]} */
function archives(members) {
  const found = new Map();
  for (const member of members.filter(({ location }) => location)) {
    const name = member.uploader ?? member.location;
    if (member.role === "uploader" || !found.has(name)) found.set(name, member);
  }
  return [...found.values()];
}

/** @type {(member: any) => HTMLElement} */
function archive({ location, uploader, recipients, keep_ms, lag_ms, snapshot_bytes, coverage }) {
  return make("div.rows", {},
    make("div.heading", {}, make("h3", {}, code(location)), uploader ? pill(`node ${uploader} uploads`) : pill("no uploader yet", "warn"),
      pill(recipients.length ? `encrypted for ${counted(recipients.length, "key")}` : "not encrypted"),
      snapshot_bytes !== null && pill(`snapshot: ${size(snapshot_bytes)} so far`, "good.live")),
    make("div.grid", {}, figure("Lag", duration(lag_ms)), figure("Retention", duration(keep_ms)),
      figure("Archive size", coverage ? size(coverage.bytes) : "–"), figure("Last snapshot", date(coverage?.snapshot?.time))),
    coverageView(coverage, lag_ms));
}

/** @type {(members: any[]) => HTMLElement} */
function show(members) {
  const all = archives(members);
  if (all.length === 0) return switchedOff(members);
  const rows = members.map((it) => [String(it.id), pill(it.role, ROLES[it.role]),
    ...(it.location ? [code(it.location), duration(it.lag_ms), size(it.backlog_bytes), size(it.uploaded_bytes), count(it.failures)] : Array(5))]);
  return make("div.page", {}, make("div", {}, ...members.map(problem)), ...all.map(archive),
    make("section", {}, heading("Members"), table(["Node", "Role", "Archive|wide", "Lag|number", "Backlog|number", "Uploaded|number", "Failures|number"], rows)),
    quiet(code("hostctl backup verify ARCHIVE"), " proves that it restores. ", code("hostctl backup restore ARCHIVE --data DIR --to TIME"), " brings a moment back."));
}

/** @type {import("./main.js").Page} */
export async function backupPage(_route, signal) {
  const panel = new Panel(() => get("/v1/backup"), show);
  poll(EVERY_MS, signal, () => panel.update());
  return make("section", { id: "backup" }, heading("Continuous backup"), panel.element);
}
