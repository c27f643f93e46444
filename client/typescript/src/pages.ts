/// <reference lib="esnext.disposable" preserve="true" />
/** A live list that is loaded page by page, with one live query for each. It must not know connections. */

import { Chain } from "./chain.js";
import { failure, type HostdError } from "./errors.js";
import { Listeners } from "./listeners.js";
import { fingerprint, type Live, type LiveSnapshot } from "./live.js";
import type { Json, Reply } from "./types.js";

/** The state of a live list. It is the same object until something changes, and so are `rows` and each row. */
export interface PagesSnapshot<Row> {
  /** As for a live query. */
  readonly status: LiveSnapshot<unknown>["status"];
  /** The first rows of the query at one revision: none is missing, and none comes twice. Empty after a rejection. */
  readonly rows: readonly Row[];
  /** Whether `loadMore` may find further rows. */
  readonly hasMore: boolean;
  readonly isLoadingMore: boolean;
  /** A page's rejection, after which the list goes on; or the error that has ended it. */
  readonly error: HostdError | undefined;
}

export type Open<Page> = (cursor: string | undefined) => Live<Page>;

/** A live list of the rows of a command that replies with a page. `open` makes a new query, always of one client. */
export function livePages<Row>(open: Open<{ readonly rows: readonly Row[] }>): LivePages<Row>;
export function livePages(open: Open<Json>): LivePages<Json>;
export function livePages(open: Open<Reply>): LivePages<Reply>;
export function livePages(open: Open<unknown>): LivePages<unknown> {
  return new LivePages(open);
}

/** @internal */
export const LOADING: PagesSnapshot<never> = {
  status: "loading",
  rows: [],
  hasMore: false,
  isLoadingMore: false,
  error: undefined,
};

interface Query<Row> {
  readonly live: Live<unknown>;
  readonly stop: () => void;
  seen?: LiveSnapshot<unknown>;
  /** Of `seen`. Each row follows its fingerprint. */
  page?: { rows: [string, Row][]; next: string } | undefined;
}

/** The list runs while it has a loop or a listener. For a later one, it starts again with its first page. */
export class LivePages<Row> implements AsyncIterable<PagesSnapshot<Row>> {
  readonly #open: Open<unknown>;
  readonly #listeners = new Listeners();
  /** By their cursors, in the list's order. */
  #queries = new Map<string, Query<Row>>();
  #chain = new Chain();
  #rows = new Map<string, Row>();
  #snapshot: PagesSnapshot<Row> = LOADING;

  /** @internal */
  constructor(open: Open<unknown>) {
    this.#open = open;
  }

  /** The present state. With {@link onChange}, it fits React's `useSyncExternalStore`. */
  readonly snapshot = (): PagesSnapshot<Row> => this.#snapshot;

