// Ordered queries over a primary key or an index.

import { concat } from "../bytes";
import { native } from "../native";
import { Rejection } from "../rejection";
import { type Range, checkLimit, scan } from "../state";
import type { Page } from "../types";
import { CURSOR, decodeCursor, encodeCursor } from "./cursor";
import type { Order } from "./layout";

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

/**
 * Rows in an order. It fetches them in batches while you iterate, so it costs what it returns. Its methods return new
 * queries. `F` has the types of the fields that can still be narrowed.
 */
export interface Query<Row, F = []> extends Iterable<Row> {
  /** Only rows whose next field has this value. */
  eq(value: First<F>): Query<Row, Rest<F>>;
  /** Only rows whose next field is within these bounds. */
  range(bounds: Bounds<First<F>>): Query<Row>;
  /** From the last row to the first. */
  reverse(): Query<Row, F>;
  /** At most so many rows. */
  limit(count: number): Query<Row, F>;
  /** The first row, if there is one. */
  first(): Row | undefined;
  /** All rows. */
  toArray(): Row[];
  /** Counts keys, and reads no row. */
  count(): number;
  /** Up to `size` rows after a cursor, which is the `next` of the page before. */
  page(after: string | undefined, size: number): Page<Row>;
}

/** No field of a key begins with this byte. */
const AFTER_ALL = [0xff];

interface Span extends Range {
  end: Uint8Array;
  /** The prefix, and the fields that `eq` has given. */
  fixed: Uint8Array;
  /** The position of the field that is narrowed next. */
  field: number;
}

type ReadRow = (key: Uint8Array, value: Uint8Array) => object;

/** `Query`, without its types. */
export class Walk {
  private constructor(
    private readonly order: Order,
    private readonly read: ReadRow,
    private readonly span: Span,
  ) {}

  static over(order: Order, read: ReadRow): Walk {
    const { prefix } = order;
    const end = concat(prefix, AFTER_ALL);
    return new Walk(order, read, { start: prefix, end, fixed: prefix, field: 0, reverse: false, limit: Infinity });
  }

  private with(changes: Partial<Span>): Walk {
    return new Walk(this.order, this.read, { ...this.span, ...changes });
  }

  /** The first key whose next field has this value. */
  private keyAt(value: unknown): Uint8Array {
    const field = this.order.fields[this.span.field];
    if (!field) throw new TypeError("this query has no further field to narrow");
    return concat(this.span.fixed, this.order.encode(field, value));
  }

  eq(value: unknown): Walk {
    const fixed = this.keyAt(value);
    return this.with({ fixed, start: fixed, end: concat(fixed, AFTER_ALL), field: this.span.field + 1 });
  }

  range({ gt, gte, lt, lte }: Bounds<unknown>): Walk {
    if ((gt !== undefined && gte !== undefined) || (lt !== undefined && lte !== undefined)) {
      throw new TypeError("a range has either gt or gte, and either lt or lte");
    }
    let { start, end } = this.span;
    if (gte !== undefined) start = this.keyAt(gte);
    if (gt !== undefined) start = concat(this.keyAt(gt), AFTER_ALL);
    if (lt !== undefined) end = this.keyAt(lt);
    if (lte !== undefined) end = concat(this.keyAt(lte), AFTER_ALL);
    return this.with({ start, end, field: Infinity });
  }

  reverse(): Walk {
    return this.with({ reverse: !this.span.reverse });
  }

  limit(count: number): Walk {
    return this.with({ limit: Math.min(checkLimit(count), this.span.limit) });
  }

  *[Symbol.iterator](): Generator<object> {
    for (const batch of scan({ ...this.span }, false)) yield* this.rowsOf(batch);
  }

  first(): object | undefined {
    return this.limit(1).toArray()[0];
  }

  toArray(): object[] {
    return this.collect({ ...this.span });
  }

  count(): number {
    let count = 0;
    for (const keys of scan({ ...this.span }, true)) count += keys.length;
    return count;
  }

  page(after: string | undefined, size: number): Page<object> {
    const span = { ...this.limit(size).span };
    const front = span.reverse ? "end" : "start";
    if (after !== undefined) {
      const cursor = decodeCursor(after);
      if (!cursor) throw Rejection.invalidArgument(`expected ${CURSOR}`);
      // A cursor only narrows the query, so a client cannot leave it with one.
      const place = concat(span.fixed, cursor);
      if (native.compare(place, span[front]) * (span.reverse ? -1 : 1) > 0) span[front] = place;
    }
    const rows = this.collect(span);
    const hasMore = span.limit === 0 && !scan({ ...span, limit: 1 }, true).next().done;
    return hasMore ? { rows, next: encodeCursor(span[front].subarray(span.fixed.length)) } : { rows };
  }

  private collect(span: Span): object[] {
    const rows = [];
    for (const batch of scan(span, false)) rows.push(...this.rowsOf(batch));
    return rows;
  }

  /** Reads a whole batch at once, so that the command can change the table while it iterates. */
  private rowsOf(batch: Uint8Array[]): object[] {
    const rows = [];
    for (let at = 0; at < batch.length; at += 2) rows.push(this.read(batch[at]!, batch[at + 1]!));
    return rows;
  }
}
