// The functions that get the responses to requests of the outbox.

import { decoding } from "../codec/reader";
import { decodeValue, encodeValue } from "../codec/value";
import type { Awaitable } from "../command";
import type { Context } from "../context";
import { within } from "../misfit";
import { Rejection } from "../rejection";
import type { Shape } from "../shape";
import { type Type, plain, t } from "../types";
import { HttpResponse, type Outcome, type Undelivered } from "./response";

/** A handler that gets a `C` from the command that has sent the request. */
export interface HandlerOptions<C> {
  /** What the command passes to the handler, such as an id. It is stored with the request, and not sent. */
  context?: Type<C>;
  /**
   * Runs once for each request, as a write. If it throws, the request is kept as failed. Throw the rejection `bad_status`
   * for a status that decides nothing, such as 401: then an operator's retry sends the request again.
   */
  run(this: void, ctx: Context, context: C, outcome: Outcome): Awaitable<void>;
}

/** A declared handler of responses. */
export class Handler<C = unknown> {
  /** @internal */
  readonly context: Shape;
  /** @internal Whether the plugin lists it. */
  isListed = false;

  /** Handlers are made by {@link handler}. */
  constructor(
    readonly name: string,
    readonly options: HandlerOptions<C>,
  ) {
    if (name === "") throw new TypeError("a handler needs a name");
    this.context = plain(options.context ?? t.unit, "the context of a handler");
  }
}

/** Declares a handler. Requests are stored with its name. List it in the plugin's `handlers`. */
export function handler<C = void>(name: string, options: HandlerOptions<C>): Handler<C> {
  return new Handler(name, options);
}

export function checkListed(handler: Handler): void {
  if (!handler.isListed) throw new TypeError(`add the handler '${handler.name}' to \`handlers\` of the plugin`);
}

export function encodeContext(handler: Handler, value: unknown): Uint8Array {
  checkListed(handler);
  try {
    return encodeValue(handler.context, value);
  } catch (error) {
    throw within(error, "context");
  }
}

export function decodeContext({ name, context }: Handler, stored: Uint8Array): unknown {
  return decoding(
    () => decodeValue(context, stored),
    () => new Error(`the request was stored with a context of another type than the handler '${name}' has now`),
  );
}

/** The parameters of the export `respond`. The headers are names and values in turn. */
export type Ended =
  | [handler: string, context: Uint8Array, status: number, body: Uint8Array, truncated: boolean, ...headers: string[]]
  | [handler: string, context: Uint8Array, code: Undelivered["code"], message: string];

/** Runs the handler of a request that has ended. */
export function respond(handlers: readonly Handler[], ctx: Context, ended: Ended): Awaitable<void> {
  const [name, stored] = ended;
  const found = handlers.find((handler) => handler.name === name);
  if (!found) throw new Rejection("unknown_handler", `none in \`handlers\` of the plugin has the name '${name}'`);
  return found.options.run(ctx, decodeContext(found, stored), outcomeOf(ended));
}

function outcomeOf(ended: Ended): Outcome {
  if (typeof ended[2] === "string") return { delivered: false, ok: false, code: ended[2], message: ended[3] as string };
  const headers: [string, string][] = [];
  for (let at = 5; at < ended.length; at += 2) headers.push([ended[at] as string, ended[at + 1] as string]);
  return new HttpResponse(ended[2], headers, ended[3] as Uint8Array, ended[4] as boolean);
}
