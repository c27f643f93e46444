// The answer of a route. It must not know which statuses and headers are allowed: hostd checks that.

import { type Bytes, EMPTY, toBytes } from "./bytes";
import { TypedResponse } from "./envelope";
import { stringify } from "./json";
import { checkOptions } from "./options";
import { HttpResponse as Response } from "./outbox/response";
import type { RecordShape } from "./shape";
import { Type, t } from "./types";

/** What a response has besides its body. */
export interface ResponseOptions {
  /** 200 by default. */
  status?: number;
  /** An object, or pairs if a name repeats. `undefined` is left out, and a `content-type` replaces the default. */
  headers?: Readonly<Record<string, string | undefined>> | Iterable<readonly [name: string, value: string]>;
  /** Puts this token of `ctx.logIn` into the site's cookie. `null` clears the cookie. */
  login?: string | null;
}

function headersOf(options: ResponseOptions): [string, string][] {
  const { headers = [], login } = checkOptions("a response", options, { status: true, headers: true, login: true });
  const pairs: [string, string][] = [];
  for (const [name, value] of Symbol.iterator in headers ? headers : Object.entries(headers)) {
    if (value !== undefined) pairs.push([name.toLowerCase(), value]);
  }
  if (login !== undefined) pairs.push(["hostd-login", login ?? ""]);
  return pairs;
}

function respond(body: Bytes, contentType: string | undefined, options?: ResponseOptions): HttpResponse {
  if (options === undefined) return new Response(200, contentType ? [["content-type", contentType]] : [], toBytes(body, "body"), false);
  const pairs = headersOf(options);
  if (contentType && !pairs.some(([name]) => name === "content-type")) pairs.unshift(["content-type", contentType]);
  return new Response(options.status ?? 200, pairs, toBytes(body, "body"), false);
}

const headers = t.list(t.tuple(t.text, t.text));

/** The `reply` of a route that answers with this status, or one of these, and a body of this type as JSON. */
function of<T = void>(status: number | readonly number[], body: Type<T> = t.unit as Type<T>): Type<T | TypedResponse<T>> {
  // The headers can have a login's token.
  const { shape } = t.record({ status: t.u16.optional(), headers: headers.secret(), body });
  return new Type({ ...(shape as RecordShape), statuses: [status].flat() });
}

const record: Type<Pick<HttpResponse, "status" | "headers" | "body">> = t.record("HttpResponse", {
  status: t.u16,
  headers,
  body: t.bytes,
});

/** The answer of a route, or of an endpoint of the outbox. */
export type HttpResponse = Response;

/** The `reply` of a route that chooses its status, headers and bytes, and the functions that make one. */
export const HttpResponse = Object.assign(record, {
  of,
  /** For a reply that is declared with `of`: a body with headers, a login, or another of its statuses. */
  typed: <T>(body: T, options: ResponseOptions) => new TypedResponse(body, options.status, headersOf(options)),
  /** Plain text. */
  text: (text: string, options?: ResponseOptions) => respond(text, "text/plain; charset=utf-8", options),
  /** JSON. A bigint becomes a number with all of its digits. */
  json: (value: unknown, options?: ResponseOptions) => respond(stringify(value), "application/json", options),
  /** Bytes, or text as UTF-8, of any type. */
  bytes: (body: Bytes, contentType: string, options?: ResponseOptions) => respond(body, contentType, options),
  /** A status without a body. */
  status: (status: number, options?: Omit<ResponseOptions, "status">) =>
    respond(EMPTY, undefined, { ...options, status }),
  /** Sends the client to a URL or path. What is not printable ASCII is percent-encoded. */
  redirect: (location: string, status: 301 | 302 | 303 | 307 | 308 = 303, options?: Pick<ResponseOptions, "login">) =>
    respond(EMPTY, undefined, { ...options, status, headers: { location: location.replace(/[^!-~]+/g, encodeURI) } }),
});
