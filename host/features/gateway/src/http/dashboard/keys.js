// The first watchable keys of a plugin that has no tables, which follow their changes.

import { empty, fill, labelled, make, pill, quiet, table } from "./dom.js";
import { counted } from "./format.js";
import { notice } from "./panel.js";
import { go } from "./route.js";
import { afterChanges, connected } from "./socket.js";
import { showUntyped } from "./value.js";

const KEYS_MAX = 100;

/** The beginning of a watch's initial snapshot, with one key more than is shown if there are more. */
async function firstKeys(connection, watch) {
  let keys = [];
  for await (const { event, data } of connection.messages({ op: "watch", ...watch, present: true, credit: 1 })) {
    if (event === "present") keys = keys.concat(data.keys);
    if (event === "synced" || keys.length > KEYS_MAX) break;
  }
  return keys.slice(0, KEYS_MAX + 1).map(({ key, value, omitted }) => [key, omitted ? undefined : value]);
}

/** @type {(keys: any[][], prefix: string) => Node[]} */
function listed(keys, prefix) {
  if (keys.length === 0) return [empty(prefix ? "No key begins with this." : "No keys.")];
  const note = keys.length > KEYS_MAX ? `The first ${KEYS_MAX} keys. A prefix finds others.` : counted(keys.length, "key");
  const cells = ([key, value]) => [showUntyped(key), value === undefined ? quiet("value omitted") : showUntyped(value)];
  return [table(["key", "value"], keys.slice(0, KEYS_MAX).map(cells), "records"), make("div.line.pager", {}, quiet(note))];
}

/** @type {(plugin: string, parameters: URLSearchParams, signal: AbortSignal) => Node[]} */
export function keysView(plugin, parameters, signal) {
  const watch = { plugin, prefix: parameters.get("prefix") ?? "" };
  const [state, body] = [make("span", { id: "following" }), make("div", { id: "rows" })];
  let shown;
  const read = async (connection) => {
    const keys = await firstKeys(connection, watch);
    fill(state, pill("live", "good.live"));
    if (shown !== JSON.stringify(keys)) fill(body, ...listed(keys, watch.prefix));
    shown = JSON.stringify(keys);
  };
  connected(signal, (connection, visible) => afterChanges(connection, watch, () => read(connection), visible), (error, isFinal) => {
    fill(state, !isFinal && pill("reconnecting", "warn"));
    if (isFinal || !shown) fill(body, error.code === "invalid_argument" ? empty(error.message) : notice(error));
  });
  const prefix = make("input", { id: "prefix", value: watch.prefix, autocomplete: "off", autocapitalize: "off" });
  const onsubmit = (event) => {
    event.preventDefault();
    go({ prefix: prefix.value });
  };
  return [
    make("div.heading", {}, make("h2", { tabindex: -1 }, quiet(`${plugin} / `), "keys"), state),
    make("form.filters", { onsubmit }, labelled("prefix", prefix), make("button", { id: "find" }, "Find")),
    body,
  ];
}
