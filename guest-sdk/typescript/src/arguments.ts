// The arguments of a command: their declaration, the usage line, and how a call's words are matched to them.

import { concat, utf8 } from "./bytes";
import { planOf } from "./codec/plan";
import { type Plan, native } from "./native";
import { isCompound, parseWord, wanted } from "./parse";
import { Rejection } from "./rejection";
import { type Shape, isPlainInteger } from "./shape";
import { type Fields, type Type, checkProperty, t } from "./types";

/** One argument of the plugin's description. */
export interface Parameter {
  /** As in the usage line. */
  name: string;
  /** In the object that the command gets. */
  property: string;
  kind: "required" | "optional" | "repeated" | "keyword" | "flag";
  keyword: string;
  /** Of one value. */
  shape: Shape;
  /** With it the glue parses the usual words. */
  plan: Plan;
  key: boolean;
  secret: boolean;
  /** The property that has the list of objects, if the argument alternates with others. */
  group?: string;
}

/** Stands for an optional argument that is left out before one that is given. */
const ABSENT = concat([0xff], utf8("hostd:absent"), [0xff]);

const TEXT = planOf(t.text.shape);

/** `forgetSite` and `forget_site` become `forget-site`. */
export function dashed(name: string): string {
  return name.replace(/(?<=[a-z\d])(?=[A-Z])|_/g, "-").toLowerCase();
}

function parametersOf(property: string, { shape, marks }: Type): Parameter[] {
  if (marks.default) {
    throw new TypeError(`the argument \`${property}\` cannot have default(); make it optional(), and give it a default in \`run\``);
  }
  if (marks.alternating) {
    return Object.entries(marks.alternating).flatMap(([name, part]) =>
      // Keys stay visible, because they say what the secrets belong to.
      parametersOf(name, (marks.secret && !part.marks.key ? part.secret() : part).repeated()).map((parameter) => ({
        ...parameter,
        group: property,
      })),
    );
  }
  const { flag, keyword, repeated, key = false, secret = false } = marks;
  if (flag && secret) throw new TypeError(`the flag \`${property}\` has no value that could be secret; use t.bool`);
  const isOptional = shape.kind === "option";
  const kind = flag ? "flag" : repeated ? "repeated" : keyword ? "keyword" : isOptional ? "optional" : "required";
  checkProperty(property, isOptional || kind === "flag");
  const one = (repeated || isOptional) && "item" in shape ? shape.item : shape;
  if (one.kind === "option" || one.kind === "unit") {
    throw new TypeError(`the argument \`${property}\` must have a value each time that it is given`);
  }
  if (one.kind === "nullable") throw new TypeError(`the argument \`${property}\` cannot be nullable; only a field of a record can`);
  if (key && isCompound(one)) {
    throw new TypeError(
      `access rules do not see keys inside the JSON of \`${property}\`; take keys one by one, or with repeated()`,
    );
  }
  const plan = planOfWord(one);
  return [{ name: dashed(property), property, kind, keyword: flag ?? keyword ?? "", shape: one, plan, key, secret }];
}

export class Arguments {
  /** Those with keywords come last. */
  readonly parameters: Parameter[];
  /** With it the glue parses a call that has only the required arguments, if they are simple. */
  readonly plan: Plan;
  private readonly usage: string;
  private readonly positional: Parameter[];
  private readonly repeated: Parameter[];
  private readonly flags: Parameter[];
  private readonly keywords: Map<string, Parameter>;

  /** A route gets its arguments by name, so its author can declare them in any order. */
  constructor(command: string, fields: Fields, isRoute = false) {
    const all = Object.entries(fields).flatMap(([property, type]) => parametersOf(property, type));
    if (isRoute) all.sort((one, other) => Number(other.kind === "required") - Number(one.kind === "required"));
    const named = all.filter(({ keyword }) => keyword);
    this.parameters = [...all.filter(({ keyword }) => !keyword), ...named];
    this.positional = all.filter(({ kind }) => kind === "required" || kind === "optional");
    this.repeated = all.filter(({ kind }) => kind === "repeated");
    this.flags = all.filter(({ kind }) => kind === "flag");
    this.keywords = new Map(named.map((parameter) => [parameter.keyword.toUpperCase(), parameter]));
    this.checkOrder(command, named.length);

    const names = this.repeated.map(({ name }) => name).join(" ");
    this.usage = [
      command,
      ...this.positional.map(({ name, kind }) => (kind === "required" ? name : `[${name}]`)),
      ...(names ? [`${names} [${names} ...]`] : []),
      ...named.map(({ name, kind, keyword }) => (kind === "flag" ? `[${keyword}]` : `[${keyword} ${name}]`)),
    ].join(" ");

    const required = all.filter(({ kind }) => kind === "required");
    const isSimple = required.every(({ plan }) => plan) && !names && this.flags.length === 0;
    const record = required.map(({ property, shape }) => ({
      name: property,
      shape,
      tag: 0,
      secret: false,
      summary: "",
    }));
    this.plan = isSimple ? planOf({ kind: "record", fields: record }) : 0;
  }

