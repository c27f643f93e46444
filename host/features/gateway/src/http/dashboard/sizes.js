// The rows and bytes of tables. Only admins get them, so the answer also tells whether the viewer may change rows.

import { get, isRefusal, path } from "./api.js";
import { make, pill, quiet } from "./dom.js";
import { count, counted, size } from "./format.js";
import { EVERY_MS } from "./monitor.js";
import { session } from "./session.js";
import { poll } from "./tasks.js";

/** @typedef {{tables?: Map<string, any>, error?: any}} Sizes with both, the figures are old */

/** What each session has read, so that the next page begins with it. @type {WeakMap<object, {isRefused?: boolean, plugins: Map<string, Sizes>}>} */
const sessions = new WeakMap();

/** @type {(plugins: string[], signal: AbortSignal, show: (plugin: string, sizes: Sizes) => void) => void} */
export function followSizes(plugins, signal, show) {
  const known = sessions.get(session) ?? { plugins: new Map(), isRefused: false };
  sessions.set(session, known);
  known.plugins.forEach((sizes, plugin) => show(plugin, sizes));
  poll(EVERY_MS, signal, async () => {
    for (const plugin of plugins) {
      if (known.isRefused || signal.aborted) return;
      try {
        const tables = await get(path`/v1/data/${plugin}`);
        known.plugins.set(plugin, { tables: new Map(tables.map((table) => [table.name, table])) });
      } catch (error) {
        known.isRefused = isRefusal(error);
        known.plugins.set(plugin, { ...known.plugins.get(plugin), error });
        if (known.isRefused) known.plugins.clear();
      }
      show(plugin, known.plugins.get(plugin) ?? {});
    }
  });
}

/** @type {(table: any) => string} */
const rowsAndBytes = ({ rows, bytes }) => (rows === null ? "counting…" : `${counted(rows, "row")} · ${size(bytes)}`);

/** @type {(sizes: Sizes, name: string) => string} */
export const shortSize = ({ tables, error }, name) => (tables?.has(name) ? rowsAndBytes(tables.get(name)) + (error ? " (old)" : "") : "");

/** @type {(sizes: Sizes, name: string) => import("./dom.js").Child[]} */
export function sizeDetails({ tables, error }, name) {
  const table = tables?.get(name);
  if (!table) return [error && quiet(`No sizes and no editing: ${error.message}`)];
  const index = ({ name: index, entries, bytes }) =>
    quiet(`index ${index}: `, entries === null ? "counting…" : `${count(entries)} ${entries === 1 ? "entry" : "entries"} · ${size(bytes)}`);
  return [make("b", { title: "Keys and values before compression, without indexes" }, rowsAndBytes(table)), ...table.indexes.map(index), error && pill("old figures", "warn")];
}
