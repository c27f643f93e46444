// This runs before ./index.ts, which it imports.

import { RATE } from "./index.js";

export let early: unknown;
try {
  early = 10 * RATE;
} catch (error) {
  early = (error as Error).name;
}
