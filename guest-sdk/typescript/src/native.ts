// The functions of glue/*.wat. They do not check their arguments' types, except as a plan says.

import type { Tokens } from "./tokens";

/** The address of a plan of codec/plan.ts. With 0, TypeScript does the work. */
export type Plan = number;

/** See `scan` in wit/state.wit. */
type RangeParameters = [
  start: Uint8Array,
  end: Uint8Array | undefined,
  reverse: boolean,
  keysOnly: boolean,
  limit: number,
];

/** The address of a table that `openTable` has made. */
export type Handle = number;

/** `undefined` is the same as no bytes. */
type Optional = Uint8Array | undefined;

/** A function for all other keys, and then keys and values in turn. */
export type Entries = [other: (key: never) => unknown, ...unknown[]];

/** How glue/commands.wat runs a command. It calls `parse` and `tokens` only for what the plans before them cannot do. */
export type CommandSteps = [
  declaration: string,
  run: (context: never, args: never) => unknown,
  context: unknown,
  args: Plan,
  parse: () => unknown,
  settle: (value: unknown) => unknown,
  integerReply: Plan,
  reply: Plan,
  /** Without it, the reply is `OK`. */
  tokens: ((value: unknown) => Tokens) | undefined,
];

export interface Native {
  /** UTF-8, or `undefined` if the text has a lone surrogate. */
  toBytes(this: void, text: string): Uint8Array | undefined;
  /** Replaces what is not UTF-8, except surrogates. */
  toText(this: void, bytes: Uint8Array): string;
  join(this: void, parts: readonly (Uint8Array | readonly number[])[]): Uint8Array;
  compare(this: void, left: Uint8Array, right: Uint8Array): number;
  /** Its time depends only on the lengths. */
  timingSafeEqual(this: void, left: Uint8Array, right: Uint8Array): boolean;
  /** True for what is no object, and if all of `Object.keys(value)` are surely in `names`. */
  hasOnly(this: void, value: unknown, names: Record<string, true>): boolean;
  /** `{ ...object }`, only for a plain object that the SDK has made, and that has not lost a property. */
  copy<T extends object>(this: void, object: T): T;
  /** `{ ...value }` for a plain object. For any other value, it is the result of `this`. */
  spread<Other>(this: (value: object) => Other, value: unknown): object | Other;
  /** Defines properties as a literal does, from names and values in turn. */
  define(this: void, object: object, ...properties: unknown[]): object;
  /** It compares strings by their addresses, so the function may get one that is among the keys. */
  lookUp(this: Entries, key: unknown): unknown;
  /** JSON in UTF-8, or `undefined` if it does not have the value. glue/json.wat describes the words. */
  stringify(this: void, words: number, emptyAtom: number, value: unknown): Uint8Array | undefined;
  /** RFC 3339 in UTC, with 0, 3, 6 or 9 decimals. */
  timestampText(this: void, epochNanoseconds: bigint): string;
  /** `undefined` if it has a fraction of a millisecond. */
  timestampDate(this: void, epochNanoseconds: bigint): Date | undefined;

  /** Keeps bytes forever, and returns their address. */
  plan(this: void, bytes: Uint8Array): number;
  /** The engine's number for a property's name. */
  atom(this: void, name: string | symbol): number;
  /** Where an object is. The caller keeps it alive. */
  address(this: void, object: object): number;
  // These return `undefined` (encoders) or `null` (decoders) if they leave the work to TypeScript.
  encode(this: void, plan: Plan, value: unknown): Uint8Array | undefined;
  decode(this: void, plan: Plan, bytes: Uint8Array): unknown;
  parseWord(this: void, plan: Plan, index: number): unknown;

  /** `name` is an address. The glue keeps the steps forever. */
  addCommand(this: void, name: number, nameSize: number, writes: boolean, ...steps: CommandSteps): void;
  /** That of the running command. */
  declaration(this: void): string | undefined;

  // The byte strings that the running export has got. They are gone when the host returns other bytes.
  wordCount(this: void): number;
  word(this: void, index: number): Uint8Array;
  runJobs(this: void): void;

  /** The caller keeps the functions alive. The glue passes their exceptions on. */
  openTable(
    this: void,
    id: number,
    key: Plan,
    row: Plan,
    encodeKey: (key: unknown) => Uint8Array,
    encode: (row: unknown) => Uint8Array,
    decode: (bytes: Uint8Array) => object,
    duplicate: (message: string) => never,
  ): Handle;
  getRow(this: Handle, key: unknown): object | undefined;
  getFields(this: Handle, fields: Uint8Array, key: unknown): object | undefined;
  getRows(this: Handle, fields: Optional, keys: unknown[]): (object | undefined)[];
  hasRow(this: Handle, key: unknown): boolean;
  insertRow(this: Handle, row: object): void;
  putRow(this: Handle, row: object): void;
  replaceRow(this: Handle, key: unknown, row: object): void;
  deleteRow(this: Handle, key: unknown): object | undefined;
  nextId(this: Handle): bigint;

