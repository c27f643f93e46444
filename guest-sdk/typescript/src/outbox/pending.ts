// The requests that are still in the outbox (wit/pending.wit). Only invariants see them.

import { utf8 } from "../bytes";
import { native } from "../native";
import type { Method } from "./endpoint";
import { type Handler, checkListed, decodeContext, encodeContext } from "./handler";

/** The pending requests of one handler, whose context is a `C`. */
export interface Pending<C> {
  /** How many have this context. */
  count(context: C): number;
  /** The contexts of all, the oldest first. */
  contexts(): C[];
}

/** A request that is still in the outbox. */
export interface PendingRequest {
  /** Such as `POST`. */
  method: Method;
  /** With its query, escaped. */
  path: string;
  /** Empty if it has none. */
  body: Uint8Array;
}

export function pending<C>(handler: Handler<C>): Pending<C> {
  checkListed(handler);
  const name = utf8(handler.name);
  return {
    count: (context) => native.pendingCount(name, encodeContext(handler, context)),
    contexts: () => native.pendingContexts(name).map((stored) => decodeContext(handler, stored) as C),
  };
}

export function pendingRequests(endpoint: string): PendingRequest[] {
  const items = native.pendingRequests(utf8(endpoint));
  return Array.from({ length: items.length / 3 }, (_, index) => ({
    method: native.toText(items[3 * index]!) as Method,
    path: native.toText(items[3 * index + 1]!),
    body: items[3 * index + 2]!,
  }));
}
