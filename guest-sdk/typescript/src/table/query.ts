// Ordered queries over a primary key or an index.

import { EMPTY, concat, fromLittleEndian, utf8 } from "../bytes";
import type { Decimal } from "../decimal";
import { type Handle, native } from "../native";
import { Rejection } from "../rejection";
import { FIRST_BATCH, LARGEST_BATCH, checkLimit } from "../state";
import { type Page, t } from "../types";
import { CURSOR, isCursor } from "./cursor";
import type { Layout, Part } from "./layout";
import { relations } from "./relations";

const { addCondition, copy, countRows, pageRows, queryRows } = native;

/** Limits of a field's values. Give at most one of `gt` and `gte`, and one of `lt` and `lte`; `undefined` is no limit. */
export interface Bounds<T> {
  /** Greater than. */
  gt?: T | undefined;
  /** Greater than or equal to. */
  gte?: T | undefined;
  /** Less than. */
  lt?: T | undefined;
  /** Less than or equal to. */
  lte?: T | undefined;
}

type First<F> = F extends readonly [infer Head, ...unknown[]] ? Head : never;
type Rest<F> = F extends readonly [unknown, ...infer Tail] ? Tail : [];
type Prefix<T> = T extends string ? string : T extends Uint8Array ? Uint8Array : never;
/** The items of those of these types that are lists. */
export type ItemOf<T> = T extends readonly (infer Item)[] ? Item : never;
type Next<F> = First<F> | ItemOf<First<F>>;
/** The names of the fields that can have a sum. */
export type Summable<Row> = { [N in keyof Row]-?: Row[N] extends number | bigint | Decimal | undefined ? N : never }[keyof Row] & string;
type Sum<T> = T extends Decimal ? T : T extends undefined ? never : bigint;

/**
 * Rows in an order. It fetches them in batches while you iterate, so it costs what it returns. Its methods return new
 * queries. `F` has the types of the fields that can still be narrowed, and `Item` that of the items of the index's list.
 * A condition on a list is about one item, and a row comes once even if several match.
 */
export interface Query<Row, F = [], Item = never> extends Iterable<Row> {
  /** Only rows whose next field has this value, or is a list with this item. */
  eq(value: Next<F>): Query<Row, Rest<F>, Item>;
  /** Only rows whose next field is within these bounds. An absent value is less than all others: see `present`. */
  range(bounds: Bounds<Next<F>>): Query<Row, [], Item>;
  /** Only rows whose next field is text or bytes that begin with this. */
  startingWith(prefix: Prefix<Next<F>>): Query<Row, [], Item>;
  /** Only rows whose next field is not absent. It can come before or after `range`. */
  present(): Query<Row, F, Item>;
  /** Only rows whose list also has this item. It reads the rows that it leaves out, so give `eq` the rarest item. */
  containing(item: Item): Query<Row, F, Item>;
  /** Only these fields of each row, which costs less fuel. */
  select<Name extends keyof Row>(...names: Name[]): Query<Pick<Row, Name>, F, Item>;
  /** From the last row to the first. */
  reverse(): Query<Row, F, Item>;
  /** At most so many rows. */
  limit(count: number): Query<Row, F, Item>;
  /** The first row, if there is one. */
  first(): Row | undefined;
  /** All rows. */
  toArray(): Row[];
  /** Counts rows, and decodes none. */
  count(): number;
  /** The exact sum of a field: a `Big` for decimals, and a bigint for integers and durations. Absent values count as zero. */
  sum<Name extends Summable<Row>>(name: Name): Sum<Row[Name]>;
  /** Up to `size` rows after a cursor, which is the `next` of the page before. */
  page(after: string | undefined, size: number): Page<Row>;
}

export interface Opened {
  layout: Layout;
  /** The table for reading all fields, and for reading some. */
  whole: Handle;
  partial: Handle;
}

interface Selection {
  table: Opened;
  /** 0 for the primary key. */
  index: number;
  parts: Part[];
  conditions: Uint8Array;
  /** How many fields `eq` has given, and whether the one after them has a bound. */
  fixed: number;
  isBounded: boolean;
  /** The tags of the selected fields. */
  fields: Uint8Array | undefined;
  rowsMax: number;
}

// The conditions of wit/tables.wit.
const code = (character: string) => character.charCodeAt(0);
const [EQ, PREFIX, ITEM, PRESENT, REVERSE] = [code("="), code("^"), code("&"), code("!"), code("-")];
const [GT, GTE, LT, LTE] = [code("("), code("["), code(")"), code("]")];

/** `Query`, without its types. */
export class Walk {
  private constructor(private readonly selection: Selection) {}

  static over(table: Opened, index: number, parts: Part[]): Walk {
    return new Walk({ table, index, parts, conditions: EMPTY, fixed: 0, isBounded: false, fields: undefined, rowsMax: Infinity });
  }

  private with(conditions: Uint8Array, isBound: boolean): Walk {
    const next = copy(this.selection);
    next.conditions = conditions;
    next.isBounded ||= isBound;
    return new Walk(next);
  }

  private nextPart(): Part {
    const part = this.selection.parts[this.selection.fixed];
    if (!part) throw new TypeError("this query has no further field to narrow");
    return part;
  }

  private add(conditions: Uint8Array, operator: number, value: unknown, part = this.nextPart()): Uint8Array {
    const added = part.plan && addCondition(conditions, operator, part.plan, value);
    return added || concat(conditions, [operator], this.selection.table.layout.encodePart(part, value));
  }

