// The page with the newest calls of the node's log. The node leaves out secret arguments.

import { get, pluginNames, query } from "./api.js";
import { button, code, empty, heading, make, pill, quiet, select, table, toggle } from "./dom.js";
import { count, date, shortened } from "./format.js";
import { total } from "./metrics.js";
import { whenChanged } from "./monitor.js";
import { Panel } from "./panel.js";
import { go } from "./route.js";

const SHOWN_CHARACTERS = 120;

/** The node replays its log for each request. */
const FOLLOW_MS = 5000;

/** An argument as one would type it. @type {(argument: any) => Node} */
function word(argument) {
  if (argument === null) return pill("secret");
  const isPlain = typeof argument === "string" && /^[^\s"\p{C}]+$|^[[{][^\p{C}]*$/u.test(argument);
  return code(shortened(isPlain ? argument : JSON.stringify(argument), SHOWN_CHARACTERS));
}

/** @type {(line: any) => Node} */
function what({ kind, plugin, command, arguments: words, detail, depth }) {
  const indent = depth && quiet(`${"\u2003".repeat(depth - 1)}↳ `);
  if (kind !== "call") return make("span", {}, indent || null, quiet(`${kind} ${shortened(detail, SHOWN_CHARACTERS)}`));
  const name = plugin && !command.includes(".") ? `${plugin}.${command}` : command;
  const first = words.slice(0, 20).flatMap((one) => [" ", word(one)]);
  return make("span", {}, indent || null, make("b", {}, code(name)), ...first, words.length > 20 && " …");
}

/** @type {(line: any) => Node | undefined} */
function result({ kind, outcome, rolled_back }) {
  if (outcome?.error) return make("span", {}, pill(outcome.error, "bad"), " ", shortened(outcome.message, SHOWN_CHARACTERS));
  if (kind !== "call") return undefined;
  if (!outcome) return make("span.quiet", { title: "Outcomes are known only from one of the last checkpoints on" }, "–");
  const reply = code(shortened(JSON.stringify(outcome.ok), SHOWN_CHARACTERS));
  return make("span", {}, reply, rolled_back && " ", rolled_back && pill("rolled back", "warn"));
}

/** @param {any[]} lines */
function linesTable(lines) {
  if (lines.length === 0) return empty("No calls.");
  const cells = (line) => [what(line), result(line), line.fuel ? count(line.fuel) : undefined];
  const rows = lines.toReversed().flatMap((line) => [
    [line.offset ? `${line.index}.${line.offset}` : String(line.index), date(line.time), line.principal || undefined, ...cells(line)],
    ...(line.inner ?? []).map((inner) => [undefined, undefined, undefined, ...cells(inner)]),
  ]);
  return table(["Entry|number", "Time", "Who", "Call|wide", "Outcome|wide", "Fuel|number"], rows);
}

/** @type {import("./main.js").Page} */
export async function logPage({ parameters }, signal) {
  const state = { plugin: parameters.get("plugin") ?? "", follow: parameters.has("follow") };
  const panel = new Panel(() => get(`/v1/log${query({ plugin: state.plugin })}`), linesTable);
  const [names] = await Promise.all([pluginNames(), panel.refresh()]);
  if (state.follow) whenChanged((metrics) => total(metrics, "server_proposals_applied_total"), FOLLOW_MS, signal, () => panel.update());
  const plugin = select([["", "all plugins"], ...names.map((name) => [name, name])], state.plugin,
    { id: "plugin", "aria-label": "Plugin", onchange: () => go({ ...state, plugin: plugin.value }) });
  const tools = make("div.line.tools", {}, plugin, toggle("Follow", "follow", state.follow, (follow) => go({ ...state, follow })), button("Refresh", () => panel.refresh()));
  return make("section", { id: "log" }, heading("Newest calls", quiet("Reads are not logged."), tools), panel.element);
}
