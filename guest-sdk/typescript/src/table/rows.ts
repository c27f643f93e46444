// Reads and writes the rows of a table, and keeps its indexes.

import { EMPTY, concat } from "../bytes";
import { keyText } from "../codec/key";
import { collectionKey } from "../codec/packed";
import { encodedKeyPlan, keyPlan, planOf } from "../codec/plan";
import { within } from "../misfit";
import { type Plan, native } from "../native";
import { Rejection } from "../rejection";
import { checkArray } from "../shape";
import { StoredCounter } from "../state";
import { type Index, type Layout, SEQUENCE } from "./layout";
import { type Check, PropertyChecks, checkResult } from "./lost";
import { Walk } from "./query";

const { compare, deleteKey, getRow, putEntry, putRow } = native;

/** `Table` of ./index.ts, without its types. */
export class Rows {
  /** `get` and `put` are closures, because the interpreter reads their variables faster than properties. */
  readonly get: (key: unknown) => object | undefined;
  readonly put: (row: object) => void;
  /** Throws for a property of a new row that would be lost. */
  readonly checkNew: Check | undefined;
  /** `put` without the check of properties. */
  private readonly write: (row: object) => void;
  private readonly checkUpdated: Check;
  private readonly rowPlan: Plan;
  private readonly encodedKeyPlan: Plan;
  /** Of a primary key without the prefix. */
  private readonly ownerPlan: Plan;
  private readonly sequence: StoredCounter;

  constructor(readonly layout: Layout) {
    const { prefix, fields, plan: primaryPlan } = layout.primary;
    const rowPlan = (this.rowPlan = planOf(layout.row));
    this.encodedKeyPlan = rowPlan && encodedKeyPlan(prefix);
    this.ownerPlan = keyPlan(EMPTY, fields);
    this.sequence = new StoredCounter(collectionKey(SEQUENCE, layout.name));

    const parts = fields.map(({ shape }, index) => (fields.length > 1 ? { name: String(index), shape } : { shape }));
    const lookupPlan = rowPlan && keyPlan(prefix, parts);
    this.get = (key) => {
      const row = lookupPlan ? getRow(lookupPlan, rowPlan, key) : null;
      return row === null ? this.read(this.rowKey(key)) : row;
    };
    const isDirect = rowPlan !== 0 && layout.indexes.length === 0;
    this.write = (row) => {
      const isStored = isDirect ? putRow(primaryPlan, rowPlan, row) : this.storeByPlans(row, this.stored(row));
      if (!isStored) this.replace(layout.primary.keyOf(row), row);
    };
    const checks = new PropertyChecks(layout.name, layout.isStrict);
    const checkNew = (this.checkNew = checks.of(layout.row));
    this.checkUpdated = checks.ofRecord(layout.row);
    this.put = checkNew ? (row) => (checkNew(row), this.write(row)) : this.write;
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
      throw new Error(
        `the row '${keyText(primaryKey)}' of the table '${this.layout.name}' is in an index, but does not exist`,
      );
    });
  }

  insert(row: object): void {
    this.checkNew?.(row);
    if (this.stored(row) === undefined && this.storeByPlans(row, undefined)) return;
    const key = this.layout.primary.keyOf(row);
    this.checkFree(key);
    this.store(key, row, key, undefined);
  }

  update(key: unknown, change: (row: object) => unknown): object {
    const { name, primary } = this.layout;
    const row = this.get(key);
    if (!row) throw Rejection.notFound(`the table '${name}' has no row '${this.layout.text(this.rowKey(key))}'`);
    const before = { ...row };
    const result = change(row);
    if (typeof result === "object" && result !== null && result !== row) {
      checkResult(result, row, this.layout.row, () => this.isStored(key, row));
    }
    this.checkUpdated(row, before);
    if (primary.isSame(before, row)) this.write(row);
    else this.replace(primary.keyOf(row), row, this.rowKey(key));
    return row;
  }

  delete(key: unknown): object | undefined {
    const row = this.get(key);
    if (!row) return undefined;
    const { indexes, primary } = this.layout;
    for (const index of indexes) this.deleteEntry(index, row);
    if (!deleteKey(primary.plan, row)) native.delete(primary.keyOf(row));
    return row;
  }

  nextId(): bigint {
    return this.sequence.add(1n);
  }

  /** Whether the row at a key has these values. It is encoded again, because an older version may have stored it. */
  private isStored(key: unknown, row: object): boolean {
    const stored = this.get(key);
    return stored !== undefined && compare(this.layout.encode(stored), this.layout.encode(row)) === 0;
  }

  /** The stored row that has the key of this one, or `null` if the glue cannot tell. */
  private stored(row: object): object | undefined | null {
    return this.rowPlan ? getRow(this.layout.primary.plan, this.rowPlan, row) : null;
  }

  /** The usual write, which makes no byte strings in JavaScript. If it returns false, it has changed nothing. */
  private storeByPlans(row: object, old: object | undefined | null): boolean {
    if (old === null) return false;
    const { indexes, primary } = this.layout;
    const changed = [];
    for (let at = 0; at < indexes.length; at++) {
      const index = indexes[at]!;
      if (old && index.order.isSame(old, row)) continue;
      if (!index.entryPlan) return false;
      changed.push(index);
    }
    if (!putRow(primary.plan, this.rowPlan, row)) return false;
    for (let at = 0; at < changed.length; at++) {
      const index = changed[at]!;
      if (old) this.deleteEntry(index, old);
      if (!putEntry(index.entryPlan, this.ownerPlan, row)) native.put(...this.entry(index, row));
    }
    return true;
  }

  private entry(index: Index, row: object): [key: Uint8Array, primaryKey: Uint8Array] {
    const primaryKey = this.layout.primaryKey(this.layout.primary.keyOf(row));
    return [this.layout.entryKey(index, row, primaryKey), primaryKey];
  }

  private deleteEntry(index: Index, row: object): void {
    if (!(index.entryPlan && deleteKey(index.entryPlan, row))) native.delete(this.entry(index, row)[0]);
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
        const place = `the row '${keyText(owner, layout.primary.fields)}' of the table '${layout.name}'`;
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
