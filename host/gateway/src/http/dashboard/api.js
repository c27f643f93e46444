// Requests to the node that served this page.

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

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Parses JSON. An integer that a number cannot hold becomes a string of its digits. @type {(text: string) => any} */
export function parse(text) {
  const exact = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  return JSON.parse(text.replace(STRING_OR_NUMBER, exact));
}

/** A template whose values are percent-encoded. @type {(parts: TemplateStringsArray, ...names: string[]) => string} */
export const path = (parts, ...names) => String.raw(parts, ...names.map(encodeURIComponent));

/** Leaves out what is empty or false, and repeats arrays. @type {(parameters: Record<string, any>) => string} */
export function query(parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) => (value ? [value].flat().map((one) => [name, one]) : []));
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** @type {(route: string, options?: RequestInit) => Promise<{ok: boolean, status: number, text: string}>} */
export async function send(route, options) {
  try {
    // A relative address would inherit a password in the page's own, and fetch refuses such addresses.
    const answer = await fetch(location.origin + route, options);
    return { ok: answer.ok, status: answer.status, text: await answer.text() };
  } catch {
    throw noAnswer();
  }
}

/** @type {(route: string, options: RequestInit) => Promise<string>} */
async function body(route, options) {
  const { ok, status, text } = await send(route, options);
  if (ok) return text;
  // A proxy's error is not JSON.
  const error = text.startsWith("{") ? parse(text) : {};
  throw new Failure({ code: "no_answer", message: `The answer has the HTTP status ${status}.`, ...error });
}

/** How often a request that waits checks that the node is alive. */
const CHECK_MS = 10_000;

/** It waits as long as the node is alive, because the browser may be asking for a password. @type {(route: string) => Promise<string>} */
export async function getText(route) {
  const request = new AbortController();
  const check = () => send("/livez", { signal: AbortSignal.timeout(CHECK_MS) }).catch(() => request.abort());
  const timer = setInterval(() => document.hidden || check(), CHECK_MS);
  try {
    return await body(route, { signal: request.signal });
  } finally {
    clearInterval(timer);
  }
}

/** @type {(route: string) => Promise<any>} */
export const get = async (route) => parse(await getText(route));

/** @type {(route: string, json: string, options?: {key?: string, signal?: AbortSignal}) => Promise<any>} */
export async function post(route, json, { key, signal } = {}) {
  const headers = { "Content-Type": "application/json", ...(key && { "Idempotency-Key": key }) };
  return parse(await body(route, { method: "POST", headers, body: json, signal }));
}

/** The names of the plugins. Every client with a rule may list the commands. @type {() => Promise<string[]>} */
export const pluginNames = async () => [...new Set((await get("/v1/commands")).map((command) => command.plugin))];
