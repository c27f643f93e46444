// The first module of a bundle. It defines `__sdk`, which the build calls.

import { dispatch, sample, track } from "./dispatch";
import { load } from "./load";
import { loadingPlace } from "./stack";
import { whileLoading } from "./unsupported";

/** build/semantics.mjs replaces this with a function that has the rest of the bundle, and returns the plugin. */
declare const __hostdRest: () => unknown;

function start(evaluate: () => unknown): void {
  const loadPlugin = (input: Parameters<typeof load>[0]) => whileLoading(() => load(input, evaluate));
  Object.assign(globalThis, { __sdk: { dispatch, sample, track, loadingPlace, whileLoading, load: loadPlugin } });
}

start(__hostdRest);
