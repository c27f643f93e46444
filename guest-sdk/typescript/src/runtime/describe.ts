// A plugin's description (wit/types.wit) and schema (docs/reference/schema.md). The build asks for them once.

import type { Parameter } from "../arguments";
import { toBytes, toHex } from "../bytes";
import { declaredName } from "../calls/callee";
import { planOf } from "../codec/plan";
import type { Command } from "../command";
import { logins } from "../logins";
import type { PluginOptions } from "../plugin";
import { type Rejects, listRejects } from "../rejects";
import { HttpResponse } from "../response";
import { hasSecret } from "../secret";
import { type Shape, isPlainInteger } from "../shape";
import { stepFunctions } from "../steps";
import { type Layout, listed } from "../table/layout";
import { relations } from "../table/relations";
import { describeTriggers } from "../triggers";
import { plain } from "../types";
import type { Installed } from "./dispatch";
import { invariantsOf } from "./invariants";

/** What package.json says. */
export interface Manifest {
  name?: string;
  version?: string;
  summary?: string;
}

/** The results of the plugin's constant exports, and the interfaces that it does not need. */
export type Described = ReturnType<typeof describe>;

export function describe(plugin: PluginOptions, commands: Installed[], manifest: Manifest) {
  const name = plugin.name ?? manifest.name?.replace(/^@.*\//, "") ?? "";
  if (!/^[a-z][a-z\d-]*$/.test(name)) {
    throw new TypeError(
      `'${name}' cannot be a plugin's name; use a lowercase letter, then lowercase letters, digits and dashes`,
    );
  }
  const types = new Types();
  const document = schema(plugin, commands, types);
  logins.areDeclared = Boolean(plugin.logins);
  relations.isImported =
    types.wantRelations || (plugin.tables ?? []).some(({ layout }) => layout.references.length > 0 || layout.totals.size > 0);
  return {
    description: {
      name,
      version: plugin.version ?? manifest.version ?? "0.0.0",
      summary: plugin.summary ?? manifest.summary ?? "",
      stateVersion: plugin.stateVersion ?? 1,
      reads: plugin.reads ?? [],
      commands: commands.map(({ name, command, args }) => ({
        name,
        writes: command.writes,
        arguments: args.parameters.map(describeArgument),
        ...splitHelp(command.help ?? ""),
        examples: command.examples ?? [],
      })),
    },
    schema: document,
    watched: (plugin.watched ?? []).map((prefix) => Array.from(toBytes(prefix, "watched"))),
    waiting: commands.filter(({ command }) => command.waits).map(({ name }) => name),
    resetsMemory: !plugin.keepsMemory,
    unused: [
      ...(listed.size > 0 ? [] : ["hostd:plugin/tables@0.1.0"]),
      ...(commands.some(({ command }) => command.route || command.schedule) ? [] : ["hostd:plugin/triggers@0.1.0"]),
      ...(plugin.logins ? [] : ["hostd:plugin/logins@0.1.0"]),
      ...(Object.keys(plugin.queries ?? {}).length > 0 ? [] : ["hostd:plugin/queries@0.1.0"]),
      ...(plugin.settings?.length ? [] : ["hostd:plugin/settings@0.1.0"]),
      ...(invariantsOf(plugin).size > 0 ? [] : ["hostd:plugin/pending@0.1.0"]),
      ...(relations.isImported ? [] : ["hostd:plugin/relations@0.1.0"]),
      ...(plugin.tables?.some(({ layout }) => layout.indexes.some((index) => index.refinements)) ? [] : ["hostd:plugin/indexes@0.1.0"]),
    ],
  };
}

function describeArgument({ name, kind, keyword, key, secret, shape }: Parameter) {
  const isNumber = isPlainInteger(shape);
  const value = isNumber ? "integer" : shape.kind === "float" ? "double" : shape.kind === "bytes" ? "bytes" : "text";
  return { name, kind, keyword, key, secret, value };
}

/** The first paragraph on one line, and the rest without the indentation of the source. */
function splitHelp(help: string): { summary: string; details: string } {
  const [, summary = "", rest = ""] = /^(.*?)(?:\n\s*\n(.*))?$/s.exec(help.trim()) ?? [];
  const indent = Math.min(...(rest.match(/^ *(?=\S)/gm) ?? []).map((spaces) => spaces.length));
  const lines = rest.split("\n").map((line) => line.slice(indent).trimEnd());
  return { summary: summary.replace(/\s*\n\s*/g, " "), details: lines.join("\n") };
}

function schema(plugin: PluginOptions, commands: Installed[], types: Types): object {
  const { tables = [], topics = [], jobs = [], calls = [], handlers = [], wake } = plugin;
  const invariants = Array.from(invariantsOf(plugin), ([name, { help, each }]) => ({
    name,
    summary: splitHelp(help).summary,
    table: each?.layout.name,
  }));
  const ownership = (plugin.ownership ?? []).map(({ table, action, fields, except }) => ({ table: table.layout.name, action, fields, except }));
  return {
    commands: commands.map(({ name, command, args }) => ({
      name,
      arguments: args.parameters.map(({ shape }) => ({ type: types.of(shape) })),
      reply: command.reply ? types.of(command.reply.shape) : "unit",
      ...(command.reply?.marks.secret && { secret_reply: true }),
      rejections: [
        ...new Set([...ownCodes(command.rejects), ...(command.writes && tables.length > 0 ? ["duplicate"] : [])]),
      ],
      ...(command.waits && { blocks: {} }),
      ...describeTriggers(name, command, describeAnswers(name, command, types)),
    })),
    tables: tables.map(({ layout, watchable }) => ({
      name: layout.name,
      row: types.of(layout.row),
      key: layout.key.map(({ name }) => name),
      indexes: layout.indexes.map(({ name, unique, parts, refinements }) => ({
        name,
        unique,
        fields: parts.map(({ name }) => name),
        totals: layout.totals.get(name),
        ...refinements,
      })),
      watchable,
      ...(layout.references.length > 0 && { references: referencesOf(layout) }),
    })),
    topics: topics.map(({ name, payload }) => ({ name, payload: types.of(payload) })),
    jobs: jobs.map(({ name, key, state }) => ({ name, key: types.of(key), state: types.of(state) })),
    timer: wake && types.of(wake.id),
    secret_calls: calls.filter((call) => typeof call !== "string" && call.types.some(hasSecret)).map(declaredName),
    calls: [...new Set(calls.map(declaredName))],
    handlers: handlers.map(({ name, context }) => ({ name, context: types.of(context) })),
    settings: plugin.settings?.map(({ name, shape, byDefault, summary, secret }) => ({
      name,
      type: types.of(shape),
      default: toHex(byDefault),
      summary,
      secret,
    })),
    ...(plugin.queries && {
      planner: 1,
      queries: Object.entries(plugin.queries).map(([name, { sql, args, row, returns, scans }]) => ({
        name,
        sql,
        arguments: types.of(args),
        row: types.of(row),
        returns,
        scans,
      })),
    }),
    ...(plugin.keepsMemory && { always_encodes_replies: true }),
    ...(invariants.length > 0 && { invariants }),
    ...(ownership.length > 0 && { ownership }),
    strict: true,
    ...(plugin.notPasswords && { not_passwords: plugin.notPasswords }),
    limits: plugin.limits,
    // These come last, so that their types take no names from the plugin's own.
    ...(stepFunctions.length > 0 && {
      migration_functions: stepFunctions.map(({ step, table, direction, input, output }) => ({
        step,
        table,
        direction,
        input: types.of(input),
        output: types.of(output),
      })),
    }),
    types: Object.fromEntries(types.definitions),
  };
}

/** Clients have errors of their own for the standard codes, to which a route can give a status. */
function ownCodes(rejects: Rejects | undefined): string[] {
  return listRejects(rejects).flatMap(([code, options]) => (options && ["not_found", "invalid_argument"].includes(code) ? [] : [code]));
}

/** The properties of a route that say how it answers. hostd refuses empty ones. */
function describeAnswers(name: string, { route, reply, rejects, status, style }: Command, types: Types): object {
  const shape = reply?.shape.kind === "option" ? reply.shape.item : reply?.shape;
  const typed = shape?.kind === "record" ? shape.statuses : undefined;
  const rejections = listRejects(rejects).flatMap(([code, options]) =>
    options ? [{ code, status: options.status, body: options.body && types.of(plain(options.body, `the body of '${code}'`)) }] : [],
  );
  if (route === undefined) {
    if (typed || rejections.length > 0) throw new TypeError(`'${name}' declares an HTTP status, so it needs a \`route\``);
    return {};
  }
  if (typed && status !== undefined) throw new TypeError(`'${name}' has its status in \`reply\`; remove \`status\``);
  return {
    ...(status !== undefined && { statuses: [status] }),
    ...(typed && { statuses: typed, envelope: true }),
    ...(rejections.length > 0 && { rejections }),
    ...(style?.length && { style }),
  };
}

function referencesOf({ name, references }: Layout): object[] {
  const unknown = references.find(({ table }) => !listed.has(table))?.table;
  if (unknown === undefined) return references;
  throw new TypeError(`the table '${name}' refers to '${unknown}'; correct that name, or add the table to \`tables\` of the plugin`);
}

/** The types of a schema. Each named one is defined once. */
class Types {
  readonly definitions = new Map<string, unknown>();
  /** Whether one has a default or an order, which need wit/relations.wit, or is a decimal, which hostd should sum. */
  wantRelations = false;
  private readonly names = new Map<Shape, string>();

  of(shape: Shape): unknown {
    // The plan is made now, so that it is in the snapshot.
    planOf(shape);
    switch (shape.kind) {
      case "integer":
      case "float":
        return shape.name;
      case "converted":
        if (shape.password) return { password: shape.password };
        this.wantRelations ||= shape.decimal !== undefined;
        return shape.decimal ? { decimal: shape.decimal.scale } : shape.name;
      case "bytes":
        return shape.length === undefined ? "bytes" : { fixed_bytes: shape.length };
      case "option":
      case "list":
        return { [shape.kind]: this.of(shape.item) };
      case "nullable":
        return { option: this.of(shape.item) };
      case "tuple":
        return { tuple: shape.items.map((item) => this.of(item)) };
      case "map":
        return { map: [this.of(shape.key), this.of(shape.value)] };
      case "record":
        this.wantRelations ||= shape.fields.some(({ byDefault }) => byDefault);
        return this.named(shape, shape.name, () => ({
          record: shape.fields.map(({ name, shape, secret, summary, byDefault }) => ({
            name,
            ...(shape.kind === "nullable" ? { type: { option: this.of(shape) }, required: true } : { type: this.of(shape) }),
            secret,
            summary,
            default: byDefault && toHex(byDefault),
          })),
        }));
      case "enum":
      case "union":
        this.wantRelations ||= shape.isOrdered === true;
        return this.named(shape, shape.name, () => ({
          enum: shape.variants.map((variant, rank) => ({
            name: variant.name,
            type: variant.shape && this.of(variant.shape),
            ...(shape.isOrdered && { rank }),
          })),
        }));
      case "lazy": {
        const target = shape.get();
        if ((target.kind === "record" || target.kind === "union") && target.name) return this.of(target);
        throw new TypeError("t.lazy must refer to a record or union that has a name");
      }
      default:
        return shape.kind;
    }
  }

  private named(shape: Shape, wanted: string | undefined, define: () => unknown): unknown {
    if (wanted === undefined) return define();
    let name = this.names.get(shape);
    if (name === undefined) {
      // hostd knows a response by this name, and would send one with another name as JSON.
      if (shape === HttpResponse.shape && this.definitions.has(wanted)) {
        throw new TypeError("routes need the name HttpResponse; give your own type another one");
      }
      name = wanted;
      for (let number = 2; this.definitions.has(name); number++) name = `${wanted}${number}`;
      this.names.set(shape, name);
      this.definitions.set(name, "any").set(name, define());
    }
    return { ref: name };
  }
}
