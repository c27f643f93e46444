// redlock. Each attempt reads and writes a counter under the lock, so two holders at once lose a count.

import assert from "node:assert/strict";
import Redis from "ioredis";
import Redlock from "redlock";
import { patienceMs, serve, url, waitFor } from "./attempts.mjs";

const client = new Redis(url);
const redlock = new Redlock([client]);
const impatient = new Redlock([client], { retryCount: 0 });

// By default, redlock gives up after two seconds.
const acquire = (names) => waitFor("the lock", () => redlock.lock(names, patienceMs).catch(() => null));

const both = await acquire(["door", "gate"]);
await assert.rejects(impatient.lock("gate", patienceMs), { name: "LockError" });
await both.extend(10 * patienceMs);
assert.ok((await client.pttl("gate")) > patienceMs);
await both.unlock();
assert.equal(await client.exists("door", "gate"), 0);

await client.set("door", "another holder", "PX", 100);
await (await acquire("door")).unlock();

await serve(async () => {
  const lock = await acquire("lock");
  try {
    await client.set("under-lock", Number(await client.get("under-lock")) + 1);
  } finally {
    await lock.unlock();
  }
});
console.log(`count ${await client.get("under-lock")}`);
await client.quit();
