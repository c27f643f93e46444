// A line that a comment names is where that command stops, or what the build warns of.

import { plugin, read, t, write } from "@hostd/sdk";

const YEAR = new Date().getFullYear(); // clock

const SEED = Math.random(); // random

function descend(depth: number): number {
  return descend(depth + 1) + 1; // recurse
}

// Lines that only look like loops, and loops that cannot have a statement before them.
function lookAlike(): string {
  let turns = 0;
  outer: for (;;) for (;;) if (++turns < 3) continue outer; else break outer;
  do turns++;
  while (turns < 5);
  if (turns < 0) while (turns < 0) turns++;
  else turns *= 2;
  return `${turns}
    while (it lasts) {`;
}
if (lookAlike() !== "10\n    while (it lasts) {") throw new Error(lookAlike());

const spin = write({
  args: { limit: t.u32 },
  run(_, { limit }) {
    let sum = Math.abs(SEED);
    for (let step = 0; step < limit; step++) sum ^= step * YEAR;
    while (sum !== -1) sum += 2; // spin
  },
});

const poll = read({
  run(view) {
    while (!view.state.get("never")); // poll
  },
});

const recurse = write({ reply: t.u32, run: () => descend(0) });

const hoard = write({
  run() {
    const kept = [];
    for (;;) kept.push(new ArrayBuffer(4000)); // hoard
  },
});

export default plugin({ commands: { spin, poll, recurse, hoard } });
