// Runs the author's code for the exports of glue/exports.wat.

import { Arguments, dashed } from "../arguments";
import { escapeAscii, startsWith, utf8 } from "../bytes";
import { planOf } from "../codec/plan";
import { Reader } from "../codec/reader";
import { COMMAND_OPTIONS, type Command } from "../command";
import { context } from "../context";
import { StoredJob, dueJob } from "../job";
import { type CommandSteps, native } from "../native";
import { checkSpelling } from "../options";
import { type Ended, respond } from "../outbox/handler";
import { parseWord, wanted } from "../parse";
import { attempts } from "../password";
import type { PluginOptions } from "../plugin";
import { listQueries, unwrapResult } from "../query";
import { type Lowered, Rejection, lower } from "../rejection";
import { rejecting } from "../rejects";
import { isInteger, replier } from "../replies";
import { runStepFunction } from "../steps";
import { opened } from "../table/layout";
import { Rows } from "../table/rows";
import { t } from "../types";
import { ERROR, TRACE, log } from "./console";
import { invariantsOf, runInvariant } from "./invariants";
import { ownershipOf, runOwnershipCheck } from "./ownership";
import { explain, runningPlaces } from "./stack";

const { runJobs, word } = native;

// The operations of the glue.
const UNKNOWN_COMMAND = 0;
const COMMAND_THREW = 1;
const WAKE = 2;
const STEP_FUNCTION = 4;
const RESPOND = 5;
// Any larger number is the plan with which the glue is about to encode a proxy.

/** The glue compares a table with each of these in turn. With more, the interpreter would be faster. */
const LOOKED_UP_MAX = 32;

export interface Installed {
  name: string;
  command: Command;
  args: Arguments;
}

let plugin: PluginOptions;

function addCommand(name: string, writes: boolean, ...steps: CommandSteps): void {
  const bytes = utf8(name);
  native.addCommand(native.plan(bytes), bytes.length, writes, ...steps);
}

/** Makes the plugin the one that the glue runs. */
export function install(options: PluginOptions): Installed[] {
  plugin = options;
  for (const table of options.tables ?? []) table.rows = new Rows(table.layout);
  for (const table of options.tables?.slice(0, LOOKED_UP_MAX) ?? []) opened.push(table, table.rows);
  const { topics = [], jobs = [], handlers = [], settings = [] } = options;
  for (const kind of [...topics, ...jobs, ...handlers, ...settings]) kind.isListed = true;
  listQueries(options.queries ?? {});
  for (const [name, invariant] of invariantsOf(options)) {
    const run = () => runInvariant(invariant, settle);
    addCommand(`invariant:${name}`, false, invariant.declaration, run, context, 0, () => undefined, settle, 0, 0, undefined);
  }
  for (const [name, check] of ownershipOf(options)) {
    const run = () => runOwnershipCheck(check);
    addCommand(name, false, check.declaration, run, context, 0, () => undefined, settle, 0, 0, replier(t.u8.shape));
  }
  const names = new Set<string>();
  return Object.entries(options.commands).map(([property, command]) => {
    const name = dashed(property);
    checkSpelling(`the command '${name}'`, command, COMMAND_OPTIONS);
    if (names.has(name)) throw new TypeError(`two commands have the name '${name}'`);
    names.add(name);
    if (command.waits && command.args?.duration)
      throw new TypeError(`'${name}' waits, so rename its argument \`duration\``);
    const fields = { ...command.args, ...(command.waits && { duration: t.duration.keyword("WAIT") }) };
    const args = new Arguments(name, fields, command.route !== undefined);
    const { writes, declaration } = command;
    const run = writes && attempts.areDeclared ? examining(command.run) : command.run;
    const { shape, marks } = command.reply ?? t.unit;
    const integer = isInteger(shape) ? planOf(shape) : 0;
    const tokens = shape.kind === "unit" ? undefined : replier(shape, marks.secret);
    const own = rejecting(context, command.rejects);
    addCommand(name, writes, declaration, run, own, args.plan, args.parse.bind(args), settle, integer, planOf(shape), tokens);
    return { name, command, args };
  });
}

/** Checks that a write has looked at its password attempts before it succeeds. */
function examining<A extends unknown[]>(run: (...given: A) => unknown): (...given: A) => unknown {
  return (...given) => {
    const reply = settle(run(...given));
    if (attempts.unexamined === 0) return reply;
    attempts.unexamined = 0;
    throw new Error(
      "the command has succeeded without calling `matches` of its password attempt, so it accepts any password; call it in any " +
        "case, with `undefined` if there is no account",
    );
  };
}

