// Requests to the node that served this page, or to any node behind its balancer.

import { authorization, credential } from "./credential.js";

/** What precedes a route: the page's address with its path prefix. It has no password, for which fetch would refuse it. */
export const ROOT = location.origin + location.pathname.replace(/\/$/, "");

/** The node's error, or `no_answer` if there was none. */
export class Failure extends Error {
  /** @param {{code: string, message: string, field?: string, plugin_code?: string}} error */
  constructor({ code, message, field, plugin_code }) {
    super(message);
    this.code = code;
    this.field = field;
    this.pluginCode = plugin_code;
  }
}

export const noAnswer = () => new Failure({ code: "no_answer", message: "This node does not answer." });

/** Each of these adds a line to the audit log, so only a person repeats the request. @type {(error: any) => boolean} */
export const isRefusal = (error) => error.code === "permission_denied" || error.code === "unauthenticated";

/** After these errors a write may have taken effect. @type {(error: any) => boolean} */
export const isUnknownOutcome = (error) => ["no_answer", "timeout", "fault"].includes(error.code);

/** An idempotency key. `crypto.randomUUID` is missing on pages without TLS. */
export const newKey = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Parses JSON. An integer that a number cannot hold becomes a string of its digits. @type {(text: string) => any} */
export function parse(text) {
  const exact = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  return JSON.parse(text.replace(STRING_OR_NUMBER, exact));
}

/** As `JSON.stringify`, which loses the sign of −0. @type {(value: any) => string} */
export function stringify(value) {
  if (typeof value !== "object" || value === null) return Object.is(value, -0) ? "-0.0" : JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(stringify)}]`;
  const members = Object.entries(value).filter(([, one]) => one !== undefined);
  return `{${members.map(([name, one]) => `${JSON.stringify(name)}:${stringify(one)}`)}}`;
}

/** A template whose values are percent-encoded. @type {(parts: TemplateStringsArray, ...names: string[]) => string} */
export const path = (parts, ...names) => String.raw(parts, ...names.map(encodeURIComponent));

/** Leaves out what is empty or false, and repeats arrays. @type {(parameters: Record<string, any>) => string} */
export function query(parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) => (value ? [value].flat().map((one) => [name, one]) : []));
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** @typedef {{ok: boolean, status: number, text: string, headers: Headers}} Answer */

/** @type {(route: string, options?: RequestInit) => Promise<Answer>} */
export async function send(route, options) {
  // With `X-Requested-With`, a 401 does not make the browser ask for a password, which it would store for the whole origin.
  const headers = { "X-Requested-With": "dashboard", ...(credential && { Authorization: authorization(credential) }), ...options?.headers };
  try {
    // Other pages of this origin can read the browser's cache.
    const answer = await fetch(ROOT + route, { ...options, headers, cache: "no-store" });
    return { ok: answer.ok, status: answer.status, text: await answer.text(), headers: answer.headers };
  } catch {
    throw noAnswer();
  }
}

/** @type {(route: string, options: RequestInit) => Promise<Answer>} */
async function successful(route, options) {
  const answer = await send(route, options);
  const { ok, status, text } = answer;
  if (ok) return answer;
  // A proxy's error is not JSON.
  const error = text.startsWith("{") ? parse(text) : {};
  throw new Failure({ code: "no_answer", message: `The answer has the HTTP status ${status}.`, ...error });
}

/** Longer than a node's own time limits, whose errors say more. */
const TIMEOUT_MS = 30_000;

/** @type {(route: string, headers?: Record<string, string>) => Promise<Answer>} */
export const getText = (route, headers) => successful(route, { headers, signal: AbortSignal.timeout(TIMEOUT_MS) });

/** @type {(route: string, headers?: Record<string, string>) => Promise<any>} */
export const get = async (route, headers) => parse((await getText(route, headers)).text);

/** @type {(route: string, json: string, options?: {key?: string, signal?: AbortSignal}) => Promise<any>} */
export async function post(route, json, { key, signal } = {}) {
  const headers = { "Content-Type": "application/json", ...(key && { "Idempotency-Key": key }) };
  return parse((await successful(route, { method: "POST", headers, body: json, signal })).text);
}

/** The names of the plugins. Every user with a rule may list the commands. @type {() => Promise<string[]>} */
export const pluginNames = async () => [...new Set((await get("/v1/commands")).map((command) => command.plugin))];
