/** Chooses the node that gets the requests: the leader if it can be reached. It must not know calls or sessions. */

import { type Connection, type Observer, unreachable } from "./connection.js";
import { Deploy } from "./deploy.js";
import { Endpoint } from "./endpoint.js";
import { advised, type HostdError } from "./errors.js";
import { isLoopback, type Settings, urlOfAddress } from "./settings.js";
import { background, backoffMs, closed, sleep, type Timer } from "./task.js";

/** The head start of an address over the next one, as in Happy Eyeballs (RFC 8305). */
const STAGGER_MS = 250;

/** How long the last address may take before all are tried again. A slow handshake goes on meanwhile. */
const ROUND_END_MS = 1_000;
const ROUND_PAUSE_MS_MAX = 500;

/** The time for the answer to a probe. It doubles while one node after another seems silent, as on a slow link. */
const PROBE_TIMEOUT_MS = 1_000;
const PROBE_TIMEOUT_MS_MAX = 30_000;

/** How often an idle client asks for the members, so that it knows new ones before it needs them. */
const REFRESH_MS = 30_000;

const MEMBERS_MAX = 256;

/** Errors of a login that another attempt would only repeat. */
const REFUSALS = new Set(["unauthenticated", "permission_denied", "unsupported", "invalid_argument"]);

export class Cluster {
  /** Runs when a connection has become {@link primary}, before any request is sent on it. */
  onPrimary: (() => void) | undefined;
  readonly deploy = new Deploy();
  readonly #settings: Settings;
  readonly #endpoints = new Map<string, Endpoint>();
  #primary: Connection | undefined;
  #identity: string | undefined;
  #connecting: Promise<Connection> | undefined;
  #refresh: Timer | undefined;
  #failedRounds = 0;
  #isSeekingLeader = false;
  #silences = 0;
  #silentAt = -Infinity;
  #isClosed = false;

