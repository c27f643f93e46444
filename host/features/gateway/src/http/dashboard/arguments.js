// The fields for the arguments of a command, and the node's errors beside them.

import { make } from "./dom.js";
import { asArray, field, repeated } from "./fields.js";
import { Places } from "./places.js";
import { describe, isNumber } from "./types.js";

/** @typedef {{element: HTMLElement, read: (places: Map<string, HTMLElement>) => [string, any][]}} Part */

/** @type {(argument: any) => string} */
const jsonName = (argument) => argument.name.replaceAll("-", "_");

/** The plugin parses an unchecked argument by its own grammar, so its field must send just what was typed. */
const asTyped = (type) => (type === "bytes" ? type : isNumber(type) ? "i64" : "text");

/** @returns {import("./fields.js").Field} */
function fieldOf(schema, argument, initial) {
  const { kind, secret, unchecked } = argument;
  const type = kind.flag ? "bool" : unchecked ? asTyped(argument.type) : argument.type;
  const optional = kind === "optional" || Boolean(kind.keyword);
  const hint = kind.flag ? "flag" : describe(optional ? { option: argument.type } : argument.type);
  const label = [kind.keyword ?? kind.flag, argument.name].filter(Boolean).join(" ");
  return field(schema, type, { label, hint, initial, optional, secret, tagged: true });
}

/** @returns {Part} */
function once(schema, argument, initial) {
  const name = jsonName(argument);
  const { element, read } = fieldOf(schema, argument, initial[name]);
  return { element, read: (places) => [[name, read(name, places)]] };
}

/** Repeated arguments in a row alternate, so an item has one of each. @returns {Part} */
function alternating(schema, group, initial) {
  const names = group.map(jsonName);
  const given = asArray(initial[names[0]]).map((_, at) => names.map((name) => initial[name]?.[at]));
  const { element, items } = repeated({ label: names.join(", "), hint: "one or more" }, given.length ? given : [[]], (values) => {
    const fields = group.map((argument, at) => fieldOf(schema, argument, values?.[at]));
    return { element: make("div.rows", {}, ...fields.map((one) => one.element)), fields };
  });
  const read = (places) => names.map((name, column) => {
    places.set(name, element);
    return [name, items.map(({ fields }, at) => fields[column].read(`${name}[${at}]`, places) ?? null)];
  });
  return { element, read };
}

export class Arguments {
  /** @type {Part[]} */
  #parts;
  #places = new Places();

  /** @param {any} schema @param {any} command @param {Record<string, any>} initial */
  constructor(schema, command, initial) {
    const groups = [];
    for (const argument of command.arguments) {
      if (argument.kind === "repeated" && groups.at(-1)?.[0].kind === "repeated") groups.at(-1).push(argument);
      else groups.push([argument]);
    }
    this.#parts = groups.map((group) => (group[0].kind === "repeated" ? alternating(schema, group, initial) : once(schema, group[0], initial)));
    this.element = make("div.rows", {}, ...this.#parts.map((part) => part.element));
  }

  /** The arguments by name. It also removes the last error. */
  read() {
    this.#places.clear();
    return Object.fromEntries(this.#parts.flatMap((part) => part.read(this.#places)));
  }

  /** Returns whether a field shows the error. @param {import("./api.js").Failure} error */
  blame(error) {
    return this.#places.blame(error);
  }
}
