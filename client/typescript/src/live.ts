/// <reference lib="esnext.disposable" preserve="true" />
/** A live query as the application sees it: a loop, callbacks, or a snapshot. It must not know connections. */

import { errorOf } from "./connection.js";
import type { HostdError } from "./errors.js";
import { Listeners, reportUncaught } from "./listeners.js";
import type { Answer, WireError } from "./protocol.js";
import { conclude } from "./retry.js";
import type { Subscriber, Subscriptions } from "./subscriptions.js";
import type { Task, Tasks } from "./task.js";
import type { Json, LiveOptions } from "./types.js";

/** The state of a live query. It is the same object until something changes. */
export interface LiveSnapshot<T> {
  /** `loading` until the first reply. While `reconnecting`, the last reply may be out of date. */
  readonly status: "loading" | "live" | "reconnecting" | "ended";
  /** The last reply, unless it was a rejection. */
  readonly value: T | undefined;
  /** The rejection, if the last reply was one; or the error that has ended the query. */
  readonly error: HostdError | undefined;
}

/** @internal */
export interface Query<T> extends LiveOptions {
  /** Plugin, command and arguments, as JSON without braces. */
  properties: string;
  decode(reply: Json): T;
  /** Gives a rejection the plugin's own class. */
  classify?(error: HostdError): HostdError;
}

/** @internal */
export const LOADING: LiveSnapshot<never> = { status: "loading", value: undefined, error: undefined };

/**
 * The reply of a read command, now and whenever it changes. The query runs while it has a loop or a listener, so making
 * one costs nothing, and it starts again for a later one.
 */
export class Live<T> implements AsyncIterable<T> {
  /** @internal The last reply as the node has sent it. */
  data: unknown;
  readonly #subscriptions: Subscriptions;
  readonly #tasks: Tasks;
  readonly #query: Query<T>;
  readonly #listeners = new Listeners();
  #task: Task | undefined;
  #snapshot: LiveSnapshot<T> = LOADING;
  /** The snapshot of which the listeners know. */
  #notified: LiveSnapshot<T> = LOADING;
  /** The last reply as JSON, by which a repeated one is recognised. */
  #reply: string | undefined;
  /** The node that has sent the last reply would also send the next. */
  #isCurrent = false;
  #hadReply = false;
  /** The rejection that has ended the last loop. The next loop goes on after it. */
  #thrown: string | undefined;

  /** @internal */
  constructor(subscriptions: Subscriptions, tasks: Tasks, query: Query<T>) {
    this.#subscriptions = subscriptions;
    this.#tasks = tasks;
    this.#query = query;
  }

  /** @internal Queries in which all three are the same give the same values. Only generated clients `classify`. */
  get identity(): { client: object; request: string; signal: AbortSignal | undefined } {
    const { properties, stale = false, classify, signal } = this.#query;
    return { client: this.#subscriptions, request: `${properties},${stale},${classify !== undefined}`, signal };
  }

  /** The present state. With {@link onChange}, it fits React's `useSyncExternalStore`. */
  readonly snapshot = (): LiveSnapshot<T> => this.#snapshot;

  /** Calls `listener` whenever there is a new {@link snapshot}. Returns the function that stops that. */
  readonly onChange = (listener: () => void): (() => void) =>
    this.#listen(() => {
      if (this.#snapshot !== this.#notified) listener();
    });

