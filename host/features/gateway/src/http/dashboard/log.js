// The page with the newest calls of the node's log, or with one call and the rows that it changed. The node leaves out secrets.

import { getText, parse, pluginNames, query } from "./api.js";
import { changePill, commandLine, revisionLink, showCall, showFields, SHOWN_CHARACTERS, showReach } from "./changes.js";
import { button, code, empty, heading, labelled, make, pill, quiet, select, table, toggle } from "./dom.js";
import { count, counted, date, shortened } from "./format.js";
import { total } from "./metrics.js";
import { whenChanged } from "./monitor.js";
import { Panel } from "./panel.js";
import { go, link } from "./route.js";

const FILTERS = ["plugin", "command", "caller", "since", "until"];
const PAGE_CALLS = 100;
const ROWS_MAX = 200;

/** The audit log notes each request. */
const FOLLOW_MS = 5000;

/** The pause after an answer, in multiples of the time that it took. It bounds the share of a busy node's time that an open tab takes. */
const REST = 20;

/** @type {(parameters: Record<string, any>) => Promise<{lines: any[], reach: any}>} */
async function readLog(parameters) {
  const { text, headers } = await getText(`/v1/log${query(parameters)}`);
  return { lines: parse(text), reach: parse(headers.get("hostd-reach") ?? "null") };
}

/** @type {(line: any) => Node | undefined} */
function result({ kind, outcome, rolled_back }) {
  if (outcome?.error) return make("span", {}, pill(outcome.error, "bad"), " ", shortened(outcome.message, SHOWN_CHARACTERS));
  if (kind !== "call") return undefined;
  if (!outcome) return make("span.quiet", { title: "Not computed: it needs a long replay, or a checkpoint that the node no longer has" }, "–");
  const reply = code(shortened(JSON.stringify(outcome.ok), SHOWN_CHARACTERS));
  return make("span", {}, reply, rolled_back && " ", rolled_back && pill("rolled back", "warn"));
}

/** @param {any[]} lines */
function linesTable(lines) {
  if (lines.length === 0) return empty("No calls.");
  const cells = (line) => [showCall(line), result(line), line.fuel ? count(line.fuel) : undefined];
  const rows = lines.toReversed().flatMap((line) => [
    [revisionLink(line.revision), date(line.time), line.principal || undefined, ...cells(line)],
    ...(line.inner ?? []).map((inner) => [undefined, undefined, inner.caused_by && revisionLink(inner.caused_by), ...cells(inner)]),
  ]);
  return table(["Revision|number", "Time", "Who", "Call|wide", "Outcome|wide", "Fuel|number"], rows);
}

/** @type {(line: any) => HTMLElement} */
function changedRows({ rows, omitted_rows, revision }) {
  if (!rows) return empty("This node cannot compute the rows that it changed.");
  const all = rows.length + omitted_rows;
  if (all === 0) return empty("It changed no rows.");
  const shown = rows.slice(0, ROWS_MAX).map(({ plugin, table: name, key, change, fields }) => [
    code(name ? `${plugin} / ${name}` : plugin),
    name ? make("a", { href: link(["data", plugin, name], { key, history: key }), title: "Show its history" }, code(key.join(" / "))) : code(key.join(" / ")),
    changePill(change),
    showFields(fields),
  ]);
  const rest = all > shown.length ? [quiet(`These are the first ${shown.length}. This lists all:`), commandLine("hostctl", "log", "show", revision)] : [];
  return make("div.rows", { id: "changed" }, make("h3", {}, counted(all, "changed row")), table(["Table", "Key|wide", "Change", "Fields|wide"], shown), ...rest);
}

