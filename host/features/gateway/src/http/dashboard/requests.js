// The page with the failed and slow requests of all nodes.

import { get, query } from "./api.js";
import { revisionLink } from "./changes.js";
import { button, code, empty, heading, labelled, make, pill, quiet, table } from "./dom.js";
import { count, counted, date, seconds, shortened, visible } from "./format.js";
import { Panel } from "./panel.js";
import { go, link } from "./route.js";

const TEXTS = { id: "trace id", caller: "caller", command: "command", outcome: "outcome" };
const TIMES = ["since", "until"];
const LINES_MAX = 200;
const ID_CHARACTERS = 8;

/** The parts of a request's time, each with the class of its colour. */
const PARTS = { queue: "second", consensus: "first", plugin: "third" };

/** Suggestions only: the field takes any code. */
const OUTCOMES = ["ok", "overloaded", "timeout", "no_leader", "no_quorum", "trapped", "fuel_exhausted", "memory_exceeded", "rejected", "permission_denied"];

/** The bar's whole width is the request's time, so a gap is time outside of the three parts. @type {(line: any) => HTMLElement} */
function timeBar(line) {
  const parts = Object.entries(PARTS).map(([name, colour]) => ({ name, colour, ms: line[`${name}_ms`] }));
  const segments = parts.map(({ colour, ms }) => {
    const segment = make(`span.${colour}`);
    segment.style.width = `${(100 * ms) / (line.duration_ms || 1)}%`;
    return segment;
  });
  return make("div.took", {}, make("b", {}, seconds(line.duration_ms / 1000)), make("div.parts", { "aria-hidden": "true" }, ...segments),
    make("div.figures", {}, ...parts.map(({ name, colour, ms }) => make(`span.legend.${colour}`, { title: name }, quiet(seconds(ms / 1000))))));
}

/** @type {(line: any, isChosen: boolean) => import("./dom.js").Child[]} */
function cells(line, isChosen) {
  const what = [code(visible(line.command)), line.outcome === "ok" ? pill("ok, slow", "warn") : pill(visible(line.outcome), "bad")];
  if (line.omitted) return [date(line.time), undefined, String(line.node), quiet(`${counted(line.omitted, "more request")} without a line`), ...what];
  const id = make("a", { href: link(["requests"], { id: line.id }), title: line.id }, code(isChosen ? line.id : shortened(line.id, ID_CHARACTERS)));
  // A read has only the index that it has seen, and is not in the log.
  const revision = line.revision?.includes("-") && revisionLink(line.revision);
  return [
    date(line.time), id, String(line.node), make("span", {}, make("div", {}, visible(line.caller) || quiet("unknown")), quiet(line.from)), ...what,
    line.reason && make("span.message.value", {}, visible(line.reason)), timeBar(line), revision,
  ];
}

/** @type {(filter: Record<string, string>, traces: any) => HTMLElement} */
function show(filter, { lines, has_older, omitted, unreachable }) {
  const columns = ["Time", "Trace id|id", "Node|number", "Caller|short", "Command|short", "Outcome", "Reason|wide", "Took", "Revision|number"];
  const rows = lines.toReversed().map((line) => cells(line, Boolean(filter.id)));
  const none = Object.values(filter).some(Boolean) ? "No failed or slow request fits the filters." : "No request has failed or was slow.";
  const mayBeOmitted = filter.caller || (filter.id && lines.length === 0);
  return make("div.rows", {},
    ...unreachable.map((node) => make("p.notice.warn", {}, `Node ${node} does not answer, so the requests of its clients are missing.`)),
    omitted > 0 && (mayBeOmitted || !filter.id) && make("p.notice.refused", {},
      `Under a flood, ${counted(omitted, "request")} got no line of ${omitted === 1 ? "its" : "their"} own. Only the command and the outcome are known`,
      mayBeOmitted ? ", so a search by trace id or caller cannot find them." : "."),
    rows.length > 0 && make("div.line.tools", {}, ...Object.entries(PARTS).map(([name, colour]) => make(`span.legend.${colour}`, {}, quiet(name)))),
    // A row of omitted requests has fewer cells, and its border would end early.
    rows.length === 0 ? empty(none) : table(columns, rows.map((row) => columns.map((_, at) => row[at]))),
    has_older && make("div.line", {}, quiet(`These are the newest ${count(lines.length)} lines. There are older ones.`),
      make("a.button.tools", { id: "older", href: link(["requests"], { ...filter, until: lines[0].time }) }, "Older")));
}

/** The viewer picks a local time, and the address has UTC. @type {(name: string, utc: string) => HTMLInputElement} */
function timeInput(name, utc) {
  const time = new Date(utc);
  const local = new Date(time.getTime() - time.getTimezoneOffset() * 60_000);
  return make("input", { id: `by-${name}`, name, type: "datetime-local", step: 1, value: local.toJSON()?.slice(0, 19) });
}

/** @type {(filter: Record<string, string>) => HTMLElement} */
function filterForm(filter) {
  const texts = Object.keys(TEXTS).map((name) => make("input", {
    id: `by-${name}`, name, value: filter[name], list: name === "outcome" && "outcomes", placeholder: "any", autocomplete: "off", autocapitalize: "off",
  }));
  const times = TIMES.map((name) => timeInput(name, filter[name]));
  const onsubmit = (event) => {
    event.preventDefault();
    // The table shows whole seconds, so `until` includes all of its second.
    const [since, until] = times.map(({ value }) => new Date(value).toJSON());
    go({ ...Object.fromEntries(texts.map(({ name, value }) => [name, value.trim()])), since, until: until?.replace(".000", ".999") });
  };
  return make("form.filters", { onsubmit }, ...[...texts, ...times].map((input) => labelled(TEXTS[input.name] ?? input.name, input)),
    make("datalist", { id: "outcomes" }, ...OUTCOMES.map((value) => make("option", { value }))), make("button", { id: "find" }, "Find"),
    Object.values(filter).some(Boolean) && make("a.button", { href: link(["requests"]) }, "Clear"));
}

/** It does not poll, because the audit log notes each search. @type {import("./main.js").Page} */
export async function requestsPage({ parameters }) {
  const filter = Object.fromEntries([...Object.keys(TEXTS), ...TIMES].map((name) => [name, parameters.get(name) ?? ""]));
  const panel = new Panel(() => get(`/v1/traces${query({ ...filter, limit: LINES_MAX })}`), (traces) => show(filter, traces));
  await panel.refresh();
  return make("section.rows", { id: "traces" },
    heading("Requests", quiet("Failed and slow requests from all nodes, the newest first. Other requests leave no line."),
      make("div.line.tools", {}, button("Refresh", () => panel.refresh()))),
    filterForm(filter), panel.element);
}