  eq(value: unknown): Walk {
    const next = copy(this.selection);
    if (next.isBounded) throw new TypeError("`eq` must come before `range`, `startingWith` and `present`");
    next.conditions = this.add(next.conditions, EQ, value);
    next.fixed++;
    return new Walk(next);
  }

  range({ gt, gte, lt, lte }: Bounds<unknown>): Walk {
    if ((gt !== undefined && gte !== undefined) || (lt !== undefined && lte !== undefined)) {
      throw new TypeError("a range has either gt or gte, and either lt or lte");
    }
    let { conditions } = this.selection;
    if (gte !== undefined) conditions = this.add(conditions, GTE, gte);
    if (gt !== undefined) conditions = this.add(conditions, GT, gt);
    if (lt !== undefined) conditions = this.add(conditions, LT, lt);
    if (lte !== undefined) conditions = this.add(conditions, LTE, lte);
    return this.with(conditions, true);
  }

  startingWith(prefix: unknown): Walk {
    const part = this.nextPart();
    const { kind } = part.shape;
    if (kind !== "text" && kind !== "bytes") {
      throw new TypeError(`\`startingWith\` needs text or bytes, and \`${part.name}\` has another type`);
    }
    // A prefix is never absent, and can be shorter than bytes of a fixed length.
    const open = copy(part);
    open.shape = t[kind].shape;
    open.isOptional = false;
    return this.with(this.add(this.selection.conditions, PREFIX, prefix, open), true);
  }

  present(): Walk {
    this.nextPart();
    return this.with(concat(this.selection.conditions, [PRESENT]), true);
  }

  containing(item: unknown): Walk {
    const list = this.selection.parts.find(({ isList }) => isList);
    if (!list) throw new TypeError("`containing` needs an index over a list");
    return this.with(this.add(this.selection.conditions, ITEM, item, list), false);
  }

  reverse(): Walk {
    return this.with(concat(this.selection.conditions, [REVERSE]), false);
  }

  select(...names: string[]): Walk {
    return this.withFields(this.selection.table.layout.tagsOf(names));
  }

  withFields(fields: Uint8Array): Walk {
    const next = copy(this.selection);
    next.fields = fields;
    return new Walk(next);
  }

  limit(count: number): Walk {
    const next = copy(this.selection);
    next.rowsMax = Math.min(checkLimit(count), next.rowsMax);
    return new Walk(next);
  }

  *[Symbol.iterator](): Generator<object> {
    const { table, index, conditions } = this.selection;
    let left = this.selection.rowsMax;
    let position: Uint8Array | undefined = EMPTY;
    // A caller without a limit often stops early, so its batches begin small.
    for (let batch = left === Infinity ? FIRST_BATCH : LARGEST_BATCH; position && left > 0; batch *= 2) {
      // Only a full batch has a position, and the loop needs one to meet the rows that its body adds at the end.
      const count = countRows(table.whole, index, conditions, position, Math.min(batch, LARGEST_BATCH, left));
      if (count === 0) return;
      const rows: object[] = [];
      position = this.fetch(queryRows, position, count, rows);
      left -= rows.length;
      for (let at = 0; at < rows.length; at++) yield rows[at]!;
    }
  }

  first(): object | undefined {
    const rows: object[] = [];
    this.fetch(queryRows, undefined, this.selection.rowsMax && 1, rows);
    return rows[0];
  }

  toArray(): object[] {
    const rows: object[] = [];
    let position: Uint8Array | undefined;
    do position = this.fetch(queryRows, position, this.selection.rowsMax - rows.length, rows);
    while (position && rows.length < this.selection.rowsMax);
    return rows;
  }

  count(): number {
    const { table, index, conditions, rowsMax } = this.selection;
    return countRows(table.whole, index, conditions, undefined, rowsMax);
  }

  sum(name: string): unknown {
    const { table, index, conditions, rowsMax } = this.selection;
    const shape = table.layout.summed(name);
    const field = table.layout.tagsOf([name]);
    let sum = 0n;
    if (relations.isImported && rowsMax === Infinity) {
      sum = fromLittleEndian(native.sumRows(table.whole, index, conditions, field), true);
    } else {
      for (const row of this.withFields(field)) {
        const value = (row as Record<string, unknown>)[name];
        if (value !== undefined) sum += BigInt((shape.kind === "converted" ? shape.toStored(value) : value) as bigint | number);
      }
    }
    return shape.kind === "converted" ? shape.fromStored(sum) : sum;
  }

  page(after: string | undefined, size: number): Page<object> {
    const limit = Math.min(checkLimit(size), this.selection.rowsMax);
    // hostd would end the command, and this can be caught.
    if (after !== undefined && !isCursor(after)) throw Rejection.invalidArgument(`expected ${CURSOR}`);
    const rows: object[] = [];
    const next = this.fetch(pageRows, after === undefined ? after : utf8(after), limit, rows);
    return next ? { rows, next: native.toText(next) } : { rows };
  }

  private fetch(read: typeof queryRows, from: Uint8Array | undefined, limit: number, rows: object[]): Uint8Array | undefined {
    const { table, index, conditions, fields } = this.selection;
    return read(fields ? table.partial : table.whole, index, conditions, from, limit, fields, rows);
  }
}
