// Routes and schedules of commands. It must not know what makes one valid: hostd checks that.

import { checkOptions } from "./options";
import type { TimeZone } from "./zone";

/** The HTTP requests that a command handles. */
export interface RouteOptions<Method extends string = "GET" | WriteMethod> {
  /**
   * The method and what follows `/app/PLUGIN`, such as `GET /files/{id}`. Arguments are taken by name from the path and from
   * `headers`. `body` is the body, `rawQuery` the whole query, and any other is a parameter of the query.
   */
  route?: `${Method} /${string}`;
  /** The headers that are arguments: `content-type` is `contentType`. */
  headers?: readonly string[];
  /** The status of a success, such as 201. To also set headers, declare the reply with `HttpResponse.of`. */
  status?: number;
  /** The conventions of the API, where they differ from hostd's. */
  style?: readonly Style[];
  /** A larger body is refused before it enters the log. Unsigned writes have 64 KiB by default. */
  bodyBytesMax?: number;
  /** Lets pages of other origins post to the route, as a login provider's callback does. It then ignores the site's cookie. */
  crossOrigin?: boolean;
}

/** A convention that a route follows; see docs/reference/plugins/routes.md. */
export type Style = "ignore-unknown" | "ignore-empty" | "ignore-null" | "refuse-null" | "int64-numbers" | "milliseconds";

type WriteMethod = "POST" | "PUT" | "PATCH" | "DELETE";

/** What else can make hostd run a write. */
export interface TriggerOptions<Method extends string = WriteMethod> extends RouteOptions<Method> {
  /** Keeps the writes when the route answers with 400 or more, as for a count of failed attempts. A rejection still undoes them. */
  commitOnError?: boolean;
  /** Makes the route a webhook: only requests with a valid signature reach the command. */
  signature?: Signature;
  /** When hostd runs the command. It has no arguments, or one `t.timestamp` for the due time. */
  schedule?: Schedule;
}

/** How the deliveries of a webhook are signed. */
export interface Signature {
  /** `standard` is Standard Webhooks. */
  style: "standard" | "stripe" | "github";
  /** The name of a file in the directory of `hostd --webhook-secrets`. The caller is `webhook:NAME`. */
  secretFile: string;
  /**
   * What makes a duplicate in the style `github`. With `delivery`, the default, the body and `X-GitHub-Delivery` must be equal.
   * That header is not signed: `body` stops replayed requests, and drops events that recur.
   */
  deduplicate?: "delivery" | "body";
}

/** `{ cron: "0 9 * * *", zone: "Europe/Berlin" }`, which is in UTC without a zone, or `{ every: "5m" }`. */
export type Schedule = (
  { cron: string; zone?: string | TimeZone; every?: never } | { every: string; cron?: never; zone?: never }
) & {
  /** Which due times run if several have passed, as after an outage; `all` by default. */
  missed?: "all" | "latest";
};

/** The properties `route`, `deduplicate` and `schedule` of a command in the schema. */
export function describeTriggers(
  command: string,
  { route, headers, signature, schedule, bodyBytesMax, crossOrigin, commitOnError }: TriggerOptions<string>,
  answers: object = {},
): object {
  if (schedule !== undefined) {
    checkOptions(`the schedule of '${command}'`, schedule, { cron: true, zone: true, every: true, missed: true });
  }
  if (signature !== undefined)
    checkOptions(`the signature of '${command}'`, signature, { style: true, secretFile: true, deduplicate: true });
  if (signature?.deduplicate !== undefined && signature.style !== "github")
    throw new TypeError(`'${command}' has \`deduplicate\`, which is only for the style "github"`);
  if (bodyBytesMax !== undefined && !(route && Number.isSafeInteger(bodyBytesMax) && bodyBytesMax >= 0))
    throw new TypeError(`\`bodyBytesMax\` of '${command}' must be a whole number of bytes, and needs a \`route\``);
  if (crossOrigin && !route?.startsWith("POST "))
    throw new TypeError(`'${command}' has \`crossOrigin\`, so it needs a \`route\` with POST`);
  if (commitOnError && (!route || signature))
    throw new TypeError(`'${command}' has \`commitOnError\`, so it needs a \`route\` without a \`signature\``);
  if (route === undefined) {
    if (signature || headers)
      throw new TypeError(`'${command}' has \`signature\` or \`headers\`, so it needs a \`route\``);
    return { schedule };
  }
  const [, method, path] = /^(\S+) +(\S+)$/.exec(route) ?? [];
  if (!path) throw new TypeError(`the route of '${command}' must be a method and a path, such as "GET /files/{id}"`);
  return {
    schedule,
    deduplicate: signature?.deduplicate,
    ...(method === "PATCH" && { refuses_null: true }),
    ...(bodyBytesMax !== undefined && { body_bytes_max: bodyBytesMax }),
    ...(crossOrigin && { cross_origin: true }),
    ...(commitOnError && { commit_on_error: true }),
    route: {
      method,
      path,
      headers: headers?.map((name) => name.toLowerCase()),
      signature: signature && { style: signature.style, secret: signature.secretFile },
      ...answers,
    },
  };
}
