/**
 * Keeps all live queries of a client on the connection that carries its writes (docs/reference/socket.md, "Live queries"). It
 * must not know what replies mean, or how the application gets them.
 */

import type { Cluster } from "./cluster.js";
import { type Connection, errorOf, unreachable } from "./connection.js";
import { HostdError } from "./errors.js";
import { Listeners } from "./listeners.js";
import type { Answer } from "./protocol.js";
import { isRetryable, route } from "./retry.js";
import { background, backoffMs, sleep, Task, type Timer } from "./task.js";
import type { ClientStatus } from "./types.js";

const PAUSE_MS_MAX = 1_000;

/** After this many failures in a row, a client with one address connects anew: a proxy may then choose another node. */
const REDIAL_AFTER_FAILURES = 3;

/** One live query. Only `notify` may run the application's code. */
export interface Subscriber {
  /** The properties of the request `subscribe`. */
  request(): string;
  /** Takes the event `reply` or `rejected`. */
  store(event: Answer): void;
  /** Its last reply may be out of date until the next one. `isBroken` unless it only moves to another connection. */
  interrupt(isBroken: boolean): void;
  end(error: HostdError): void;
  notify(): void;
}

interface Subscription {
  readonly subscriber: Subscriber;
  /** Of its request, while it has one. */
  id?: number | undefined;
  hasReply: boolean;
  refusals: number;
  retry?: Timer;
}

