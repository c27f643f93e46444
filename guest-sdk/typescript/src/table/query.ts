// Ordered queries over a primary key or an index.

import { fromLittleEndian, utf8 } from "../bytes";
import { pin, store } from "../codec/plan";
import type { Decimal } from "../decimal";
import { type Handle, native } from "../native";
import { Rejection } from "../rejection";
import { FIRST_BATCH, LARGEST_BATCH, checkLimit } from "../state";
import { type Page, t } from "../types";
import { CURSOR, isCursor } from "./cursor";
import type { Layout, Part } from "./layout";
import { relations } from "./relations";

const { addCondition, copy, copyQuery, nextPosition, pageRows, queryRows } = native;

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
 * Rows in an order. It fetches them in batches while you iterate, so it costs what it returns. Whatever a loop writes, it gets
 * each of the rows with which it began once, as that is now, unless it no longer matches. Its methods return new queries.
 * `F` has the types of the fields that can still be narrowed, and `Item` that of the items of the index's list.
 * A condition on a list is about one item, and a row comes once even if several match.
 */
export interface Query<Row, F = [], Item = never> extends Iterable<Row> {
  /** Only rows whose next field has this value, or is a list with this item. */
  eq(value: Next<F>): Query<Row, Rest<F>, Item>;
  /** Only rows whose next field is within these bounds. An absent value is within none. */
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

/** The primary key or an index. */
interface Order {
  /** The words that glue/queries.wat describes. This property comes first. */
  address: number;
  layout: Layout;
  parts: Part[];
}

// The conditions of wit/tables.wit.
const code = (character: string) => character.charCodeAt(0);
const [EQ, PREFIX, ITEM, PRESENT, REVERSE] = [code("="), code("^"), code("&"), code("!"), code("-")];
const [GT, GTE, LT, LTE] = [code("("), code("["), code(")"), code("]")];

/** Begins a position by which rows can be given back: see wit/tables.wit. */
const NUMBERED = 0xff;

/** The position before so many last rows of a batch. The glue reads only flat strings, which this makes. */
function before(position: string, unread: number): string {
  return String.fromCharCode(...Array.from(position.slice(0, 5), code), unread);
}

/** Keeps the results of `Walk.standIn` alive for the glue. */
const standIns = new WeakMap<Walk, Walk>();

/** `Query`, without its types. The glue reads its properties by their positions, and only the glue makes its conditions. */
export class Walk {
  private readonly order: Order;
  /** A character for each byte. */
  readonly conditions = "";
  /** How many fields `eq` has given. Its bits are inverted if the field after them has a bound. */
  private fixed = 0;
  /** The tags of the selected fields. */
  fields: Uint8Array | undefined = undefined;
  private rowsMax = Infinity;
  declare readonly count: () => number;

  private constructor(order: Order) {
    this.order = order;
  }

  /** `index` is 0 for the primary key. */
  static over({ layout, whole, partial }: Opened, index: number, parts: Part[]): Walk {
    return new Walk({ address: store([whole, partial, index]), layout, parts });
  }

  /** Tells the glue what a walk looks like. */
  static prepare(): void {
    const glue = [new Walk(undefined as never), Walk.standIn] as const;
    pin(glue);
    native.openQueries(...glue);
    Object.assign(Walk.prototype, { count: native.count });
  }

  /** A plain walk with the properties of a proxy, a copy or a frozen one. */
  private static standIn(this: void, other: unknown): Walk {
    if (!(other instanceof Walk)) throw new TypeError("a method of a query must be called on a query");
    if (!standIns.has(other)) {
      const { order, conditions, fixed, fields, rowsMax } = other;
      const walk = new Walk({ address: order.address, layout: order.layout, parts: order.parts });
      standIns.set(other, Object.assign(walk, { conditions, fixed, fields, rowsMax }));
    }
    return standIns.get(other)!;
  }

  private nextPart(): Part {
    const part = this.order.parts[this.fixed < 0 ? ~this.fixed : this.fixed];
    if (!part) throw new TypeError("this query has no further field to narrow");
    return part;
  }

  private add(operator: number, value: unknown, part: Part): Walk {
    return addCondition(this, operator, part.plan, value) ?? addCondition(this, operator, 0, this.order.layout.encodePart(part, value))!;
  }

  /** Marks a walk that was just made. */
  private bounded(): Walk {
    if (this.fixed >= 0) this.fixed = ~this.fixed;
    return this;
  }

