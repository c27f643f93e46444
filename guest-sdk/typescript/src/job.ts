// Jobs: work in steps. As in the Rust SDK, a job is a row with a random token and its state, and a timer whose id is the
// row's key and the token. So no timer that a client names can be taken for a job's.

import { concat, escapeAscii, startsWith } from "./bytes";
import type { Timestamp } from "./calendar";
import { collectionKey, isPackedKey, packKey, packState, unpackKey, unpackState } from "./codec/packed";
import { Reader, decoding } from "./codec/reader";
import type { Awaitable } from "./command";
import type { Context } from "./context";
import { within } from "./misfit";
import { native } from "./native";
import type { Shape } from "./shape";
import { rangeOf, scan } from "./state";
import { dueTime, timeAfter } from "./time";
import { type Type, plain, t } from "./types";

export const JOB = 5;
const TOKEN_BYTES = 16;

/**
 * The time of a job's timer while its step runs, so that the step sees its job as running. If the timer has changed
 * afterwards, the step has started or cancelled its own job. It is not the last time, at which long delays end.
 */
const STEPPING = 2n ** 64n - 2n;

/** Whether a job runs. A failed job keeps the state that its failed step got. */
export type JobStatus<S> = { tag: "idle" } | { tag: "running" | "failed"; state: S };

/** The job of one kind and key. */
export interface ReadJob<S> {
  /** Whether it runs, and its state. */
  status(): JobStatus<S>;
}

/** {@link ReadJob}, with writes. */
export interface Job<S> extends ReadJob<S> {
  /** Starts the job, also if it has failed. To replace the state of a running job, cancel it first. */
  start(state: S): void;
  /** Starts it, with the first step after so many nanoseconds. */
  startAfter(delay: bigint, state: S): void;
  /** Starts it, with the first step at this time. */
  startAt(time: bigint | Timestamp, state: S): void;
  /** Ends it, and returns whether it existed. What its steps have done stays. */
  cancel(): boolean;
}

/** A kind of jobs with the key `K` and the state `S`. */
export interface JobOptions<K, S> {
  /** There is one job for each key: an integer, decimal, UUID, timestamp, date, time, bool, text, bytes, or a tuple of these. Without it there is one job. */
  key?: Type<K>;
  /** What one step hands to the next. It cannot be `undefined`, which ends the job. */
  state: Type<S>;
  /**
   * Does a bounded piece of the work. Returns the state for the next step, or `undefined` when the job is done. If it
   * starts or cancels its own job, as with `startAfter` for a periodic one, that replaces what it returns.
   */
  step(this: void, context: Context, key: K, state: S): Awaitable<NoInfer<S> | undefined | void>;
}

/** A declared kind of jobs. `ctx.job(…)` opens one of them. */
export class JobKind<K = unknown, S = unknown> {
  /** @internal */
  readonly prefix: Uint8Array;
  /** @internal */
  readonly key: Shape;
  /** @internal */
  readonly state: Shape;
  /** @internal Whether the plugin lists it. */
  isListed = false;

  /** Kinds of jobs are made by {@link job}. */
  constructor(
    readonly name: string,
    readonly options: JobOptions<K, S>,
  ) {
    this.prefix = collectionKey(JOB, name);
    this.key = plain(options.key ?? t.unit, "the key of a job");
    this.state = plain(options.state, "the state of a job");
    if (!isPackedKey(this.key)) {
      throw new TypeError(
        `the key of the job '${name}' must be an integer, timestamp, date, time, bool, text, bytes, or a tuple of these`,
      );
    }
    if (this.state.kind === "option") {
      throw new TypeError(`the state of the job '${name}' cannot be optional; use a record with an optional field`);
    }
  }
}

/** Declares a kind of jobs that are stored under this name. List it in the plugin's `jobs`. */
export function job<S, K = void>(name: string, options: JobOptions<K, S>): JobKind<K, S> {
  return new JobKind(name, options);
}

function unreadable(row: Uint8Array): Error {
  return new Error(`the job at key ${escapeAscii(row)} has another type; was that changed without a new stateVersion?`);
}

function keyOf(kind: JobKind, row: Uint8Array): unknown {
  const input = new Reader(row.subarray(kind.prefix.length));
  return decoding(
    () => input.end(unpackKey(kind.key, input)),
    () => unreadable(row),
  );
}

export function* jobKeys(kind: JobKind): Generator<unknown> {
  for (const rows of scan(rangeOf({ prefix: kind.prefix }), true)) yield* rows.map((row) => keyOf(kind, row));
}

/** The row and the stored value of the job that has this timer, if a job has it. */
export function dueJob(id: Uint8Array): { row: Uint8Array; stored: Uint8Array } | undefined {
  if (id[0] !== JOB || id.length <= TOKEN_BYTES) return undefined;
  const row = id.subarray(0, -TOKEN_BYTES);
  const stored = native.get(row);
  return stored && startsWith(stored, id.subarray(-TOKEN_BYTES)) ? { row, stored } : undefined;
}

export class StoredJob implements Job<unknown> {
  constructor(
    private readonly kind: JobKind,
    private readonly row: Uint8Array,
  ) {}

  static of(kind: JobKind, key: unknown): StoredJob {
    if (!kind.isListed) throw new TypeError(`add the job '${kind.name}' to \`jobs\` of the plugin`);
    try {
      return new StoredJob(kind, concat(kind.prefix, packKey(kind.key, key)));
    } catch (error) {
      throw within(error, `key of ${kind.name}`);
    }
  }

  status(): JobStatus<unknown> {
    const stored = native.get(this.row);
    if (!stored) return { tag: "idle" };
    return {
      tag: native.getTimer(this.timer(stored)) === undefined ? "failed" : "running",
      state: this.stateIn(stored),
    };
  }

  start(state: unknown): void {
    this.startAt(0n, state);
  }

  startAfter(delay: bigint, state: unknown): void {
    this.startAt(timeAfter(delay), state);
  }

  startAt(at: bigint | Timestamp, state: unknown): void {
    const time = dueTime(at);
    const packed = packJobState(this.kind, state);
    const token = native.get(this.row)?.subarray(0, TOKEN_BYTES) ?? native.randomBytes(TOKEN_BYTES);
    native.put(this.row, concat(token, packed));
    native.setTimer(this.timer(token), time);
  }

  cancel(): boolean {
    const stored = native.get(this.row);
    if (!stored) return false;
    native.cancelTimer(this.timer(stored));
    native.delete(this.row);
    return true;
  }

  /** Runs the step that is due. `settle` waits for a promise. */
  step(context: Context, stored: Uint8Array, settle: (value: unknown) => unknown): void {
    const timer = this.timer(stored);
    native.setTimer(timer, STEPPING);
    const next = settle(this.kind.options.step(context, keyOf(this.kind, this.row), this.stateIn(stored)));
    if (native.getTimer(timer) !== STEPPING) return;
    if (next === undefined) this.cancel();
    else this.start(next);
  }

  private timer(stored: Uint8Array): Uint8Array {
    return concat(this.row, stored.subarray(0, TOKEN_BYTES));
  }

  private stateIn(stored: Uint8Array): unknown {
    return decoding(
      () => unpackState(this.kind.state, stored.subarray(TOKEN_BYTES)),
      () => unreadable(this.row),
    );
  }
}

export function packJobState(kind: JobKind, state: unknown): Uint8Array {
  try {
    return packState(kind.state, state);
  } catch (error) {
    throw within(error, kind.name);
  }
}
