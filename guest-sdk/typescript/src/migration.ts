// Migrations key by key: the functions that convert the rows of a table or the states of jobs.

import { type Bytes, concat, startsWith } from "./bytes";
import { keyText } from "./codec/key";
import { collectionKey, unpackState } from "./codec/packed";
import { decoding } from "./codec/reader";
import { decodeValue } from "./codec/value";
import { type JobKind, TOKEN_BYTES, packJobState } from "./job";
import { native } from "./native";
import { Rejection } from "./rejection";
import type { Shape } from "./shape";
import type { TableDefinition } from "./table";
import { ROW, SEQUENCE } from "./table/layout";
import { type Type, plain } from "./types";

/** A plain key and its value. */
export type Pair = readonly [key: Bytes, value: Bytes];

/** One of a plugin's `conversions`. */
export interface Conversion {
  /** @internal Empty for all versions. */
  readonly from: readonly number[];
  /** @internal */
  readonly subject: { table: string } | { job: string };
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

function unreadable(what: string): Rejection {
  return new Rejection(
    "unreadable",
    `${what} that is not of the type \`old\`, which must be the type that the old version wrote`,
  );
}

/**
 * Converts the rows of a table. Each new row is stored under its own primary key, and `undefined` removes a row. hostd
 * builds the indexes. `oldName` is the name of the old table, if that was another.
 */
export function convertTable<Old, Row>(
  table: TableDefinition<Row>,
  {
    from = [],
    old,
    convert,
    oldName = table.layout.name,
  }: ConversionOptions<Old, NoInfer<Row> | undefined> & { oldName?: string },
): Conversion {
  const { layout } = table;
  const shape = plain(old, "`old`");
  const prefix = collectionKey(ROW, oldName);
  const sequence = collectionKey(SEQUENCE, oldName);
  return {
    from,
    subject: { table: oldName },
    old: shape,
    apply(key, value) {
      if (native.compare(key, sequence) === 0) return [[collectionKey(SEQUENCE, layout.name), value]];
      if (!startsWith(key, prefix)) return undefined;
      const explain = () => unreadable(`the table '${oldName}' has a row '${keyText(key.subarray(prefix.length))}'`);
      const row = convert(decoding(() => decodeValue(shape, value) as Old, explain));
      return row === undefined ? [] : [[layout.primary.keyOf(row), layout.encode(row)]];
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