/** Only this page makes the node replay as much as it takes, and it does not refresh. @type {(revision: string) => HTMLElement} */
function callPage(revision) {
  const panel = new Panel(() => readLog({ since: revision, until: revision, rows: true }), ({ lines, reach }) => make("div.page", {},
    linesTable(lines), ...lines.toReversed().map(changedRows),
    (!reach.complete || reach.notes.length > 0) && showReach(reach, ["log", "show", revision])));
  panel.replay();
  const before = make("a.button.tools", { href: link(["log"], { until: revision }) }, "Calls up to here");
  return make("section", { id: "log" }, heading(`Revision ${revision}`, before), panel.element);
}

/** The viewer picks a local time, and the address has UTC. A link may name a revision instead. @type {(id: string, bound: string) => HTMLInputElement} */
function boundInput(id, bound) {
  const time = new Date(bound.endsWith("Z") ? bound : NaN);
  const local = new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19);
  return make("input", bound && !local ? { id, value: bound } : { id, type: "datetime-local", step: 1, value: local });
}

/** @type {(filter: Record<string, string>, follow: boolean, plugins: string[]) => HTMLElement} */
function filterForm(filter, follow, plugins) {
  const names = new Set([...plugins, filter.plugin].filter(Boolean));
  const inputs = [
    select([["", "all plugins"], ...[...names].map((name) => [name, name])], filter.plugin, { id: "plugin", onchange: ({ target }) => target.form.requestSubmit() }),
    ...["command", "caller"].map((id) => make("input", { id, value: filter[id], placeholder: "any", autocomplete: "off", autocapitalize: "off" })),
    ...["since", "until"].map((id) => boundInput(id, filter[id])),
  ];
  // The table shows whole seconds, so `until` includes all of its second.
  const entered = ({ id, type, value }) =>
    (type === "datetime-local" ? new Date(value).toJSON()?.replace(".000", id === "until" ? ".999999" : "") : value.trim());
  const onsubmit = (event) => {
    event.preventDefault();
    go({ ...Object.fromEntries(inputs.map((input) => [input.id, entered(input)])), follow });
  };
  return make("form.filters", { onsubmit }, ...inputs.map((input) => labelled(input.id, input)), make("button", { id: "find" }, "Find"),
    Object.values(filter).some(Boolean) && make("a.button", { href: link(["log"], { follow }) }, "Clear"));
}

/** @type {(panel: Panel, signal: AbortSignal) => void} */
function followLog(panel, signal) {
  let restsUntil = 0;
  const postpone = whenChanged((metrics) => total(metrics, "server_proposals_applied_total"), FOLLOW_MS, signal, async () => {
    const began = Date.now();
    if (began < restsUntil) return postpone();
    restsUntil = Infinity;
    await panel.update();
    restsUntil = began + REST * (Date.now() - began);
  });
}

/** @type {import("./main.js").Page} */
export async function logPage({ names: [revision], parameters }, signal) {
  if (revision) return callPage(revision);
  const filter = Object.fromEntries(FILTERS.map((name) => [name, parameters.get(name) ?? ""]));
  const follow = parameters.has("follow");
  const words = ["log", "show", ...FILTERS.filter((name) => filter[name]).map((name) => `--${name}=${filter[name]}`)];
  // One call more than is shown tells where the older ones begin.
  const panel = new Panel(() => readLog({ ...filter, limit: PAGE_CALLS + 1 }), ({ lines, reach }) => make("div.rows", {},
    linesTable(lines.slice(-PAGE_CALLS)),
    lines.length > PAGE_CALLS && make("div.line", {}, make("a.button.tools", { id: "older", href: link(["log"], { ...filter, until: lines[0].revision }) }, "Older")),
    reach && showReach(reach, words)));
  const [names] = await Promise.all([pluginNames(), panel.refresh()]);
  if (follow) followLog(panel, signal);
  const tools = make("div.line.tools", {}, toggle("Follow", "follow", follow, (isOn) => go({ ...filter, follow: isOn })), button("Refresh", () => panel.refresh()));
  return make("section.rows", { id: "log" },
    heading("Newest calls", quiet("Reads are not logged. A revision leads to the rows that it changed."), tools), filterForm(filter, follow, names), panel.element);
}
