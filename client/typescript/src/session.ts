/** Sessions, by which the cluster recognises a repeated write. It must not know how requests are sent. */

import type { HostdError } from "./errors.js";
import { Task } from "./task.js";

/** How many writes may be unacknowledged, counted from the oldest. */
const WINDOW = 2_048;

/** Numbers the writes of one session, from 1. */
export class Session {
  /** The client sends no write up to this one again. */
  acknowledged = 0;
  #last = 0;
  /** Finished writes beyond `acknowledged`. */
  readonly #finished = new Set<number>();

  constructor(
    readonly id: string,
    /** In another cluster, such as a restored one, the same id may belong to another client. */
    readonly cluster: string,
  ) {}

  get room(): number {
    return WINDOW - (this.#last - this.acknowledged);
  }

  begin(): number {
    return ++this.#last;
  }

  finish(sequence: number): void {
    this.#finished.add(sequence);
    while (this.#finished.delete(this.acknowledged + 1)) this.acknowledged++;
  }
}

/** The number of one write. */
export interface Ticket {
  session: Session;
  sequence: number;
}

/** Holds one session: opens it when a write needs it, and replaces it when it has expired. */
export class SessionSlot {
  current: Session | undefined;
  readonly #open: (task: Task) => Promise<Session>;
  readonly #timeoutMs: number;
  /** The opening has a task of its own, so that it does not end with the first write that waits for it. */
  #opening: Task | undefined;
  /** The writes that wait for a session or for room in its window, oldest first. */
  readonly #waiting = new Set<{ resolve(ticket: Ticket): void; reject(error: unknown): void }>();

  constructor(open: (task: Task) => Promise<Session>, timeoutMs: number) {
    this.#open = open;
    this.#timeoutMs = timeoutMs;
  }

  /** Numbers a write. The caller must {@link finish} it. */
  take(task: Task): Promise<Ticket> {
    return task.wait((resolve, reject) => {
      const waiter = { resolve, reject };
      this.#waiting.add(waiter);
      this.#serve();
      return () => this.#waiting.delete(waiter);
    });
  }

  /** Why the session is not open yet. */
  get trouble(): HostdError | undefined {
    return this.#opening?.trouble;
  }

  finish({ session, sequence }: Ticket): void {
    session.finish(sequence);
    this.#serve();
  }

  expire(session: Session): void {
    if (this.current === session) this.current = undefined;
  }

  #serve(): void {
    for (const waiter of this.#waiting) {
      const session = this.current;
      if (!session) return void this.#replace();
      if (session.room === 0) return;
      this.#waiting.delete(waiter);
      waiter.resolve({ session, sequence: session.begin() });
    }
  }

  async #replace(): Promise<void> {
    if (this.#opening) return;
    const task = (this.#opening = new Task(this.#timeoutMs));
    try {
      this.current = await this.#open(task);
    } catch (error) {
      // After a timeout, the writes that still wait have time left.
      if (!task.stopped) {
        for (const waiter of this.#waiting) waiter.reject(error);
        this.#waiting.clear();
      }
    }
    task.end();
    this.#opening = undefined;
    this.#serve();
  }
}
