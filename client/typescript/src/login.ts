/** What a client logs in with, and when it renews a token. It must not know connections. */

import { failure } from "./errors.js";
import { encode, toBase64 } from "./json.js";
import { background, TIMER_MS_MAX, type Timer } from "./task.js";
import type { ClientOptions } from "./types.js";

/** A token is renewed when half of its time is left, but not earlier than this before it expires. */
const RENEW_AHEAD_MS_MAX = 60_000;
const RENEW_PAUSE_MS_MIN = 250;

/** How long connections wait for one call of the token function before they make another. */
const SHARE_MS = 15_000;

export class Login {
  readonly #property: string;
  readonly #credential: ClientOptions["token"];
  #asking: { since: number; token: Promise<string> } | undefined;

  constructor({ secret, password, token }: ClientOptions) {
    this.#property = password === undefined ? "secret" : "password";
    this.#credential = token ?? secret ?? password;
  }

  /** Whether the application can give another token. */
  get isRenewable(): boolean {
    return typeof this.#credential === "function";
  }

  /** What follows `op` in `hello` and `renew`. */
  async properties(): Promise<string> {
    const credential = await this.#current();
    return credential === undefined ? "" : `,"${this.#property}":${encode(credential)}`;
  }

  /** The value of the header `Authorization`. */
  async authorization(): Promise<string | undefined> {
    const credential = await this.#current();
    if (credential === undefined) return undefined;
    if (this.#property === "password") return `Basic ${toBase64(new TextEncoder().encode(`:${credential}`))}`;
    // The error of `Headers` would quote it.
    if (/[^ -~]/.test(credential)) throw failure("unauthenticated", "the secret or token is not printable ASCII");
    return `Bearer ${credential}`;
  }

  /** Requests share a call of the token function: a provider may allow one refresh at a time. */
  #current(): string | undefined | Promise<string> {
    const credential = this.#credential;
    if (typeof credential !== "function") return credential;
    if (this.#asking && performance.now() - this.#asking.since < SHARE_MS) return this.#asking.token;
    const asking = (this.#asking = { since: performance.now(), token: this.#ask(credential) });
    return asking.token.finally(() => this.#asking === asking && (this.#asking = undefined));
  }

  async #ask(getToken: () => string | Promise<string>): Promise<string> {
    let token: unknown;
    try {
      token = await getToken();
    } catch (error) {
      // The provider may be out of reach for a moment. The error's message may quote a token.
      throw failure("unreachable", "the token function has failed", error);
    }
    if (typeof token === "string" && token !== "") return token;
    throw failure("unauthenticated", "the token function has returned no token; log in again");
  }
}

/** Renews the token of one connection in time. */
export class Renewal {
  readonly #renew: () => void;
  #expiresAt = Infinity;
  #timer: Timer | undefined;

  constructor(renew: () => void) {
    this.#renew = renew;
  }

  /** Takes the result of `hello` or `renew`. */
  accept(result: unknown): void {
    const leftMs = (result as { expires_in_ms?: number | bigint | null } | null | undefined)?.expires_in_ms;
    this.#expiresAt = performance.now() + Number(leftMs ?? Infinity);
    this.schedule();
  }

  /** Also after a failure. It goes on until the node closes the connection, more often as the expiry comes nearer. */
  schedule(): void {
    this.stop();
    const leftMs = this.#expiresAt - performance.now();
    const pauseMs = Math.max(leftMs / 2, leftMs - RENEW_AHEAD_MS_MAX, RENEW_PAUSE_MS_MIN);
    if (pauseMs <= TIMER_MS_MAX) this.#timer = background(setTimeout(this.#renew, pauseMs));
  }

  stop(): void {
    clearTimeout(this.#timer);
  }
}