export class Subscriptions {
  status: ClientStatus = "idle";
  readonly statusListeners = new Listeners();
  readonly #cluster: Cluster;
  readonly #all = new Set<Subscription>();
  /** Those that a failure has interrupted, until their next reply. */
  readonly #broken = new Set<Subscription>();
  /** Those whose reply is from an earlier connection. Until all have a new one, none changes: they would not match. */
  readonly #behind = new Set<Subscription>();
  readonly #received = new Map<Subscription, Answer>();
  readonly #changed = new Set<Subscriber>();
  #connection: Connection | undefined;
  #seeking: Task | undefined;
  #failures = 0;
  #hasReply = false;
  #isScheduled = false;
  #isClosed = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.onPrimary = () => this.#follow();
  }

  /** Returns the function that removes it. */
  add(subscriber: Subscriber): () => void {
    const subscription: Subscription = { subscriber, hasReply: false, refusals: 0 };
    this.#all.add(subscription);
    if (this.#connection) this.#send(subscription);
    else if (this.#cluster.primary) this.#follow();
    else void this.#seek(0);
    this.#schedule();
    return () => this.#remove(subscription);
  }

  /**
   * A write was answered on this connection. Only its node has made sure that no older state follows, so queries on
   * another one begin again: a first reply has all acknowledged writes.
   */
  written(connection: Connection): void {
    if (this.#connection === undefined || this.#connection === connection) return;
    this.#detach(false);
    void this.#seek(0);
  }

  close(): void {
    this.#isClosed = true;
    this.#schedule();
  }

  /** Runs before any call uses a new connection, so that its node knows the queries when it answers a write. */
  #follow(): void {
    const connection = this.#cluster.primary;
    if (!connection || connection === this.#connection || this.#all.size === 0) return;
    this.#stopSeeking();
    this.#detach(false);
    this.#connection = connection;
    for (const subscription of this.#all) this.#send(subscription);
  }

  async #seek(pauseMs: number): Promise<void> {
    if (this.#seeking) return;
    const task = (this.#seeking = new Task(Infinity));
    try {
      await task.join(pauseMs > 0 ? sleep(pauseMs) : Promise.resolve());
      while (!this.#cluster.primary) await route(this.#cluster, task);
      this.#follow();
    } catch (error) {
      if (!task.stopped) for (const subscription of this.#all) this.#end(subscription, error as HostdError);
    }
  }

  #stopSeeking(): void {
    this.#seeking?.stop(new HostdError({ code: "cancelled", message: "no connection is needed" }));
    this.#seeking = undefined;
  }

  #send(subscription: Subscription): void {
    const connection = this.#connection;
    if (!connection) return;
    const id = connection.send(subscription.subscriber.request(), (answer) => {
      // A connection that closes also tells the requests that were cancelled meanwhile.
      if (this.#connection === connection && subscription.id === id) this.#receive(connection, subscription, answer);
    });
    subscription.id = id;
  }

  #receive(connection: Connection, subscription: Subscription, answer: Answer | HostdError): void {
    if (answer instanceof HostdError) return this.#failOver(connection);
    if (answer.event === "reply" || answer.event === "rejected") {
      this.#received.set(subscription, answer);
      this.#behind.delete(subscription);
      return this.#schedule();
    }
    if (answer.event !== undefined) return;
    const error = answer.error && errorOf(answer.error);
    if (error?.code === "overloaded") this.#postpone(subscription);
    else if (!error || isRetryable(error)) this.#failOver(connection);
    else this.#end(subscription, error as HostdError);
  }

  #failOver(connection: Connection): void {
    this.#detach(true);
    this.#cluster.demote(connection);
    if (++this.#failures % REDIAL_AFTER_FAILURES === 0 && this.#cluster.hasOneAddress) {
      connection.close(unreachable(connection.url, "it cannot serve live queries"));
    }
    void this.#seek(backoffMs(this.#failures, PAUSE_MS_MAX));
  }

  /** The others go on: the node may only have refused one query too many. */
  #postpone(subscription: Subscription): void {
    this.#interrupt(subscription, true);
    this.#behind.delete(subscription);
    const pauseMs = backoffMs(subscription.refusals++, PAUSE_MS_MAX);
    subscription.retry = background(setTimeout(() => this.#send(subscription), pauseMs));
  }

  #detach(isBroken: boolean): void {
    for (const subscription of this.#all) {
      this.#interrupt(subscription, isBroken);
      if (subscription.hasReply) this.#behind.add(subscription);
    }
    this.#connection = undefined;
  }

  #interrupt(subscription: Subscription, isBroken: boolean): void {
    this.#cancel(subscription);
    if (isBroken) this.#broken.add(subscription);
    subscription.subscriber.interrupt(isBroken);
    this.#changed.add(subscription.subscriber);
    this.#schedule();
  }

  #cancel(subscription: Subscription): void {
    if (subscription.id !== undefined) this.#connection?.cancel(subscription.id);
    subscription.id = undefined;
    clearTimeout(subscription.retry);
    this.#received.delete(subscription);
  }

  #end(subscription: Subscription, error: HostdError): void {
    this.#remove(subscription);
    subscription.subscriber.end(error);
  }

  #remove(subscription: Subscription): void {
    this.#cancel(subscription);
    for (const set of [this.#all, this.#broken, this.#behind]) set.delete(subscription);
    this.#schedule();
    if (this.#all.size > 0) return;
    this.#stopSeeking();
    this.#connection = undefined;
    this.#hasReply = false;
    this.#failures = 0;
  }

  /** A microtask runs when the whole message was read, and before the caller of a write in it goes on. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (this.#behind.size === 0) this.#store();
      this.#notify();
    });
  }

  #store(): void {
    for (const [subscription, event] of this.#received) {
      subscription.hasReply = this.#hasReply = true;
      subscription.refusals = 0;
      subscription.subscriber.store(event);
      this.#broken.delete(subscription);
      this.#changed.add(subscription.subscriber);
    }
    this.#received.clear();
    if (this.#broken.size === 0) this.#failures = 0;
  }

  #notify(): void {
    const before = this.status;
    this.status = this.#currentStatus();
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const subscriber of changed) subscriber.notify();
    if (this.status !== before) this.statusListeners.notify();
  }

  #currentStatus(): ClientStatus {
    if (this.#isClosed) return "closed";
    if (this.#all.size === 0) return "idle";
    if (!this.#hasReply) return "connecting";
    return this.#broken.size > 0 ? "reconnecting" : "connected";
  }
}
