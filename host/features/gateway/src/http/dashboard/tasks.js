// Work that repeats. It ends with its signal, and rests while the tab is hidden.

/** Ends early when the signal aborts. @type {(ms: number, signal: AbortSignal) => Promise<void>} */
export const pause = (ms, signal) => new Promise((resolve) => {
  const end = () => {
    clearTimeout(timer);
    signal.removeEventListener("abort", end);
    resolve();
  };
  const timer = setTimeout(end, ms);
  signal.addEventListener("abort", end);
});

/**
 * Starts the work whenever the tab becomes visible. The signal that it gets aborts when the tab is hidden.
 * @type {(signal: AbortSignal, work: (visible: AbortSignal) => unknown) => void}
 */
export function whileVisible(signal, work) {
  let running = new AbortController();
  const update = () => {
    running.abort();
    running = new AbortController();
    if (!document.hidden && !signal.aborted) work(running.signal);
  };
  document.addEventListener("visibilitychange", update, { signal });
  signal.addEventListener("abort", update);
  update();
}

/** Runs a step now, and again after each pause. @type {(ms: number, signal: AbortSignal, step: () => unknown) => void} */
export const poll = (ms, signal, step) => whileVisible(signal, async (visible) => {
  while (!visible.aborted) {
    await step();
    await pause(ms, visible);
  }
});