  readonly #observer: Observer = {
    viewed: (connection) => this.#learn(connection),
    closed: (_, wasSilent) => wasSilent && this.#countSilence(),
    probeTimeoutMs: () => this.#probeTimeoutMs(),
  };

  constructor(settings: Settings) {
    this.#settings = settings;
    for (const url of settings.servers)
      this.#endpoints.set(url.href, new Endpoint(url, true, settings, this.#observer));
  }

  /** The connection for the next request, if there is one. */
  get primary(): Connection | undefined {
    return this.#primary?.isOpen ? this.#primary : undefined;
  }

  /** The address that is most likely to answer. */
  get url(): URL {
    return (this.primary ?? this.#inOrder()[0])?.url ?? (this.#settings.servers[0] as URL);
  }

  get hasOneAddress(): boolean {
    return this.#endpoints.size === 1;
  }

  /** Tries each address once, until one accepts the client. All callers share the attempt. */
  connect(): Promise<Connection> {
    this.#connecting ??= this.#connect().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  /** Makes this node the last choice, because it could not serve a request. */
  demote(connection: Connection): void {
    const endpoint = this.#endpoints.get(connection.url.href);
    if (endpoint) endpoint.failedAt = performance.now();
    if (this.#primary !== connection) return;
    this.#primary = undefined;
    // Members that answer become a better choice than this node.
    for (const other of this.#endpoints.values()) if (!other.wasReached && !other.isResting) void other.reach();
  }

  /** Connects to all other nodes. Each promise gives `undefined` if its node cannot be reached. */
  others(connection: Connection): Promise<Connection | undefined>[] {
    const others = this.#inOrder().filter(({ url }) => url.href !== connection.url.href);
    return others.map((endpoint) => endpoint.reach());
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#refresh);
    for (const endpoint of this.#endpoints.values()) endpoint.close(closed());
    this.#endpoints.clear();
  }

  async #connect(): Promise<Connection> {
    if (this.#failedRounds > 0) await sleep(backoffMs(this.#failedRounds, ROUND_PAUSE_MS_MAX));
    const endpoints = this.#inOrder();
    let connection = await this.#firstToAnswer(endpoints);
    // The token may have expired on its way.
    if (!connection && this.#settings.login.isRenewable && whyUnreachable(endpoints).code === "unauthenticated") {
      connection = await this.#firstToAnswer(endpoints);
    }
    if (this.#isClosed) throw closed();
    if (!connection) {
      this.#failedRounds++;
      throw whyUnreachable(endpoints);
    }
    this.#failedRounds = 0;
    this.#choose(connection);
    this.#refresh ??= background(setInterval(() => void this.primary?.probe(), REFRESH_MS));
    void connection.probe();
    return connection;
  }

  #choose(connection: Connection): void {
    this.#primary = connection;
    this.onPrimary?.();
  }

  /** Members that never answered come last: a proxy or a firewall may hide them for good. */
  #inOrder(): Endpoint[] {
    const rank = (endpoint: Endpoint) => (endpoint.isConfigured || endpoint.wasReached ? 0 : 1);
    return [...this.#endpoints.values()].sort((a, b) => rank(a) - rank(b) || a.failedAt - b.failedAt || 0);
  }

  async #firstToAnswer(endpoints: Endpoint[]): Promise<Connection | undefined> {
    const attempts: Promise<Connection>[] = [];
    for (const endpoint of endpoints) {
      if (this.#isClosed) return undefined;
      const attempt = endpoint.reach();
      attempts.push(attempt.then((connection) => connection ?? Promise.reject(endpoint.error)));
      const winner = await Promise.race([anyOf(attempts), attempt, sleep(STAGGER_MS)]);
      if (winner) return winner;
    }
    return (await Promise.race([anyOf(attempts), sleep(ROUND_END_MS)])) ?? undefined;
  }

  #learn(connection: Connection): void {
    const { cluster, members } = connection.view;
    const isConfigured = this.#endpoints.get(connection.url.href)?.isConfigured;
    if (cluster !== this.#identity) {
      // A member's address may mean another machine here. A configured one decides which cluster is meant.
      if (!isConfigured) return connection.close(unreachable(connection.url, "it belongs to another cluster"));
      this.#identity = cluster;
      this.#forgetMembersExcept(new Set());
    }
    const urls = members.slice(0, MEMBERS_MAX).flatMap(({ address }) => this.#urlOf(address, connection) ?? []);
    // Other nodes may have an old list.
    if (connection.view.leader === connection.view.node && urls.length > 0) {
      this.#forgetMembersExcept(new Set([connection.url, ...urls].map(({ href }) => href)));
    }
    for (const url of urls) {
      if (this.#endpoints.has(url.href) || this.#endpoints.size >= MEMBERS_MAX) continue;
      this.#endpoints.set(url.href, new Endpoint(url, false, this.#settings, this.#observer));
    }
    if (connection === this.#primary) void this.#followLeader(connection);
    this.deploy.see(connection.url, connection.view.deploy);
  }

  #forgetMembersExcept(kept: Set<string>): void {
    for (const [href, endpoint] of this.#endpoints) {
      if (endpoint.isConfigured || kept.has(href)) continue;
      this.#endpoints.delete(href);
      endpoint.close(unreachable(endpoint.url, "it is no longer a member"));
    }
  }

  #urlOf(address: string, source: Connection): URL | undefined {
    const url = urlOfAddress(address, source.url.protocol === "wss:");
    // The loopback of another machine is not this one's.
    if (!url || (isLoopback(url) && !isLoopback(source.url))) return undefined;
    if (this.#endpoints.has(url.href)) return url;
    const own = source.view.members.find(({ id }) => id === source.view.node);
    return this.#settings.discovers(source.url, own?.address ?? "") && this.#settings.mayDial(url) ? url : undefined;
  }

  /** Runs in the background, so requests never wait for a leader that this client cannot reach. */
  async #followLeader(from: Connection): Promise<void> {
    const { node, leader, members } = from.view;
    // A client that may not list the members is not told the leader either.
    if (leader === node || members.length === 0) return;
    if (leader === null) return this.#leaveIfCutOff(from);
    const address = members.find(({ id }) => id === leader)?.address;
    const endpoint = this.#endpoints.get(this.#urlOf(address ?? "", from)?.href ?? "");
    if (!endpoint || endpoint.isResting) return;
    const connection = await endpoint.reach();
    await connection?.probe();
    if (connection?.isOpen && connection.view.leader === connection.view.node && this.#primary === from) {
      this.#choose(connection);
    }
  }

  /** A node that is cut off answers probes and holds writes. It is left if another node has a leader. */
  async #leaveIfCutOff(from: Connection): Promise<void> {
    if (this.#isSeekingLeader) return;
    this.#isSeekingLeader = true;
    const others = this.#inOrder().filter((endpoint) => endpoint.url.href !== from.url.href && !endpoint.isResting);
    const withLeader = others.map(async (endpoint) => {
      const connection = await endpoint.reach();
      await connection?.probe();
      return connection?.isOpen && connection.view.leader !== null ? connection : Promise.reject(endpoint.error);
    });
    const better = await Promise.race([anyOf(withLeader), sleep(ROUND_END_MS)]);
    if (better) await from.probe();
    if (better && from.view.leader === null && this.#primary === from) {
      this.#choose(better);
      from.close(unreachable(from.url, "it has no leader"));
    }
    this.#isSeekingLeader = false;
  }

  #probeTimeoutMs(): number {
    const ms = Math.min(PROBE_TIMEOUT_MS * 2 ** Math.max(this.#silences - 1, 0), PROBE_TIMEOUT_MS_MAX);
    if (performance.now() - this.#silentAt < 4 * ms) return ms;
    this.#silences = 0;
    return PROBE_TIMEOUT_MS;
  }

  #countSilence(): void {
    this.#silences++;
    this.#silentAt = performance.now();
  }
}

/** The first that succeeds, or `undefined` when all have failed. */
function anyOf(attempts: Promise<Connection>[]): Promise<Connection | undefined> {
  return Promise.any(attempts).catch(() => undefined);
}

/** A refused login counts only at a configured address: a learnt one may not be meant for this client. */
function whyUnreachable(endpoints: Endpoint[]): HostdError {
  const refusal = endpoints.find(({ isConfigured, error }) => isConfigured && error && REFUSALS.has(error.code))?.error;
  const reasons = endpoints.map(({ url, error }) => error?.message ?? `${url.host}: no answer`);
  const message = `no node can be reached; check the addresses (${reasons.join("; ")})`;
  return refusal ?? advised("unreachable", "the server cannot be reached; try again later", message);
}
