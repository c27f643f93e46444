// Watches and live queries over the node's WebSocket: see docs/reference/socket.md.

import { Failure, get, noAnswer, parse, ROOT } from "./api.js";
import { credential } from "./credential.js";
import { pause, whileVisible } from "./tasks.js";

const RECONNECT_MS = 2000;

/** The least time between two reads of data that keep changing. */
const REREAD_MS = 400;

/** The errors after which the same request may succeed. */
const TEMPORARY = ["no_answer", "no_leader", "no_quorum", "timeout", "unreachable", "overloaded", "fault", "compacted", "migrating"];

/** Handshakes that may fail in a row while the node answers other requests. */
const HANDSHAKES_MAX = 3;

const NO_SOCKET = { code: "no_socket", message: "The node answers, but its WebSocket does not open. Does a proxy pass it on?" };

export class Connection {
  #socket = new WebSocket(`${ROOT.replace(/^http/, "ws")}/v1/socket`);
  /** @type {Map<number, (message: any) => void>} */
  #receivers = new Map();
  #lastId = 0;

  /** Returns whether the handshake has succeeded. */
  async open() {
    this.#socket.onmessage = ({ data }) => [parse(data)].flat().forEach((message) => this.#receivers.get(message.id)?.(message));
    const isOpen = await new Promise((resolve) => {
      this.#socket.onopen = () => resolve(true);
      this.#socket.onclose = () => {
        resolve(false);
        this.#receivers.forEach((receive) => receive({ error: noAnswer() }));
      };
    });
    if (!isOpen) return false;
    const hello = this.messages({ op: "hello", secret: credential?.secret });
    await hello.next();
    await hello.return(undefined);
    return true;
  }

  close() {
    this.#socket.close();
  }

  /** The node's messages for one request. Leaving the loop cancels it. @param {Record<string, any>} request */
  async *messages(request) {
    if (this.#socket.readyState !== WebSocket.OPEN) throw noAnswer();
    const id = ++this.#lastId;
    const queue = [];
    let wake;
    this.#receivers.set(id, (message) => {
      queue.push(message);
      wake?.();
    });
    this.#send({ id, ...request });
    try {
      for (;;) {
        if (!queue.length) await new Promise((resolve) => (wake = resolve));
        const message = queue.shift();
        if (message.error) throw new Failure(message.error);
        yield message;
        if (request.credit) this.#send({ id, op: "credit", count: 1 });
      }
    } finally {
      this.#receivers.delete(id);
      if (request.op !== "hello") this.#send({ id, op: "cancel" });
    }
  }

  #send(request) {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(request));
  }
}

/**
 * Runs the work on a connection while the tab is visible, and again after a temporary error.
 * @param {AbortSignal} signal
 * @param {(connection: Connection, visible: AbortSignal) => Promise<void>} work
 * @param {(error: Failure, isFinal: boolean) => void} failed
 */
export function connected(signal, work, failed) {
  let isFinal = false;
  let handshakesFailed = 0;
  whileVisible(signal, async (visible) => {
    while (!visible.aborted && !isFinal) {
      const connection = new Connection();
      const close = () => connection.close();
      visible.addEventListener("abort", close);
      try {
        if (!(await connection.open())) {
          // A browser does not say why a handshake has failed. A request shows whether the node is down or refuses.
          if (!visible.aborted) await get("/v1/whoami");
          throw visible.aborted || ++handshakesFailed < HANDSHAKES_MAX ? noAnswer() : new Failure(NO_SOCKET);
        }
        handshakesFailed = 0;
        await work(connection, visible);
      } catch (error) {
        if (visible.aborted) return;
        isFinal = !TEMPORARY.includes(error.code);
        failed(error, isFinal);
      } finally {
        visible.removeEventListener("abort", close);
        close();
      }
      await pause(RECONNECT_MS, visible);
    }
  });
}

/**
 * Calls `read` now, and after watched keys have changed. The watch ends with its first change and begins anew after a
 * pause, so a flood of writes costs the page no more than a trickle.
 * @type {(connection: Connection, watch: {plugin: string, prefix: string}, read: () => Promise<void>, signal: AbortSignal) => Promise<void>}
 */
export async function afterChanges(connection, watch, read, signal) {
  while (!signal.aborted) {
    for await (const { event } of connection.messages({ op: "watch", ...watch, credit: 2 })) {
      if (event === "changed") break;
      if (event === "begin") await read();
    }
    await pause(REREAD_MS, signal);
  }
}
