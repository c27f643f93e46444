/** One call from start to end: as a read, as a write that takes effect once, or blocked (docs/reference/socket.md, "Calls"). */

import type { Cluster } from "./cluster.js";
import { type Connection, transferMs } from "./connection.js";
import { advised, failure, HostdError, RELOAD } from "./errors.js";
import { encode } from "./json.js";
import type { Answer } from "./protocol.js";
import { ask, type Attempts, conclude } from "./retry.js";
import { Session, SessionSlot, type Ticket } from "./session.js";
import { checkTimeout } from "./settings.js";
import type { Task, Tasks } from "./task.js";
import type { Json, TypedCallOptions } from "./types.js";

/** A node closes the connection after a larger message, which would fail other calls too. */
const REQUEST_BYTES_MAX = 32 * 1024 * 1024 - 1024;

const NODE_TIMEOUT_MS_MAX = 60_000;
const CLOSE_MS = 1_000;
const KNOWN_WRITES_MAX = 4_096;

interface Call extends Attempts {
  task: Task;
  /** The properties that all attempts have. */
  properties: string;
  timeoutMs: number;
  writes: boolean;
  hasKey: boolean;
  /** When a blocking call stops waiting. */
  waitsUntil?: number;
}

export class Caller {
  readonly #cluster: Cluster;
  readonly #tasks: Tasks;
  readonly #timeoutMs: number;
  readonly #written: (connection: Connection) => void;
  readonly #knownWrites = new Set<string>();
  readonly #slots: SessionSlot[] = [];
  readonly #shared: SessionSlot;
  /** A blocked write has a session to itself, because it would hold up the window of the shared one. */
  readonly #spare: SessionSlot[] = [];

  constructor(cluster: Cluster, tasks: Tasks, timeoutMs: number, written: (connection: Connection) => void) {
    this.#written = written;
    this.#cluster = cluster;
    this.#tasks = tasks;
    this.#timeoutMs = timeoutMs;
    this.#shared = this.#newSlot();
  }

