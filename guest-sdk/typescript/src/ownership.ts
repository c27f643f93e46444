// How ownership checks are declared.

import type { Awaitable } from "./command";
import { type View, context } from "./context";
import { native } from "./native";
import { checkOptions } from "./options";
import { traceOf } from "./runtime/stack";
import type { TableDefinition } from "./table";

/** What a call does to a row. */
export interface Change<Row> {
  /** The row before the call; `undefined` if the call inserts it. */
  readonly before: Row | undefined;
  /** The row after the call; `undefined` if the call deletes it. */
  readonly after: Row | undefined;
  /** The fields that an update changes, without shared ones. Empty for an insert or a delete. */
  readonly fields: readonly (keyof Row & string)[];
}

/** The options of {@link maySee}. */
export interface MaySeeOptions<Row> {
  /** The fields that everybody may see. */
  publicFields?: readonly (keyof Row & string)[];
  /** The commands that are not checked, such as those to which a token gives their right. */
  except?: readonly string[];
}

/** The options of {@link mayChange}. */
export interface MayChangeOptions<Row> {
  /** The fields that everybody may change, such as a counter. */
  sharedFields?: readonly (keyof Row & string)[];
  /** The commands that are not checked, such as those to which a token gives their right. */
  except?: readonly string[];
}

/** An ownership check, for the `ownership` of a plugin. */
export interface OwnershipCheck {
  /** @internal */
  readonly table: TableDefinition;
  /** @internal */
  readonly action: "see" | "change";
  /** @internal */
  readonly fields: readonly string[];
  /** @internal */
  readonly except: readonly string[];
  /** @internal A stack trace of its declaration. */
  readonly declaration: string;
  /** @internal Calls the author's function, with the rows that the running export has got. */
  check(this: void): unknown;
}

/** All checks that were made, so that the build finds one that the plugin does not list. */
export const declared = new Set<OwnershipCheck>();

/**
 * Declares who may see the rows of a table. List it in the plugin's `ownership`. The view has the caller of the checked call, and
 * a rejection means no.
 *
 * It refuses nothing, and never runs in production. Script tests, `hostd dev`, the fuzzer and dry runs report each call that shows
 * an end user or a visitor what they may not see.
 */
export function maySee<Row>(
  table: TableDefinition<Row>,
  allows: (view: View<string>, row: NoInfer<Row>) => Awaitable<boolean>,
  options: MaySeeOptions<NoInfer<Row>> = {},
): OwnershipCheck {
  checkArguments("maySee", table, allows, 2);
  const { publicFields, except } = checkOptions("maySee", options, { publicFields: true, except: true });
  return register(table, "see", publicFields, except, () => allows(context as View<string>, decode(table, native.word(0))));
}

/**
 * Declares who may change the rows of a table, as {@link maySee} does for seeing them. It must allow the new row of an insert, the
 * old row of a delete, and both rows of an update. Without it, those who may see a row may change it.
 */
export function mayChange<Row>(
  table: TableDefinition<Row>,
  allows: (view: View<string>, row: NoInfer<Row>, change: Change<NoInfer<Row>>) => Awaitable<boolean>,
  options: MayChangeOptions<NoInfer<Row>> = {},
): OwnershipCheck {
  checkArguments("mayChange", table, allows, 3);
  const { sharedFields, except } = checkOptions("mayChange", options, { sharedFields: true, except: true });
  const optional = (word: Uint8Array) => (word.length > 0 ? decode(table, word.subarray(1)) : undefined);
  return register(table, "change", sharedFields, except, () => {
    const fields = Array.from({ length: native.wordCount() - 3 }, (_, at) => native.toText(native.word(3 + at)) as keyof Row & string);
    const change = { before: optional(native.word(1)), after: optional(native.word(2)), fields };
    return allows(context as View<string>, decode(table, native.word(0)), change);
  });
}

function decode<Row>({ layout }: TableDefinition<Row>, stored: Uint8Array): Row {
  return layout.decode(layout.row, stored) as Row;
}

function checkArguments(what: string, table: TableDefinition | undefined, allows: unknown, parametersMax: number): void {
  if (!table?.layout) throw new TypeError(`the first argument of ${what} is a table that is declared before it`);
  if (typeof allows !== "function" || allows.length > parametersMax) {
    throw new TypeError(`the second argument of ${what} is a function of (view, row${parametersMax > 2 ? ", change" : ""})`);
  }
}

function register(
  table: TableDefinition,
  action: OwnershipCheck["action"],
  fields: readonly string[] = [],
  except: readonly string[] = [],
  check: () => unknown,
): OwnershipCheck {
  if (![fields, except].every((names) => Array.isArray(names) && names.every((name) => typeof name === "string"))) {
    throw new TypeError('the fields and the commands of an ownership check are arrays of names, such as ["name"]');
  }
  const made = { table, action, fields, except, check, declaration: traceOf(new Error()) };
  declared.add(made);
  return made;
}
