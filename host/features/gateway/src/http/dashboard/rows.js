// One page of a table's rows, which follows the table's changes.

import { get, path, query } from "./api.js";
import { button, empty, fill, labelled, make, pill, quiet, select, toggle } from "./dom.js";
import { Editor } from "./editor.js";
import { counted } from "./format.js";
import { historyView, keyOf } from "./history.js";
import { EVERY_MS } from "./monitor.js";
import { Panel } from "./panel.js";
import { referrers, referring } from "./references.js";
import { current, go, link } from "./route.js";
import { afterChanges, connected } from "./socket.js";
import { poll } from "./tasks.js";
import { resolve } from "./types.js";
import { recordsTable } from "./value.js";

const PAGE_ROWS = 50;

/** The cursor of the page before, by that of a page. The node's cursors lead only forwards. @type {Map<string, string>} */
const previous = new Map();

/** @typedef {{index: string, key: string[], reverse: boolean}} Selection */

/** @type {(table: any, selection: Selection) => HTMLElement} */
function filters(table, selection) {
  const chosen = table.indexes.find(({ name }) => name === selection.index);
  const fields = chosen?.fields ?? table.key;
  const inputs = fields.map((_, at) => make("input", { id: `key-${at}`, value: selection.key[at], placeholder: "any", autocomplete: "off", autocapitalize: "off" }));
  const entered = () => inputs.filter((input) => input.value && !input.disabled).map((input) => input.value);
  const history = button("History", () => go({ ...selection, key: entered(), history: entered() }));
  history.title = "The versions of the row with this key, also of a deleted one";
  const update = () => {
    // Only leading fields select rows.
    inputs.forEach((input, at) => (input.disabled = inputs.slice(0, at).some(({ value }) => !value)));
    history.disabled = entered().length < inputs.length;
  };
  const onsubmit = (event) => {
    event.preventDefault();
    go({ ...selection, key: entered() });
  };
  update();
  const condition = ({ field, is }) => `${field} ${is.equal === undefined ? `is ${is}` : "has a fixed value"}`;
  const partial = (where) => (where ? ` (only rows where ${where.map(condition).join(" and ")})` : "");
  const orders = [["", "primary key"], ...table.indexes.map(({ name, where }) => [name, name + partial(where)])];
  const index = select(orders, selection.index, { id: "index", onchange: () => go({ index: index.value, reverse: selection.reverse }) });
  return make("form.filters", { onsubmit, oninput: update },
    table.indexes.length > 0 && labelled("sorted by", index),
    ...inputs.map((input, at) => labelled(fields[at] + (chosen?.ignore_case?.includes(fields[at]) ? " (any case)" : ""), input)),
    make("button", { id: "find" }, "Find"),
    !selection.index && inputs.length > 0 && history,
    toggle("Last first", "reverse", selection.reverse, (reverse) => go({ ...selection, reverse })));
}

/** @type {(selection: Selection, after: string, page: {rows: any[], next: string | null}) => HTMLElement} */
function pager(selection, after, { rows, next }) {
  const to = (text, cursor) => make("a.button", { id: text.toLowerCase(), href: link(current().names, { ...selection, after: cursor }) }, text);
  if (next) previous.set(next, after);
  return make("div.line.pager", {}, quiet(counted(rows.length, "row")),
    after && to("First", ""), previous.has(after) && to("Previous", previous.get(after)), next && to("Next", next));
}

/** @type {(plugin: string, schema: any, table: any, parameters: URLSearchParams, signal: AbortSignal) => Promise<Node[]>} */
export async function rowsView(plugin, schema, table, parameters, signal) {
  const selection = { index: parameters.get("index") ?? "", key: parameters.getAll("key"), reverse: parameters.has("reverse") };
  const after = parameters.get("after") ?? "";
  const route = path`/v1/data/${plugin}/${table.name}` + query({ ...selection, after, limit: PAGE_ROWS });
  // The one row of a table without key fields has the empty key, which a link writes as `history=`.
  const opened = parameters.has("history") && parameters.getAll("history").slice(0, table.key.length);
  const here = (history) => link(current().names, { ...selection, after, history });
  const historyLink = (row) => {
    const key = keyOf(schema, table, row);
    if (!key) return make("span.quiet", { title: "No history: the key is not text" }, "–");
    return make("a", { href: here(key.length ? key : [""]), "aria-current": JSON.stringify(key) === JSON.stringify(opened) && "true" }, "History");
  };
  const outcome = make("div", { id: "outcome", role: "status" });
  const done = (message) => {
    fill(outcome, message);
    panel.refresh();
  };
  const edit = (row) => new Editor({ plugin, schema, table, signal, done }, row).open();
  const tools = (row) => make("div.line", {}, button("Edit", () => edit(row), "small.edits"), historyLink(row));
  /** @type {import("./value.js").Extras} */
  const extras = { before: [["|tool", tools]], after: referrers(plugin, schema, table), wrap: referring(plugin, schema, table) };
  const none = selection.key.length && !selection.index ? "No rows. With the whole key, History also finds a deleted one." : "No rows.";
  let known;
  const panel = new Panel(() => get(route), (page) => {
    const texts = page.rows.map((row) => JSON.stringify(row));
    const shown = texts.length ? recordsTable(schema, resolve(schema, table.row)[1], page.rows, extras) : empty(none);
    shown.querySelectorAll(":scope > table > tbody > tr").forEach((row, at) => row.classList.toggle("fresh", known?.has(texts[at]) === false));
    known = new Set(texts);
    return make("div", { id: "rows" }, shown, (texts.length > 0 || after !== "") && pager(selection, after, page));
  });
  const state = make("span", { id: "following" });
  const read = async (label) => {
    const isRead = await panel.update();
    fill(state, isRead && label);
    return isRead;
  };
  const readOften = () => poll(EVERY_MS, signal, () => read(pill(`read every ${EVERY_MS / 1000} s`)));
  await panel.refresh();
  if (table.watchable && !panel.isRefused) {
    const readLive = async () => {
      // No further change may come, so a read that failed is repeated on a new connection.
      if (!(await read(pill("live", "good.live")))) throw Object.assign(new Error(), { code: panel.isRefused ? "refused" : "no_answer" });
    };
    const watch = { plugin, prefix: `${table.name}/` };
    connected(signal, (connection, visible) => afterChanges(connection, watch, readLive, visible),
      (_, isFinal) => (isFinal ? readOften() : read(pill("reconnecting", "warn"))));
  } else {
    readOften();
  }
  const title = make("div.heading", {}, make("h2", { tabindex: -1 }, quiet(`${plugin} / `), table.name), state, button("Add row", () => edit(undefined), "tools.edits"));
  return [title, make("div.heading", { id: "sizes" }), filters(table, selection), outcome,
    opened ? make("div.beside", {}, historyView(plugin, schema, table, opened, here()), panel.element) : panel.element];
}
