// Runs a function of flows.mjs, and returns what it and its closures have seen.

class Trace {
  readonly seen: unknown[] = [];
  #closures: (() => unknown)[] = [];
  #pending: Promise<unknown>[] = [];
  #count = 0;
  #iterations = 0;
  #depth = 0;

  next = (): number => ++this.#count;
  often = (): boolean => Math.imul(this.next(), 0x9e3779b9) >>> 29 < 5;
  isTired = (): boolean => ++this.#iterations > 40;
  error = (): unknown => ({ code: this.next() });
  log = (...values: unknown[]): void => void this.seen.push(...values);
  wait = (promise: Promise<unknown>): void => void this.#pending.push(promise.then(this.log, this.caught));
  callOne = (): void => this.#call(this.#closures[this.next() % this.#closures.length]);

  caught = (error: unknown): number => {
    this.log(error instanceof Error ? error.name : error);
    return this.next();
  };

  fail(): void {
    if (this.often()) throw this.error();
  }

  keep(closure: () => unknown): number {
    if (this.#closures.length < 60) this.#closures.push(closure);
    return 1;
  }

  *items(): Generator<number> {
    try {
      yield* [1, 2, 3];
    } finally {
      this.log("closed");
    }
  }

  async *slowItems(): AsyncGenerator<number> {
    try {
      yield 1;
      yield 2;
    } finally {
      this.log(await "closed");
      this.fail();
    }
  }

  /** Resumes a generator in each of the three ways. */
  drive(generator: Generator): void {
    for (let step = 0; step < 5; step++) this.log(generator[this.#way()](this.next()));
  }

  async driveAsync(generator: AsyncGenerator): Promise<void> {
    for (let step = 0; step < 5; step++) this.log(await generator[this.#way()](this.next()));
  }

  /** The second round shows what the closures have written in the first. */
  async finish(): Promise<void> {
    for (const promise of this.#pending) await promise;
    for (const closure of [...this.#closures, ...this.#closures]) this.#call(closure);
    for (const promise of this.#pending) await promise;
  }

  #way(): "next" | "return" | "throw" {
    return this.often() ? "next" : this.often() ? "return" : "throw";
  }

  /** A closure can call the closures, among them itself. */
  #call(closure: (() => unknown) | undefined): void {
    if (!closure || this.#depth > 1) return;
    this.#depth++;
    try {
      this.log(closure());
    } catch (error) {
      this.caught(error);
    }
    this.#depth--;
  }
}

export type Flow = (t: Trace) => unknown;

export async function runFlow(flow: Flow): Promise<string> {
  const trace = new Trace();
  trace.wait((async () => flow(trace))());
  await trace.finish();
  return JSON.stringify(trace.seen);
}