  /**
   * Calls `onValue` with the reply, and with each later one. `onError` gets rejections, after which the query goes on,
   * and the error that ends it; without it, they are uncaught exceptions. Returns the function that stops the calls.
   */
  subscribe(onValue: (value: T) => void, onError: (error: HostdError) => void = reportUncaught): () => void {
    let seen: string | undefined;
    const stop = this.#listen(() => {
      const { status, value, error } = this.#snapshot;
      if (status === "ended") {
        stop();
        if (error) onError(error);
      } else if (this.#hasNews(seen)) {
        seen = this.#reply;
        if (error) onError(error);
        else onValue(value as T);
      }
    });
    // The others ignore this, because they have seen the reply.
    queueMicrotask(() => this.#notify());
    return stop;
  }

  /** A slow loop gets only the newest reply. A rejection is thrown; another loop then goes on with the next reply. */
  async *[Symbol.asyncIterator](): AsyncGenerator<T, undefined> {
    let seen = this.#thrown;
    let wake: (() => void) | undefined;
    this.#thrown = undefined;
    const stop = this.#listen(() => wake?.());
    try {
      for (;;) {
        const { status, value, error } = this.#snapshot;
        if (status === "ended") {
          if (error) throw error;
          return;
        }
        if (!this.#hasNews(seen)) {
          await new Promise<void>((resolve) => (wake = resolve));
          continue;
        }
        seen = this.#reply;
        if (error) {
          this.#thrown = seen;
          throw error;
        }
        yield value as T;
      }
    } finally {
      stop();
    }
  }

  /** Ends the query for good. Its loops end without an error. */
  close(): void {
    this.#end(undefined);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** A reply that waits for a slow loop is held back after a break: a write may have been answered since. */
  #hasNews(seen: string | undefined): boolean {
    return this.#isCurrent && this.#reply !== seen;
  }

  #listen(listener: () => void): () => void {
    const remove = this.#listeners.add(listener);
    if (!this.#task && this.#snapshot.status !== "ended") this.#start();
    return () => {
      remove();
      if (this.#listeners.size > 0 || this.#snapshot.status === "ended") return;
      this.#stop();
      this.#snapshot = this.#notified = LOADING;
    };
  }

  #start(): void {
    try {
      const task = (this.#task = this.#tasks.start(Infinity, this.#query.signal));
      task.onEnd(this.#subscriptions.add(this.#subscriber()));
      task.onEnd(() => task.stopped && this.#end(task.stopped.code === "closed" ? undefined : task.stopped));
    } catch (error) {
      this.#end(error as HostdError);
    }
  }

  #stop(): void {
    const task = this.#task;
    this.#task = this.#reply = undefined;
    this.#isCurrent = false;
    task?.end();
  }

  #end(error: HostdError | undefined): void {
    if (this.#snapshot.status === "ended") return;
    this.#snapshot = { status: "ended", value: this.#snapshot.value, error };
    this.#stop();
    queueMicrotask(() => this.#notify());
  }

  #subscriber(): Subscriber {
    const { properties, stale } = this.#query;
    return {
      // A stale reply of another node could be older than the last one.
      request: () => `"op":"subscribe",${properties}${stale && !this.#hadReply ? ',"stale":true' : ""}`,
      store: (event) => this.#store(event),
      interrupt: (isBroken) => {
        this.#isCurrent = false;
        if (isBroken && this.#snapshot.status === "live") this.#setStatus("reconnecting");
      },
      end: (error) => this.#end(error),
      notify: () => this.#notify(),
    };
  }

  #store({ event, data }: Answer): void {
    const reply = fingerprint([event, data]);
    this.#isCurrent = this.#hadReply = true;
    if (reply === this.#reply) return this.#setStatus("live");
    this.#reply = reply;
    this.data = data;
    try {
      if (event === "rejected") throw conclude(errorOf(data as unknown as WireError), false);
      this.#snapshot = { status: "live", value: this.#query.decode((data ?? null) as Json), error: undefined };
    } catch (thrown) {
      const error = thrown as HostdError;
      this.#snapshot = { status: "live", value: undefined, error: this.#query.classify?.(error) ?? error };
    }
  }

  #setStatus(status: LiveSnapshot<T>["status"]): void {
    if (this.#snapshot.status !== status) this.#snapshot = { ...this.#snapshot, status };
  }

  #notify(): void {
    const snapshot = this.#snapshot;
    this.#listeners.notify();
    this.#notified = snapshot;
  }
}

/** @internal Text that is equal for equal JSON. */
export function fingerprint(json: unknown): string {
  return JSON.stringify(json, (_, value) => (typeof value === "bigint" ? [`${value}`, "n"] : value));
}
