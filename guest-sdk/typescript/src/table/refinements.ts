// How partial indexes, and indexes that ignore case, are declared. hostd checks their fields, and does the work.

import { toHex } from "../bytes";
import { encodeValue } from "../codec/value";
import { within } from "../misfit";
import { checkOptions } from "../options";
import { type RecordShape, isAbsent } from "../shape";

/** What a field must have for its row to be in an index: no value, any value, or exactly this one. */
export type Condition<T> = (undefined extends T ? "absent" | "present" : never) | { eq: NonNullable<T> };

/** An index that is partial or ignores case. */
export interface IndexOptions<Row = Record<string, unknown>> {
  /** The fields by which it is sorted. */
  fields: readonly [keyof Row & string, ...(keyof Row & string)[]];
  /** Those of its fields that it sorts, finds and compares in lowercase. Rows keep their text as it is. */
  ignoreCase?: readonly (keyof Row & string)[];
  /** It has only the rows that meet all of these, and its queries find no others. */
  where?: { [Name in keyof Row]?: Condition<Row[Name]> };
}

/** Returns the fields of an index, and its `ignore_case` and `where` as the schema has them, if it has either. */
export function checkIndex(what: string, row: RecordShape, index: readonly string[] | object) {
  if (Array.isArray(index)) return { fields: index as readonly string[], refinements: undefined };
  const options = checkOptions(what, index as IndexOptions, { fields: true, ignoreCase: true, where: true });
  const { fields, ignoreCase = [], where = {} } = options;
  if (![fields, ignoreCase].every(Array.isArray) || typeof where !== "object") {
    throw new TypeError(`${what} must look like { fields: ["mail"], ignoreCase: ["mail"], where: { deleted: "absent" } }`);
  }
  const conditions = Object.entries(where).map(([field, test]) => ({ field, is: checkTest(what, row, field, test) }));
  return { fields, refinements: ignoreCase.length + conditions.length > 0 ? { ignore_case: ignoreCase, where: conditions } : undefined };
}

function checkTest(what: string, row: RecordShape, name: string, test: unknown) {
  const field = row.fields.find((field) => field.name === name);
  if (!field) throw new TypeError(`${what} has a condition on \`${name}\`, which is no field of the row`);
  if (test === "absent" || test === "present") return test;
  const place = `\`where.${name}\` of ${what}`;
  const { eq } = typeof test === "object" && test ? checkOptions(place, test as { eq?: unknown }, { eq: true }) : {};
  if (isAbsent(eq)) throw new TypeError(`${place} must be "absent", "present" or { eq: value }`);
  try {
    return { equal: toHex(encodeValue(field.shape.kind === "option" ? field.shape.item : field.shape, eq)) };
  } catch (error) {
    throw within(error, `where.${name}`, field.secret);
  }
}
