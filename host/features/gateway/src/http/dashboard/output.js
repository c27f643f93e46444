// The page with a plugin's output and failures, from all nodes.

import { get, path, pluginNames, query } from "./api.js";
import { revisionLink } from "./changes.js";
import { code, empty, heading, labelled, make, pill, quiet, select, table, toggle } from "./dom.js";
import { date, visible } from "./format.js";
import { Panel } from "./panel.js";
import { go } from "./route.js";
import { poll } from "./tasks.js";

const LINES_MAX = 200;
const FOLLOW_MS = 1000;
const LEVELS = [["", "all levels"], ["info", "info and above"], ["warn", "warnings and errors"], ["error", "errors"]];
const STYLES = { error: "bad", warn: "warn" };

/** @type {(line: any) => import("./dom.js").Child[]} */
const cells = (line) => [
  date(line.time), pill(line.level, STYLES[line.level]),
  make("span.message", {}, line.code && pill(visible(line.code), "bad"), line.code && " ", make("span.value", {}, visible(line.message))),
  code(visible(line.command)), line.caller && visible(line.caller), line.source && code(visible(line.source)),
  line.revision ? revisionLink(line.revision) : quiet(`read on node ${line.node}`),
];

/** @type {(plugin: string, logs: any) => HTMLElement} */
function show(plugin, { lines, has_older, unreachable, gaps }) {
  const columns = ["Time", "Level", "Message|wide", "Command|short", "Caller|short", "Source|short", "Revision|number"];
  return make("div.rows", {},
    ...unreachable.map((node) => make("p.notice.warn", {}, `Node ${node} does not answer, so the lines of its reads are missing.`)),
    ...gaps.map((gap) => quiet(`${gap[0].toUpperCase()}${gap.slice(1)}.`)),
    lines.length === 0 ? empty(`No lines of ${plugin}.`) : table(columns, lines.toReversed().map(cells)),
    has_older && quiet(`These are the newest ${LINES_MAX}. `, code(`hostctl plugin logs ${plugin} --tail all`), " shows all."));
}

/** @type {import("./main.js").Page} */
export async function outputPage({ parameters }, signal) {
  const names = await pluginNames();
  const filter = { plugin: parameters.get("plugin") ?? names[0], level: parameters.get("level") ?? "" };
  if (!filter.plugin) return empty("No plugin is installed.");
  const route = path`/v1/logs/${filter.plugin}` + query({ level: filter.level, limit: LINES_MAX });
  // The cursor changes with every write, and would draw the same lines again.
  const panel = new Panel(async () => ({ ...await get(route), cursor: undefined }), (logs) => show(filter.plugin, logs));
  let follows = true;
  await panel.refresh();
  poll(FOLLOW_MS, signal, () => follows && panel.update());
  const choice = (id, options) => labelled(id, select(options, filter[id], { id, onchange: ({ target }) => go({ ...filter, [id]: target.value }) }));
  return make("section.rows", { id: "logs" },
    heading("Plugin logs", quiet("Output and failures from all nodes, the newest first."),
      make("div.line.tools", {}, toggle("Follow", "follow", follows, (isOn) => { follows = isOn; }))),
    make("div.filters", {}, choice("plugin", [...new Set([...names, filter.plugin])].map((name) => [name, name])), choice("level", LEVELS)),
    panel.element);
}
