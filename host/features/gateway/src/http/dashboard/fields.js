// A field of a form for each type of a schema. Those of records, lists and the like contain further fields.

import { button, fill, make, quiet, select } from "./dom.js";
import { input } from "./inputs.js";
import { describe, isObjectKey, resolve } from "./types.js";

/**
 * `read` returns typed JSON, and notes the field's element under its path, such as `order.seats[2]`, by which the node
 * names a wrong value.
 * @typedef {{element: HTMLElement, read: (path: string, places: Map<string, HTMLElement>) => any}} Field
 * @typedef {import("./inputs.js").Options & {label: string, hint?: string, outer?: string[]}} Options `outer` are the
 *   named types that are built around this one without a click
 * @typedef {import("./types.js").Types & {isEdited?: boolean}} Types with `isEdited`, initial values are those of a stored row
 */

let lastId = 0;

/** @type {(element: HTMLElement, read: Field["read"]) => Field} */
const placed = (element, read) => ({
  element,
  read(path, places) {
    places.set(path, element);
    return read(path, places);
  },
});

/** @type {(options: Options, control: HTMLElement, ...content: Node[]) => HTMLElement} */
function single({ label, hint }, control, ...content) {
  control.id = `field-${++lastId}`;
  return make("div.field", {}, make("label", { for: control.id }, label, " ", hint && quiet(hint)), ...content);
}

/** @type {(options: Options, ...content: Node[]) => HTMLElement} */
const group = ({ label, hint }, ...content) => make("fieldset.field", {}, make("legend", {}, label, " ", hint && quiet(hint)), ...content);

/**
 * Items that can be added and removed.
 * @template {{element: HTMLElement}} Item
 * @param {Options} options
 * @param {any[]} initial
 * @param {(initial: any) => Item} build
 * @returns {{element: HTMLElement, items: Item[]}}
 */
export function repeated(options, initial, build) {
  const items = [];
  const rows = make("div.rows");
  const add = (value) => {
    const item = build(value);
    const remove = () => {
      items.splice(items.indexOf(item), 1);
      row.remove();
      more.focus();
    };
    const row = make("div.item", {}, item.element, make("button.remove", { type: "button", "aria-label": `Remove from ${options.label}`, onclick: remove }, "×"));
    items.push(item);
    rows.append(row);
    return row;
  };
  const more = button("Add", () => add(undefined).querySelector("input, textarea, select, button").focus(), "add");
  more.setAttribute("aria-label", `Add to ${options.label}`);
  initial.forEach(add);
  return { element: group(options, rows, more), items };
}

/** @type {(value: any) => any[]} */
export const asArray = (value) => (Array.isArray(value) ? value : []);

/** A field of the record that `options` are about. @type {(schema: Types, declared: any, options: Partial<Options>) => Field} */
export function member(schema, { name, type, secret, summary, default: fallback }, options) {
  const hint = [describe(type), summary].filter(Boolean).join(" · ");
  const own = { label: name, hint, secret: secret || options.secret, initial: options.initial?.[name], outer: options.outer };
  // The page never gets a stored secret, and the node keeps one that is left out.
  if (schema.isEdited && secret && options.initial) return onDemand(schema, type, { ...own, hint: `${hint} · secret: tick to replace it` });
  if (fallback !== undefined && own.initial === undefined) return onDemand(schema, type, { ...own, hint: `${hint} · tick to replace its default` });
  return field(schema, type, own);
}

/** @type {(schema: Types, fields: any[], options: Options) => Field} */
function record(schema, fields, options) {
  const parts = fields.map((declared) => member(schema, declared, options));
  return placed(group(options, ...parts.map((part) => part.element)), (path, places) =>
    Object.fromEntries(parts.map((part, at) => [fields[at].name, part.read(`${path}.${fields[at].name}`, places)])));
}

/** @type {(schema: Types, types: any[], options: Options, labels?: string[]) => Field} */
function tuple(schema, types, options, labels = []) {
  const parts = types.map((type, at) => field(schema, type, {
    label: labels[at] ?? String(at + 1), hint: describe(type), secret: options.secret, initial: options.initial?.[at], outer: options.outer,
  }));
  return placed(group(options, ...parts.map((part) => part.element)), (path, places) =>
    parts.map((part, at) => part.read(`${path}[${at}]`, places) ?? null));
}

