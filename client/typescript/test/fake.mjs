// A node that answers as a test tells it to.

import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { setTimeout } from "node:timers";

import { WebSocketServer } from "ws";

import { createClient } from "@hostd/client";

/** The answer that closes the connection instead. */
export const DROP = Symbol("drop");

/** Only a failing test waits this long. */
export const TEST_TIMEOUT_MS = 120_000;

export const error = (code, more) => ({ error: { code, message: `fake ${code}`, ...more } });

export const reply = (data) => ({ event: "reply", revision: "1", data });

/** The client's pauses are shorter than this, and its time limits, as for a handshake or for closing, are not. */
const LIMIT_MS_MIN = 1_000;

// On a slow machine, a limit that runs out would add requests that a test does not expect, or drop some.
globalThis.setTimeout = (callback, ms, ...args) =>
  setTimeout(callback, ms >= LIMIT_MS_MIN ? Math.max(ms, TEST_TIMEOUT_MS) : ms, ...args);

/** Postpones the pauses too, such as the head start of one address over the next. Not for concurrent tests. */
export function stopTimeouts(test) {
  test.mock.method(globalThis, "setTimeout", (callback) => setTimeout(callback, TEST_TIMEOUT_MS));
}

/** Stops `performance.now` at `nowMs`, which the test may advance. Not for concurrent tests. */
export function mockClock(test) {
  const clock = { nowMs: performance.now() };
  test.mock.method(performance, "now", () => clock.nowMs);
  return clock;
}

export class FakeNode extends EventEmitter {
  /** All requests so far. */
  requests = [];
  /** The text of all messages so far. */
  messages = [];
  isSilent = false;
  /** For each `op`, a function that returns an answer, several, DROP, or nothing. */
  answers = {
    hello: () => ({ result: this.view() }),
    members: () => ({ result: this.view() }),
    open_session: () => ({ result: String(++this.cluster.sessions) }),
    close_session: () => ({ result: null }),
    read: () => ({ writes: true }),
    call: () => ({ result: this.id }),
  };

  constructor(id, cluster) {
    super();
    Object.assign(this, { id, cluster });
    this.http = createServer().listen(0, "127.0.0.1");
    this.server = new WebSocketServer({ server: this.http });
    this.server.on("close", () => this.http.close().closeAllConnections());
    this.server.on("connection", (socket) => socket.on("message", (text) => this.#receive(socket, String(text))));
  }

  get address() {
    return `127.0.0.1:${this.server.address().port}`;
  }

  view() {
    const { name, leader, members } = this.cluster;
    return { node: this.id, cluster: name, leader, members };
  }

  /** Gives these answers to the next requests with this `op`, and repeats the last. */
  script(op, ...answers) {
    this.answers[op] = () => (answers.length > 1 ? answers.shift() : answers[0]);
  }

  got(op) {
    return this.requests.filter((request) => request.op === op);
  }

  /** Waits for the request with this `op` and this position, from 0. */
  async request(op, position = 0) {
    while (this.got(op).length <= position) await once(this, "request");
    return this.got(op)[position];
  }

  /** Gives each request its answer, all in one message. */
  answerTogether(requests, answers) {
    requests[0].socket.send(JSON.stringify(requests.map(({ id }, index) => ({ id, ...answers[index] }))));
  }

  #receive(socket, text) {
    this.messages.push(text);
    for (const request of [JSON.parse(text)].flat()) {
      request.socket = socket;
      request.answer = (answers) => {
        for (const answer of [answers ?? []].flat()) {
          if (answer === DROP) socket.close();
          else socket.send(JSON.stringify({ id: request.id, ...answer }));
        }
      };
      this.requests.push(request);
      if (!this.isSilent) request.answer(this.answers[request.op]?.(request));
      this.emit("request");
    }
  }
}

/** Starts nodes, of which the first leads, and a client that knows only the first. All end with the test. */
export async function start(test, count = 1, options = {}) {
  const cluster = { name: "c", leader: 1, sessions: 0 };
  const nodes = Array.from({ length: count }, (_, index) => new FakeNode(index + 1, cluster));
  await Promise.all(nodes.map(({ server }) => once(server, "listening")));
  cluster.members = nodes.map(({ id, address }) => ({ id, address, voter: true }));
  const client = createClient({ servers: nodes[0].address, tls: false, timeoutMs: TEST_TIMEOUT_MS, ...options });
  test.after(async () => {
    await client.close();
    for (const { server } of nodes) {
      for (const socket of server.clients) socket.terminate();
      server.close();
    }
  });
  return { client, cluster, nodes, node: nodes[0] };
}
