// Checks and runs a plugin's invariants, so that no mistake in one passes as "holds".

import { dashed } from "../arguments";
import { type Invariant, declared } from "../invariant";
import type { PluginOptions } from "../plugin";
import { Rejection } from "../rejection";
import { unlisted } from "../table/layout";
import { explain } from "./stack";

/** The plugin's invariants by the names that hostd shows. Throws if one would never run. */
export function invariantsOf({ invariants = {}, commands, tables = [] }: PluginOptions): Map<string, Invariant> {
  if (Array.isArray(invariants)) throw new TypeError("`invariants` is an object with their names, as `commands` is");
  const named = new Map<string, Invariant>();
  for (const [property, invariant] of Object.entries(invariants)) {
    const name = dashed(property);
    if (!declared.has(invariant)) throw new TypeError(`declare '${name}' of \`invariants\` with invariant({ … })`);
    if (!/^[a-z][a-z\d-]*$/.test(name)) {
      refuse(invariant, `'${name}' cannot be an invariant's name; use a letter, then letters, digits and dashes`);
    }
    if (named.has(name)) refuse(invariant, `two invariants have the name '${name}'`);
    if (invariant.each && !tables.includes(invariant.each)) unlisted(invariant.each.layout);
    named.set(name, invariant);
  }
  for (const invariant of declared) {
    if (Object.values<unknown>(commands).includes(invariant)) {
      refuse(invariant, "move this invariant from `commands` to `invariants` of the plugin");
    }
    if (!Object.values(invariants).includes(invariant)) {
      refuse(invariant, "add this invariant to `invariants` of the plugin, with a name of its own");
    }
  }
  return named;
}

/** Throws an error that has the place of a declaration. */
export function refuse({ declaration }: { declaration: string }, message: string): never {
  throw Object.assign(new TypeError(message), { stack: declaration });
}

/** Throws a `Rejection` unless the invariant holds. `settle` waits for a promise. */
export function runInvariant({ check, declaration }: Invariant, settle: (value: unknown) => unknown): undefined {
  try {
    const result = settle(check());
    if (result === undefined) return;
    throw new TypeError(`\`run\` has returned a value of the type ${typeof result}; return nothing, or throw an Error`);
  } catch (error) {
    throw asRejection(error, declaration);
  }
}

/** A plain `Error` is the author's message. Others are mostly bugs in the invariant, so they get their place. */
function asRejection(error: unknown, declaration: string): Rejection {
  if (error instanceof Rejection) return error;
  const message = error instanceof Error && error.name === "Error" ? error.message : error;
  return new Rejection("error", typeof message === "string" && message ? message : explain(error, declaration).summary);
}
