// Checks and runs a plugin's ownership checks, so that no mistake in one passes as "allowed".

import { type OwnershipCheck, declared } from "../ownership";
import type { PluginOptions } from "../plugin";
import { Rejection } from "../rejection";
import { unlisted } from "../table/layout";
import { refuse } from "./invariants";

/** The plugin's ownership checks by the names of their reads. Throws if one would never run. */
export function ownershipOf({ ownership = [], tables = [] }: PluginOptions): Map<string, OwnershipCheck> {
  const isArray: boolean = Array.isArray(ownership);
  if (!isArray || !ownership.every((one) => declared.has(one))) {
    throw new TypeError("`ownership` is an array of maySee(…) and mayChange(…)");
  }
  const named = new Map<string, OwnershipCheck>();
  for (const one of declared) {
    const { table, action } = one;
    const read = `may-${action}:${table.layout.name}`;
    if (!ownership.includes(one)) refuse(one, "add this check to `ownership` of the plugin");
    if (!tables.includes(table)) unlisted(table.layout);
    if (named.has(read)) refuse(one, `two checks say who may ${action} the rows of '${table.layout.name}'; join them into one`);
    named.set(read, one);
  }
  return named;
}

/** Returns 1 if the caller may and 0 if not, or a promise of that. It throws if the check has a bug. */
export function runOwnershipCheck({ check }: OwnershipCheck): number | Promise<number> {
  try {
    const result = check();
    return result instanceof Promise ? result.then(fromResult, fromError) : fromResult(result);
  } catch (error) {
    return fromError(error);
  }
}

function fromResult(result: unknown): number {
  if (typeof result === "boolean") return Number(result);
  throw new TypeError(`an ownership check has returned a value of the type ${typeof result}; return true or false`);
}

function fromError(error: unknown): number {
  if (error instanceof Rejection) return 0;
  throw error;
}