  /** Calls `listener` whenever there is a new {@link snapshot}. Returns the function that stops that. */
  readonly onChange = (listener: () => void): (() => void) => {
    const remove = this.#listeners.add(listener);
    if (this.#listeners.size === 1) this.#change(() => ({}));
    return () => {
      remove();
      if (this.#listeners.size > 0 || this.#snapshot.status === "ended") return;
      this.#subscribe([]);
      [this.#chain, this.#rows, this.#snapshot] = [new Chain(), new Map(), LOADING];
    };
  };

  /** Adds a page. It does nothing while one is being loaded, or after the last row. */
  readonly loadMore = (): void => {
    const { hasMore, isLoadingMore } = this.#snapshot;
    if (hasMore && !isLoadingMore) this.#change(() => ({ isLoadingMore: this.#chain.extend() }));
  };

  /** Yields each snapshot that is `live`; a slow loop gets only the newest. The error that ends the list is thrown. */
  async *[Symbol.asyncIterator](): AsyncGenerator<PagesSnapshot<Row>, undefined> {
    let seen: PagesSnapshot<Row> | undefined;
    let wake: (() => void) | undefined;
    const stop = this.onChange(() => wake?.());
    try {
      for (let now = this.#snapshot; now.status !== "ended"; now = this.#snapshot) {
        if (now !== seen && now.status === "live" && !now.isLoadingMore) yield (seen = now);
        else await new Promise<void>((resolve) => (wake = resolve));
      }
      if (this.#snapshot.error) throw this.#snapshot.error;
    } finally {
      stop();
    }
  }

  /** Ends the list for good. */
  close(): void {
    this.#change(() => ({ status: "ended", error: undefined }));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Runs a step, subscribes to the pages that the chain has then, and tells the listeners last. */
  #change(step: () => Partial<PagesSnapshot<Row>>): void {
    const before = this.#snapshot;
    if (before.status === "ended") return;
    let after: PagesSnapshot<Row>;
    try {
      after = { ...before, ...step() };
      if (after.status !== "ended") this.#subscribe(this.#chain.cursors());
    } catch (error) {
      after = { ...before, status: "ended", error: error as HostdError };
    }
    if (after.status === "ended") {
      this.#subscribe([]);
      after = { ...after, isLoadingMore: false };
    }
    if (isSame(Object.values(before), Object.values(after))) return;
    this.#snapshot = after;
    this.#listeners.notify();
  }

  /** New queries begin before old ones end, so that the client stays `connected`. */
  #subscribe(cursors: string[]): void {
    const old = this.#queries;
    for (const cursor of cursors) if (!old.has(cursor)) old.set(cursor, this.#query(cursor));
    this.#queries = new Map(cursors.map((cursor) => [cursor, old.get(cursor) as Query<Row>]));
    for (const [cursor, query] of old) if (!this.#queries.has(cursor)) query.stop();
  }

  #query(cursor: string): Query<Row> {
    const live = this.#open(cursor || undefined);
    // The first listener of a revision reads all pages.
    const listener = () => query.seen !== live.snapshot() && this.#change(() => this.#read());
    const query: Query<Row> = { live, stop: live.onChange(listener) };
    return query;
  }

  /** The queries of a client that are `live` are of one revision. */
  #read(): Partial<PagesSnapshot<Row>> {
    const states = [...this.#queries].map(([cursor, query]) => {
      if (query.seen !== query.live.snapshot()) query.page = undefined;
      return { cursor, query, ...(query.seen = query.live.snapshot()) };
    });
    const ended = states.find(({ status }) => status === "ended");
    if (ended?.cursor && ended.error?.code === "invalid_argument") {
      this.#chain = this.#chain.restarted(ended.error);
      return {};
    }
    if (ended) return { status: "ended", error: ended.error };
    if (states.some(({ status }) => status === "reconnecting")) return { status: "reconnecting" };
    if (states.some(({ status }) => status !== "live")) return {};
    const error = states.find((state) => state.error)?.error;
    if (error) return { ...LOADING, status: "live", error };
    const pages = states.map(({ query }) => (query.page ??= pageOf<Row>(query.live)));
    pages.length = this.#chain.advance(pages);
    if (pages.length === 0) return {};
    const rows = this.#shared(pages.flatMap((page) => page.rows));
    return { ...LOADING, status: "live", rows, hasMore: pages.at(-1)?.next !== "" };
  }

  /** Unchanged rows keep their objects, also in another page, so that a view need not draw them again. */
  #shared(found: [string, Row][]): readonly Row[] {
    this.#rows = new Map(found.map(([print, row]) => [print, this.#rows.get(print) ?? row]));
    const rows = found.map(([print]) => this.#rows.get(print) as Row);
    return isSame(rows, this.#snapshot.rows) ? this.#snapshot.rows : rows;
  }
}

function pageOf<Row>(live: Live<unknown>): { rows: [string, Row][]; next: string } {
  const sent = live.data as { rows?: unknown[]; next?: string | null } | null | undefined;
  if (!Array.isArray(sent?.rows) || sent.next === undefined) {
    throw failure("invalid_argument", "live pages need a command that replies with `rows` and `next`");
  }
  const { rows } = live.snapshot().value as { rows: Row[] };
  return { rows: sent.rows.map((row, at) => [fingerprint(row), rows[at] as Row]), next: sent.next ?? "" };
}

function isSame(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((item, at) => Object.is(item, b[at]));
}
