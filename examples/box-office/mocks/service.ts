// Stands for an outside service: the payment provider, or the receiver of webhooks. It is as unreliable as a real one, and
// treats `Idempotency-Key` as the IETF draft for that header says. Declines and replayed responses look like Stripe's.

import { setTimeout as sleep } from "node:timers/promises";
import { json, serve } from "./serve.js";

export interface Service {
  url: string;
  /** The requests on which it has acted, by their idempotency keys. */
  accepted: Map<string, { order: number; customer: string }>;
  /** How many attempts have arrived. */
  attempts: number;
  /** How many of them got 409, because the first attempt was still running. */
  conflicts: number;
}

/** The first request with a key. It has no result while it runs. */
interface Operation {
  body: string;
  result?: [body: unknown, status: number];
}

/** How long a slow request runs: longer than an attempt may take, and than an election. */
const SLOW_MS = 5_000;

/** Starts one. It declines the customer `broke`. */
export async function startService(): Promise<Service> {
  const service: Service = { url: "", accepted: new Map(), attempts: 0, conflicts: 0 };
  const operations = new Map<string, Operation>();
  service.url = await serve(async (request, body, response) => {
    service.attempts += 1;
    const refuse = (status: number, code: string): void => json(response, { error: { code } }, status);
    const key = request.headers["idempotency-key"];
    if (typeof key !== "string") return refuse(400, "idempotency_key_missing");

    const first = operations.get(key);
    if (first) {
      if (first.body !== body) return refuse(422, "idempotency_key_reused");
      if (first.result) return json(response.setHeader("idempotent-replayed", "true"), ...first.result);
      service.conflicts += 1;
      return refuse(409, "idempotency_key_in_use");
    }

    const sale = JSON.parse(body);
    const operation: Operation = { body };
    operations.set(key, operation);
    const isDeclined = sale.customer === "broke";
    if (!isDeclined) service.accepted.set(key, sale);
    // Of every four requests one is slow, and one loses its connection. Both are carried out.
    if (operations.size % 4 === 2) await sleep(SLOW_MS);
    else if (operations.size % 4 === 3) response.destroy();
    operation.result = isDeclined ? [{ error: { type: "card_error", code: "card_declined" } }, 402] : [{ id: key }, 201];
    json(response, ...operation.result);
  });
  return service;
}
