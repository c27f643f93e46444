// The globals that a plugin has besides those of ECMAScript. Interfaces and `var` merge with the declarations of others.
/* eslint-disable no-var, @typescript-eslint/triple-slash-reference */

/// <reference path="./crypto.d.ts" />

declare var global: typeof globalThis;

interface Console extends Record<
  "error" | "warn" | "info" | "log" | "debug" | "trace" | "dirxml",
  (...values: unknown[]) => void
> {
  assert(condition: unknown, ...values: unknown[]): void;
  dir(value: unknown, options?: object): void;
  table(rows: unknown, columns?: readonly string[]): void;
  count(label?: string): void;
  countReset(label?: string): void;
  group(...label: unknown[]): void;
  groupCollapsed(...label: unknown[]): void;
  groupEnd(): void;
  time(label?: string): void;
  timeLog(label?: string, ...values: unknown[]): void;
  timeEnd(label?: string): void;
  clear(): void;
}

/** Writes to the node's log, which keeps 100 lines of each command. */
declare var console: Console;

/** Elapsed time. */
declare const performance: {
  /** The cluster's clock in milliseconds. It does not change while a command runs. */
  now(): number;
};

/** Converts text to UTF-8. */
declare class TextEncoder {
  readonly encoding: "utf-8";
  encode(text?: string): Uint8Array<ArrayBuffer>;
  encodeInto(text: string, target: Uint8Array): { read: number; written: number };
}

/** Converts `utf-8`, `utf-16le` or `latin1` to text. */
declare class TextDecoder {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  readonly encoding: string;
  decode(input?: ArrayBuffer | ArrayBufferView, options?: { stream?: boolean }): string;
}

/** Decodes base64. */
declare function atob(base64: string): string;

/** Encodes as base64. */
declare function btoa(text: string): string;

/** Runs a function before the command ends. */
declare function queueMicrotask(run: () => void): void;

/** Makes a deep copy. */
declare function structuredClone<T>(value: T, options?: { transfer?: ArrayBuffer[] }): T;

declare namespace Hostd {
  /** Values by name, where a name can have several. */
  interface Pairs extends Iterable<[string, string]> {
    append(name: string, value: string): void;
    set(name: string, value: string): void;
    get(name: string): string | null;
    has(name: string): boolean;
    delete(name: string): void;
    entries(): IterableIterator<[string, string]>;
    keys(): IterableIterator<string>;
    values(): IterableIterator<string>;
    forEach(visit: (value: string, name: string) => void): void;
  }

  type PairsInit = Iterable<readonly string[]> | Record<string, string>;
  type Listener = { handleEvent(event: Event): void }["handleEvent"] | { handleEvent(event: Event): void };
  type EventInit = { bubbles?: boolean; cancelable?: boolean; composed?: boolean };

  type Encoding =
    `utf${"" | "-"}${"8" | "16le"}` | "ucs2" | "ucs-2" | "hex" | "base64" | "base64url" | "latin1" | "binary" | "ascii";
  type Int = "Int" | "UInt" | "Uint";
  type Order = "BE" | "LE";
  type Small = `${Int}8` | `${`${Int}${16 | 32}` | "Float" | "Double"}${Order}`;
  type Numbers = Record<`read${Small}`, (offset?: number) => number> &
    Record<`write${Small}`, (value: number, offset?: number) => number> &
    Record<`read${Int}${Order}`, (offset: number, length: number) => number> &
    Record<`write${Int}${Order}`, (value: number, offset: number, length: number) => number> &
    Record<`readBig${Int}64${Order}`, (offset?: number) => bigint> &
    Record<`writeBig${Int}64${Order}`, (value: bigint, offset?: number) => number>;
}

interface URL extends Record<
  "href" | "protocol" | "username" | "password" | "host" | "hostname" | "port" | "pathname" | "search" | "hash",
  string
> {
  readonly origin: string;
  readonly searchParams: URLSearchParams;
  toJSON(): string;
}

declare var URL: {
  prototype: URL;
  new (url: string | URL, base?: string | URL): URL;
  canParse(url: string | URL, base?: string | URL): boolean;
  parse(url: string | URL, base?: string | URL): URL | null;
};

interface URLSearchParams extends Hostd.Pairs {
  readonly size: number;
  getAll(name: string): string[];
  has(name: string, value?: string): boolean;
  delete(name: string, value?: string): void;
  sort(): void;
}

declare var URLSearchParams: new (init?: string | Hostd.PairsInit) => URLSearchParams;