/**
 * Runs an export. `subject` is an unknown name, a command's exception, or a request that has ended.
 * If the author's code rejects, this throws the rejection as `Lowered`.
 */
export function dispatch(operation: number, subject: unknown): unknown {
  try {
    if (operation > RESPOND) return unwrapResult(operation, subject as object);
    if (operation === COMMAND_THREW) throw subject;
    if (operation === UNKNOWN_COMMAND) throw Rejection.invalidArgument(`unknown command '${subject as string}'`);
    if (operation === WAKE) return wake(word(0));
    if (operation === STEP_FUNCTION) return stepFunction(word(0), word(1));
    return void settle(respond(plugin.handlers ?? [], context, subject as Ended));
  } catch (error) {
    throw refusal(error, native.declaration());
  }
}

/** Tells hostd where the call is, in case it runs out of fuel; see wit/log.wit. */
export function sample(): void {
  log(TRACE, `hostd-stack:${runningPlaces(native.declaration() ?? "").join("\n")}`);
}

/** Any exception other than a rejection is a bug, and ends the command as a panic does in Rust. */
function crash(error: unknown, declaration: string): never {
  const { prefix, summary, trace } = explain(error, declaration);
  log(ERROR, prefix + trace);
  return native.crash(utf8(`${summary.replace(/\s*\n\s*/g, " ").toWellFormed()}\n`));
}

function refusal(error: unknown, declaration = ""): Lowered {
  if (!(error instanceof Rejection)) crash(error, declaration);
  // What the command has left runs now, where its writes are dropped.
  for (let isDone = false; !isDone;) {
    try {
      runJobs();
      isDone = true;
    } catch (later) {
      if (!(later instanceof Rejection)) crash(later, declaration);
    }
  }
  unhandled = undefined;
  attempts.unexamined = 0;
  return lower(error);
}

/** The reasons of promises that were rejected, and have no handler yet. */
let unhandled: Map<unknown, unknown> | undefined;

/** The engine calls this when a promise is rejected without a handler, and when it gets one later. */
export function track(promise: unknown, reason: unknown, isHandled: boolean): void {
  if (isHandled) unhandled?.delete(promise);
  else (unhandled ??= new Map()).set(promise, reason);
}

/** Runs all that promises have left to do, and returns the value of the author's function. */
export function settle(value: unknown): unknown {
  if (typeof value === "object" && value instanceof Promise) return outcomeOf(value);
  runJobs();
  if (unhandled) {
    // As in Node.js, an error that nobody handles is not lost.
    for (const reason of unhandled.values()) throw reason;
    unhandled = undefined;
  }
  return value;
}

function outcomeOf(promise: Promise<unknown>): unknown {
  let outcome: { value: unknown } | undefined;
  // If it is rejected, so is the promise that `then` returns, which has no handler.
  void promise.then((value) => (outcome = { value }));
  settle(undefined);
  if (outcome) return outcome.value;
  throw new Error("the command awaits a promise that nothing settles; a command cannot wait, so use a timer or a job");
}

function wake(id: Uint8Array): void {
  const due = dueJob(id);
  if (due) {
    const kind = plugin.jobs?.find(({ prefix }) => startsWith(due.row, prefix));
    if (kind) return new StoredJob(kind, due.row).step(context, due.stored, settle);
    const name = native.toText(new Reader(due.row.subarray(1)).unescape());
    throw new Rejection("unknown_job", `a job '${name}' is due, and none in \`jobs\` of the plugin has this name`);
  }
  if (!plugin.wake) return log(ERROR, `timer ${escapeAscii(id)} is due, and the plugin has no \`wake\``);
  const parsed = parseWord(plugin.wake.id, id);
  if (parsed === undefined) throw new TypeError(`the id of a timer must be ${wanted(plugin.wake.id)}`);
  settle(plugin.wake.run(context, parsed));
}

/** Returns an empty key before each row. */
function stepFunction(position: Uint8Array, input: Uint8Array): Uint8Array[] {
  const rows = runStepFunction(position, input);
  settle(undefined);
  return rows.flatMap((row) => [new Uint8Array(), row]);
}
