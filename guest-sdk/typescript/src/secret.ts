// Finds secret marks in types that the schema does not describe.

import type { Shape } from "./shape";
import type { Type } from "./types";

/** Whether a type is secret, or has a secret part at any depth. */
export function hasSecret({ shape, marks }: Type): boolean {
  if (marks.secret || Object.values(marks.alternating ?? {}).some(hasSecret)) return true;
  // The loop also visits the shapes that it adds.
  const shapes = new Set([shape]);
  for (const one of shapes) {
    if (one.kind === "record" && one.fields.some(({ secret }) => secret)) return true;
    for (const part of partsOf(one)) shapes.add(part);
  }
  return false;
}

function partsOf(shape: Shape): Shape[] {
  if ("item" in shape) return [shape.item];
  if ("items" in shape) return shape.items;
  if ("fields" in shape) return shape.fields.map((field) => field.shape);
  if ("variants" in shape) return shape.variants.flatMap((variant) => variant.shape ?? []);
  if (shape.kind === "map") return [shape.key, shape.value];
  return shape.kind === "lazy" ? [shape.get()] : [];
}
