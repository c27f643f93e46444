// Finds what a write of a row would lose, where the type checker cannot: undeclared properties, and changes that the
// function of `update` returns instead of making them.

import { native } from "../native";
import type { RecordShape, Shape } from "../shape";

const { hasOnly } = native;

type Properties = Record<string, unknown>;

/** The types directly inside a type. */
function partsOf(shape: Shape): Shape[] {
  switch (shape.kind) {
    case "option":
    case "list":
      return [shape.item];
    case "tuple":
      return shape.items;
    case "map":
      return [shape.key, shape.value];
    case "record":
      return shape.fields.map((field) => field.shape);
    case "union":
      return shape.variants.flatMap((variant) => variant.shape ?? []);
    case "lazy":
      return [shape.get()];
    default:
      return [];
  }
}

/** The records among these types, and inside them at any depth. */
function recordsIn(shapes: Shape[]): RecordShape[] {
  const all = new Set(shapes);
  for (const shape of all) for (const part of partsOf(shape)) all.add(part);
  return [...all].filter((shape) => shape.kind === "record");
}

const normalized = (name: string) => name.toLowerCase().replaceAll("_", "");

/**
 * Whether two normalized names are equal, or differ by two swapped letters or one missing inner letter. Names that differ
 * in other ways, as `delete` and `deleted` or `date` and `rate`, are often meant to.
 */
function isMisspelt(one: string, other: string): boolean {
  if (one.length < other.length) return isMisspelt(other, one);
  if (one === other) return true;
  if (one[0] !== other[0] || one.length < 5 || one.length > other.length + 1) return false;
  let at = 1;
  while (one[at] === other[at]) at++;
  if (one.length > other.length) return at < other.length && one.slice(at + 1) === other.slice(at);
  return one[at] === other[at + 1] && one[at + 1] === other[at] && one.slice(at + 2) === other.slice(at + 2);
}

/** `before` is the row as the function of `update` got it. */
export type Check = (value: unknown, before?: object) => void;

/** Makes the checks of a table's rows, or a query's arguments, for undeclared properties. */
export class PropertyChecks {
  private readonly containers = new Map<Shape, Check>();

  constructor(
    /** Such as `the table 'orders'`. */
    private readonly owner: string,
  ) {}

  /** Nothing if no value of the type can fail the check. Values of another type are left to the codec. */
  of(shape: Shape): Check | undefined {
    if (recordsIn([shape]).length === 0) return undefined;
    if (shape.kind === "record") return this.ofRecord(shape);
    let check = this.containers.get(shape);
    if (check) return check;
    // The check is known before its parts are, so that a type can contain itself.
    const parts: (Check | undefined)[] = [];
    this.containers.set(shape, (check = ofContainer(shape, parts)));
    parts.push(...partsOf(shape).map((part) => this.of(part)));
    return check;
  }

  ofRecord({ fields }: RecordShape): Check {
    const own = this.ofNames(fields.map(({ name }) => name));
    const inner = fields.map(({ name, shape }) => ({ name, check: this.of(shape) })).filter(({ check }) => check);
    if (inner.length === 0) return own;
    return (record, before) => {
      if (!record) return;
      own(record, before);
      for (let at = 0; at < inner.length; at++) inner[at]!.check!((record as Properties)[inner[at]!.name]);
    };
  }

  private ofNames(fields: string[]): Check {
    const accepted: Record<string, true> = Object.create(null);
    for (const field of fields) accepted[field] = true;
    const examine = (record: Properties, before: Properties | undefined) => {
      const property = Object.keys(record).find((name) => !accepted[name] && record[name] !== undefined);
      if (property === undefined) return;
      const isUnset = (field: string) =>
        before ? record[field] === before[field] && record[field] !== record[property] : !(field in record);
      const meant = fields.find((field) => isMisspelt(normalized(field), normalized(property)) && isUnset(field));
      const advice = meant === undefined ? "declare it" : `name it \`${meant}\``;
      throw new TypeError(`${this.owner} would lose the property \`${property}\`; ${advice}, or leave it out`);
    };
    return (record, before) => {
      if (!hasOnly(record, accepted) && typeof record === "object") examine(record as Properties, before as Properties);
    };
  }
}

/** `parts` has the checks of `partsOf(shape)`. */
function ofContainer(shape: Shape, parts: (Check | undefined)[]): Check {
  switch (shape.kind) {
    case "list":
    case "tuple":
      return (items) => {
        if (Array.isArray(items)) items.forEach((item, index) => parts[shape.kind === "list" ? 0 : index]?.(item));
      };
    case "map":
      return (map) => {
        if (map instanceof Map) for (const entry of map) entry.forEach((part, index) => parts[index]?.(part));
      };
    case "union": {
      const tags: unknown[] = shape.variants.filter(({ shape }) => shape).map(({ name }) => name);
      return (union) => parts[tags.indexOf((union as Properties | undefined)?.tag)]?.((union as Properties).value);
    }
    default:
      return (value) => value && parts[0]?.(value);
  }
}

function contains(row: object, part: object): boolean {
  const all = new Set([row]);
  for (const value of all) {
    for (const item of value instanceof Map ? value.values() : Object.values(value)) {
      if (item === part) return true;
      if (typeof item === "object" && item !== null && !(item instanceof Uint8Array)) all.add(item);
    }
  }
  return false;
}

/**
 * Throws if an object that the function of `update` has returned stands for changes. Correct functions return objects too,
 * as `(row) => (row.address = { … })` and `(row) => row.items.pop()` do.
 */
export function checkResult(result: object, row: object, shape: RecordShape, isUnchanged: () => boolean): void {
  if (Object.values(row).includes(result)) return;
  const kind = Object.prototype.toString.call(result);
  if (kind === "[object Promise]")
    throw new TypeError("the function of `update` cannot be async; await before you call it");
  if (kind.endsWith("Generator]")) throw new TypeError("the function of `update` cannot be a generator");
  if (kind !== "[object Object]") return;
  const names = Object.keys(result);
  if (names.every((name) => Object.is((result as Properties)[name], (row as Properties)[name]))) return;
  const fits = ({ fields }: RecordShape) => names.every((name) => fields.some((field) => field.name === name));
  const isCopy = Object.keys(row).every((name) => name in result);
  const isChange = ((isCopy || fits(shape)) && !recordsIn(partsOf(shape)).some(fits)) || isUnchanged();
  if (isChange && !contains(row, result)) {
    throw new TypeError(
      "the function of `update` must change the row that it gets, not return changes; use `Object.assign(row, changes)`",
    );
  }
}
