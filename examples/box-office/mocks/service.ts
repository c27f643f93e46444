// Stands for an outside service: the payment provider, or the receiver of webhooks. It is as unreliable as a real one, and
// acts once for each idempotency key.

import { json, serve } from "./serve.js";

export interface Service {
  url: string;
  /** The requests on which it has acted, by their idempotency keys. */
  accepted: Map<string, { order: number; customer: string }>;
  /** How many attempts have arrived. */
  attempts: number;
}

/** Starts one. It declines the customer `broke`. */
export async function startService(): Promise<Service> {
  const service: Service = { url: "", accepted: new Map(), attempts: 0 };
  service.url = await serve((request, body, response) => {
    service.attempts += 1;
    const sale = JSON.parse(body);
    if (sale.customer === "broke") return json(response, { error: "declined" }, 402);

    const key = String(request.headers["idempotency-key"]);
    const isNew = !service.accepted.has(key);
    service.accepted.set(key, sale);
    // It has acted, but of every four requests one gets no answer, and one loses its connection.
    if (isNew && service.accepted.size % 4 === 2) return;
    if (isNew && service.accepted.size % 4 === 3) return response.destroy();
    json(response, { id: key }, 201);
  });
  return service;
}
