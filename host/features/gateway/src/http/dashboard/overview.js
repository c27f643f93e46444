// The first page: figures, charts, members and plugins.

import { pluginNames } from "./api.js";
import { chart } from "./chart.js";
import { code, empty, figure, fill, heading, make, pill, quiet, select, table } from "./dom.js";
import { count, counted, duration, rounded, seconds, size } from "./format.js";
import { total } from "./metrics.js";
import { cluster, GAP_MS, isRemoved, onReading, retryMonitor } from "./monitor.js";
import { notice } from "./panel.js";
import { link } from "./route.js";

const HEALTH = {
  ok: "good", lagging: "warn", no_keys: "warn", no_space: "warn", slow_command: "warn",
  held: "bad", disk_hung: "bad", jwt_conflict: "bad", quarantined: "bad", unreachable: "bad",
};

const CHARTS = [
  { title: "Calls per second", series: [["calls", "all", "first"], ["errors", "errors", "alarm"]], format: rounded, least: 1 },
  { title: "Latency of calls", series: [["callMedian", "median", "first"], ["callTail", "p99", "second"]], format: seconds, least: 0.001 },
  { title: "Log entries per second", series: [["entries", "applied", "first"]], format: rounded, least: 1 },
  { title: "Latency of the disk", series: [["syncMedian", "median", "first"], ["syncTail", "p99", "second"]], format: seconds, least: 0.001 },
];

/** @param {any[]} members */
function figures(members) {
  const leader = members.find((member) => member.leader);
  const most = (key) => Math.max(0, ...members.map((member) => member[key]));
  return Object.entries({
    "Leader": leader ? `node ${leader.id}` : "none",
    "Healthy members": `${members.filter((member) => member.health === "ok").length} of ${members.length}`,
    "Entries applied": count(most("applied")),
    "Largest data size": size(most("data_bytes")),
  }).map(([name, value]) => figure(name, value));
}

/** @param {any[]} members */
function membersTable(members) {
  const last = Math.max(1, ...members.map((member) => member.last_log));
  const columns = ["Node", "Health", "Role", "Address", "Applied", "Term|number", "Checkpoint|number", "Digest", "Data|number", "Version"];
  return table(columns, members.map((member) => {
    const known = (content) => (member.reachable ? content : "–");
    const bar = make("progress", { max: last, value: member.applied, title: `${count(last - member.applied)} entries behind` });
    return [
      String(member.id),
      isRemoved(member) ? pill("removed", "bad") : pill(member.health.replace("_", " "), HEALTH[member.health]),
      member.leader ? pill("leader", "good") : isRemoved(member) ? "–" : known(member.role),
      code(member.address),
      known(make("span", {}, count(member.applied), bar)),
      known(String(member.term)),
      known(member.checkpoint ? count(member.checkpoint) : "–"),
      known(code(member.digest.slice(0, 8) || "–")),
      known(size(member.data_bytes)),
      known(member.version),
    ];
  }));
}

/** A line for each member whose writes a command holds up. @param {any[]} members */
function slowCommands(members) {
  return members.filter((member) => member.slow_command).map(({ id, slow_command: slow }) =>
    make("p.notice.bad", {}, make("span", {}, `On node ${id}, `, code(slow.command),
      ` of the plugin ${slow.plugin} has held up all writes for ${Math.round(slow.seconds)} s.`)));
}

/** A line for each warning in the members' status. @param {any[]} members */
function warnings(members) {
  const shed = () => make("a.button.small", { href: link(["requests"], { outcome: "overloaded" }) }, "Show the requests");
  return members.flatMap((member) => member.warnings ?? []).map(({ kind, message }) =>
    make("p.notice.warn", {}, make("span", {}, ...message.split("`").map((part, at) => (at % 2 ? code(part) : part))), kind === "overloaded" && shed()));
}

