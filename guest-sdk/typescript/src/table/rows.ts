// Reads and writes the rows of a table. The frequent methods are functions of the glue, so that the interpreter has no part in them.

import { keyPlan, planOf } from "../codec/plan";
import { type Handle, native } from "../native";
import { Rejection } from "../rejection";
import type { RecordShape } from "../shape";
import { Type } from "../types";
import { type Layout, listed } from "./layout";
import { type Check, PropertyChecks, checkResult } from "./lost";
import { type Opened, Walk } from "./query";

const { copy } = native;

/** Callers may choose the names for `select`, so a plugin that keeps its memory would collect selections without end. */
const SELECTIONS_MAX = 16;

/** The functions that the glue refers to. */
const alive: unknown[] = [];

function duplicate(message: string): never {
  throw new Rejection("duplicate", message);
}

function open(layout: Layout, row: RecordShape): Handle {
  const codec = [layout.encodeKey.bind(layout), layout.encode.bind(layout), layout.decode.bind(layout, row)] as const;
  alive.push(codec);
  return native.openTable(layout.id, keyPlan(layout.key), planOf(row), ...codec, duplicate);
}

/** `ReadTable` of ./index.ts, without its types. `fields` has the tags of the selected ones. */
class ReadRows {
  readonly get: (key: unknown) => object | undefined;
  readonly has: (key: unknown) => boolean;
  private readonly handle: Handle;
  /** The results of `select`, by their names. */
  private readonly selections = new Map<string, ReadRows>();

  constructor(
    private readonly table: Opened,
    private readonly primary: Walk,
    private readonly indexes: Map<string, Walk>,
    private readonly fields?: Uint8Array,
  ) {
    this.handle = fields ? table.partial : table.whole;
    this.get = fields ? native.getFields.bind(this.handle, fields) : native.getRow.bind(this.handle);
    this.has = native.hasRow.bind(this.handle);
  }

  getMany(keys: Iterable<unknown>): (object | undefined)[] {
    return native.getRows.call(this.handle, this.fields, [...keys]);
  }

  select(...names: string[]): ReadRows {
    const key = names.join("\0");
    let rows = this.selections.get(key);
    if (!rows) {
      rows = new ReadRows(this.table, this.primary, this.indexes, this.table.layout.tagsOf(names));
      if (this.selections.size < SELECTIONS_MAX) this.selections.set(key, rows);
    }
    return rows;
  }

  all(): Walk {
    return this.fields ? this.primary.withFields(this.fields) : this.primary;
  }

  index(name: string): Walk {
    const walk = this.indexes.get(name);
    if (!walk) throw new TypeError(`the table '${this.table.layout.name}' has no index '${name}'`);
    return this.fields ? walk.withFields(this.fields) : walk;
  }
}

/** `Table` of ./index.ts, without its types. */
export class Rows extends ReadRows {
  insert: (row: object) => void;
  put: (row: object) => void;
  readonly update: (key: unknown, change: (row: object) => unknown) => object;
  delete: (key: unknown) => object | undefined;
  readonly nextId: () => bigint;

  constructor(readonly layout: Layout) {
    // hostd adds the defaults of selected fields, and the others must stay absent.
    const optional = layout.row.fields.map((field) => ({
      ...field,
      shape: new Type(field.shape).optional().shape,
      byDefault: undefined,
    }));
    const whole = open(layout, layout.row);
    const table = { layout, whole, partial: open(layout, { kind: "record", fields: optional }) };
    const indexes = layout.indexes.map(({ name, parts }, at) => [name, Walk.over(table, at + 1, parts)] as const);
    super(table, Walk.over(table, 0, layout.key), new Map(indexes));
    // A name that the author has written as a literal is the same string as the property's.
    this.index = native.lookUp.bind([this.index.bind(this), ...indexes.flat()]) as Rows["index"];
    listed.add(layout.name);
    const checks = new PropertyChecks(`the table '${layout.name}'`);
    const checkNew = checks.of(layout.row);
    const checked = (write: Rows["put"]) => (checkNew ? (row: object) => (checkNew(row), write(row)) : write);
    this.insert = checked(native.insertRow.bind(whole));
    this.put = checked(native.putRow.bind(whole));
    this.delete = native.deleteRow.bind(whole);
    this.update = this.updater(native.replaceRow.bind(whole), checks.ofRecord(layout.row));
    this.nextId = native.nextId.bind(whole);
  }

  /**
   * Makes `update` and {@link Layout.watch}. They are closures, because the interpreter reads their variables faster than
   * properties.
   */
  private updater(replace: (key: unknown, row: object) => void, check: Check): Rows["update"] {
    const { get, layout } = this;
    const isCompound = layout.key.length > 1;
    // The key of the innermost running `update`, and its row before the first write of its function.
    let running: unknown, read: object | undefined;
    const watched =
      <Given, Result>(write: (given: Given) => Result) =>
      (given: Given): Result => {
        if (running !== undefined) read ??= get(running);
        layout.writes++;
        return write(given);
      };
    const [insert, put, remove] = [watched(this.insert), watched(this.put), watched(this.delete)];
    layout.watch = () => {
      layout.watch = undefined;
      this.insert = insert;
      this.put = put;
      this.delete = remove;
    };
    const update: Rows["update"] = (key, change) => {
      layout.watch?.();
      const row = get(key);
      if (!row) throw Rejection.notFound(`the table '${layout.name}' has no row '${layout.text(key)}'`);
      // The function may reuse the array.
      if (isCompound) key = (key as unknown[]).slice();
      const before = copy(row);
      const outer = running;
      const outerRead = outer === undefined ? undefined : (read ?? get(outer));
      let result, old;
      running = key;
      read = undefined;
      try {
        result = change(row);
        old = read;
      } finally {
        running = outer;
        read = outerRead;
      }
      if (result && result !== row && typeof result === "object") {
        checkResult(result, row, layout.row, this.isStored.bind(this, key, row));
      }
      check(row, before);
      if (old && !this.isStored(key, old) && !this.isStored(key, row)) {
        throw new Error(
          `the function of \`update\` has written the row '${layout.text(key)}' of the table '${layout.name}' itself, and that ` +
            "write would be lost; make one write after the other",
        );
      }
      layout.writes++;
      replace(key, row);
      return row;
    };
    return update;
  }

  /** Whether the row at a key has these values. It is encoded again, because an older version may have stored it. */
  private isStored(key: unknown, row: object): boolean {
    const stored = this.get(key);
    return stored !== undefined && native.compare(this.layout.encode(stored), this.layout.encode(row)) === 0;
  }
}
