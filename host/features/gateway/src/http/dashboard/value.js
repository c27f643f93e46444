// Shows typed JSON: a record as its fields, a list of records as a table.

import { button, make, pill, quiet, table } from "./dom.js";
import { count, readable, shortened } from "./format.js";
import { isBytes, isNumber, resolve } from "./types.js";

/** @typedef {import("./types.js").Types} Types */

/** More items or characters than these would make the page slow. */
const ITEMS_MAX = 500;
const CHARACTERS_MAX = 2000;

/** @type {(content: string, kind?: string) => HTMLElement} */
const scalar = (content, kind = "text") => make(`span.value.${kind}`, {}, shortened(content, CHARACTERS_MAX));

/** @type {(content: string) => HTMLElement} */
const text = (content) => (content === "" ? quiet("(empty)") : scalar(content));

/** @type {(base64: string) => HTMLElement} */
function bytes(base64) {
  const decoded = readable(base64);
  return decoded === undefined ? make("span", {}, quiet("base64 "), scalar(base64)) : text(decoded);
}

/** @type {(items: any[], show: (first: any[]) => HTMLElement) => HTMLElement} */
function limited(items, show) {
  if (items.length === 0) return quiet("(no items)");
  const shown = show(items.slice(0, ITEMS_MAX));
  return items.length > ITEMS_MAX ? make("div", {}, shown, quiet(`and ${count(items.length - ITEMS_MAX)} more`)) : shown;
}

/** @type {(entries: any[][]) => HTMLElement} */
const pairs = (entries) => make("dl", {}, ...entries.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]));

/** @type {(items: any[], show: (item: any, at: number) => Node) => HTMLElement} */
const list = (items, show) => limited(items, (first) => make("ol.items", {}, ...first.map((item, at) => make("li", {}, show(item, at)))));

/** A cell with more characters or lines than these is clamped. The style sheet shows as many lines. */
const CELL_CHARACTERS_MAX = 160;
const CELL_LINES_MAX = 4;

/** @type {(name: string, whole: string) => void} */
function openWhole(name, whole) {
  const dialog = make("dialog.whole", { "aria-labelledby": "whole", onclose: () => dialog.remove() }, make("h2", { id: "whole" }, name),
    make("pre", { tabindex: 0 }, whole), make("div.line", {}, button("Close", () => dialog.close())));
  document.body.append(dialog);
  dialog.showModal();
}

/** Keeps the cell of a long value low, and offers all of the value. @type {(cell: Node, name: string, kind: string, value: any) => Node} */
function clamped(cell, name, kind, value) {
  const whole = typeof value === "string" ? (isBytes(kind) ? readable(value) : undefined) ?? value : JSON.stringify(value ?? null, null, 2);
  // The brackets of JSON have lines of their own, which the cell lacks.
  const linesMax = CELL_LINES_MAX + (typeof value === "string" ? 0 : 2);
  if (whole.length <= CELL_CHARACTERS_MAX && whole.split("\n").length <= linesMax) return cell;
  const all = button("Show all", () => openWhole(name, whole), "small");
  all.setAttribute("aria-label", `Show all of ${name}`);
  return make("div", {}, make("div.clamped", {}, cell), all);
}

/** The fields that rows have, in the declared order. Secret ones are missing in rows of tables. */
function fieldsOf(declared, rows) {
  const names = new Set(rows.flatMap(Object.keys));
  const known = declared.filter((field) => names.delete(field.name));
  // The plugin may have been upgraded since its schema was read.
  return [...known, ...[...names].map((name) => ({ name, type: "any" }))];
}

/**
 * `before` and `after` are further columns, and `wrap` can put something around the cell of a field.
 * @typedef {[title: string, cell: (row: any) => Node]} Column
 * @typedef {{before?: Column[], after?: Column[], wrap?: (cell: Node, name: string, row: any) => Node}} Extras
 */

/** @type {(schema: Types, declared: any[], rows: any[], extras?: Extras) => HTMLElement} */
export function recordsTable(schema, declared, rows, { before = [], after = [], wrap = (cell) => cell } = {}) {
  /** @type {Column[]} */
  const fields = fieldsOf(declared, rows).map(({ name, type }) => {
    const [kind, inner] = resolve(schema, type);
    const valueKind = kind === "option" ? resolve(schema, inner)[0] : kind;
    const cell = (row) => clamped(wrap(showValue(schema, type, row[name]), name, row), name, valueKind, row[name]);
    return [`${name}|${isNumber(kind) ? "number" : ""}`, cell];
  });
  const columns = [...before, ...fields, ...after];
  return table(columns.map(([title]) => title), rows.map((row) => columns.map(([, cell]) => cell(row))), "records");
}

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

/** A value that has no declared type. @type {(value: any) => HTMLElement} */
export function showUntyped(value) {
  if (value === null || value === undefined) return quiet("nil");
  if (typeof value === "string") return text(value);
  if (typeof value !== "object") return scalar(String(value), "number");
  if (Array.isArray(value)) return list(value, showUntyped);
  const entries = Object.entries(value);
  if (entries.length === 1 && typeof value.base64 === "string") return bytes(value.base64);
  return limited(entries, (first) => pairs(first.map(([name, one]) => [name, showUntyped(one)])));
}

/** A part that does not fit its type is shown as it is. @type {(schema: Types, type: any, value: any) => HTMLElement} */
export function showValue(schema, type, value) {
  const [kind, inner] = resolve(schema, type);
  const show = (innerType, one) => showValue(schema, innerType, one);
  if (value === null || value === undefined) return kind === "unit" ? scalar("OK") : quiet("nil");
  if (kind === "option") return show(inner, value);
  if (typeof value !== "object") {
    if (isBytes(kind)) return bytes(String(value));
    if (kind === "enum") return pill(String(value));
    if (kind !== "text" && kind !== "any") return scalar(String(value), "number");
  } else if (kind === "map") {
    const entries = Array.isArray(value) ? value.map(([key, one]) => [show(inner[0], key), one]) : Object.entries(value);
    return limited(entries, (first) => pairs(first.map(([key, one]) => [key, show(inner[1], one)])));
  } else if (Array.isArray(value)) {
    if (kind === "tuple") return list(value, (one, at) => show(inner[at], one));
    const [itemKind, fields] = kind === "list" ? resolve(schema, inner) : [];
    if (itemKind === "record" && value.every(isObject)) return limited(value, (first) => recordsTable(schema, fields, first));
    if (kind === "list") return list(value, (one) => show(inner, one));
  } else if (kind === "record") {
    return pairs(fieldsOf(inner, [value]).map((field) => [field.name, show(field.type, value[field.name])]));
  } else if (kind === "enum") {
    return pairs(Object.entries(value).map(([name, one]) => [pill(name), show(inner.find((variant) => variant.name === name)?.type, one)]));
  }
  return showUntyped(value);
}
