// Migrations key by key: the functions that convert the rows of a table or the states of jobs.

import { type Bytes, concat, startsWith } from "./bytes";
import { collectionKey, unpackState } from "./codec/packed";
import { decoding } from "./codec/reader";
import { decodeValue } from "./codec/value";
import { type JobKind, TOKEN_BYTES, packJobState } from "./job";
import { native } from "./native";
import { Rejection } from "./rejection";
import type { Shape } from "./shape";
import type { TableDefinition } from "./table";
import { listed, unlisted } from "./table/layout";
import { type Type, plain } from "./types";

// What the keys of rows and sequences begin with: see "Tables in the state" in docs/reference/schema.md.
const ROW = 6;
const SEQUENCE = 8;

/** A plain key and its value. */
export type Pair = readonly [key: Bytes, value: Bytes];

/** One of a plugin's `conversions`. */
export interface Conversion {
  /** @internal Empty for all versions. */
  readonly from: readonly number[];
  /** @internal Its properties in the schema. */
  readonly subject:
    (({ table: string } | { tables: string[] }) & { into: string; drops?: readonly string[] }) | { job: string };
  /** @internal */
  readonly old: Shape;
  /** @internal Returns `undefined` for a key that is not its own. */
  apply(key: Uint8Array, value: Uint8Array): Pair[] | undefined;
}

/** How stored values become new ones. */
export interface ConversionOptions<Old, New> {
  /** The state versions that it converts; by default all in `migrates`. */
  from?: readonly number[];
  /** A type that can read the old values. */
  old: Type<Old>;
  /** Its result must depend only on its parameter. */
  convert(this: void, old: Old): New;
}

/** How the rows of an old table become new ones. */
export interface TableConversionOptions<Old, New> extends ConversionOptions<Old, New> {
  /** The name of the old table, if that was another. */
  oldName?: string;
  /**
   * Other old tables to merge by primary key. For each, the old row gets an optional field with the table's name. It holds
   * the row of that table that has the same key.
   */
  join?: readonly string[];
  /**
   * What it loses on purpose; hostd stops a migration that loses anything else. The name of an old table, such as `users`,
   * lets it remove rows. A path, such as `users.address.zip`, lets it drop the values of that field.
   */
  drops?: readonly string[];
}

function unreadable(what: string): Rejection {
  return new Rejection(
    "unreadable",
    `${what} that is not of the type \`old\`, which must be the type that the old version wrote`,
  );
}

/**
 * Converts the rows of a table. Each new row is stored under its own primary key, and `undefined` removes a row. hostd
 * builds the indexes. Several conversions of one old table split it: each gets every row, and each new table gets the
 * sequence. Several old tables can be converted into one.
 */
export function convertTable<Old, Row>(
  table: TableDefinition<Row>,
  {
    from = [],
    old,
    convert,
    oldName = table.layout.name,
    join = [],
    drops = [],
  }: TableConversionOptions<Old, NoInfer<Row> | undefined>,
): Conversion {
  const { layout } = table;
  const shape = plain(old, "`old`");
  const prefix = collectionKey(ROW, oldName);
  const sequence = collectionKey(SEQUENCE, oldName);
  return {
    from,
    subject: {
      // Without `table`, a hostd that cannot join does not take this for the table's conversion.
      ...(join.length > 0 ? { tables: [oldName, ...join] } : { table: oldName }),
      into: layout.name,
      ...(drops.length > 0 && { drops }),
    },
    old: shape,
    apply(key, value) {
      if (native.compare(key, sequence) === 0) return [[collectionKey(SEQUENCE, layout.name), value]];
      if (!startsWith(key, prefix)) return undefined;
      // hostd adds the row's key.
      const explain = () => unreadable(`the table '${oldName}' has a row`);
      const row = convert(decoding(() => decodeValue(shape, value) as Old, explain));
      if (row === undefined) return [];
      if (!listed.has(layout.name)) unlisted(layout);
      table.rows?.checkNew?.(row);
      const bytes = layout.encode(row);
      return [[native.stateKey(layout.id, bytes), bytes]];
    },
  };
}

/** Converts the states of the jobs of one kind. */
export function convertJob<Old, K, S>(
  kind: JobKind<K, S>,
  { from = [], old, convert }: ConversionOptions<Old, NoInfer<S>>,
): Conversion {
  const shape = plain(old, "`old`");
  return {
    from,
    subject: { job: kind.name },
    old: shape,
    apply(key, value) {
      if (!startsWith(key, kind.prefix)) return undefined;
      const explain = () => unreadable(`the job '${kind.name}' has a state`);
      const state = convert(decoding(() => unpackState(shape, value.subarray(TOKEN_BYTES)) as Old, explain));
      return [[key, concat(value.subarray(0, TOKEN_BYTES), packJobState(kind, state))]];
    },
  };
}

function converts({ from }: Conversion, version: number): boolean {
  return from.length === 0 || from.includes(version);
}

/** What all conversions make of a key, or `undefined` if none has it. */
export function convertKey(
  conversions: readonly Conversion[],
  version: number,
  key: Uint8Array,
  value: Uint8Array,
): Pair[] | undefined {
  let all: Pair[] | undefined;
  for (const conversion of conversions) {
    const pairs = converts(conversion, version) && conversion.apply(key, value);
    if (pairs) (all ??= []).push(...pairs);
  }
  // Two conversions can fill one table, which has one sequence.
  return all && key[0] === SEQUENCE ? [...new Map(all.map((pair) => [String(pair[0]), pair])).values()] : all;
}

/** Refuses conversions that would overwrite each other. */
export function checkConversions(conversions: readonly Conversion[], migrates: readonly number[]): void {
  for (const version of migrates) {
    const jobs = conversions.flatMap((one) => (converts(one, version) && "job" in one.subject ? one.subject.job : []));
    const twice = jobs.find((name, index) => jobs.indexOf(name) !== index);
    if (twice) throw new TypeError(`the job '${twice}' has two conversions from state version ${version}; remove one`);
  }
}
