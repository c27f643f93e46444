// Signs deliveries with the senders' own libraries. Each line of input is one delivery, and gets a line with its headers.
import { createInterface } from "node:readline";

import { sign } from "@octokit/webhooks-methods";
import { Webhook } from "standardwebhooks";
import Stripe from "stripe";

/** @typedef {{ secret: string, id: string, body: string }} Delivery */

/** @type {Record<string, (delivery: Delivery, timestamp: number) => Promise<Record<string, string>>>} */
const styles = {
  standard: async ({ secret, id, body }, timestamp) => ({
    "webhook-id": id,
    "webhook-timestamp": String(timestamp),
    "webhook-signature": new Webhook(secret).sign(id, new Date(timestamp * 1000), body),
  }),
  stripe: async ({ secret, body }, timestamp) => ({
    "stripe-signature": Stripe.webhooks.generateTestHeaderString({ payload: body, secret, timestamp }),
  }),
  github: async ({ secret, body }) => ({ "x-hub-signature-256": await sign(secret, body) }),
};

for await (const line of createInterface({ input: process.stdin })) {
  const delivery = JSON.parse(line);
  const timestamp = Math.floor(Date.now() / 1000) - delivery.age;
  console.log(JSON.stringify(await styles[delivery.style](delivery, timestamp)));
}