/** @type {(options: Options, initial: any[], build: (options: Options) => Field) => Field} */
function list(options, initial, build) {
  const { element, items } = repeated(options, initial, (value) => build({ label: "item", secret: options.secret, initial: value }));
  return placed(element, (path, places) => items.map((item, at) => item.read(`${path}[${at}]`, places) ?? null));
}

/** @type {(schema: Types, types: any[], options: Options) => Field} */
function map(schema, types, options) {
  const isObject = isObjectKey(schema, types[0]);
  const initial = isObject ? Object.entries(options.initial ?? {}) : asArray(options.initial);
  const pairs = list(options, initial, (item) => tuple(schema, types, item, ["key", "value"]));
  return isObject ? placed(pairs.element, (path, places) => Object.fromEntries(pairs.read(path, places))) : pairs;
}

/** @type {(schema: Types, variants: any[], options: Options) => Field} */
function choice(schema, variants, options) {
  const [first, value] = typeof options.initial === "object" ? Object.entries(options.initial ?? {})[0] ?? [] : [options.initial];
  const control = select([["", ""], ...variants.map(({ name }) => [name, name])], first);
  const slot = make("div");
  let inner;
  const choose = (initial) => {
    const type = variants.find(({ name }) => name === control.value)?.type;
    inner = type && field(schema, type, { label: control.value, hint: describe(type), secret: options.secret, initial });
    fill(slot, inner?.element);
  };
  control.addEventListener("change", () => choose(undefined));
  choose(value);
  return placed(single(options, control, control, slot), (path, places) =>
    (inner ? { [control.value]: inner.read(`${path}.${control.value}`, places) ?? null } : control.value || undefined));
}

/** A value that is built only when the viewer wants to give it, so that a recursive type ends. @type {(schema: Types, type: any, options: Options) => Field} */
function onDemand(schema, type, options) {
  const control = make("input", { type: "checkbox", checked: options.initial !== undefined && options.initial !== null });
  const slot = make("div.given");
  let inner;
  const update = () => {
    if (control.checked) inner ??= field(schema, type, { ...options, hint: describe(type), optional: false, outer: [] });
    fill(slot, control.checked && inner.element);
  };
  control.addEventListener("change", update);
  update();
  return placed(single(options, control, control, slot), (path, places) => (control.checked ? inner.read(path, places) ?? null : undefined));
}

/** @type {(schema: Types, type: any, options: Options) => Field} */
export function field(schema, type, options) {
  const [kind, inner] = resolve(schema, type);
  // A nullable field is absent unless it is ticked, and then null unless it has a value.
  if (kind === "option" && resolve(schema, inner)[0] === "option") return onDemand(schema, inner, options);
  if (kind === "option") return field(schema, inner, { ...options, optional: true });
  const outer = options.outer ?? [];
  const hasParts = ["record", "tuple", "list", "map"].includes(kind);
  if (hasParts && (options.optional || outer.includes(type.ref))) return onDemand(schema, type, options);
  // In a row, empty text differs from none.
  if (schema.isEdited && options.optional && (kind === "text" || kind === "bytes")) return onDemand(schema, type, options);
  const within = { ...options, outer: type.ref ? [...outer, type.ref] : outer };
  switch (kind) {
    case "record": return record(schema, inner, within);
    case "tuple": return tuple(schema, inner, within);
    case "list": return list(options, asArray(options.initial), (item) => field(schema, inner, item));
    case "map": return map(schema, inner, options);
    case "enum": return choice(schema, inner, options);
    case "unit": return placed(make("div"), () => null);
  }
  const { element, control, read } = input(kind, options);
  return placed(single(options, control, element), schema.isEdited ? preserving(read, options.initial) : read);
}

/** A control changes what it cannot hold, such as line ends. @type {(read: () => any, stored: any) => () => any} */
function preserving(read, stored) {
  const untouched = read();
  const hasCrLf = typeof stored === "string" && stored.includes("\r\n") && !/(?<!\r)\n/.test(stored);
  return () => {
    const value = read();
    if (Object.is(value, untouched)) return stored ?? value;
    return hasCrLf ? value.replaceAll("\n", "\r\n") : value;
  };
}
