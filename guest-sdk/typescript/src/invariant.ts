// How invariants are declared.

import type { Awaitable } from "./command";
import { type View, context } from "./context";
import { native } from "./native";
import { checkOptions } from "./options";
import type { Handler } from "./outbox/handler";
import { type Pending, type PendingRequest, pending, pendingRequests } from "./outbox/pending";
import { traceOf } from "./runtime/stack";
import type { TableDefinition } from "./table";

/** What an invariant gets. A request is pending until it has ended, also while it waits for an operator after a failure. */
export interface InvariantView extends View<string> {
  /** The pending requests that have this handler. */
  pending<C>(handler: Handler<C>): Pending<C>;
  /** The pending requests to this endpoint, the oldest first. */
  pendingRequests(endpoint: string): PendingRequest[];
}

/** An invariant of the whole state, or of each `Row` of a table. */
export interface InvariantOptions<Row> {
  /** What must be true, in one line. */
  help?: string;
  /** Runs it once for each row of this table. Each has its own fuel, so the table can have any size. */
  each?: TableDefinition<Row>;
  /** Throws an `Error` that says what is wrong. It returns nothing: any result counts as a failure. */
  run(this: void, view: InvariantView, row: NoInfer<Row>): Awaitable<void>;
}

/** An invariant, for the `invariants` of a plugin. */
export interface Invariant {
  /** @internal */
  readonly help: string;
  /** @internal */
  readonly each: TableDefinition | undefined;
  /** @internal A stack trace of its declaration. */
  readonly declaration: string;
  /** @internal Calls the author's function, with the row that the running export has got. */
  check(this: void): unknown;
}

/** All that {@link invariant} has made, so that the build finds one that the plugin does not list. */
export const declared = new Set<Invariant>();

/** Declares something that must be true after every command. List it in the plugin's `invariants`. */
export function invariant<Row = undefined>(options: InvariantOptions<Row>): Invariant {
  const { help = "", each, run } = checkOptions("an invariant", options, { help: true, each: true, run: true });
  if (typeof run !== "function") throw new TypeError("an invariant needs the function `run`");
  const layout = each?.layout;
  if (!layout && ("each" in options || run.length > 1)) {
    throw new TypeError("an invariant of rows needs `each`, with a table that is declared before it");
  }
  const view: InvariantView = Object.freeze({ ...(context as View<string>), pending, pendingRequests });
  const check = () => run(view, layout?.decode(layout.row, native.word(0)) as Row);
  const made = { help, each, check, declaration: traceOf(new Error()) };
  declared.add(made);
  return made;
}
