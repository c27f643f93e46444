// The types of a schema: see docs/reference/schema.md.

/** @typedef {{types: Record<string, any>}} Types */

/**
 * A type's kind, such as `u64` or `list`, and what it is made of. References are followed.
 * @type {(schema: Types, type: any) => [kind: string, inner?: any]}
 */
export function resolve(schema, type) {
  while (type?.ref) type = schema.types[type.ref];
  // To a person who types one, a password is text.
  if (type?.password) return ["text"];
  return typeof type === "object" ? Object.entries(type)[0] : [type ?? "any"];
}

/** @type {(kind: string) => boolean} */
export const isNumber = (kind) => /^[uif]\d+$/.test(kind) || kind === "decimal";

/** @type {(kind: string) => boolean} */
export const isBytes = (kind) => kind === "bytes" || kind === "fixed_bytes";

/** Whether a map with such keys is an object in JSON, and not an array of pairs. @type {(schema: Types, key: any) => boolean} */
export function isObjectKey(schema, key) {
  const [kind, variants] = resolve(schema, key);
  return kind === "text" || /^[ui]\d+$/.test(kind) || (kind === "enum" && variants.every((variant) => !variant.type));
}

/** A type for people. @type {(type: any) => string} */
export function describe(type) {
  if (typeof type === "string") return type;
  const [kind, inner] = Object.entries(type)[0];
  switch (kind) {
    case "ref": return inner;
    case "option": return `optional ${describe(inner)}`;
    case "list": return `list of ${describe(inner)}`;
    case "tuple": return `(${inner.map(describe).join(", ")})`;
    case "map": return `map of ${inner.map(describe).join(" to ")}`;
    case "fixed_bytes": return `${inner} bytes`;
    case "decimal": return `decimal(${inner})`;
    default: return kind;
  }
}
