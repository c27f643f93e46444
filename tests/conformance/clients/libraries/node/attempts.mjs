// What the programs share. `tests/libraries.rs` describes their input and output.

import { AssertionError } from "node:assert";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

export const url = process.env.REDIS_URL;

// Far longer than anything takes, because the machine may be busy.
export const patienceMs = 120_000;

// Returns the first true result of `condition`.
export async function waitFor(what, condition) {
  const deadline = performance.now() + patienceMs;
  while (performance.now() < deadline) {
    const found = await condition();
    if (found) return found;
    await sleep(50);
  }
  throw new Error(`waited without success for: ${what}`);
}

// Calls `attempt` with each number of the input, without waiting for the earlier calls.
export async function serve(attempt) {
  const answers = [];
  for await (const number of createInterface({ input: process.stdin })) {
    const answer = attempt(Number(number)).then(
      () => `done ${number}`,
      (error) => `${error instanceof AssertionError ? "wrong" : "failed"} ${number} ${error}`,
    );
    answers.push(answer.then(console.log));
  }
  await Promise.all(answers);
}
