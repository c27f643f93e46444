/** One WebSocket with many requests. It notices a silent node. It must not know other nodes, or what requests mean. */

import { failure, HostdError } from "./errors.js";
import { decode } from "./json.js";
import { type Login, Renewal } from "./login.js";
import { type Answer, isView, type View, type WireError } from "./protocol.js";
import type { Settings, Socket } from "./settings.js";
import { background, type Timer } from "./task.js";

/** Requests that are ready together share a message up to these sizes. */
const BATCH_CHARS_MAX = 16 * 1024;
const BATCH_REQUESTS_MAX = 128;

/** Silence is counted in ticks and not by the clock, so that a pause of this process does not count as the node's. */
const TICK_MS = 250;
const PROBE_AFTER_TICKS = 2;

/** A connection that is in use is probed this often, to learn of a new leader. */
const PROBE_EVERY_MS = 2_000;

/** One that only waits for updates of live queries is probed less often: a node may have thousands of them. */
const QUIET_PROBE_EVERY_MS = 5_000;

const HANDSHAKE_MS = 5_000;

/** The time that a large request gets in addition: a second for each 64 KiB. */
export function transferMs(chars: number): number {
  return Math.floor(chars / 65_536) * 1_000;
}

/** Gets the answers to a request, or the error that has closed the connection. */
export type Receiver = (answer: Answer | HostdError) => void;

/** The owner of a connection. */
export interface Observer {
  /** The node has answered `hello` or a probe. */
  viewed(connection: Connection): void;
  closed(error: HostdError, wasSilent: boolean): void;
  /** How long the node may take to answer a probe. */
  probeTimeoutMs(): number;
}

export function errorOf({ code, message, plugin_code, field, trace_id }: WireError): HostdError {
  const [pluginCode, traceId] = [plugin_code ?? undefined, trace_id ?? undefined];
  return new HostdError({ code, message, pluginCode, field: field ?? undefined, traceId });
}

export class Connection {
  /** What the node has last said about the cluster. Set once it has accepted `hello`. */
  view!: View;
  readonly #socket: Socket;
  readonly #observer: Observer;
  readonly #requests = new Map<number, { receive: Receiver; chars: number }>();
  /** The live queries that have had a reply. The node owes them nothing. */
  readonly #quiet = new Set<number>();
  readonly #handshake: Timer;
  readonly #login: Login;
  readonly #renewal = new Renewal(() => void this.#renew());
  #lastId = 0;
  #outbox: string[] = [];
  #outboxChars = 0;
  /** The parts of a split message so far. */
  #parts = "";
  #error: HostdError | undefined;
  #ticker: Timer | undefined;
  #probedAt = performance.now();
  #silentTicks = 0;
  /** A request was sent after the node was last heard. */
  #expectsAnswer = false;
  #probing: Promise<void> | undefined;

