import { host } from "./native";

import assert from "node:assert/strict";
import { test } from "node:test";

import { type Type, callee, job, read, setting, t, table, topic } from "../src";
import { context } from "../src/context";
import { StoredJob, packJobState } from "../src/job";
import { replier } from "../src/replies";
import { install } from "../src/runtime/dispatch";
import { OK } from "../src/tokens";

const CENTS = 19.99 * 100;
const WANTED = "must be a number that is an integer from 0 to 4294967295, but is";

/** Each place that takes a value of this type in a field `cents`, with what its error calls it. */
function places(cents: Type<number>): [string, () => unknown][] {
  const Order = t.record({ id: t.u32, lines: t.list(t.record({ cents })) });
  const order = { id: 1, lines: [{ cents: 1 }, { cents: CENTS }] };
  const orders = table("orders", Order, { key: ["id"] });
  const prices = table("prices", t.record({ id: t.u32, cents }), { key: ["id"], indexes: { by_cents: ["cents"] } });
  const billing = job("billing", { state: Order, step: () => undefined });
  const sold = topic("sold", Order);
  install({ topics: [sold], commands: {} });
  host.call = () => [OK, 0];
  return [
    ["orders.lines[1].cents", () => orders.layout.encode(order)],
    ["prices.cents", () => prices.layout.encodePart(prices.layout.indexes[0]!.parts[0]!, CENTS)],
    ["reply.lines[1].cents", () => replier(Order.shape)(order)],
    ["reply", () => replier(cents.shape, cents.marks.secret)(CENTS)],
    ["billing.lines[1].cents", () => packJobState(billing, order)],
    ["sold.lines[1].cents", () => context.topic(sold).publish(order)],
    ["args.cents", () => context.call(callee.write("a.b", { args: { cents } }), { cents: CENTS })],
    ["args[0]", () => context.call(callee.write("a.b", { args: [cents] }), CENTS)],
    ["default of fee", () => setting("fee", cents, CENTS)],
  ];
}

test("a number that is no integer is named with its place", () => {
  const prices = table("prices", t.record({ cents: t.u32 }), { key: ["cents"] });
  const billing = job("billing", { key: t.tuple(t.text, t.u32), state: t.u8, step: () => undefined });
  install({ jobs: [billing], commands: { none: read({ run: () => undefined }) } });
  const keys: [string, () => unknown][] = [
    ["prices.cents", () => prices.layout.encodeKey(CENTS)],
    ["key of billing[1]", () => StoredJob.of(billing, ["a", CENTS])],
  ];
  for (const [place, run] of [...keys, ...places(t.u32)]) {
    assert.throws(run, { message: `\`${place}\` ${WANTED} the number 1998.9999999999998` });
  }
});

test("a secret number is not shown", () => {
  for (const [place, run] of places(t.u32.secret())) {
    assert.throws(run, { message: `\`${place}\` ${WANTED} another number` });
  }
  const Card = t.record({ card: t.record({ pins: t.list(t.u32) }).secret() });
  assert.throws(() => replier(Card.shape)({ card: { pins: [CENTS] } }), /but is another number$/);
});