/** What the answering node's last regular audit has found, if it has made one. @param {string} plugin */
function auditLine(plugin) {
  const samples = (metric) => (cluster.metrics?.get(metric) ?? []).filter(({ labels }) => labels.includes(`plugin="${plugin}"`));
  const [age] = samples("plugin_audit_age_seconds");
  if (!age) return undefined;
  const failed = Object.entries({ broken: "bad", unknown: "warn" }).flatMap(([verdict, style]) =>
    samples(`invariant_${verdict}`).filter(({ value }) => value > 0).map(({ labels }) => pill(`${/invariant="([^"]*)"/.exec(labels)[1]} is ${verdict}`, style)));
  // Whole minutes, because a card that changes loses the focus.
  const when = age.value < 120 ? "just now" : `${duration(Math.floor(age.value / 60) * 60_000)} ago`;
  return make("div.audit", { title: `hostctl plugin audit ${plugin}` }, ...(failed.length ? failed : [pill("invariants hold", "good")]), quiet(`audited ${when}`));
}

/** @param {{name: string, version?: string, digest?: string}} plugin */
function pluginCard({ name, version, digest }) {
  const measured = (metric) => total(cluster.metrics, metric, `plugin="${name}"`);
  return make("a.card.plugin", { href: link(["data", name]) },
    make("div", {}, make("b", {}, name), " ", version && quiet(version)),
    cluster.metrics && quiet(`${counted(measured("plugin_keys"), "key")}, ${size(measured("plugin_state_bytes"))}`),
    digest && code(digest.slice(0, 16)),
    auditLine(name));
}

/** Keeps the element's children if they would not change, so that focus and selected text stay. */
function update(element, children) {
  const isSame = children.length === element.children.length && children.every((child, at) => child.isEqualNode(element.children[at]));
  if (!isSame) fill(element, ...children);
}

/** The charts of one node. Behind a balancer, the viewer can choose among those that have answered lately. */
function nodeCharts() {
  const [title, charts] = [make("div.heading"), make("div.grid.charts")];
  let chosen;
  const onchange = ({ target }) => {
    chosen = target.value;
    show();
    title.querySelector("select")?.focus();
  };
  function show() {
    const newest = Math.max(...[...cluster.nodes.values()].map(({ at }) => at));
    const ids = [...cluster.nodes].filter(([, { at }]) => newest - at <= GAP_MS).map(([id]) => id).sort((a, b) => Number(a) - Number(b));
    if (!ids.includes(chosen)) chosen = ids[0];
    const choice = select(ids.map((id) => [id, id]), chosen, { "aria-label": "Node", onchange });
    update(title, ids.length > 1 ? [make("h2", {}, "Node"), choice] : [make("h2", {}, `Node ${chosen ?? ""}`)]);
    update(charts, CHARTS.map((one) => chart(one, cluster.nodes.get(chosen)?.samples ?? [])));
  }
  return { element: make("section", {}, title, charts), show };
}

/** @type {import("./main.js").Page} */
export async function overviewPage(_route, signal) {
  const [problem, numbers, members, plugins] = ["div.rows", "div.grid", "div", "div.grid"].map((name) => make(name));
  const charts = nodeCharts();
  const observed = make("div.page", { hidden: true }, numbers, charts.element,
    make("section", { id: "members" }, heading("Members"), members));
  const showPlugins = (all) => update(plugins, all.length ? all.map(pluginCard) : [empty("No plugin is installed.")]);
  let names;
  onReading(async () => {
    const error = cluster.refusal ?? cluster.error;
    update(problem, error ? [notice(error, retryMonitor)] : warnings(cluster.members ?? []));
    observed.hidden = !cluster.members;
    if (!cluster.members) {
      if (!cluster.refusal) return;
      const listed = await (names ??= pluginNames().catch(() => undefined));
      if (listed) showPlugins(listed.map((name) => ({ name })));
      else update(plugins, [empty("The plugins cannot be listed.")]);
      return;
    }
    update(numbers, figures(cluster.members.filter((member) => !isRemoved(member))));
    charts.show();
    update(members, [membersTable(cluster.members), ...slowCommands(cluster.members)]);
    const source = cluster.members.find((member) => member.leader) ?? cluster.members.find((member) => member.reachable);
    showPlugins(source?.plugins ?? []);
  }, signal);
  return make("div.page", {}, problem, observed, make("section", {}, heading("Plugins"), plugins));
}
