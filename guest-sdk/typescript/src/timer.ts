// Timers, and the function that handles them.

import { type Bytes, toBytes } from "./bytes";
import type { Timestamp } from "./calendar";
import type { Awaitable } from "./command";
import type { Context } from "./context";
import { native } from "./native";
import { hasSecret } from "./secret";
import type { Shape } from "./shape";
import { dueTime, timeAfter } from "./time";
import { type Type, plain } from "./types";

/** The id of a timer. A number stands for its decimal digits. */
export type TimerId = Bytes | number | bigint;

/** A timer, which may be set or not. */
export interface ReadTimer {
  /** The time at which it is due, if it is set. */
  due(): bigint | undefined;
}

/** {@link ReadTimer}, with writes. */
export interface Timer extends ReadTimer {
  /**
   * Calls the plugin's `wake` at this time or soon after, once. Setting it again moves it. For a timestamp it waits for the
   * time that is left now, also if the cluster's clock is corrected meanwhile.
   */
  set(time: bigint | Timestamp): void;
  /** Sets it to so many nanoseconds from now. */
  setAfter(delay: bigint): void;
  /** Removes it, if it is set. */
  cancel(): void;
}

/** The `wake` of a plugin. */
export interface Wake {
  /** @internal */
  readonly id: Shape;
  /** @internal */
  run(this: void, context: Context, id: unknown): Awaitable<void>;
}

/** Declares the function that is called when a timer is due. It gets the timer's id, parsed as an argument of this type. */
export function wake<Id>(id: Type<Id>, run: (context: Context, id: Id) => Awaitable<void>): Wake {
  if (hasSecret(id)) throw new TypeError("the id of a timer cannot be secret; keep the secret in a row or a job");
  return { id: plain(id, "the id of a timer"), run };
}

export class StoredTimer implements Timer {
  private readonly id: Uint8Array;

  constructor(id: TimerId) {
    this.id = toBytes(typeof id === "number" || typeof id === "bigint" ? String(id) : id, "id");
  }

  due(): bigint | undefined {
    return native.getTimer(this.id);
  }

  set(time: bigint | Timestamp): void {
    native.setTimer(this.id, dueTime(time));
  }

  setAfter(delay: bigint): void {
    this.set(timeAfter(delay));
  }

  cancel(): void {
    native.cancelTimer(this.id);
  }
}
