// Builds elements. Strings always become text nodes, so nothing from the cluster is ever read as HTML.

/** @typedef {Node | string | null | undefined | false} Child */

/** @type {(children: Child[]) => any[]} */
const present = (children) => children.filter((child) => child || child === "");

/**
 * @param {string} name a tag with its classes, such as `span.pill.good`
 * @param {Record<string, any>} attributes `onclick` and the like are listeners; false and undefined are left out
 * @param {...Child} children
 * @returns {any}
 */
export function make(name, attributes = {}, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  element.classList.add(...classes.filter(Boolean));
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else if (value !== false && value !== undefined) element.setAttribute(key, value === true ? "" : value);
  }
  element.append(...present(children));
  return element;
}

/** @type {(element: Element, ...children: Child[]) => void} */
export const fill = (element, ...children) => element.replaceChildren(...present(children));

/** @type {(id: string) => any} */
export const find = (id) => document.getElementById(id);

/** @type {(text: string, style?: string) => HTMLElement} */
export const pill = (text, style = "") => make(`span.pill.${style}`, {}, text);

/** @type {(text: string) => HTMLElement} */
export const code = (text) => make("code", {}, text);

/** @type {(...children: Child[]) => HTMLElement} */
export const quiet = (...children) => make("span.quiet", {}, ...children);

/** @type {(...children: Child[]) => HTMLElement} */
export const empty = (...children) => make("p.empty", {}, ...children);

/** @type {(text: string, onclick: () => unknown, style?: string) => HTMLButtonElement} */
export const button = (text, onclick, style = "") => make(`button.${style}`, { type: "button", onclick }, text);

/** @type {(title: Child, ...tools: Child[]) => HTMLElement} */
export const heading = (title, ...tools) => make("div.heading", {}, make("h2", {}, title), ...tools);

/** @type {(name: string, value: Child) => HTMLElement} */
export const figure = (name, value) => make("div.card.figure", {}, quiet(name), make("b", {}, value));

/** @type {(text: string, control: HTMLElement) => HTMLElement} */
export const labelled = (text, control) => make("label.labelled", {}, quiet(text), control);

/** @type {(text: string, id: string, checked: boolean, changed: (on: boolean) => void) => HTMLElement} */
export function toggle(text, id, checked, changed) {
  const input = make("input", { type: "checkbox", role: "switch", id, checked, onchange: () => changed(input.checked) });
  return make("label.switch", {}, input, text);
}

/** @type {(options: string[][], chosen: string, attributes?: Record<string, any>) => HTMLSelectElement} */
export const select = (options, chosen, attributes = {}) =>
  make("select", attributes, ...options.map(([value, text]) => make("option", { value, selected: value === chosen }, text)));

/**
 * @param {string[]} columns each a title, and perhaps `|` and a class for its cells
 * @param {Child[][]} rows
 * @param {string} style with `stacked`, a narrow screen has a line for each cell; otherwise the table scrolls
 * @returns {HTMLElement}
 */
export function table(columns, rows, style = "stacked") {
  const parts = columns.map((column) => column.split("|"));
  const cell = (content, at) => make(`td.${parts[at][1] ?? ""}`, { "data-column": parts[at][0] }, content);
  const head = make("tr", {}, ...parts.map(([title, kind = ""]) => make(`th.${kind}`, { scope: "col" }, title)));
  const body = rows.map((cells) => make("tr", {}, ...cells.map(cell)));
  return make("div.scroll", {}, make(`table.${style}`, {}, make("thead", {}, head), make("tbody", {}, ...body)));
}
