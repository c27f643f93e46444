// Generates cases, with the same results in every engine.

/** A function and its arguments. */
export type Case = [run: (...values: never[]) => unknown, ...values: unknown[]];

/** How many cases, and what makes each. */
export type Group = [count: number, make: (index: number) => Case];

let seed = 1;

export function below(limit: number): number {
  seed = (seed + 0x9e3779b9) | 0;
  const mixed = Math.imul(seed ^ (seed >>> 16), 0x21f0aaad);
  return Math.floor(((Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97) >>> 0) / 2 ** 32) * limit);
}

export const pick = <const T>(...items: T[]): T => items[below(items.length)];
export const maybe = <const T>(...items: T[]): T | undefined => (below(2) ? pick(...items) : undefined);
export const seldom = <const T>(...items: T[]): T | undefined => (below(5) ? undefined : pick(...items));
export const several = <T>(most: number, make: () => T): T[] => Array.from({ length: below(most + 1) }, make);
export const textOf = (most: number, pieces: Iterable<string>): string => several(most, () => pick(...pieces)).join("");
export const call = <A extends unknown[]>(values: [...A], run: (...values: A) => unknown): Case => [
  run as never,
  ...values,
];
export const listed = (...runs: (() => unknown)[]): Group => [runs.length, (index) => [runs[index % runs.length]]];

const show = (value: unknown): string =>
  JSON.stringify(value, (_, it) =>
    typeof it === "bigint" || (typeof it === "number" && !isFinite(it)) ? `${it}` : it,
  );

/** The arguments and outcome of a case. Of an error only the class counts, unless it is the refusal of a plugin. */
export function outcome([, make]: Group, index: number): [string, string] {
  seed = Math.imul(index, 0x2c1b3c6d);
  const [run, ...values] = make(index);
  const input = show(values);
  try {
    return [input, `${show(run(...(values as never[])))}`];
  } catch (error) {
    const { name, message } = error as Error;
    return [input, message.startsWith("a plugin has no") ? message : `throws ${name}`];
  }
}
