// The versions of one row. The node replays its log for them, so they are read only when a person asks.

import { get, path, query } from "./api.js";
import { changePill, revisionLink, showCall, showFields, showReach } from "./changes.js";
import { button, code, empty, make, quiet } from "./dom.js";
import { counted, date, readable } from "./format.js";
import { Panel } from "./panel.js";
import { isBytes, resolve } from "./types.js";
import { showUntyped, showValue } from "./value.js";

const VERSIONS_MAX = 50;

const typeOf = (schema, table, name) => resolve(schema, table.row)[1].find((field) => field.name === name)?.type;

/** The kind of a field, without its option. @type {(schema: any, table: any, name: string) => string} */
export function kindOf(schema, table, name) {
  const [kind, inner] = resolve(schema, typeOf(schema, table, name));
  return kind === "option" ? resolve(schema, inner)[0] : kind;
}

/** A key in a row as one would type it, unless it is binary. @type {(schema: any, table: any, row: any, fields?: string[]) => string[] | undefined} */
export function keyOf(schema, table, row, fields = table.key) {
  const key = fields.map((name) => (isBytes(kindOf(schema, table, name)) ? readable(row[name]) : String(row[name] ?? null)));
  return key.includes(undefined) ? undefined : key;
}

/** @type {(version: any, show: (value: any, name: string) => Node) => HTMLElement} */
const showVersion = (version, show) => make("li", {},
  make("div.heading", {}, changePill(version.change), date(version.time),
    version.principal && make("span", {}, quiet("by "), make("bdi", {}, version.principal)), make("span.tools", {}, revisionLink(version.revision))),
  showCall(version),
  version.nested && showCall({ ...version.nested, depth: 1 }),
  showFields(version.fields, show));

/** @type {(plugin: string, schema: any, table: any, key: string[], closed: string) => HTMLElement} */
export function historyView(plugin, schema, table, key, closed) {
  const load = () => get(path`/v1/history/${plugin}/${table.name}` + query({ key, limit: VERSIONS_MAX }));
  const typed = (value, name) => showValue(schema, typeOf(schema, table, name), value);
  // Other versions of the plugin, and its migrations, may have had other types.
  const item = (version) => showVersion(version, version.plugin_version === schema.version && version.kind !== "migration" ? typed : showUntyped);
  const words = ["history", plugin, table.name, ...(key.some((part) => part.startsWith("-")) ? ["--"] : []), ...key];
  const panel = new Panel(load, ({ versions, initial, has_older, reach }) => make("div.rows", {},
    versions.length === 0 && empty(initial ? "No change as far back as this node can read." : "This node has found no version of this row."),
    make("ol.versions", {}, ...versions.toReversed().map(item),
      initial && make("li", {}, quiet(`As revision ${initial.revision} left it`), showUntyped(initial.row))),
    has_older && quiet(`These are the newest ${counted(versions.length, "version")}.`),
    showReach(reach, words)));
  panel.replay();
  return make("section.card.rows", { id: "history" },
    make("div.heading", {}, make("h3", {}, "History of ", code(key.join(" / "))),
      make("div.line.tools", {}, button("Refresh", () => panel.replay(), "small"), make("a.button.small", { href: closed }, "Close"))),
    panel.element);
}
