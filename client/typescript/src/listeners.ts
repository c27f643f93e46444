/** Callbacks of the application. One that throws disturbs neither the others nor the client. */

export class Listeners {
  readonly #all = new Set<() => void>();

  get size(): number {
    return this.#all.size;
  }

  /** Returns the function that removes it. */
  add(listener: () => void): () => void {
    // The same function may be added twice.
    const entry = () => listener();
    this.#all.add(entry);
    return () => void this.#all.delete(entry);
  }

  notify(): void {
    for (const listener of [...this.#all]) {
      try {
        if (this.#all.has(listener)) listener();
      } catch (error) {
        reportUncaught(error);
      }
    }
  }
}

/** A browser logs the error, and Node.js exits, as for any exception that nothing catches. */
export function reportUncaught(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