  eq(value: unknown): Walk {
    if (this.fixed < 0) throw new TypeError("`eq` must come before `range`, `startingWith` and `present`");
    const part = this.order.parts[this.fixed] ?? this.nextPart();
    const next = addCondition(this, EQ, part.plan, value) ?? this.add(EQ, value, part);
    next.fixed++;
    return next;
  }

  range({ gt, gte, lt, lte }: Bounds<unknown>): Walk {
    if ((gt !== undefined && gte !== undefined) || (lt !== undefined && lte !== undefined)) {
      throw new TypeError("a range has either gt or gte, and either lt or lte");
    }
    let next: Walk | undefined;
    if (gte !== undefined) next = this.add(GTE, gte, this.nextPart());
    if (gt !== undefined) next = this.add(GT, gt, this.nextPart());
    if (lt !== undefined) next = (next ?? this).add(LT, lt, this.nextPart());
    if (lte !== undefined) next = (next ?? this).add(LTE, lte, this.nextPart());
    return (next ?? copyQuery(this)).bounded();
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
    return this.add(PREFIX, prefix, open).bounded();
  }

  present(): Walk {
    this.nextPart();
    return addCondition(this, PRESENT, 0, undefined)!.bounded();
  }

  containing(item: unknown): Walk {
    const list = this.order.parts.find(({ isList }) => isList);
    if (!list) throw new TypeError("`containing` needs an index over a list");
    return this.add(ITEM, item, list);
  }

  reverse(): Walk {
    return addCondition(this, REVERSE, 0, undefined)!;
  }

  select(...names: string[]): Walk {
    return this.withFields(this.order.layout.tagsOf(names));
  }

  withFields(fields: Uint8Array): Walk {
    const next = copyQuery(this);
    next.fields = fields;
    return next;
  }

  limit(count: number): Walk {
    const next = copyQuery(this);
    if (checkLimit(count) < this.rowsMax) next.rowsMax = count;
    return next;
  }

  *[Symbol.iterator](): Generator<object> {
    let left = this.rowsMax;
    let position = "";
    // A caller without a limit often stops early, so its batches begin small.
    for (let batch = left === Infinity ? FIRST_BATCH : LARGEST_BATCH; left > 0; batch *= 2) {
      const count = Math.min(batch, LARGEST_BATCH, left);
      const rows = queryRows(this, position, count);
      position = nextPosition();
      let at = 0;
      if (position.charCodeAt(0) !== NUMBERED) {
        while (at < rows.length) yield rows[at++]!;
      } else {
        const { layout } = this.order;
        layout.watch?.();
        const { writes } = layout;
        while (at < rows.length && writes === layout.writes) yield rows[at++]!;
        if (at < rows.length) position = before(position, rows.length - at);
        // The next write would outdate the other rows, so the next batch has one.
        if (writes !== layout.writes) batch = 0.5;
      }
      left = position ? left - at : 0;
    }
  }

  first(): object | undefined {
    return queryRows(this, "", this.rowsMax && 1)[0];
  }

  toArray(): object[] {
    const rows = queryRows(this, "", this.rowsMax);
    for (let position; (position = nextPosition()) && rows.length < this.rowsMax; ) {
      // A batch ends after 64 KiB, so it has far fewer rows than a call can have arguments.
      Reflect.apply(rows.push, rows, queryRows(this, position, this.rowsMax - rows.length));
    }
    return rows;
  }

  sum(name: string): unknown {
    const shape = this.order.layout.summed(name);
    const field = this.order.layout.tagsOf([name]);
    let sum = 0n;
    if (relations.isImported && this.rowsMax === Infinity) {
      sum = fromLittleEndian(native.sumRows(this, field), true);
    } else {
      for (const row of this.withFields(field)) {
        const value = (row as Record<string, unknown>)[name];
        if (value !== undefined) sum += BigInt((shape.kind === "converted" ? shape.toStored(value) : value) as bigint | number);
      }
    }
    return shape.kind === "converted" ? shape.fromStored(sum) : sum;
  }

  page(after: string | undefined, size: number): Page<object> {
    const limit = Math.min(checkLimit(size), this.rowsMax);
    // hostd would end the command, and this can be caught.
    if (after !== undefined && !isCursor(after)) throw Rejection.invalidArgument(`expected ${CURSOR}`);
    const rows = pageRows(this, after === undefined ? after : utf8(after), limit);
    const next = nextPosition();
    return next ? { rows, next } : { rows };
  }
}

Walk.prepare();
