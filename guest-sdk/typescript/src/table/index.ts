// How tables are declared, and their types.

import { type Type, plain } from "../types";
import { Layout } from "./layout";
import type { ItemOf, Query, Summable } from "./query";
import type { IndexOptions } from "./refinements";
import type { Reference, Totals } from "./relations";
import type { Rows } from "./rows";

type Names<Row> = readonly [keyof Row & string, ...(keyof Row & string)[]];
type Indexes<Row> = Record<string, Names<Row> | IndexOptions<Row>>;
type FieldsOf<Index> = Index extends { fields: infer F } ? F : Index;
type TypesOf<Row, N> = { -readonly [I in keyof N]: Row[N[I] & keyof Row] };
type Single<F> = F extends [infer Only] ? Only : Readonly<F>;

/** A table that can be read. `Key` has the types of the primary key's fields, and `I` those of each index. */
export interface ReadTable<Row, Key, I> {
  /** The row with this primary key, which is an array if it has several fields. Changing the object stores nothing. */
  get(key: Single<Key>): Row | undefined;
  /** The rows with these primary keys, in their order, and `undefined` for each that does not exist. */
  getMany(keys: readonly Single<Key>[] | ReadonlySet<Single<Key>>): (Row | undefined)[];
  /** The table with only these fields of each row, which costs less fuel. */
  select<Name extends keyof Row>(...names: Name[]): ReadTable<Pick<Row, Name>, Key, I>;
  /** Whether there is a row with this primary key. */
  has(key: Single<Key>): boolean;
  /** The rows in the order of the primary key. */
  all(): Query<Row, Key>;
  /** The rows in the order of an index. */
  index<Name extends keyof I>(name: Name): Query<Row, I[Name], ItemOf<ItemOf<I[Name]>>>;
}

/** A table that can be changed. A write that throws changes nothing, so a command can catch the error and go on. */
export interface Table<Row, Key, I> extends ReadTable<Row, Key, I> {
  /** Adds a row. Rejects with `duplicate` if its key exists, or its values in a unique index. */
  insert(row: Row): void;
  /** Adds or replaces a row. Rejects with `duplicate` if another row has its values in a unique index. */
  put(row: Row): void;
  /**
   * Lets a function change a row in place, stores it and returns it. Rejects with `not_found`. A row that gets another key moves.
   * Throws if the function also writes this row through the table.
   */
  update(key: Single<Key>, change: (row: Row) => void): Row;
  /** Removes a row, and returns it if there was one. */
  delete(key: Single<Key>): Row | undefined;
  /** 1, 2, 3 and so on, never twice. If the primary key is one integer, it skips the keys of existing rows. */
  nextId(): bigint;
}

/** A declared table. `ctx.table(…)` opens it. */
export interface TableDefinition<Row = unknown, Key = unknown, I = unknown> {
  /** Only for the type checker. */
  readonly inferred?: [Row, Key, I];
  /** @internal */
  readonly layout: Layout;
  /** @internal */
  readonly watchable: boolean;
  /** @internal It is set when the plugin lists the table. */
  rows?: Rows;
}

/** The keys of a table. */
export interface TableOptions<K, I, U, Field extends string = never, Summed extends string = never> {
  /** The fields of the primary key. They cannot be optional, floats or secret. */
  key: K;
  /** Further orders of the rows, by name: the fields of each, or its {@link IndexOptions}. A list among them has its items indexed. */
  indexes?: I;
  /** Indexes in which no two rows have the same values, unless one of the values is absent. */
  unique?: U;
  /** The indexes that keep counts and sums, by name. `count` and `sum` after `eq` then cost one look-up. */
  totals?: { [Name in NoInfer<keyof I | keyof U>]?: Totals<Summed> };
  /** The rows to which its rows refer. hostd checks them at the end of each command. */
  references?: readonly Reference<Field>[];
  /** Whether clients may watch and read the rows without being admins. */
  watchable?: boolean;
  /** Has no effect, because an undeclared property of a written row is always an exception. */
  strict?: true;
}

/** Declares a table whose rows are stored under this name. List it in the plugin's `tables`. */
export function table<
  Row extends object,
  const K extends Names<Row>,
  const I extends Indexes<Row> = Record<never, never>,
  const U extends Indexes<Row> = Record<never, never>,
>(
  name: string,
  row: Type<Row>,
  options: TableOptions<K, I, U, NoInfer<keyof Row & string>, NoInfer<Summable<Row>>>,
): TableDefinition<Row, TypesOf<Row, K>, { [N in keyof (I & U)]: TypesOf<Row, FieldsOf<(I & U)[N]>> }> {
  return { layout: new Layout(name, plain(row, "a row"), options), watchable: options.watchable ?? false };
}
