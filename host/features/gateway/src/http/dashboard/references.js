// Links along references: from a field to the row that it names, and from a row to those that name it.

import { make, quiet } from "./dom.js";
import { keyOf, kindOf } from "./history.js";
import { link } from "./route.js";

const ON_DELETE = { refuse: "prevent that", cascade: "are deleted too", absent: "lose their reference" };

/** The references to a table, each with the table that has it. @type {(schema: any, table: any) => any[]} */
const referencesTo = (schema, table) =>
  schema.tables.flatMap((child) => (child.references ?? []).filter((one) => one.table === table.name).map((one) => ({ ...one, child })));

/** @type {(reference: any) => string} */
const nameOf = ({ child, fields }) => `${child.name}.${fields.join("+")}`;

/** The index that finds the referring rows, or "" for the primary key. The node sees to it that there is one. */
function indexOf(schema, { child, fields }) {
  const finds = (order) => fields.every((name, at) => order.fields[at] === name) && order.fields.every((name) => kindOf(schema, child, name) !== "list");
  const plain = child.indexes.filter((index) => !index.where && !index.ignore_case);
  return [{ name: "", fields: child.key }, ...plain].find(finds)?.name;
}

/** Makes a link of a field's cell, if it refers to a row. @type {(plugin: string, schema: any, table: any) => (cell: Node, name: string, row: any) => Node} */
export const referring = (plugin, schema, table) => (cell, name, row) => {
  // A field such as `tenant` can begin several references, and the shortest is about the field itself.
  const [reference] = (table.references ?? []).filter(({ fields }) => fields.includes(name)).sort((a, b) => a.fields.length - b.fields.length);
  const key = reference?.fields.every((one) => (row[one] ?? null) !== null) && keyOf(schema, table, row, reference.fields);
  return key ? make("a", { href: link(["data", plugin, reference.table], { key }), title: `Its row in ${reference.table}` }, cell) : cell;
};

/** A column of links to the rows that refer to each row, if any can. @type {(plugin: string, schema: any, table: any) => [string, (row: any) => Node][]} */
export function referrers(plugin, schema, table) {
  const references = referencesTo(schema, table);
  const cell = (row) => {
    const key = keyOf(schema, table, row);
    const to = (one) => make("a", { href: link(["data", plugin, one.child.name], { index: indexOf(schema, one), key }) }, nameOf(one));
    return key ? make("div.line", {}, ...references.map(to)) : quiet("–");
  };
  return references.length ? [["find references in|tool", cell]] : [];
}

/** What deleting a row does to others. @type {(schema: any, table: any) => string} */
export const consequences = (schema, table) =>
  referencesTo(schema, table).map((one) => `Rows that refer to it in ${nameOf(one)} ${ON_DELETE[one.on_delete]}.`).join(" ")
  || "Rows of other tables that refer to it stay as they are.";
