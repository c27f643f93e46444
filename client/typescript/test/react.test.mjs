// @ts-check
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Window } from "happy-dom";
import { act, createElement, StrictMode } from "react";
import { createRoot, hydrateRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

import { useClientStatus, useLive, useLivePages } from "@hostd/client/react";

import { error, reply, start, TEST_TIMEOUT_MS } from "./fake.mjs";

/** @import { TestContext } from "node:test" */
/** @import { Client } from "@hostd/client" */
/** @typedef {{ id: number, args: { key: string, after?: string } }} Subscribe */

const window = new Window();
Object.assign(globalThis, { window, document: window.document, IS_REACT_ACT_ENVIRONMENT: true });

/**
 * Runs a hook in StrictMode, on a node that replies with the argument `key`. A warning of React fails the test.
 * @template Result
 * @param {TestContext} t
 * @param {(client: Client, key: string) => Result} useHook
 * @param {(request: Subscribe) => unknown} subscribe
 */
async function mount(t, useHook, subscribe = ({ args }) => reply(args.key)) {
  const warnings = t.mock.method(console, "error");
  const root = createRoot(globalThis.document.createElement("div"));
  t.after(() => act(async () => root.unmount()));
  const { client, node } = await start(t);
  t.after(() => assert.equal(warnings.mock.callCount(), 0));
  Object.assign(node.answers, { subscribe });
  /** @type {Result[]} */
  const seen = [];
  const Probe = (/** @type {{ of: Client, name: string }} */ { of, name }) => void seen.push(useHook(of, name));
  /** Returns the results of all renders, from the action until the client asks for nothing more. */
  const after = async (/** @type {() => void} */ action) => {
    await act(async () => action());
    for (let count = -1; count !== node.got("subscribe").length; await act(() => client.members())) {
      count = node.got("subscribe").length;
      await act(() => client.members());
    }
    // StrictMode renders twice.
    return seen.splice(0).filter((one, at, all) => JSON.stringify(one) !== JSON.stringify(all[at + 1]));
  };
  const render = (/** @type {string} */ name, of = client) =>
    after(() => root.render(createElement(StrictMode, null, createElement(Probe, { of, name }))));
  const running = () => node.got("subscribe").filter(({ id }) => !node.got("cancel").some((one) => one.id === id));
  return { client, node, root, after, render, running };
}

const useGet = (/** @type {Client} */ client, /** @type {string} */ key) =>
  useLive(key && client.liveTyped("kv", "get", { key }));

const shown = (/** @type {ReturnType<typeof useGet>[]} */ results) =>
  results.map(({ status, value, error }) => `${status} ${value ?? error?.code ?? "-"}`);

describe("React hooks", { timeout: TEST_TIMEOUT_MS }, () => {
  test("equal arguments keep the query, and others never show its result", async (t) => {
    const { client, node, root, after, render, running } = await mount(t, useGet);
    assert.deepEqual(shown(await render("a")), ["loading -", "live a"]);
    const sent = node.got("subscribe").length;
    assert.deepEqual(shown(await render("a")), ["live a"]);
    assert.equal(node.got("subscribe").length, sent);
    assert.deepEqual(shown(await render("b")), ["loading -", "live b"]);
    assert.deepEqual(shown(await render("a")), ["loading -", "live a"]);
    assert.equal(running().length, 1);
    await after(() => root.render(null));
    assert.deepEqual([running(), client.status()], [[], "idle"]);
  });

  test("a skipped query and that of another client show nothing old", async (t) => {
    const { render, running } = await mount(t, useGet);
    await render("a");
    assert.deepEqual([shown(await render("")), running()], [["skipped -"], []]);
    assert.deepEqual(shown(await render("a")), ["loading -", "live a"]);
    assert.deepEqual([shown(await render("a", (await start(t)).client)), running()], [["loading -"], []]);
  });

  test("a query goes on after a rejection, and an ended one is not sent again", async (t) => {
    const { after, render, running } = await mount(t, useGet);
    await render("a");
    const send = async (/** @type {object} */ answer) => shown(await after(() => running()[0].answer(answer)));
    assert.deepEqual(await send({ event: "rejected", data: error("not_found").error }), ["live not_found"]);
    assert.deepEqual(await send(reply(null)), ["live -"]);
    assert.deepEqual(await send(error("permission_denied")), ["ended permission_denied"]);
    assert.deepEqual(shown(await render("a")), ["ended permission_denied"]);
    assert.deepEqual(shown(await render("b")), ["loading -", "live b"]);
  });

  test("a list keeps its pages until its arguments change", async (t) => {
    const { after, render, running } = await mount(
      t,
      (client, key) => useLivePages(key && ((after) => client.liveTyped("shop", "orders", { key, after }))),
      ({ args: { key, after } }) => reply(after === "1" ? { rows: [`${key}2`], next: null } : { rows: [`${key}1`], next: "1" }),
    );
    const first = (await render("a")).at(-1);
    assert.deepEqual([first?.rows, first?.hasMore], [["a1"], true]);
    const [loading, both] = await after(() => first?.loadMore());
    assert.deepEqual([loading.isLoadingMore, both.rows, both.hasMore], [true, ["a1", "a2"], false]);
    assert.equal((await render("a"))[0], both);
    assert.deepEqual((await render("b")).map(({ rows }) => rows), [[], ["b1"]]);
    const [skipped] = await render("");
    await after(skipped.loadMore);
    assert.deepEqual([skipped.status, skipped.rows, running()], ["skipped", [], []]);
  });

  test("a server renders without a request, and the page hydrates", async (t) => {
    const { client, node, after } = await mount(t, useGet);
    const page = createElement(() => `${shown([useGet(client, "a"), useGet(client, "")])},${useClientStatus(client)}`);
    const container = globalThis.document.createElement("div");
    await after(() => (container.innerHTML = renderToString(page)));
    assert.deepEqual([container.textContent, node.got("subscribe")], ["loading -,skipped -,idle", []]);
    const root = await act(async () => hydrateRoot(container, page, { onRecoverableError: console.error }));
    await after(() => {});
    assert.equal(container.textContent, "live a,skipped -,connected");
    await after(() => root.unmount());
  });

  test("a call in place of a query is explained", () => {
    // @ts-expect-error A promise is no live query.
    assert.throws(() => useLive(Promise.resolve(1)), /needs a live query/);
  });
});
