/// <reference lib="esnext.disposable" preserve="true" />
/** The client. It must not know whether it runs in Node.js or in a browser. */

import { Caller, checkSize, nameProperties } from "./call.js";
import { Cluster } from "./cluster.js";
import { failure } from "./errors.js";
import { decodeReply, encode, encodeArguments } from "./json.js";
import { Live, type Query } from "./live.js";
import { isView } from "./protocol.js";
import { ask } from "./retry.js";
import { fetchRoute, routeUrl } from "./routes.js";
import { checkTimeout, type Settings } from "./settings.js";
import { Subscriptions } from "./subscriptions.js";
import { Tasks } from "./task.js";
import type {
  Argument,
  CallOptions,
  ClientStatus,
  Json,
  LiveOptions,
  Member,
  Reply,
  TypedCallOptions,
  WatchOptions,
} from "./types.js";
import { Watch } from "./watch.js";

type NamedArguments = { readonly [name: string]: Json | undefined };

/** A client of one cluster, made by `connect` or `createClient`. Share it: all its requests run concurrently. */
export class Client {
  readonly #cluster: Cluster;
  readonly #caller: Caller;
  readonly #subscriptions: Subscriptions;
  readonly #tasks = new Tasks();
  readonly #settings: Settings;
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(settings: Settings) {
    this.#settings = settings;
    this.#cluster = new Cluster(settings);
    this.#subscriptions = new Subscriptions(this.#cluster);
    this.#caller = new Caller(this.#cluster, this.#tasks, settings.timeoutMs, (at) => this.#subscriptions.written(at));
  }

  /** How the live queries fare, for a page to show. With {@link onStatus}, it fits React's `useSyncExternalStore`. */
  readonly status = (): ClientStatus => this.#subscriptions.status;

  /** Calls `listener` whenever {@link status} changes. Returns the function that stops that. */
  readonly onStatus = (listener: (status: ClientStatus) => void): (() => void) =>
    this.#subscriptions.statusListeners.add(() => listener(this.status()));

  /** Whether the site has other pages or another version of its plugin than when this page first connected. */
  readonly isOutdated = (): boolean => this.#cluster.deploy.isOutdated;

  /** Calls `listener` whenever {@link isOutdated} changes. Returns the function that stops that. */
  readonly onOutdated = (listener: (isOutdated: boolean) => void): (() => void) =>
    this.#cluster.deploy.listeners.add(() => listener(this.isOutdated()));

  /** Calls a command, such as `"incr"` or `"kv.incr"`, with positional arguments. */
  async call(command: string, args: readonly Argument[] = [], options: CallOptions = {}): Promise<Reply> {
    return decodeReply(await this.#caller.call(options.plugin, command, encodeArguments(args), options));
  }

  /** Calls a command with named arguments. They and the reply are typed JSON. Generated clients use this. */
  async callTyped(
    plugin: string,
    command: string,
    args: NamedArguments = {},
    options: TypedCallOptions = {},
  ): Promise<Json> {
    return this.#caller.call(plugin, command, encodeNamed(args), options);
  }

  /** The reply of a read command with positional arguments, now and whenever it changes. */
  live(command: string, args: readonly Argument[] = [], options: LiveOptions & { plugin?: string } = {}): Live<Reply> {
    return this.liveAs(options.plugin, command, encodeArguments(args), { ...options, decode: decodeReply });
  }

  /** The same with named arguments. They and the replies are typed JSON. */
  liveTyped(plugin: string, command: string, args: NamedArguments = {}, options: LiveOptions = {}): Live<Json> {
    return this.liveAs(plugin, command, encodeNamed(args), { ...options, decode: (reply) => reply });
  }

  /** @internal `args` is JSON. */
  liveAs<T>(plugin: string | undefined, command: string, args: string, query: Omit<Query<T>, "properties">): Live<T> {
    const properties = `${nameProperties(plugin, command)},"args":${args}`;
    checkSize(properties);
    return new Live(this.#subscriptions, this.#tasks, { ...query, properties });
  }

  /** Watches keys or topics. Resolves when the watch has begun, so it reports every later change. */
  async watch(options: WatchOptions): Promise<Watch> {
    const timeoutMs = checkTimeout(options.timeoutMs ?? this.#settings.timeoutMs);
    return Watch.begin(this.#cluster, this.#tasks.start(timeoutMs, options.signal), options);
  }

  /** The URL of a plugin's route, for an `<img>` or a link. It has no login. Escape the parts of `path` yourself. */
  url(plugin: string, path: string): string {
    return routeUrl(this.#cluster.url, plugin, path);
  }

  /** Like `fetch`, for a plugin's route and with this client's login. It sends the request once, and returns any status. */
  async fetch(plugin: string, path: string, init: RequestInit = {}): Promise<Response> {
    const task = this.#tasks.start(this.#settings.timeoutMs, init.signal ?? undefined);
    return fetchRoute(this.#cluster, this.#settings, task, { plugin, path, init });
  }

  /** The members, as the node that answers knows them. Empty if this client may not list them. */
  async members(options: { signal?: AbortSignal } = {}): Promise<Member[]> {
    const task = this.#tasks.start(this.#settings.timeoutMs, options.signal);
    try {
      const { result, connection } = await ask(this.#cluster, task, '"op":"members"');
      if (isView(result)) connection.see(result);
      const { members, leader } = connection.view;
      return members.map(({ id, address, voter }) => ({ id, address, voter, leader: id === leader }));
    } finally {
      task.end();
    }
  }

  /** Ends watches and live queries, fails running calls with `closed`, and closes sessions and connections. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#tasks.close();
    this.#subscriptions.close();
    await this.#caller.closeSessions();
    this.#cluster.close();
  }
}

function encodeNamed(args: NamedArguments): string {
  const encoded = encode(args);
  if (!encoded.startsWith("{")) throw failure("invalid_argument", "give named arguments as an object");
  return encoded;
}

/** @internal Returns the client once a node has accepted it. */
export async function connected(client: Client): Promise<Client> {
  try {
    await client.members();
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}
