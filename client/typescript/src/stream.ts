/** One watch at one node: buffers its events, and grants credit as they are read. */

import { type Connection, errorOf, unreachable } from "./connection.js";
import { HostdError } from "./errors.js";
import type { Answer } from "./protocol.js";
import type { Task } from "./task.js";

/** How many events a node may send ahead of the reader. */
const CREDIT = 64;

export class Stream {
  readonly #id: number;
  readonly #events: Answer[] = [];
  #error: HostdError | undefined;
  #wake: (() => void) | undefined;
  /** Events that were read, and for which the node has no new credit yet. */
  #owed = 0;

  constructor(
    readonly connection: Connection,
    properties: string,
  ) {
    this.#id = connection.send(`"op":"watch",${properties},"credit":${CREDIT}`, (answer) => this.#receive(answer));
  }

  /** The next event. After the last one, the error that has ended the stream. */
  async next(task: Task): Promise<Answer | HostdError> {
    for (;;) {
      const event = this.#events.shift();
      // A node ends a snapshot that waits long for credit, and its parts are large.
      if (event && (++this.#owed === CREDIT / 2 || event.event === "present")) {
        this.connection.credit(this.#id, this.#owed);
        this.#owed = 0;
      }
      const next = event ?? this.#error;
      if (next) return next;
      await task.wait<void>((resolve) => void (this.#wake = resolve));
    }
  }

  cancel(): void {
    this.connection.cancel(this.#id);
  }

  #receive(answer: Answer | HostdError): void {
    if (answer instanceof HostdError) {
      this.#error = unreachable(this.connection.url, "the connection was lost");
    } else if (answer.error) {
      this.#error = errorOf(answer.error);
    } else if (answer.event !== undefined && this.#events.length < 2 * CREDIT) {
      this.#events.push(answer);
    } else {
      this.cancel();
      this.#error = unreachable(this.connection.url, "it does not keep to the protocol of watches");
    }
    this.#wake?.();
  }
}
