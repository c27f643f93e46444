// Where a table's rows and index entries are in the state: see "Tables in the state" in docs/schema.md.

import { concat, hash, littleEndian, utf8 } from "../bytes";
import { CalendarDate, Timestamp } from "../calendar";
import { encodeKey, isSortable, keyText } from "../codec/key";
import { collectionKey } from "../codec/packed";
import { keyPlan } from "../codec/plan";
import { decoding } from "../codec/reader";
import { decodeValue, encodeValue } from "../codec/value";
import { within } from "../misfit";
import { type Plan, native } from "../native";
import { type Field, type RecordShape, type Shape, checkObject } from "../shape";

export const ROW = 6;
const INDEX = 7;
export const SEQUENCE = 8;

function isSameDate(one: unknown, other: unknown): boolean {
  if (one instanceof Timestamp) return other instanceof Timestamp && one.equals(other);
  return one instanceof CalendarDate && other instanceof CalendarDate && one.equals(other);
}

/** An order of rows: the primary key, or an index. */
export class Order {
  readonly plan: Plan;

  constructor(
    readonly table: string,
    readonly prefix: Uint8Array,
    readonly fields: Field[],
  ) {
    this.plan = keyPlan(prefix, fields);
  }

  /** The prefix and these fields of a row. */
  keyOf(row: unknown): Uint8Array {
    const key = this.plan && native.encodeKey(this.plan, row);
    return key || concat(this.prefix, ...this.fields.map((field) => this.encode(field, checkObject(row)[field.name])));
  }

  /** Whether two rows surely have the same key. Bytes can have changed in place, so they never count as the same. */
  isSame(one: object, other: object): boolean {
    for (let index = 0; index < this.fields.length; index++) {
      const { name } = this.fields[index]!;
      const value = (one as Record<string, unknown>)[name];
      const otherValue = (other as Record<string, unknown>)[name];
      if (!(typeof value === "object" ? isSameDate(value, otherValue) : Object.is(value, otherValue))) return false;
    }
    return true;
  }

  encode({ name, shape }: Field, value: unknown): Uint8Array {
    try {
      return encodeKey(shape, value);
    } catch (error) {
      throw within(error, `${this.table}.${name}`);
    }
  }
}

export interface Index {
  name: string;
  unique: boolean;
  order: Order;
  /** Of the keys of its entries, unless it is unique. */
  entryPlan: Plan;
}

type Indexes = Record<string, readonly string[]>;

export class Layout {
  readonly row: RecordShape;
  readonly primary: Order;
  readonly indexes: Index[];
  readonly isStrict: boolean;

  constructor(
    readonly name: string,
    row: Shape,
    options: { key: readonly string[]; indexes?: Indexes; unique?: Indexes; strict?: boolean },
  ) {
    if (row.kind !== "record") throw new TypeError(`the rows of the table '${name}' must be records`);
    this.row = row;
    this.isStrict = options.strict ?? false;
    this.primary = new Order(name, collectionKey(ROW, name), this.fields(options.key));
    for (const { name: field, shape, secret } of this.primary.fields) {
      if (secret || shape.kind === "option" || shape.kind === "float") {
        throw new TypeError(
          `\`${field}\` is in the key of the table '${name}', so it cannot be optional, a float or secret`,
        );
      }
    }
    this.indexes = [...this.indexesOf(options.indexes, false), ...this.indexesOf(options.unique, true)];
  }

  private fields(names: readonly string[]): Field[] {
    if (names.length === 0) throw new TypeError(`a key or index of the table '${this.name}' has no fields`);
    return names.map((name) => {
      const field = this.row.fields.find((field) => field.name === name);
      if (field && isSortable(field.shape)) return field;
      throw new TypeError(
        `the table '${this.name}' cannot be sorted by \`${name}\`: it must be a field with a scalar or an enum`,
      );
    });
  }

  private indexesOf(indexes: Indexes | undefined, unique: boolean): Index[] {
    return Object.entries(indexes ?? {}).map(([name, fields]) => {
      const id = hash(utf8(`${this.name}(${fields.join(",")})${unique ? " unique" : ""}`));
      const prefix = concat([INDEX], littleEndian(BigInt(id), 4).reverse());
      const order = new Order(this.name, prefix, this.fields(fields));
      return {
        name,
        unique,
        order,
        entryPlan: unique ? 0 : keyPlan(prefix, [...order.fields, ...this.primary.fields]),
      };
    });
  }

  /** A row's key without the table's prefix. */
  primaryKey(rowKey: Uint8Array): Uint8Array {
    return rowKey.subarray(this.primary.prefix.length);
  }

  /** Whether no other row may have the same entry in this index. */
  isExclusive({ unique, order }: Index, row: object): boolean {
    return unique && order.fields.every(({ name }) => ((row as Record<string, unknown>)[name] ?? null) !== null);
  }

  entryKey(index: Index, row: object, primaryKey: Uint8Array): Uint8Array {
    const key = index.order.keyOf(row);
    return this.isExclusive(index, row) ? key : concat(key, primaryKey);
  }

  encode(row: unknown): Uint8Array {
    try {
      return encodeValue(this.row, row);
    } catch (error) {
      throw within(error, this.name);
    }
  }

  decode(rowKey: Uint8Array, value: Uint8Array): object {
    return decoding(
      () => decodeValue(this.row, value) as object,
      () => new Error(`the row '${this.text(rowKey)}' of the table '${this.name}' does not have the table's type`),
    );
  }

  /** A row's key for a message. */
  text(rowKey: Uint8Array): string {
    return keyText(this.primaryKey(rowKey), this.primary.fields);
  }
}