  /** `args` is JSON. */
  async call(plugin: string | undefined, command: string, args: string, options: TypedCallOptions): Promise<Json> {
    const name = nameProperties(plugin, command);
    const key = keyProperty(options.key);
    const properties = `${name},"args":${args}${options.stale ? ',"stale":true' : ""}${key}`;
    checkSize(properties);
    const timeoutMs = checkTimeout(options.timeoutMs ?? this.#timeoutMs + transferMs(args.length));
    const task = this.#tasks.start(timeoutMs, options.signal);
    const hasKey = key !== "";
    const writes = hasKey || options.writes === true || this.#knownWrites.has(name);
    const written = this.#written;
    const call: Call = { task, properties, timeoutMs, writes, written, hasKey, mayHaveRun: false, blocks: false };
    try {
      for (;;) {
        const answer = await this.#send(call);
        if (answer.result !== undefined) return answer.result;
        if (answer.writes && !call.writes) {
          if (this.#knownWrites.size === KNOWN_WRITES_MAX) this.#knownWrites.clear();
          this.#knownWrites.add(name);
          call.writes = true;
          call.mayHaveRun = false;
        } else if (answer.blocks && !call.blocks) {
          const waitMs = Number(answer.blocks.wait_ms ?? Infinity);
          call.blocks = true;
          call.waitsUntil = performance.now() + waitMs;
          task.setTimeout(waitMs + timeoutMs);
        } else {
          call.mayHaveRun = true;
          throw advised("unsupported", RELOAD, "the node's answer is not understood; upgrade this client");
        }
      }
    } catch (error) {
      throw error instanceof HostdError ? conclude(error, call.writes && call.mayHaveRun) : error;
    } finally {
      task.end();
    }
  }

  /** Gives up soon: a session that is left open ends by itself. */
  async closeSessions(): Promise<void> {
    if (!this.#cluster.primary) return;
    const closing = this.#slots.map(async ({ current }) => {
      if (!current) return;
      const task = this.#tasks.startLast(CLOSE_MS);
      const close = (connection: Connection) => `"op":"close_session","session":${idAt(connection, current)}`;
      await ask(this.#cluster, task, close).catch(() => {});
      task.end();
    });
    await Promise.all(closing);
  }

  #send(call: Call): Promise<Answer> {
    if (call.writes && !call.hasKey) return this.#sendInSession(call);
    return ask(this.#cluster, call.task, () => request(call), call);
  }

  async #sendInSession(call: Call): Promise<Answer> {
    const slot = call.blocks ? (this.#spare.pop() ?? this.#newSlot()) : this.#shared;
    try {
      for (;;) {
        const ticket = await slot.take(call.task).catch((error: HostdError) => {
          throw error.code === "timeout" ? (slot.trouble ?? error) : error;
        });
        try {
          return await this.#sendNumbered(call, ticket);
        } catch (error) {
          if (!(error instanceof HostdError) || error.code !== "session_expired") throw error;
          slot.expire(ticket.session);
          if (call.mayHaveRun) throw error;
        } finally {
          slot.finish(ticket);
        }
      }
    } finally {
      if (slot !== this.#shared) this.#spare.push(slot);
    }
  }

  async #sendNumbered(call: Call, { session, sequence }: Ticket): Promise<Answer> {
    const numbered = (connection: Connection) =>
      `${request(call)},"session":[${idAt(connection, session)},${sequence},${session.acknowledged}]`;
    const answer = await ask(this.#cluster, call.task, numbered, call);
    if (!answer.blocks || call.blocks || !call.mayHaveRun) return answer;
    // During an upgrade, an earlier attempt may have run without blocking. One more with the same number decides that.
    const last = await ask(this.#cluster, call.task, (connection) => `${numbered(connection)},"wait_ms":0`, call);
    call.mayHaveRun = false;
    return last.result === null ? answer : last;
  }

  #newSlot(): SessionSlot {
    const open = async (task: Task) => {
      const { result, connection } = await ask(this.#cluster, task, '"op":"open_session"');
      return new Session(String(result), connection.view.cluster);
    };
    const slot = new SessionSlot(open, this.#timeoutMs);
    this.#slots.push(slot);
    return slot;
  }
}

export function nameProperties(plugin: string | undefined, command: string): string {
  return `${plugin === undefined ? "" : `"plugin":${encode(plugin)},`}"command":${encode(command)}`;
}

/** The session's id as JSON. It goes only to the cluster that has opened the session. */
function idAt(connection: Connection, session: Session): string {
  if (connection.view.cluster !== session.cluster) throw failure("session_expired", "the cluster was replaced");
  return encode(session.id);
}

/** A node takes `null` for no key. Sent as a key, it would leave the write with nothing by which a repeat is known. */
function keyProperty(key: unknown): string {
  if (key === undefined || key === null) return "";
  if (typeof key === "string" && key !== "") return `,"key":${encode(key)}`;
  throw failure("invalid_argument", "an idempotency key must be a string that is not empty");
}

function request(call: Call): string {
  const start = `"op":"${call.writes ? "call" : "read"}",${call.properties}`;
  if (call.waitsUntil === undefined) return `${start},"timeout_ms":${nodeTimeoutMs(call.task.leftMs)}`;
  const waitMs = Math.min(Math.max(Math.ceil(call.waitsUntil - performance.now()), 0), Number.MAX_SAFE_INTEGER);
  return `${start},"timeout_ms":${nodeTimeoutMs(call.timeoutMs)},"wait_ms":${waitMs}`;
}

/**
 * A node gets half of a long time, so that one that is stuck leaves time for another. Of a short time it gets almost
 * all, so that its own error arrives before the deadline.
 */
function nodeTimeoutMs(leftMs: number): number {
  const ms = Math.max(leftMs / 2, Math.min(Math.max(leftMs * 0.9, leftMs - 100), 2_000));
  return Math.min(Math.max(Math.floor(ms), 1), NODE_TIMEOUT_MS_MAX);
}

export function checkSize(properties: string): void {
  // A UTF-16 unit takes three bytes at most.
  if (properties.length * 3 <= REQUEST_BYTES_MAX) return;
  const bytes = new TextEncoder().encode(properties).length;
  if (bytes <= REQUEST_BYTES_MAX) return;
  throw failure("too_large", `the request has ${bytes} bytes as JSON, and may have ${REQUEST_BYTES_MAX}; split it`);
}
