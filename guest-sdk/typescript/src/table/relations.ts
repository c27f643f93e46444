// How references and totals are declared. hostd checks their fields, and does the work.

import { checkOptions } from "../options";

/** Fields that have the primary key of a row that exists, unless one of them is absent. */
export interface Reference<Field extends string = string> {
  /** One for each field of the other table's primary key, in that order. */
  fields: readonly Field[];
  /** The name of the other table. It can be this one, or one that is declared later. */
  table: string;
  /** What deleting the other row does: the command is refused (the default), this row is deleted, or its fields become absent. */
  onDelete?: "refuse" | "cascade" | "absent";
}

/** An index counts its rows: all of them, those with each value of its first field, of its first two fields, and so on. */
export interface Totals<Field extends string = string> {
  /** For how many leading fields; by default for all. */
  depth?: number;
  /** The fields whose sums it also keeps: integers, decimals or durations. */
  sums?: readonly Field[];
}

/** Whether the plugin imports wit/relations.wit. It does only if its schema needs that. */
export const relations = { isImported: false };

/** Returns the references as the schema has them. */
export function checkReferences(name: string, references: readonly Reference[]) {
  if (!Array.isArray(references)) throw new TypeError(`\`references\` of the table '${name}' must be an array`);
  return references.map((reference: Reference) => {
    const what = `a reference of the table '${name}'`;
    const { fields, table, onDelete = "refuse" } = checkOptions(what, reference, { fields: true, table: true, onDelete: true });
    if (!Array.isArray(fields) || typeof table !== "string") {
      throw new TypeError(`${what} needs names, as in { fields: ["customer"], table: "customers" }`);
    }
    if (!["refuse", "cascade", "absent"].includes(onDelete)) {
      throw new TypeError(`\`onDelete\` of ${what} must be "refuse", "cascade" or "absent"`);
    }
    return { fields, table, on_delete: onDelete };
  });
}

/** Returns the totals by the name of their index. */
export function checkTotals(name: string, all: object, indexes: { name: string }[]): Map<string, Totals> {
  const byIndex = new Map<string, Totals>(Object.entries(all));
  for (const [index, totals] of byIndex) {
    if (!indexes.some(({ name }) => name === index)) {
      throw new TypeError(`the table '${name}' has totals for '${index}', which is no index; add it to \`indexes\``);
    }
    checkOptions(`\`totals.${index}\` of the table '${name}'`, totals, { depth: true, sums: true });
  }
  return byIndex;
}
