// The arguments and replies of calls that have no declared types.

import { dashed } from "../arguments";
import { type CalendarDate, type Timestamp, isCalendarValue } from "../calendar";
import { type Decimal, isDecimal } from "../decimal";
import { Misfit, within } from "../misfit";
import { addAt } from "../replies";
import { isAbsent } from "../shape";
import { timeOf } from "../time";
import { ARRAY, BYTES, DOUBLE, INTEGER, MAP, NIL, TEXT, type Tokens } from "../tokens";
import { t } from "../types";

/** An argument without a declared type. hostd converts it to the type that the callee declares. */
export type Argument =
  | undefined
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Date
  | Timestamp
  | CalendarDate
  | Decimal
  | readonly Argument[]
  | ReadonlyMap<Argument, Argument>
  | { readonly [field: string]: Argument };

/**
 * A reply without a declared type. Integers are bigints, nil is `undefined`, and `OK` is that string. A map is an
 * object if all of its keys are text.
 */
export type Reply =
  undefined | number | bigint | string | Uint8Array | Reply[] | Map<Reply, Reply> | { [field: string]: Reply };

export function positional(values: readonly unknown[]): Tokens {
  const tokens: Tokens = [];
  add(values, tokens);
  return tokens;
}

export function named(args: object): Tokens {
  const given = Object.entries(args).filter(([, value]) => !isAbsent(value));
  const tokens: Tokens = [MAP, given.length];
  for (const [property, value] of given) addPair(`.${property}`, dashed(property), value, tokens);
  return tokens;
}

function addItem(step: string | number, value: unknown, out: Tokens): void {
  try {
    add(value, out);
  } catch (error) {
    throw within(error, typeof step === "number" ? `[${step}]` : step);
  }
}

function addPair(step: string, key: unknown, value: unknown, out: Tokens): void {
  addItem(".keys()", key, out);
  addItem(step, value, out);
}

function add(value: unknown, out: Tokens): unknown {
  if (typeof value === "string") return addAt("", t.text.shape, value, out);
  if (typeof value === "number") return out.push(Number.isSafeInteger(value) ? INTEGER : DOUBLE, value);
  if (typeof value === "bigint")
    return BigInt.asIntN(64, value) === value ? out.push(INTEGER, value) : out.push(TEXT, String(value));
  if (typeof value === "boolean") return out.push(INTEGER, Number(value));
  if (isAbsent(value)) return out.push(NIL, 0);
  if (value instanceof Uint8Array) return out.push(BYTES, value);
  if (Array.isArray(value)) {
    const { length } = value;
    out.push(ARRAY, length);
    for (let index = 0; index < length; index++) addItem(index, value[index], out);
    return;
  }
  if (value instanceof Date) return add(timeOf(value), out);
  if (isCalendarValue(value)) return out.push(TEXT, value.toString());
  if (isDecimal(value)) return out.push(TEXT, value.toFixed());
  const isMap = value instanceof Map;
  // A Set or a promise has no properties, and would travel as an empty map.
  if (!isMap && Object.prototype.toString.call(value) !== "[object Object]")
    throw new Misfit("a boolean, number, bigint, string, Uint8Array, Date, array, Map or plain object", value);
  const entries: [unknown, unknown][] = isMap ? [...value] : Object.entries(value);
  out.push(MAP, entries.length);
  for (const [key, item] of entries) addPair(isMap ? ".values()" : `.${String(key)}`, key, item, out);
}
