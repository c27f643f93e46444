// Patterns that build/rests.mjs rewrites, and those that it must leave alone.

import own from "./own.cjs";
import { describe, sourcesOf } from "./spreads.js";

type Row = Record<string, unknown>;

const { top, ...belowTop } = { top: 1, other: 2 };

export function restSources(): unknown {
  const log: unknown[] = [];
  const takers = [
    (source: Row) => {
      const { a, missing: renamed = "default", ...rest } = source;
      return [a, renamed, rest];
    },
    ({ a, ...rest }: Row) => {
      return [a, rest];
    },
    (source: Row) => {
      for (const { b, a, ...rest } of [source]) {
        return [a, b, rest];
      }
    },
    (source: Row) => [source].map(({ ...rest }) => [rest])[0],
    (source: Row) => [source].map(({ a, a: again, ...rest }) => [a, again, rest])[0],
    (source: Row) => [source].map(({ __proto__: parent, ...rest }) => [typeof parent, rest])[0],
  ];
  const outcomes = takers.flatMap((take) =>
    sourcesOf(log).map((source) => {
      try {
        const values = take(source as Row)!;
        const rest = values.pop() as object;
        return [values, describe(rest), describe({ ...rest, a: 0 }), describe(Object(source))];
      } catch (error) {
        return (error as Error).name;
      }
    }),
  );
  return [outcomes, log];
}

class Methods {
  taken: unknown;

  constructor({ a, ...rest }: Row) {
    this.taken = [a, rest];
  }

  set setter({ a, ...rest }: Row) {
    this.taken = [a, rest];
  }

  static *generate(first: number, { a, ...rest }: Row, last?: number): Generator {
    yield [first, a, rest, last];
  }
}

export async function restPlaces(): Promise<unknown> {
  const row: Row = { a: 1, "b c": 2, d: 3 };
  const found: unknown[] = [top, belowTop];

  const {
    "b c": spaced,
    list = [],
    ...lines
  } = await Promise.resolve(row);
  const { a: kept, ...first } = row, { d: last, ...second } = first;
  const { name, ...ofFunction } = () => {};
  const { a: text, ...ofTemplate } = `${(found.push("text"), "ab")}` as unknown as Row;
  found.push(spaced, list, lines, kept, last, second, name, ofFunction, text, ofTemplate);

  // A default value can change the source before the rest is made.
  const changing: Row = { a: 1 };
  const { absent = (changing.added = 2), ...changed } = changing;
  found.push(absent, changed);

  const closures = [];
  for (let { a, ...rest } of [row, { a: 2 }]) {
    closures.push(() => [a, rest]);
    [a, rest] = [rest, { a }];
  }
  // eslint-disable-next-line @typescript-eslint/no-unused-vars -- The body hides the variable on purpose.
  for (const { a, ...rest } of [row]) {
    const rest = "hidden";
    found.push(a, rest);
  }
  for (const { a, ...rest } of [row]) found.push(a, rest);
  for await (const { a, ...rest } of [Promise.resolve(row)]) {
    found.push(a, rest);
  }
  found.push(closures.map((closure) => closure()));

  const indexed = ({ a, ...rest }: Row, index: number) => [a, rest, index];
  function declared({ a, ...rest }: Row): unknown {
    return [(a = [a]), () => a, rest].map((it) => (typeof it === "function" ? it() : it));
  }
  const methods = new Methods(row);
  found.push([row, row].map(indexed), [row].map(declared), methods.taken, [indexed.length, indexed.name, declared.length]);
  methods.setter = { a: 4, e: 5 };
  // A generator takes its parameters apart when it is called.
  const generator = Methods.generate(0, changing, 9);
  changing.a = "later";
  found.push(methods.taken, [...generator]);

  // These arrow functions end in different ways.
  const chosen = row.a ? ({ a, ...rest }: Row) => [a, rest] : indexed;
  const curried = ({ a, ...rest }: Row) => (next: Row) => ({ ...rest, ...next, a });
  found.push(
    chosen(row, 0),
    curried(row)({ e: 4 }),
    [row].reduce((all, { a, ...rest }) => ({ ...all, [`${a}`]: rest }), {}),
    [row].map(({ a, ...rest }) => `${(found.push(rest), a)}`),
    await Promise.all([row].map(async ({ a, ...rest }) => [await a, rest])),
  );

  // These braces are literals.
  const a = 7;
  if (found.push({ a, ...first })) {
    found.push(((value = { a, ...first }) => value)());
  }
  return [found, row, own.parameters()];
}
