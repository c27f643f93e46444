// The order in which the keys of a map are stored, which is that of an index.

import { fromLittleEndian, utf8 } from "../bytes";
import { Misfit, within } from "../misfit";
import { native } from "../native";
import * as shapes from "../shape";
import type { Shape } from "../shape";

/** What a key is sorted by. */
type Rank = Uint8Array | bigint | undefined;

function rank(shape: Shape, key: unknown): Rank {
  if (shape.kind === "option") return shapes.isAbsent(key) ? undefined : rank(shape.item, key);
  if (shape.kind === "integer") return shapes.checkInteger(shape, key);
  if (shape.kind === "converted") return shape.toStored(key) as Rank;
  if (shape.kind === "bool") return BigInt(shapes.checkBool(key));
  if (shape.kind === "bytes") return shapes.checkBytes(shape.length, key);
  if (shape.kind === "enum") {
    const variant = shapes.checkVariant(shape, key);
    if (shape.isOrdered) return BigInt(shape.variants.indexOf(variant));
  }
  if (shape.kind !== "float") return utf8(key);
  const bits = fromLittleEndian(new Uint8Array(Float64Array.of(shapes.checkFloat(shape.name, key)).buffer), true);
  return bits < 0n ? ~BigInt.asUintN(63, bits) : bits;
}

function compare(left: Rank, right: Rank): number {
  if (left === undefined || right === undefined) return Number(right === undefined) - Number(left === undefined);
  return typeof left === "bigint" ? Number(left - (right as bigint)) : native.compare(left, right as Uint8Array);
}

export function sorted(shape: Shape, map: Map<unknown, unknown>): (readonly [unknown, unknown, ...unknown[]])[] {
  if (!shapes.isSortable(shape)) return [...map];
  try {
    const entries = Array.from(map, ([key, value]) => [key, value, rank(shape, key)] as const);
    entries.sort((left, right) => compare(left[2], right[2]));
    // A Map compares objects by identity, so it can have one date or decimal twice. Readers would keep only one of the values.
    const isWrapped = shape.kind === "converted" || (shape.kind === "integer" && shape.wrapper);
    if (isWrapped && entries.some((entry, at) => at > 0 && compare(entry[2], entries[at - 1]![2]) === 0))
      throw new Misfit("distinct", map, `the same ${shape.name} twice; look for an equal key before you add one`);
    return entries;
  } catch (error) {
    throw within(error, ".keys()");
  }
}

/** The keys in their order, if JavaScript can sort them without ranks. The caller checks their types afterwards. */
function sortedKeys(shape: Shape, map: Map<unknown, unknown>): unknown[] | undefined {
  if (Object.getPrototypeOf(map) !== Map.prototype) return undefined;
  const keys = [...map.keys()];
  if (shape.kind === "integer" && !shape.wrapper) return (keys as number[]).sort((left, right) => (left < right ? -1 : 1));
  if (shape.kind !== "text" && (shape.kind !== "enum" || shape.isOrdered)) return undefined;
  // UTF-16 sorts as UTF-8 does, except for the characters from U+E000 to U+FFFF.
  const bytes = utf8(keys.join(""));
  return bytes.includes(0xee) || bytes.includes(0xef) ? undefined : keys.sort();
}

/** Keys and values in turn, as they are stored. */
export function sortedItems(shape: Shape, map: Map<unknown, unknown>): unknown[] {
  const keys = sortedKeys(shape, map);
  if (!keys) return sorted(shape, map).flatMap((entry) => [entry[0], entry[1]]);
  const items = [];
  for (let at = 0; at < keys.length; at++) items.push(keys[at], map.get(keys[at]));
  return items;
}