  /** The caller keeps these alive. `standIn` gets what has not the sample's hidden class. */
  openQueries(this: void, sample: object, standIn: (other: unknown) => object): void;
  copyQuery<Walk>(this: void, walk: Walk): Walk;
  /** A copy with one more condition, or `undefined` if the value does not fit. Without a plan, the value is the encoded part. */
  addCondition<Walk>(this: void, walk: Walk, operator: number, plan: Plan, value: unknown): Walk | undefined;
  count(this: object): number;
  // See wit/tables.wit. A position is `""` or a result of `nextPosition`.
  queryRows(this: void, walk: object, position: string, limit: number): object[];
  pageRows(this: void, walk: object, cursor: Optional, limit: number): object[];
  /** Takes the position or cursor after the batch that was read last, with a character for each byte. It is empty at the end. */
  nextPosition(this: void): string;
  /** See `sum` in wit/relations.wit. */
  sumRows(this: void, walk: object, field: Uint8Array): Uint8Array;
  /** See wit/queries.wit. */
  runQuery(this: void, id: number, args: Uint8Array): Uint8Array;
  isCursor(this: void, text: Uint8Array): boolean;
  keyText(this: void, id: number, key: Uint8Array): string;

  get(this: void, key: Uint8Array): Uint8Array | undefined;
  put(this: void, key: Uint8Array, value: Uint8Array): void;
  delete(this: void, key: Uint8Array): void;
  /** Keys and values in turn, or only keys. */
  scan(this: void, ...range: RangeParameters): Uint8Array[];
  deleteRange(this: void, ...range: RangeParameters): number;
  now(this: void): bigint;
  /** The latest time that it can be. Unlike `now`, it never needs a log entry. */
  latest(this: void): bigint;
  hasPassed(this: void, time: bigint): boolean;
  /** Nanoseconds since the Unix epoch, in UTC. */
  date(this: void): bigint;
  randomInteger(this: void): bigint;
  randomFloat(this: void): number;
  randomBytes(this: void, length: number): Uint8Array;
  secretBytes(this: void, length: number): Uint8Array;
  setTimer(this: void, id: Uint8Array, at: bigint): void;
  cancelTimer(this: void, id: Uint8Array): void;
  getTimer(this: void, id: Uint8Array): bigint | undefined;
  publish(this: void, topic: Uint8Array, payload: Uint8Array): void;
  log(this: void, level: number, message: Uint8Array): void;
  caller(this: void): string;
  claim(this: void, name: Uint8Array): string | undefined;
  /** `claims` are names and values in turn. */
  logIn(this: void, user: Uint8Array, lifetime: bigint, ...claims: Uint8Array[]): string;
  logOut(this: void): void;
  logOutAll(this: void, user: Uint8Array, keepCurrent: boolean): number;
  /** `this` throws unless the plugin has logins. */
  user(this: () => void): string | undefined;
  setting(this: void, name: Uint8Array): Uint8Array;
  /** Returns the reply. A rejection begins with its first text instead; then come its case and any second text. */
  call(this: void, target: Uint8Array, args: Tokens): Tokens;
  /** Endpoint, method, path, body, ordering key, handler and context, and then the headers' names and values in turn. */
  send(this: void, parts: readonly (Uint8Array | string)[]): void;
  pendingCount(this: void, handler: Uint8Array, context: Uint8Array): number;
  pendingContexts(this: void, handler: Uint8Array): Uint8Array[];
  /** Methods, paths and bodies in turn. */
  pendingRequests(this: void, endpoint: Uint8Array): Uint8Array[];
  /** Ends the command with `trapped` and this line. hostd drops the instance. */
  crash(this: void, line: Uint8Array): never;

  // Call these as `native.NAME`: build/imports.mjs looks for that text, and links an interface only if it is there.
  hashDigest(this: void, algorithm: number, data: Uint8Array): Uint8Array;
  hashHmac(this: void, algorithm: number, key: Uint8Array, data: Uint8Array): Uint8Array;
  zoneName(this: void, zone: Uint8Array): string | undefined;
  zoneOffset(this: void, zone: Uint8Array, instantSeconds: number): number | undefined;
  zoneLocalOffset(this: void, zone: Uint8Array, localSeconds: number): number | undefined;
}

const found = (globalThis as { __native?: Native }).__native;
if (!found) throw new Error("@hostd/sdk runs only inside a plugin; use `hostctl plugin test` or `hostd dev`");

export const native: Native = found;
