// BullMQ with two workers, the events of its queue, and a flow.

import assert from "node:assert/strict";
import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";
import { patienceMs, serve, url, waitFor } from "./attempts.mjs";

const { hostname: host, port } = new URL(url);
const options = { connection: { host, port: Number(port) } };

const jobs = {
  record: (job) => console.log(`ran ${job.data}`),
  echo: (job) => job.data,
  sum: async (job) => Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value),
  fail: (job) => Promise.reject(new Error(`attempt ${job.attemptsStarted}`)),
};

const queue = new Queue("jobs", options);
// From the first event on, so that none is missed while it connects.
const events = new QueueEvents("jobs", { ...options, lastEventId: "0" });
const flows = new FlowProducer(options);
const workers = [1, 2].map(() => new Worker("jobs", async (job) => jobs[job.name](job), options));
const completed = new Set();
events.on("completed", ({ jobId }) => completed.add(jobId));

const result = (job) => job.waitUntilFinished(events, patienceMs);
assert.equal(await result(await queue.add("echo", "later", { delay: 200, priority: 3 })), "later");
await assert.rejects(result(await queue.add("fail", {}, { attempts: 2, backoff: 50 })), /attempt 2/);
const children = [3, 4].map((data) => ({ name: "echo", queueName: "jobs", data }));
assert.equal(await result((await flows.add({ name: "sum", queueName: "jobs", children })).job), 7);
await queue.upsertJobScheduler("yearly", { pattern: "0 0 1 1 *" }, { name: "echo" });
assert.deepEqual((await queue.getJobSchedulers()).map(({ key }) => key), ["yearly"]);
assert.ok(await queue.removeJobScheduler("yearly"));

const added = [];
await serve(async (number) => added.push((await queue.add("record", number)).id));
await waitFor("an event for each job", () => added.every((id) => completed.has(id)));
await Promise.all([...workers, events, flows].map((part) => part.close()));
const left = await queue.getJobCounts("wait", "active", "delayed", "failed");
assert.deepEqual(left, { wait: 0, active: 0, delayed: 0, failed: 1 });
await queue.obliterate();
assert.equal(await queue.getCompletedCount(), 0);
await queue.close();