interface Headers extends Hostd.Pairs {
  getSetCookie(): string[];
}

declare var Headers: new (init?: Hostd.PairsInit) => Headers;

interface DOMException extends Error {
  readonly code: number;
}

declare var DOMException: new (message?: string, name?: string) => DOMException;

interface Event extends Readonly<Required<Hostd.EventInit>> {
  readonly type: string;
  readonly target: EventTarget | null;
  readonly currentTarget: EventTarget | null;
  readonly defaultPrevented: boolean;
  readonly timeStamp: number;
  preventDefault(): void;
  stopPropagation(): void;
  stopImmediatePropagation(): void;
}

declare var Event: new (type: string, options?: Hostd.EventInit) => Event;

interface CustomEvent<T = unknown> extends Event {
  readonly detail: T;
}

declare var CustomEvent: new <T>(type: string, options?: Hostd.EventInit & { detail?: T }) => CustomEvent<T>;

interface EventTarget {
  addEventListener(
    type: string,
    listener: Hostd.Listener,
    options?: boolean | { capture?: boolean; once?: boolean; signal?: AbortSignal },
  ): void;
  removeEventListener(type: string, listener: Hostd.Listener, options?: boolean | { capture?: boolean }): void;
  dispatchEvent(event: Event): boolean;
}

declare var EventTarget: new () => EventTarget;

interface AbortSignal extends EventTarget {
  readonly aborted: boolean;
  readonly reason: unknown;
  onabort: ((event: Event) => void) | null;
  throwIfAborted(): void;
}

declare var AbortSignal: (abstract new () => AbortSignal) & {
  abort(reason?: unknown): AbortSignal;
  any(signals: AbortSignal[]): AbortSignal;
};

interface AbortController {
  readonly signal: AbortSignal;
  abort(reason?: unknown): void;
}

declare var AbortController: new () => AbortController;

interface Buffer<TArrayBuffer extends ArrayBufferLike = ArrayBufferLike>
  extends Uint8Array<TArrayBuffer>, Hostd.Numbers {
  toString(encoding?: Hostd.Encoding, start?: number, end?: number): string;
  toJSON(): { type: "Buffer"; data: number[] };
  write(text: string, encoding?: Hostd.Encoding): number;
  write(text: string, offset: number, encoding?: Hostd.Encoding): number;
  write(text: string, offset: number, length: number, encoding?: Hostd.Encoding): number;
  fill(value: string | number | Uint8Array, start?: number, end?: number, encoding?: Hostd.Encoding): this;
  equals(other: Uint8Array): boolean;
  compare(other: Uint8Array, otherStart?: number, otherEnd?: number, start?: number, end?: number): -1 | 0 | 1;
  copy(target: Uint8Array, targetStart?: number, start?: number, end?: number): number;
  slice(start?: number, end?: number): Buffer<ArrayBuffer>;
  subarray(start?: number, end?: number): Buffer<TArrayBuffer>;
  indexOf(value: string | number | Uint8Array, offset?: number, encoding?: Hostd.Encoding): number;
  lastIndexOf(value: string | number | Uint8Array, offset?: number, encoding?: Hostd.Encoding): number;
  includes(value: string | number | Uint8Array, offset?: number, encoding?: Hostd.Encoding): boolean;
  swap16(): this;
  swap32(): this;
  swap64(): this;
}

interface BufferConstructor {
  new (bytes: Uint8Array): Buffer<ArrayBuffer>;
  from(value: string | ArrayLike<number>, encoding?: Hostd.Encoding): Buffer<ArrayBuffer>;
  from<T extends ArrayBufferLike>(memory: T, offset?: number, length?: number): Buffer<T>;
  alloc(size: number, fill?: string | number | Uint8Array, encoding?: Hostd.Encoding): Buffer<ArrayBuffer>;
  allocUnsafe(size: number): Buffer<ArrayBuffer>;
  concat(parts: readonly Uint8Array[], length?: number): Buffer<ArrayBuffer>;
  byteLength(value: string | ArrayBufferView | ArrayBuffer, encoding?: Hostd.Encoding): number;
  compare(one: Uint8Array, other: Uint8Array): -1 | 0 | 1;
  isBuffer(value: unknown): value is Buffer;
  isEncoding(name: string): name is Hostd.Encoding;
}

declare var Buffer: BufferConstructor;

declare module "node:buffer" {
  export function isUtf8(bytes: Uint8Array): boolean;
  export { Buffer, atob, btoa };
}
