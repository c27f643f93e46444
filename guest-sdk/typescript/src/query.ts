// Queries that a plugin declares in SQL, and that hostd runs (wit/queries.wit).

import { hash, utf8 } from "./bytes";
import { planOf } from "./codec/plan";
import { decodeValue, encodeValue } from "./codec/value";
import { within } from "./misfit";
import { type Plan, native } from "./native";
import { checkOptions } from "./options";
import type { Shape } from "./shape";
import type { TableDefinition } from "./table";
import { type Check, PropertyChecks } from "./table/lost";
import { type Fields, type Page, Type, type Values, plain, t } from "./types";

/** A `SELECT` with the arguments `A`, whose rows have the type `Row`. */
export interface QueryOptions<A extends Fields, Row> {
  /** The values that the SQL names as `:name`. */
  args?: A;
  /** The type of a row. The selected columns fill its fields by their names. */
  row: Type<Row>;
  /** See docs/reference/plugins/queries.md. */
  sql: string;
  /** The tables that it may read whole. Any other scan fails the build. */
  scans?: readonly TableDefinition[];
}

type Returns = "rows" | "one" | "page";

/** A declared query. `view.query(…)` runs it. */
export class DeclaredQuery<Args = never, Result = unknown> {
  /** Only for the type checker. */
  declare readonly inferred: (args: Args) => Result;
  /** @internal The hash of its name, once the plugin lists it. */
  id: number | undefined = undefined;
  /** @internal Refuses other properties if an argument is optional, because a typo in its name would turn its filter off. */
  check: Check | undefined = undefined;
  /** @internal */
  readonly args: Shape;
  /** @internal */
  readonly row: Shape;
  /** @internal The list, the page, or the one row. */
  readonly result: Shape;
  /** @internal */
  readonly sql: string;
  /** @internal */
  readonly scans: string[];

  /** Queries are made by {@link query}. */
  constructor(
    /** @internal */
    readonly returns: Returns,
    options: QueryOptions<Fields, unknown>,
  ) {
    const { args = {}, row, sql, scans = [] } = checkOptions("a query", options, { args: true, row: true, sql: true, scans: true });
    // A command can share its arguments with a query, where it does not matter how callers write them.
    const fields = Object.entries(args).map(([name, { shape, marks }]) => [name, new Type(shape, { secret: marks.secret ?? false })] as const);
    this.args = t.record(Object.fromEntries(fields)).shape;
    this.row = plain(row, "a row");
    this.result = (returns === "one" ? row : returns === "page" ? t.page(row) : t.list(row)).shape;
    this.sql = sql;
    this.scans = scans.map(({ layout }) => layout.name);
    unlisted.add(this);
  }
}

const unlisted = new Set<DeclaredQuery>();

/** Gives the plugin's queries their ids. The bundler has dropped those that nothing uses, so any other one is forgotten. */
export function listQueries(queries: Record<string, DeclaredQuery>): void {
  for (const [name, declared] of Object.entries(queries)) {
    if (!unlisted.delete(declared)) throw new TypeError(`'${name}' is listed twice in \`queries\`, or is no query`);
    declared.id = hash(utf8(name)) | 0;
    const hasOptional = declared.args.kind === "record" && declared.args.fields.some(({ shape }) => shape.kind === "option");
    declared.check = hasOptional ? new PropertyChecks(`the query '${name}'`).of(declared.args) : undefined;
    planOf(declared.result);
  }
  for (const { sql } of unlisted) throw new TypeError(`add this query to \`queries\` of the plugin: ${sql.trim()}`);
}

type NoArgs = Record<never, never>;

/** Declares a query that returns all of its rows. List it in the plugin's `queries`. */
// @__NO_SIDE_EFFECTS__
export function query<Row, A extends Fields = NoArgs>(options: QueryOptions<A, Row>): DeclaredQuery<Values<A>, Row[]> {
  return new DeclaredQuery("rows", options);
}

/** Declares a query that returns one row, or `undefined`. If it finds several, the command fails. */
// @__NO_SIDE_EFFECTS__
export function rowQuery<Row, A extends Fields = NoArgs>(options: QueryOptions<A, Row>): DeclaredQuery<Values<A>, Row | undefined> {
  return new DeclaredQuery("one", options);
}

/** Declares a query that returns a page. Its `LIMIT` is the size of that, and its argument `after` the cursor. */
// @__NO_SIDE_EFFECTS__
export function pagedQuery<Row, A extends Fields & { after: Type<string | undefined> }>(
  options: QueryOptions<A, Row> & { args: A },
): DeclaredQuery<Values<A>, Page<Row>> {
  return new DeclaredQuery("page", options);
}

/** The handler of a proxy for a result. It fills its target when the author's code first looks at that, and then stands aside. */
class Undecoded {
  constructor(
    readonly shape: Shape,
    public bytes: Uint8Array | undefined,
    readonly target: object,
  ) {}

  fill(): void {
    const value = decodeValue(this.shape, this.bytes!) as object;
    const { target } = this;
    if (Array.isArray(target)) for (const row of value as unknown[]) target.push(row);
    else Object.assign(target, value);
    this.bytes = undefined;
    Object.setPrototypeOf(this, null);
  }

  get(target: object, key: string | symbol): unknown {
    // An async command resolves its promise with the result, which asks for `then`.
    if (key === "then" && !(this.shape.kind === "record" && this.shape.fields.some(({ name }) => name === key))) return undefined;
    this.fill();
    return Reflect.get(target, key);
  }
}

for (const trap of ["set", "has", "ownKeys", "getOwnPropertyDescriptor", "defineProperty", "deleteProperty", "preventExtensions"] as const) {
  (Undecoded.prototype as unknown as Record<string, unknown>)[trap] = function (this: Undecoded, ...given: unknown[]): unknown {
    this.fill();
    return Reflect.apply(Reflect[trap], undefined, given);
  };
}

const results = new WeakMap<object, Undecoded>();

export function runQuery({ id, check, args, result, returns }: DeclaredQuery, values: unknown = {}): unknown {
  if (id === undefined) throw new TypeError("declare a query outside of all functions, and run it in a command");
  check?.(values);
  let encoded: Uint8Array;
  try {
    encoded = encodeValue(args, values);
  } catch (error) {
    throw within(error, "arguments");
  }
  let bytes = native.runQuery(id, encoded);
  if (returns === "one") {
    if (bytes.length === 0) return undefined;
    bytes = bytes.subarray(1);
    if (result.kind !== "record") return decodeValue(result, bytes);
  }
  const handler = new Undecoded(result, bytes, returns === "rows" ? [] : {});
  const proxy = new Proxy(handler.target, handler);
  results.set(proxy, handler);
  return proxy;
}

/** For the glue's encoder: the bytes of a result that has this plan and that nobody has looked at, or else its value. */
export function unwrapResult(plan: Plan, proxy: object): unknown {
  const handler = results.get(proxy);
  if (handler?.bytes && planOf(handler.shape) === plan) return handler.bytes;
  if (handler?.bytes) handler.fill();
  return handler?.target;
}
