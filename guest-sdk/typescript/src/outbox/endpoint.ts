// Requests of the outbox (wit/outbox.wit).

import { type Bytes, EMPTY, toBytes } from "../bytes";
import { stringify } from "../json";
import { Misfit } from "../misfit";
import { native } from "../native";
import { Rejection } from "../rejection";
import { isAbsent } from "../shape";
import { type Handler, encodeContext } from "./handler";

/** The methods of HTTP that the outbox has. */
export type Method = "GET" | "HEAD" | "POST" | "PUT" | "PATCH" | "DELETE";

/**
 * What follows the endpoint's URL: a string that is sent as it is, or an array of segments, which are escaped. Use the
 * array for all that comes from clients: `["customers", id, "charges"]`.
 */
export type Path = string | readonly (string | number | bigint)[];

type QueryValue = string | number | bigint | boolean;

/** What a request has besides its method and path. `C` is the context of its handler. */
export type RequestOptions<C = void> = {
  /** Appended to the path, escaped. An array repeats its name, and `undefined` is left out. */
  query?: Readonly<Record<string, QueryValue | readonly QueryValue[] | undefined>>;
  /** hostd adds `Idempotency-Key` and the endpoint's own. `undefined` is left out. */
  headers?: Readonly<Record<string, string | undefined>>;
  /** The body as it is. */
  body?: Bytes;
  /** The body as JSON, with its `Content-Type`. A bigint becomes a number with all of its digits. */
  json?: unknown;
  /** Requests to this endpoint with the same key go one after another. */
  orderingKey?: Bytes;
  /** Gets the response. Without it, a request that does not end with 2xx is kept as failed. */
  handler?: Handler<C>;
} & (undefined extends C ? { context?: NoInfer<C> } : { context: NoInfer<C> });

/**
 * An endpoint that an operator has added. Each method adds a request, which is sent at least once after the command has
 * taken effect, and not at all if it fails.
 */
export class Endpoint {
  /** Endpoints are opened by `ctx.endpoint(…)`. */
  constructor(readonly name: string) {}

  /** Adds a `GET` request. */
  get<C = void>(path: Path, options?: RequestOptions<C>): void {
    this.send("GET", path, options);
  }

  /** Adds a `POST` request. */
  post<C = void>(path: Path, options?: RequestOptions<C>): void {
    this.send("POST", path, options);
  }

  /** Adds a `PUT` request. */
  put<C = void>(path: Path, options?: RequestOptions<C>): void {
    this.send("PUT", path, options);
  }

  /** Adds a `PATCH` request. */
  patch<C = void>(path: Path, options?: RequestOptions<C>): void {
    this.send("PATCH", path, options);
  }

  /** Adds a `DELETE` request. */
  delete<C = void>(path: Path, options?: RequestOptions<C>): void {
    this.send("DELETE", path, options);
  }

  /** Adds a request with any method. */
  send<C = void>(method: Method, path: Path, options?: RequestOptions<C>): void {
    const {
      query,
      headers,
      body,
      json,
      orderingKey = EMPTY,
      handler,
      context,
    }: RequestOptions<unknown> = options ?? {};
    if (body !== undefined && json !== undefined) throw new TypeError("a request has either `body` or `json`");
    // The glue takes strings as they are, but only if they are well formed.
    const parts = [
      checked(this.name, "endpoint"),
      checked(method, "method"),
      query ? withQuery(pathOf(path), query) : pathOf(path),
      json === undefined ? checked(body ?? EMPTY, "body") : stringify(json),
      checked(orderingKey, "orderingKey"),
      handler ? checked(handler.name, "handler") : EMPTY,
      handler ? encodeContext(handler, context) : EMPTY,
    ];
    let needsType = json !== undefined;
    for (const [name, value] of headers ? Object.entries(headers) : []) {
      if (isAbsent(value)) continue;
      parts.push(checked(name, "headers"), checked(value, "headers"));
      needsType &&= name.toLowerCase() !== "content-type";
    }
    if (needsType) parts.push("content-type", "application/json");
    native.send(parts);
  }
}

function checked(value: Bytes, what: string): Bytes {
  return typeof value === "string" && value.isWellFormed() ? value : toBytes(value, what);
}

function pathOf(path: Path): string {
  if (typeof path !== "string") return path.map((part) => `/${segment(part)}`).join("");
  if (!path.isWellFormed()) throw new Misfit("a string without lone surrogates", path).within("path");
  return path;
}

function segment(value: QueryValue): string {
  const escaped = escape(value, "path");
  // Servers resolve these even if they are escaped, so the request would reach another resource.
  if (escaped === "" || escaped === "." || escaped === "..")
    throw Rejection.invalidArgument("a segment of a request's path cannot be empty, `.` or `..`");
  return escaped;
}

function escape(value: QueryValue, what: string): string {
  if (isAbsent(value) || typeof value === "object") throw new Misfit("a string or a number", value).within(what);
  return encodeURIComponent(value as string);
}

function withQuery(path: string, query: NonNullable<RequestOptions["query"]>): string {
  const pairs = Object.entries(query).flatMap(([name, values]) =>
    [values ?? []].flat().map((value) => `${escape(name, "query")}=${escape(value, "query")}`),
  );
  return pairs.length === 0 ? path : `${path}${path.includes("?") ? "&" : "?"}${pairs.join("&")}`;
}
