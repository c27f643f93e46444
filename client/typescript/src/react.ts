"use client";
/** React hooks for live queries and live pages. No other module may import this one: React is an optional dependency. */

import { useMemo, useSyncExternalStore } from "react";

import type { Client } from "./client.js";
import { type Live, type LiveSnapshot, LOADING } from "./live.js";
import { LivePages, LOADING as PAGES_LOADING, type Open, type PagesSnapshot } from "./pages.js";
import type { ClientStatus, Json, Reply } from "./types.js";

/** In place of a query, as in `id && shop.live.order(id)`: nothing is sent, and the status is `skipped`. */
export type Skip = undefined | null | false | "" | 0 | 0n;

type Status = LiveSnapshot<unknown>["status"] | "skipped";

/** The state of a live query. It is the same object until something changes. */
export interface LiveResult<T> extends Omit<LiveSnapshot<T>, "status"> {
  readonly status: Status;
}

/** The state of a live list. It is the same object until something changes, and so are `rows` and each row. */
export interface PagesResult<Row> extends Omit<PagesSnapshot<Row>, "status"> {
  readonly status: Status;
  /** Adds a page. It does nothing while one is being loaded, or after the last row. */
  readonly loadMore: () => void;
}

/**
 * The reply of a query, for as long as the component is mounted: `useLive(shop.live.order(id))`. Make the query while
 * rendering. It goes on while its client, command and arguments are equal, and otherwise begins again with `loading`.
 */
export function useLive<T>(query: Live<T> | Skip): LiveResult<T> {
  const live = useMemo(() => query || undefined, dependenciesOf(query));
  return useStore<LiveResult<T>>(live, LOADING);
}

/**
 * A list with "load more": `useLivePages((after) => shop.live.orders(customer, { after }))`. It begins again when the
 * query of its first page changes.
 */
export function useLivePages<Row>(open: Open<{ readonly rows: readonly Row[] }> | Skip): PagesResult<Row>;
export function useLivePages(open: Open<Json> | Skip): PagesResult<Json>;
export function useLivePages(open: Open<Reply> | Skip): PagesResult<Reply>;
export function useLivePages(open: Open<unknown> | Skip): PagesResult<unknown> {
  const pages = useMemo(() => (open ? new LivePages(open) : undefined), dependenciesOf(open && open(undefined)));
  const snapshot = useStore<Omit<PagesResult<unknown>, "loadMore">>(pages, PAGES_LOADING);
  return useMemo(() => ({ ...snapshot, loadMore: pages?.loadMore ?? ignore }), [snapshot, pages]);
}

/** The state of all live queries of a client, for example to show that the page is `reconnecting`. */
export function useClientStatus(client: Client): ClientStatus {
  return useSyncExternalStore(client.onStatus, client.status, () => "idle");
}

/** Whether the site has a new deploy, so that the page should offer to reload. */
export function useIsOutdated(client: Client): boolean {
  return useSyncExternalStore(client.onOutdated, client.isOutdated, () => false);
}

interface Store<State> {
  readonly onChange: (listener: () => void) => () => void;
  readonly snapshot: () => State;
}

/** Only a listener starts a query, so renders on a server and renders that React discards leave nothing behind. */
function useStore<State extends { status: Status }>(store: Store<State> | undefined, loading: State): State {
  const initial = useMemo(() => (store ? loading : { ...loading, status: "skipped" }), [store, loading]);
  return useSyncExternalStore(store?.onChange ?? neverChanges, store?.snapshot ?? (() => initial), () => initial);
}

/** React needs the same number of dependencies in each render. */
function dependenciesOf(query: Live<unknown> | Skip): unknown[] {
  const identity = query ? query.identity : undefined;
  if (query && !identity) {
    throw new TypeError("the hook needs a live query, such as shop.live.order(id); to skip it, pass undefined");
  }
  return [identity?.client, identity?.request, identity?.signal];
}

const ignore = (): void => {};
const neverChanges = (): (() => void) => ignore;
