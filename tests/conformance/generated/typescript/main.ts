/** Calls the plugins zoo and kv through generated clients. */

import assert from "node:assert/strict";
import { inspect } from "node:util";

import { connect, NotFoundError } from "@hostd/client";
import { formatTime, parseTime } from "@hostd/client/typed";

import { AwkwardClient } from "./awkward_client.js";
import { KvClient } from "./kv_client.js";
import { type Animal, DuplicateError, NoRoomError, type Sample, type WatchedAnimal, ZooClient } from "./zoo_client.js";

const MOST = 2n ** 64n - 1n;

async function values(zoo: ZooClient): Promise<void> {
  const sample: Sample = {
    tame: true,
    small: -128,
    least: -(2n ** 63n),
    most: MOST,
    ratio: 0.1,
    limits: [-Infinity, 0.1, 1e300],
    class: "größe",
    bytes: Uint8Array.of(0, 255),
    digest: Uint8Array.of(1, 2, 3, 255),
    bornAt: new Date(1_700_000_000_123),
    nap: 5_400_000.25,
    gaps: [undefined, ""],
    pair: ["a", -1n],
    byName: new Map([["__proto__", 1]]),
    byId: new Map([[MOST, "raw_meat"]]),
    byDiet: new Map([["plants", false]]),
    byBytes: [[Uint8Array.of(255), 7]],
    origins: [{ kind: "wild" }, { kind: "zoo", value: "" }, { kind: "bred", value: { mother: 1n } }],
    pedigree: { name: "cub", mother: { name: "mother", young: [] }, young: [] },
  };
  assert.deepEqual(await zoo.echo(sample), sample);
  for (const origin of sample.origins) assert.deepEqual(await zoo.echoOrigin(origin), origin);

  // These would become zeros, no bytes, an empty map and a shorter tuple.
  for (const wrong of [{ bytes: "ab" }, { bytes: new ArrayBuffer(2) }, { byName: { a: 1 } }, { pair: ["a", 1n, 2n] }]) {
    await assert.rejects(zoo.echo({ ...sample, ...(wrong as object) }), { code: "invalid_argument" });
  }

  const { bytes, bornAt, nap } = sample;
  const scalars = await zoo.echoScalars(MOST, Infinity, true, bytes, bornAt, nap, "raw_meat");
  assert.deepEqual(scalars, [[MOST, Infinity, true], bytes, [bornAt, nap], "raw_meat"]);
}

async function decimals(zoo: ZooClient): Promise<void> {
  const id = "123e4567-e89b-12d3-a456-426614174000";
  const [price, rate] = [`-${"9".repeat(26)}.9`, `0.${"0".repeat(27)}1`];
  const events = await zoo.watchTickets();
  await zoo.sell({ id: id.toUpperCase(), price, rates: [[id, rate]] });
  const { value: event } = await events.next();
  assert(event?.type === "put");
  assert.deepEqual(await zoo.ticket(event.key.id, event.key.price), { id, price: `${price}0`, rates: [[id, rate]] });
  events.close();
  for (const wrong of ["0.001", 19.9 as never]) await assert.rejects(zoo.ticket(id, wrong), { code: "invalid_argument" });
}

async function dates(zoo: ZooClient): Promise<void> {
  const booked = "2040-06-01T09:00:00.000003316Z";
  const events = await zoo.watchVisits();
  for (const text of ["0001-01-01T00:00:00.000Z", "1965-03-14T23:59:59.000000001Z", "9999-12-31T23:59:59.999999999Z"]) {
    const [day, at] = [text.slice(0, 10), parseTime(text)];
    await zoo.book({ day, at, booked: parseTime(booked), stay: 1e-6, earlier: [[day, at]] });
    const { value: event } = await events.next();
    assert(event?.type === "put");
    const found = await zoo.visit(event.key.day, event.key.at, event.key.booked);
    assert(found);
    assert.deepEqual([found.day, formatTime(found.at), formatTime(found.booked), found.stay], [day, text, booked, 1e-6]);
    assert.equal(JSON.stringify(found.earlier), JSON.stringify([[day, text]]));
    await assert.rejects(zoo.book(event.row), DuplicateError);
  }
  events.close();
  await assert.rejects(zoo.visit("2040-02-30", new Date(), new Date()), { code: "invalid_argument" });
}

