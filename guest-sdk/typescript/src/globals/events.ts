// Events and abort signals: https://dom.spec.whatwg.org. As in Node.js, targets have no parents.

import { defineClasses, defineUnsupported } from "../runtime/unsupported";

const STOPPED = Symbol("stopped");
const ABORT = Symbol("abort");

class Event {
  static readonly NONE = 0;
  static readonly CAPTURING_PHASE = 1;
  static readonly AT_TARGET = 2;
  static readonly BUBBLING_PHASE = 3;
  readonly type: string;
  readonly bubbles: boolean;
  readonly cancelable: boolean;
  readonly composed: boolean;
  readonly timeStamp = performance.now();
  isTrusted = false;
  defaultPrevented = false;
  cancelBubble = false;
  target: EventTarget | null = null;
  currentTarget: EventTarget | null = null;
  [STOPPED] = false;

  constructor(type: string, options?: EventInit) {
    if (type === undefined) throw new TypeError("an event needs a type");
    this.type = `${type}`;
    this.bubbles = !!options?.bubbles;
    this.cancelable = !!options?.cancelable;
    this.composed = !!options?.composed;
    for (const key of Reflect.ownKeys(this)) Object.defineProperty(this, key, { enumerable: false });
  }

  get eventPhase(): number {
    return this.currentTarget ? Event.AT_TARGET : Event.NONE;
  }

  get returnValue(): boolean {
    return !this.defaultPrevented;
  }

  composedPath(): EventTarget[] {
    return this.currentTarget ? [this.currentTarget] : [];
  }

  preventDefault(): void {
    this.defaultPrevented = this.cancelable;
  }

  stopPropagation(): void {
    this.cancelBubble = true;
  }

  stopImmediatePropagation(): void {
    this.cancelBubble = this[STOPPED] = true;
  }
}

class CustomEvent extends Event {
  constructor(type: string, options?: CustomEventInit) {
    super(type, options);
    Object.defineProperty(this, "detail", { value: options?.detail ?? null });
  }
}

type Callback = ((event: Event) => void) | { handleEvent(event: Event): void };
type Options = boolean | { capture?: boolean; once?: boolean; signal?: AbortSignal };

const expand = (options?: Options) => (typeof options === "boolean" ? { capture: options } : (options ?? {}));

class EventTarget {
  #listeners = new Set<{ type: string; callback: Callback; capture: boolean; once: boolean }>();

  #find(type: string, callback: Callback, options?: Options) {
    const capture = !!expand(options).capture;
    return [...this.#listeners].find(
      (it) => it.type === `${type}` && it.callback === callback && it.capture === capture,
    );
  }

  addEventListener(type: string, callback: Callback | null, options?: Options): void {
    const { capture, once, signal } = expand(options);
    if (!callback || signal?.aborted || this.#find(type, callback, options)) return;
    this.#listeners.add({ type: `${type}`, callback, capture: !!capture, once: !!once });
    signal?.addEventListener("abort", () => this.removeEventListener(type, callback, options));
  }

  removeEventListener(type: string, callback: Callback, options?: Options): void {
    this.#listeners.delete(this.#find(type, callback, options)!);
  }

  dispatchEvent(event: Event): boolean {
    if (!(event instanceof Event)) throw new TypeError("dispatchEvent needs an Event");
    if (event.currentTarget) throw new Error(`The event "${event.type}" is already being dispatched`);
    event.target = event.currentTarget = this;
    for (const listener of [...this.#listeners]) {
      const { type, callback, once } = listener;
      if (type !== event.type || event[STOPPED] || !this.#listeners.has(listener)) continue;
      if (once) this.#listeners.delete(listener);
      try {
        if (typeof callback === "function") callback.call(this, event);
        else callback.handleEvent(event);
      } catch (error) {
        // The other listeners run, and then the command fails, as Node's process does.
        void Promise.reject(error);
      }
    }
    event.currentTarget = null;
    return !event.defaultPrevented;
  }
}

class AbortSignal extends EventTarget {
  #reason: unknown;
  #followers: AbortSignal[] = [];
  #onabort: ((event: Event) => void) | null | undefined;

  static abort(reason?: unknown): AbortSignal {
    return new AbortSignal()[ABORT](reason);
  }

  static any(signals: AbortSignal[]): AbortSignal {
    const any = new AbortSignal();
    for (const signal of signals) {
      if (signal.aborted) return any[ABORT](signal.reason);
      signal.#followers.push(any);
    }
    return any;
  }

  get aborted(): boolean {
    return this.#reason !== undefined;
  }

  get reason(): unknown {
    return this.#reason;
  }

  get onabort(): ((event: Event) => void) | null {
    return this.#onabort ?? null;
  }

  set onabort(handler) {
    if (this.#onabort === undefined) this.addEventListener("abort", (event) => this.#onabort?.(event));
    this.#onabort = handler ?? null;
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.#reason;
  }

  [ABORT](reason: unknown = new DOMException("This operation was aborted", "AbortError")): this {
    if (this.aborted) return this;
    this.#reason = reason;
    this.dispatchEvent(Object.assign(new Event("abort"), { isTrusted: true }));
    for (const follower of this.#followers) follower[ABORT](reason);
    return this;
  }
}

class AbortController {
  readonly signal = new AbortSignal();

  abort(reason?: unknown): void {
    this.signal[ABORT](reason);
  }
}

defineUnsupported(AbortSignal, "AbortSignal", ["timeout"], "the clock stands still in a command; use ctx.timer");
defineClasses(globalThis, { Event, CustomEvent, EventTarget, AbortSignal, AbortController });