  constructor(
    readonly url: URL,
    settings: Settings,
    observer: Observer,
  ) {
    this.#observer = observer;
    this.#login = settings.login;
    this.#socket = settings.dial(url, {
      opened: () => void this.#logIn(),
      progressed: () => (this.#silentTicks = 0),
      received: (text) => this.#receive(text),
      closed: (error) => this.close(error),
    });
    this.#handshake = background(setTimeout(() => this.close(this.#lost("it did not answer in time")), HANDSHAKE_MS));
  }

  get isOpen(): boolean {
    return this.view !== undefined && !this.#error;
  }

  /** Sends a request, given as JSON without braces and `id`. Returns its id. */
  send(properties: string, receive: Receiver): number {
    const id = ++this.#lastId;
    const error = this.#error;
    if (error) {
      queueMicrotask(() => receive(error));
      return id;
    }
    this.#requests.set(id, { receive, chars: properties.length });
    this.#expectsAnswer = true;
    this.#ticker ??= background(setInterval(() => this.#tick(), TICK_MS));
    this.#queue(`{"id":${id},${properties}}`);
    return id;
  }

  credit(id: number, count: number): void {
    if (this.#requests.has(id)) this.#queue(`{"id":${id},"op":"credit","count":${count}}`);
  }

  /** Ignores further answers to a request. */
  forget(id: number): boolean {
    this.#quiet.delete(id);
    return this.#requests.delete(id);
  }

  /** Ends a watch, a live query or a blocked call. */
  cancel(id: number): void {
    if (this.forget(id)) this.#queue(`{"id":${id},"op":"cancel"}`);
  }

  /** Updates {@link view}. It also resolves if the connection ends. */
  probe(): Promise<void> {
    this.#probedAt = performance.now();
    this.#probing ??= this.#askForView('"op":"members"').then(() => (this.#probing = undefined));
    return this.#probing;
  }

  /** Takes the result of `hello` or `members`. */
  see(view: View): void {
    if (this.#error) return;
    clearTimeout(this.#handshake);
    this.view = view;
    this.#observer.viewed(this);
  }

  close(error: HostdError, wasSilent = false): void {
    if (this.#error) return;
    this.#error = error;
    clearTimeout(this.#handshake);
    clearInterval(this.#ticker);
    this.#renewal.stop();
    this.#socket.close();
    this.#observer.closed(error, wasSilent);
    const requests = [...this.#requests.values()];
    this.#requests.clear();
    for (const { receive } of requests) receive(error);
  }

  async #logIn(): Promise<void> {
    try {
      await this.#askForView(`"op":"hello"${await this.#login.properties()}`);
    } catch (error) {
      this.close(error as HostdError);
    }
  }

  /** The node refuses a token with another subject or other claims. A new connection can have that. */
  async #renew(): Promise<void> {
    const properties = await this.#login.properties().catch(() => undefined);
    if (this.#error) return;
    if (properties === undefined) return this.#renewal.schedule();
    this.send(`"op":"renew"${properties}`, (answer) => {
      if (answer instanceof HostdError) return;
      if (answer.error) this.#renewal.schedule();
      else this.#renewal.accept(answer.result);
    });
  }

  #askForView(properties: string): Promise<void> {
    return new Promise((resolve) => {
      this.send(properties, (answer) => {
        resolve();
        if (answer instanceof HostdError) return;
        if (isView(answer.result)) {
          if (!this.isOpen && this.#login.isRenewable) this.#renewal.accept(answer.result);
          if (!this.isOpen && this.#socket.hidesProgress) this.send('"op":"split"', () => {});
          this.see(answer.result);
        } else if (!this.isOpen) {
          this.close(answer.error ? errorOf(answer.error) : this.#lost("it does not answer as hostd does"));
        }
      });
    });
  }

  #queue(request: string): void {
    const isFull = this.#outboxChars + request.length > BATCH_CHARS_MAX || this.#outbox.length === BATCH_REQUESTS_MAX;
    if (isFull) this.#flush();
    if (this.#outbox.length === 0) queueMicrotask(() => this.#flush());
    this.#outbox.push(request);
    this.#outboxChars += request.length;
  }

  #flush(): void {
    const requests = this.#outbox;
    this.#outbox = [];
    this.#outboxChars = 0;
    if (this.#error || requests.length === 0) return;
    const joined = requests.join(",");
    this.#socket.send(requests.length === 1 ? joined : `[${joined}]`);
  }

  #receive(text: string): void {
    this.#silentTicks = 0;
    if (text.startsWith("+")) {
      this.#parts += text.slice(1);
      return;
    }
    const whole = text.startsWith(".") ? this.#parts + text.slice(1) : text;
    this.#parts = "";
    this.#expectsAnswer = false;
    let message: unknown;
    try {
      message = decode(whole);
    } catch {
      return this.close(this.#lost("it has sent something that is not JSON"));
    }
    let needsToken = false;
    for (const answer of (Array.isArray(message) ? message : [message]) as (Answer | null)[]) {
      if (answer?.id === undefined) continue;
      const request = this.#requests.get(answer.id);
      if (answer.event === undefined) this.forget(answer.id);
      else if (request && (answer.event === "reply" || answer.event === "rejected")) this.#quiet.add(answer.id);
      if (answer.error?.code === "unauthenticated" && this.isOpen && this.#login.isRenewable) {
        // The request has not run. It is sent again on a connection with a new token.
        answer.error.code = "unreachable";
        needsToken = true;
      }
      request?.receive(answer);
    }
    if (needsToken) this.close(this.#lost("it has refused the token"));
  }

  #tick(): void {
    if (!this.isOpen) return;
    const isQuiet = this.#quiet.size > 0 && this.#quiet.size === this.#requests.size && !this.#expectsAnswer;
    if (performance.now() - this.#probedAt >= (isQuiet ? QUIET_PROBE_EVERY_MS : PROBE_EVERY_MS)) void this.probe();
    if (isQuiet) return;
    if (this.#requests.size === 0 && !this.#expectsAnswer) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
      return;
    }
    const overdueTicks = ++this.#silentTicks - PROBE_AFTER_TICKS;
    if (overdueTicks >= 0) void this.probe();
    if (overdueTicks > 0 && overdueTicks * TICK_MS >= this.#observer.probeTimeoutMs() + this.#uploadMs()) {
      this.close(this.#lost("it has stopped answering"), true);
    }
  }

  /** How long large requests may delay a probe that was sent after them. */
  #uploadMs(): number {
    let ms = 0;
    for (const { chars } of this.#requests.values()) ms += transferMs(chars);
    return ms;
  }

  #lost(why: string): HostdError {
    return unreachable(this.url, why);
  }
}

export function unreachable(url: URL, why: string): HostdError {
  return failure("unreachable", `${url.host}: ${why}`);
}
