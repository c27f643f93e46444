// A table's declaration, and the codec for those of its keys and rows that the glue leaves to TypeScript.

import { concat, hash, utf8 } from "../bytes";
import { planOf } from "../codec/plan";
import { decoding } from "../codec/reader";
import { Writer, decodeValue, encodeValue } from "../codec/value";
import { within } from "../misfit";
import { type Entries, type Plan, native } from "../native";
import { type ConvertedShape, type IntegerShape, type RecordShape, type Shape, checkArray, isAbsent, isSortable } from "../shape";
import { checkIndex } from "./refinements";
import { type Reference, type Totals, checkReferences, checkTotals } from "./relations";

// The first byte of a part: see wit/tables.wit.
const ABSENT = 0;
const BY_VALUE = 0xfe;

/** The names of the plugin's `tables`. Without any, it does not import wit/tables.wit. */
export const listed = new Set<string>();

export function unlisted({ name }: Layout): never {
  throw new TypeError(`add the table '${name}' to \`tables\` of the plugin`);
}

/** For `native.lookUp`: the first listed tables, each with its rows. */
export const opened: Entries = [(table: { rows?: object; layout: Layout }) => table.rows ?? unlisted(table.layout)];

/** A field of the primary key or of an index. */
export interface Part {
  name: string;
  /** Without its option. For a list, the type of its items. */
  shape: Shape;
  plan: Plan;
  isOptional: boolean;
  isList: boolean;
  secret: boolean;
}

type Indexes = Record<string, readonly string[] | object>;

interface Options {
  key: readonly string[];
  indexes?: Indexes;
  unique?: Indexes;
  totals?: object;
  references?: readonly Reference[];
}

export class Layout {
  /** As an i32, which the glue reads without a conversion. */
  readonly id: number;
  readonly row: RecordShape;
  readonly key: Part[];
  readonly indexes: { name: string; unique: boolean; parts: Part[]; refinements: object | undefined }[];
  readonly totals: Map<string, Totals>;
  readonly references: ReturnType<typeof checkReferences>;
  /** Changes with each write after {@link watch}. */
  writes = 0;
  /** Wraps the table's writes, so that a loop or an `update` notices them. Until then they are faster. It removes itself. */
  watch: (() => void) | undefined = undefined;
  private readonly keyRecord: RecordShape;
  private readonly tags: Map<string, Uint8Array>;

  constructor(
    readonly name: string,
    row: Shape,
    options: Options,
  ) {
    if (row.kind !== "record") throw new TypeError(`the rows of the table '${name}' must be records`);
    this.id = hash(utf8(name)) | 0;
    this.row = row;
    this.key = this.parts(options.key, 0);
    for (const { name: field, shape, secret, isOptional } of this.key) {
      if (secret || isOptional || shape.kind === "float") {
        throw new TypeError(
          `\`${field}\` is in the key of the table '${name}', so it cannot be optional, a float or secret`,
        );
      }
    }
    this.indexes = [...this.indexesOf(options.indexes, false), ...this.indexesOf(options.unique, true)];
    this.totals = checkTotals(name, options.totals ?? {}, this.indexes);
    this.references = checkReferences(name, options.references ?? []);
    this.keyRecord = { kind: "record", fields: row.fields.filter(({ name }) => options.key.includes(name)) };
    this.tags = new Map(row.fields.map(({ name, tag }) => [name, new Writer().tag(tag).finish()]));
  }

  private parts(names: readonly string[], listsLeft: number): Part[] {
    if (names.length === 0) throw new TypeError(`a key or index of the table '${this.name}' has no fields`);
    return names.map((name) => {
      const field = this.row.fields.find((field) => field.name === name);
      const value = field?.shape.kind === "option" ? field.shape.item : field?.shape;
      const shape = value?.kind === "list" && listsLeft-- > 0 ? value.item : value;
      if (!field || !shape || shape.kind === "option" || !isSortable(shape)) {
        throw new TypeError(
          `the table '${this.name}' cannot be sorted by \`${name}\`: it must be a field with a scalar or an enum. ` +
            "An index can also have one list of those",
        );
      }
      const isList = shape !== value;
      const isOptional = !isList && shape !== field.shape;
      return { name, shape, plan: planOf(shape), isOptional, isList, secret: field.secret };
    });
  }

  private indexesOf(indexes: Indexes | undefined, unique: boolean): Layout["indexes"] {
    return Object.entries(indexes ?? {}).map(([name, index]) => {
      const { fields, refinements } = checkIndex(`the index '${name}' of the table '${this.name}'`, this.row, index);
      return { name, unique, parts: this.parts(fields, 1), refinements };
    });
  }

  /** The `fields` of wit/tables.wit. */
  tagsOf(names: string[]): Uint8Array {
    if (names.length === 0) throw new TypeError("`select` needs the name of a field");
    if (names.length === 1) return this.tagOf(names[0]!);
    return native.join(names.map((name) => this.tagOf(name)));
  }

  private tagOf(name: string): Uint8Array {
    const tag = this.tags.get(name);
    if (!tag) throw new TypeError(`the table '${this.name}' has no field \`${name}\``);
    return tag;
  }

  /** The type of a field that has a sum, without its option. */
  summed(name: string): IntegerShape | ConvertedShape {
    const field = this.row.fields.find((field) => field.name === name)?.shape;
    const shape = field?.kind === "option" ? field.item : field;
    if (shape?.kind === "converted" && shape.decimal) return shape;
    if (shape?.kind === "integer" && shape.name !== "time" && !shape.wrapper) return shape;
    throw new TypeError(`the table '${this.name}' has no sum of \`${name}\`: it must be a field with an integer, decimal or duration`);
  }

  encodePart({ name, shape, isOptional, secret }: Part, value: unknown): Uint8Array {
    if (isOptional && isAbsent(value)) return Uint8Array.of(ABSENT);
    return new Writer().add([BY_VALUE]).part(shape, value, `${this.name}.${name}`, secret).finish();
  }

  encodeKey(key: unknown): Uint8Array {
    let values: unknown[];
    try {
      values = this.key.length > 1 ? checkArray(this.key.length, key) : [key];
    } catch (error) {
      throw within(error, `key of ${this.name}`);
    }
    return concat(...this.key.map((part, index) => this.encodePart(part, values[index])));
  }

  encode(row: unknown): Uint8Array {
    try {
      return encodeValue(this.row, row);
    } catch (error) {
      throw within(error, this.name);
    }
  }

  decode(shape: RecordShape, bytes: Uint8Array): object {
    const read = (shape: RecordShape, subject: () => string) =>
      decoding(
        () => decodeValue(shape, bytes) as Record<string, unknown>,
        () => new Error(`${subject()} of the table '${this.name}' does not have the table's type`),
      );
    return read(shape, () => {
      const row = read(this.keyRecord, () => "a row");
      const values = this.key.map(({ name }) => row[name]);
      return `the row '${this.text(values.length > 1 ? values : values[0])}'`;
    });
  }

  /** A primary key for a message. */
  text(key: unknown): string {
    return native.keyText(this.id, this.encodeKey(key));
  }
}
