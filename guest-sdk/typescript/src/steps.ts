// The functions of named steps: the code files in migrations/, which `hostctl migration new` writes.

import { decoding } from "./codec/reader";
import { decodeValue, encodeValue } from "./codec/value";
import { Rejection } from "./rejection";
import type { Shape } from "./shape";
import { type Type, plain } from "./types";

/** A function of a step. A step's file exports a list of them as its default. */
export interface MigrationFunction {
  /** @internal */
  readonly table: string;
  /** @internal */
  readonly direction: "up" | "down";
  /** @internal */
  readonly input: Shape;
  /** @internal */
  readonly output: Shape;
  /** @internal */
  run(this: void, row: never): readonly unknown[];
}

/** The functions of all steps, in the order of the schema. */
export const stepFunctions: (MigrationFunction & { step: string })[] = [];

function converting(direction: "up" | "down") {
  return <In, Out>(
    table: string,
    input: Type<In>,
    output: Type<Out>,
    convert: (row: In) => NoInfer<Out> | undefined,
  ): MigrationFunction => ({
    ...fill(table, input, output, (row) => [convert(row)].filter((made) => made !== undefined)),
    direction,
  });
}

function fill<In, Out>(table: string, input: Type<In>, output: Type<Out>, run: (row: In) => readonly NoInfer<Out>[]): MigrationFunction {
  return { table, direction: "up", input: plain(input, "a row"), output: plain(output, "a row"), run };
}

/** Declares the functions of a step. Their results must depend only on their parameters. */
export const migration = {
  /** Converts each row of a table in a deploy. `undefined` deletes the row. */
  up: /* @__PURE__ */ converting("up"),
  /** Converts each row back in a rollback. `undefined` deletes the row. */
  down: /* @__PURE__ */ converting("down"),
  /** Makes any number of rows of a table from each row of the step's `fill_from`. */
  fill,
};

/** The build calls this with the default export of each step's file. */
export function addStep(step: string, functions: unknown): void {
  if (!Array.isArray(functions)) throw new TypeError(`the step ${step} must end with \`export default [migration.up(…)]\``);
  for (const one of functions as MigrationFunction[]) stepFunctions.push({ ...one, step });
}

/** Runs the function at the position in `key`, and returns the encoded rows. */
export function runStepFunction(key: Uint8Array, value: Uint8Array): Uint8Array[] {
  const called = key.length === 4 ? stepFunctions[key.reduceRight((number, byte) => number * 256 + byte, 0)] : undefined;
  if (!called) throw new Rejection("no_migration", "the plugin has no such function of a step");
  const { step, table, direction, input, output, run } = called;
  const explain = () =>
    new Rejection("unreadable", `a row is not of the type that \`${direction}\` of the step ${step} takes for '${table}'`);
  return run(decoding(() => decodeValue(input, value) as never, explain)).map((row) => encodeValue(output, row));
}
