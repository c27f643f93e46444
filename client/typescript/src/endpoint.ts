/** One address of the cluster: its connection, and how it has fared. */

import { Connection, type Observer, unreachable } from "./connection.js";
import type { HostdError } from "./errors.js";
import type { Settings } from "./settings.js";

/** The longest time for which background work leaves an address alone after it has failed. */
const REST_MS_MAX = 30_000;

export class Endpoint {
  /** When it last failed, or could not serve a request. */
  failedAt = -Infinity;
  /** Why its last connection has ended. */
  error: HostdError | undefined;
  /** It has accepted this client at some time. */
  wasReached = false;
  readonly #settings: Settings;
  readonly #observer: Observer;
  #connection: Connection | undefined;
  #reaching: Promise<Connection | undefined> | undefined;
  #failures = 0;
  #isClosed = false;

  constructor(
    readonly url: URL,
    readonly isConfigured: boolean,
    settings: Settings,
    observer: Observer,
  ) {
    this.#settings = settings;
    this.#observer = observer;
  }

  /** It has failed so recently that only a request without another node should try it. */
  get isResting(): boolean {
    return performance.now() - this.failedAt < Math.min(1_000 * 2 ** this.#failures, REST_MS_MAX);
  }

  /** Its connection, which is dialled if there is none. `undefined` if that fails: see {@link error}. */
  reach(): Promise<Connection | undefined> {
    if (this.#isClosed) return Promise.resolve(undefined);
    this.#reaching ??= this.#dial();
    return this.#reaching;
  }

  /** For good: a search that still has this address must not open a connection that nobody would close. */
  close(error: HostdError): void {
    this.#isClosed = true;
    this.#connection?.close(error);
  }

  #dial(): Promise<Connection | undefined> {
    return new Promise((resolve) => {
      const closed = (error: HostdError, wasSilent: boolean) => {
        this.#reaching = this.#connection = undefined;
        this.error = error;
        this.failedAt = performance.now();
        this.#failures++;
        this.#observer.closed(error, wasSilent);
        resolve(undefined);
      };
      const viewed = (connection: Connection) => {
        this.#observer.viewed(connection);
        if (!connection.isOpen) return;
        this.wasReached = true;
        this.error = undefined;
        this.#failures = 0;
        resolve(connection);
      };
      try {
        this.#connection = new Connection(this.url, this.#settings, { ...this.#observer, viewed, closed });
      } catch (error) {
        // A browser throws at once if the page may not use this address.
        queueMicrotask(() => closed(unreachable(this.url, String(error)), false));
      }
    });
  }
}
