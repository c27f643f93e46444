// Reads and writes the rows of a table, and keeps its indexes.

import { concat } from "../bytes";
import { keyText } from "../codec/key";
import { collectionKey } from "../codec/packed";
import { encodedKeyPlan, keyPlan, planOf } from "../codec/plan";
import { within } from "../misfit";
import { type Plan, native } from "../native";
import { Rejection } from "../rejection";
import { checkArray } from "../shape";
import { StoredCounter } from "../state";
import { type Layout, SEQUENCE } from "./layout";
import { Walk } from "./query";

const { compare, getRow, putRow } = native;

/** `Table` of ./index.ts, without its types. */
export class Rows {
  /** `get` and `put` are closures, because the interpreter reads their variables faster than properties. */
  readonly get: (key: unknown) => object | undefined;
  readonly put: (row: object) => void;
  private readonly rowPlan: Plan;
  private readonly encodedKeyPlan: Plan;
  private readonly sequence: StoredCounter;

  constructor(readonly layout: Layout) {
    const { prefix, fields, plan: primaryPlan } = layout.primary;
    const rowPlan = (this.rowPlan = planOf(layout.row));
    this.encodedKeyPlan = rowPlan && encodedKeyPlan(prefix);
    this.sequence = new StoredCounter(collectionKey(SEQUENCE, layout.name));

    const parts = fields.map(({ shape }, index) => (fields.length > 1 ? { name: String(index), shape } : { shape }));
    const lookupPlan = rowPlan && keyPlan(prefix, parts);
    this.get = (key) => {
      const row = lookupPlan ? getRow(lookupPlan, rowPlan, key) : null;
      return row === null ? this.read(this.rowKey(key)) : row;
    };
    const isDirect = rowPlan !== 0 && layout.indexes.length === 0;
    this.put = (row) => {
      if (!(isDirect && putRow(primaryPlan, rowPlan, row))) this.replace(layout.primary.keyOf(row), row);
    };
  }

  has(key: unknown): boolean {
    return native.get(this.rowKey(key)) !== undefined;
  }

  all(): Walk {
    return Walk.over(this.layout.primary, (key, value) => this.layout.decode(key, value));
  }

  index(name: string): Walk {
    const index = this.layout.indexes.find((index) => index.name === name);
    if (!index) throw new TypeError(`the table '${this.layout.name}' has no index '${name}'`);
    return Walk.over(index.order, (_, primaryKey) => {
      const row = this.byPrimaryKey(primaryKey);
      if (row) return row;
      throw new Error(`the row '${keyText(primaryKey)}' of the table '${this.layout.name}' is in an index, but does not exist`);
    });
  }

  insert(row: object): void {
    const key = this.layout.primary.keyOf(row);
    this.checkFree(key);
    this.store(key, row, key, undefined);
  }

  update(key: unknown, change: (row: object) => void): object {
    const oldKey = this.rowKey(key);
    const row = this.read(oldKey);
    if (!row) throw Rejection.notFound(`the table '${this.layout.name}' has no row '${this.layout.text(oldKey)}'`);
    change(row);
    this.replace(this.layout.primary.keyOf(row), row, oldKey);
    return row;
  }

  delete(key: unknown): object | undefined {
    const rowKey = this.rowKey(key);
    const row = this.read(rowKey);
    if (!row) return undefined;
    for (const index of this.layout.indexes) native.delete(this.layout.entryKey(index, row, this.layout.primaryKey(rowKey)));
    native.delete(rowKey);
    return row;
  }

  nextId(): bigint {
    return this.sequence.add(1n);
  }

  private rowKey(key: unknown): Uint8Array {
    const { primary, name } = this.layout;
    let values;
    try {
      values = primary.fields.length > 1 ? checkArray(primary.fields.length, key) : [key];
    } catch (error) {
      throw within(error, `key of ${name}`);
    }
    const row: Record<string, unknown> = {};
    primary.fields.forEach((field, index) => (row[field.name] = values[index]));
    return primary.keyOf(row);
  }

  private read(rowKey: Uint8Array): object | undefined {
    const value = native.get(rowKey);
    return value && this.layout.decode(rowKey, value);
  }

  private byPrimaryKey(primaryKey: Uint8Array): object | undefined {
    const row = this.encodedKeyPlan ? getRow(this.encodedKeyPlan, this.rowPlan, primaryKey) : null;
    return row === null ? this.read(concat(this.layout.primary.prefix, primaryKey)) : row;
  }

  private checkFree(rowKey: Uint8Array): void {
    if (!native.get(rowKey)) return;
    const message = `the table '${this.layout.name}' has a row with the key '${this.layout.text(rowKey)}' already`;
    throw new Rejection("duplicate", message);
  }

  /** Stores a row instead of the one at `oldKey`. That is read now, because the command may have changed it. */
  private replace(key: Uint8Array, row: object, oldKey = key): void {
    if (compare(key, oldKey) !== 0) this.checkFree(key);
    this.store(key, row, oldKey, this.layout.indexes.length > 0 ? this.read(oldKey) : undefined);
  }

  /** Checks everything before the first write, so that a command can catch the error and go on. */
  private store(key: Uint8Array, row: object, oldKey: Uint8Array, old: object | undefined): void {
    const { layout } = this;
    const value = layout.encode(row);
    const hasMoved = compare(key, oldKey) !== 0;
    const primaryKey = layout.primaryKey(key);
    const removed = hasMoved ? [oldKey] : [];
    const added = [];
    for (const index of layout.indexes) {
      const entry = layout.entryKey(index, row, primaryKey);
      const oldEntry = old && layout.entryKey(index, old, hasMoved ? layout.primaryKey(oldKey) : primaryKey);
      if (oldEntry && compare(entry, oldEntry) === 0) {
        if (hasMoved) added.push(entry);
        continue;
      }
      const owner = layout.isExclusive(index, row) && native.get(entry);
      if (owner) {
        const place = `the row '${keyText(owner)}' of the table '${layout.name}'`;
        throw new Rejection("duplicate", `${place} has the same values in the unique index '${index.name}'`);
      }
      if (oldEntry) removed.push(oldEntry);
      added.push(entry);
    }
    for (const entry of removed) native.delete(entry);
    native.put(key, value);
    for (const entry of added) native.put(entry, primaryKey);
  }
}