async function arguments_(zoo: ZooClient): Promise<void> {
  assert.equal(await zoo.describe("a", { stale: true }), "[97] None None None false");
  const described = await zoo.describe(Uint8Array.of(255), { second: "b", time: 1000, loud: true });
  assert.equal(described, '[255] None Some("b") Some(1s) true');
  assert.deepEqual(await zoo.list(["a", "b"], [1n, 2n]), [["a", 1n], ["b", 2n]]);
}

async function writes(zoo: ZooClient): Promise<void> {
  const key = { house: "a/b", id: MOST };
  const animal: Animal = { ...key, diet: "plants", keeper: { name: "ada", phone: "555" }, chip: "4242" };
  const row: WatchedAnimal = { ...key, diet: "plants", keeper: { name: "ada" } };

  const messages = await zoo.watchArrived();
  assert.equal(await zoo.admit(animal), MOST);
  for await (const { topic, payload } of messages) {
    assert.deepEqual([topic, payload], ["arrived/a/b", row]);
    break;
  }
  assert.deepEqual([await zoo.find("a/b", MOST), await zoo.find("a/b", 1n)], [animal, undefined]);
  assert.doesNotMatch(inspect(await zoo.find("a/b", MOST)), /555|4242/);

  await assert.rejects(zoo.admit({ ...animal, house: "attic" }), NoRoomError);
  await assert.rejects(zoo.admit(animal), DuplicateError);
  await assert.rejects(zoo.release("attic", 0n), NotFoundError);

  for await (const event of await zoo.watchAnimals({ prefix: "b", present: true })) {
    assert.equal(event.type, "synced");
    break;
  }

  const watch = await zoo.watchAnimals({ prefix: "a%2Fb/", present: true });
  await zoo.release("a/b", MOST);
  await zoo.admit(animal);
  const events = [];
  for await (const event of watch) {
    events.push([event.type, "key" in event && event.key, "row" in event && event.row]);
    if (event.type === "put") break;
  }
  assert.deepEqual(events, [["present", key, row], ["synced", false, false], ["delete", key, false], ["put", key, row]]);
}

async function liveQueries(zoo: ZooClient): Promise<void> {
  const animal: Animal = { house: "live", id: MOST, diet: "plants", keeper: { name: "ada", phone: "555" }, chip: "7" };
  const seen: (Animal | undefined)[] = [];
  for await (const found of zoo.live.find("live", MOST)) {
    if (seen.push(found) === 3) break;
    await (found ? zoo.release("live", MOST) : zoo.admit(animal));
  }
  assert.deepEqual(seen, [undefined, animal, undefined]);

  const described = zoo.live.describe("a", { loud: true });
  assert.equal(await new Promise((resolve, reject) => described.subscribe(resolve, reject)), "[97] None None None true");
  described.close();
}

async function olderClient(older: AwkwardClient): Promise<void> {
  assert.deepEqual(await older.find("a/b", MOST), { id: MOST });
  // The type of the reply lacks the first variant, and that of the argument the second too.
  for (const origin of [{ kind: "zoo", value: "a" }, { kind: "bred", value: { father: null, mother: "1" } }]) {
    assert.deepEqual(await older.echoOrigin(origin as never), origin);
    for await (const reply of older.live.echoOrigin(origin as never)) {
      assert.deepEqual(reply, origin);
      break;
    }
  }
}

async function withoutSchema(kv: KvClient): Promise<void> {
  await kv.set("a", Uint8Array.of(255), { seconds: 1000n });
  assert.deepEqual(await kv.mget(["a", "b"]), [Uint8Array.of(255), null]);
}

const client = await connect({ timeoutMs: 60_000 });
await values(new ZooClient(client));
await dates(new ZooClient(client));
await decimals(new ZooClient(client));
await arguments_(new ZooClient(client));
await writes(new ZooClient(client));
await liveQueries(new ZooClient(client));
await olderClient(new AwkwardClient(client, "zoo"));
await withoutSchema(new KvClient(client));
await client.close();
