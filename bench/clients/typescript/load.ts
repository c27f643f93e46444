/** Writes through the TypeScript client. bench/src/system/clients.rs describes the argument and the output. */

import { connect } from "@hostd/client";

type Plan = Record<"callers" | "keys" | "stride" | "first" | "value_bytes" | "warmup_ms" | "duration_ms", number>;

const plan = JSON.parse(process.argv[2] ?? "") as Plan;
const client = await connect();
const from = performance.now() + plan.warmup_ms;
const until = from + plan.duration_ms;
const latencies: number[] = [];
let total = 0;

async function caller(): Promise<void> {
  for (let start = performance.now(); start < until; start = performance.now()) {
    const number = plan.first + total++;
    const row = ((number % plan.keys) * plan.stride) % plan.keys;
    await client.call("set", [`key:${String(row).padStart(12, "0")}`, String(number).padStart(plan.value_bytes, "0")]);
    const end = performance.now();
    if (end >= from && end < until) latencies.push(end - start);
  }
}

await Promise.all(Array.from({ length: plan.callers }, caller));
await client.close();

const sorted = Float64Array.from(latencies).sort();
const [p50_us, p99_us] = [0.5, 0.99].map((q) => (sorted[Math.floor(q * sorted.length)] ?? 0) * 1e3);
const seconds = plan.duration_ms / 1e3;
console.log(JSON.stringify({ operations: sorted.length, errors: 0, seconds, p50_us, p99_us, total }));
