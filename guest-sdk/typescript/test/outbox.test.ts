import { host } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Path, type RequestOptions, handler, plugin, t, write } from "../src";
import { context } from "../src/context";
import { respond } from "../src/outbox/handler";
import { HttpResponse } from "../src/outbox/response";

function posted(path: Path, options?: RequestOptions) {
  let parts: readonly unknown[] = [];
  host.send = (sent) => (parts = sent);
  context.endpoint("shop").post(path, options);
  return { path: parts[2], body: parts[3], headers: parts.slice(7) };
}

const response = (body: string, truncated = false) =>
  new HttpResponse(200, [["x-id", "7"]], new TextEncoder().encode(body), truncated);

test("segments and queries cannot change the rest of the path", () => {
  assert.equal(posted(["a/b", "?#%", "ü", 1n]).path, "/a%2Fb/%3F%23%25/%C3%BC/1");
  assert.equal(posted("/a?b=1", { query: { "c=": ["&", 0], d: undefined } }).path, "/a?b=1&c%3D=%26&c%3D=0");
  for (const segment of ["", ".", ".."]) assert.throws(() => posted(["a", segment]), { code: "invalid_argument" });
  assert.throws(() => posted([undefined as never]), /`path` must be a string or a number/);
});

test("JSON gets a content type unless the request has one", () => {
  assert.deepEqual(posted("", { json: null }), {
    path: "",
    body: new TextEncoder().encode("null"),
    headers: ["content-type", "application/json"],
  });
  const headers = { "Content-Type": "a/b", absent: undefined };
  assert.deepEqual(posted("", { json: 1, headers }).headers, ["Content-Type", "a/b"]);
  assert.throws(() => posted("", { json: { items: new Map() } }), /JSON has no Map/);
  assert.throws(() => posted("", { json: 1, body: "" }), /either/);
});

test("a truncated body is neither text nor JSON", () => {
  assert.deepEqual(response("\ufeff[1]").json(), [1]);
  assert.equal(response("").header("X-Id"), "7");
  assert.throws(() => response("12", true).text(), { code: "bad_response" });
  assert.throws(() => response("12", true).json(), { code: "bad_response" });
  assert.throws(() => response("secret").json(), { code: "bad_response", message: "the body is not JSON" });
});

test("an integer in a body keeps its digits", () => {
  const body = String.raw`{"a": [9007199254740993, 100000000000000000000, 1e21, 0.1], "b": "\" 9007199254740993"}`;
  assert.deepEqual(response(body).json(), { a: ["9007199254740993", 1e20, 1e21, 0.1], b: '" 9007199254740993' });
});

test("a handler must be listed once, and fit its stored requests", () => {
  const done = handler("done", { context: t.bool, run() {} });
  assert.throws(() => context.endpoint("a").get("", { handler: done, context: true }), /add the handler 'done'/);
  assert.throws(() => plugin({ commands: {}, handlers: [done, done] }), /two handlers/);
  const stored = Uint8Array.of(2);
  assert.throws(() => respond([done], context, ["old", stored, "timeout", ""]), { code: "unknown_handler" });
  assert.throws(() => respond([done], context, ["done", stored, "timeout", ""]), /another type/);
});

// `npm run check` fails if one of these lines compiles.
const paid = handler("paid", {
  context: t.u64,
  run(_ctx, _order, outcome) {
    if (outcome.ok) outcome.json();
    // @ts-expect-error An undelivered request has no body.
    else outcome.json();
  },
});
write({
  run(ctx) {
    // @ts-expect-error The context is missing.
    ctx.endpoint("a").get("", { handler: paid });
    // @ts-expect-error The context has another type.
    ctx.endpoint("a").get("", { handler: paid, context: "7" });
  },
});