  private checkOrder(command: string, named: number): void {
    const kinds = this.parameters.map(({ kind, keyword }) => (keyword ? "named" : kind)).join(" ");
    const lists = new Set(this.repeated.map(({ group, property }) => group ?? property));
    if (/optional (required|repeated)|repeated (?!repeated)/.test(kinds) || lists.size > 1) {
      throw new TypeError(
        `the arguments of \`${command}\` are ambiguous: required ones come first, then either optional ones and ` +
          "keywords, or one that is repeated or alternating",
      );
    }
    if (this.keywords.size < named) throw new TypeError(`two arguments of \`${command}\` have the same keyword`);
  }

  /** Parses the words of the running call. Throws a `Rejection` if they do not fit. */
  parse(): Record<string, unknown> {
    const { positional } = this;
    const count = native.wordCount();
    const values: Record<string, unknown> = {};
    let at = 0;
    for (let index = 0; index < positional.length; index++) {
      const parameter = positional[index]!;
      if (parameter.kind === "optional") {
        if (at === count || this.keywordAt(at)) break;
        if (native.compare(native.word(at), ABSENT) === 0) {
          at++;
          continue;
        }
      }
      if (at === count) throw this.wrongArity();
      values[parameter.property] = this.value(parameter, at++);
    }

    const first = this.repeated[0];
    if (first) values[first.group ?? first.property] = this.parseRepeated(first, at, count);
    else if (this.keywords.size > 0) this.parseKeywords(at, count, values);
    else if (at < count) throw this.wrongArity();
    return values;
  }

  private parseRepeated(first: Parameter, at: number, count: number): unknown[] {
    if (at === count || (count - at) % this.repeated.length !== 0) throw this.wrongArity();
    const items = [];
    while (at < count) {
      if (first.group)
        items.push(Object.fromEntries(this.repeated.map((part) => [part.property, this.value(part, at++)])));
      else items.push(this.value(first, at++));
    }
    return items;
  }

  private parseKeywords(at: number, count: number, values: Record<string, unknown>): void {
    while (at < count) {
      const parameter = this.keywordAt(at++);
      if (!parameter || Object.hasOwn(values, parameter.property) || (parameter.kind === "keyword" && at === count)) {
        throw Rejection.invalidArgument(`keywords are unknown, repeated or without a value; usage: ${this.usage}`);
      }
      values[parameter.property] = parameter.kind === "flag" || this.value(parameter, at++);
    }
    for (let index = 0; index < this.flags.length; index++) values[this.flags[index]!.property] ??= false;
  }

  private keywordAt(at: number): Parameter | undefined {
    if (this.keywords.size === 0) return undefined;
    const text = native.parseWord(TEXT, at) as string;
    const exact = this.keywords.get(text);
    if (exact) return exact;
    // Only ASCII has as many bytes as characters, and only its case is ignored.
    const other = this.keywords.get(text.toUpperCase());
    return other && text.length === native.word(at).length ? other : undefined;
  }

  private value({ name, shape, plan }: Parameter, at: number): unknown {
    const value = (plan ? native.parseWord(plan, at) : null) ?? parseWord(shape, native.word(at));
    if (value === undefined)
      throw Rejection.invalidArgument(`\`${name}\` must be ${wanted(shape)}; usage: ${this.usage}`);
    return value;
  }

  private wrongArity(): Rejection {
    return new Rejection("wrong_arity", `wrong number of arguments; usage: ${this.usage}`);
  }
}

/** The plan of a type whose usual words the glue parses, or 0. */
function planOfWord(shape: Shape): Plan {
  const isNamed = shape.kind === "enum" || shape === t.uuid.shape || shape === t.timestamp.shape;
  const isText = shape.kind === "bytes" || (shape.kind === "text" && !shape.isCursor);
  return isNamed || isText || isPlainInteger(shape) || isCompound(shape) ? planOf(shape) : 0;
}
