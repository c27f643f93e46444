// How commands of other plugins are declared.

import { dashed } from "../arguments";
import { within } from "../misfit";
import { addAt } from "../replies";
import { type Shape, checkArray, checkObject, isAbsent } from "../shape";
import { ARRAY, MAP, TEXT, type Tokens } from "../tokens";
import { type Fields, type Flag, type Infer, type Type, type Values, t } from "../types";

/** Arguments by name. Flags can be left out. */
type Named<F extends Fields> = Values<{ [K in keyof F]: F[K] extends Flag ? Type<boolean | undefined> : F[K] }>;

/** What `ctx.call` takes after a callee with these `args`. */
type Given<A> = A extends readonly Type[]
  ? { -readonly [K in keyof A]: A[K] extends Type ? Infer<A[K]> : never }
  : A extends Fields
    ? Record<never, never> extends Named<A>
      ? [args?: Named<A>]
      : [args: Named<A>]
    : never;

/** The types of another plugin's command. */
export interface CalleeOptions<A, R> {
  /** Its arguments: an object as in the `args` of a command, to give them by name, or an array to give them by position. */
  args?: A;
  /** The type as which its reply is read. Without it, the reply is ignored. */
  reply?: Type<R>;
}

/** A declared command of another plugin, with the parameters `P` and the reply `R`. `ctx.call(…)` runs it. */
export class Callee<P extends unknown[] = never, R = unknown, Writes extends boolean = boolean> {
  /** Only for the type checker. */
  declare readonly inferred: (...parameters: P) => R;

  /** Callees are made by {@link callee}. */
  constructor(
    /** As in `ticket.ticket`. */
    readonly target: string,
    /** Whether only a write can call it. */
    readonly writes: Writes,
    /** @internal */
    readonly encode: (values: readonly unknown[]) => Tokens,
    /** @internal */
    readonly reply: Shape,
    /** @internal The types of its arguments and its reply, with their marks. */
    readonly types: readonly Type[] = [],
  ) {}

  /** The same command in another of the plugin's databases. Declaring one covers all. */
  inDatabase(database: number): Callee<P, R, Writes> {
    const target = this.target.replace(/(@\d+)?\./, `@${database}.`);
    return new Callee(target, this.writes, this.encode, this.reply, this.types);
  }
}

/** A target as the schema lists it. */
export function declaredName(call: Callee | string): string {
  const target = typeof call === "string" ? call : call.target;
  const [, plugin, command] = /^([a-z][a-z\d-]*)(?:@\d+)?\.(\S+)$/.exec(target.toLowerCase()) ?? [];
  if (!plugin) throw new TypeError(`'${target}' in \`calls\` must name a plugin and its command, as in 'kv.get'`);
  return `${plugin}.${command}`;
}

function byPosition(types: readonly Type[]): Callee["encode"] {
  return (values) => {
    const tokens: Tokens = [ARRAY, types.length];
    for (let index = 0; index < types.length; index++) {
      const { shape, marks } = types[index]!;
      addAt(index, shape, values[index], tokens, marks.secret);
    }
    return tokens;
  };
}

function byName(fields: Fields): Callee["encode"] {
  // Arguments that alternate travel as one array each.
  const parts = Object.entries(fields).flatMap(([property, { shape, marks }]) =>
    marks.alternating
      ? Object.entries(marks.alternating).map(([part, type]) => ({
          name: dashed(part),
          step: `.${property}.${part}`,
          shape: type.repeated().shape,
          isSecret: marks.secret || type.marks.secret,
          of: (args: Record<string, unknown>): unknown => column(args, property, part),
        }))
      : {
          name: dashed(property),
          step: `.${property}`,
          shape: marks.flag ? t.bool.optional().shape : shape,
          isSecret: marks.secret,
          of: (args: Record<string, unknown>) => args[property],
        },
  );
  return (values) => {
    const args = checkObject(values[0] ?? {});
    const tokens: Tokens = [MAP, 0];
    for (let index = 0; index < parts.length; index++) {
      const { name, step, shape, isSecret, of } = parts[index]!;
      const value = of(args);
      if (shape.kind === "option" && isAbsent(value)) continue;
      tokens.push(TEXT, name);
      addAt(step, shape, value, tokens, isSecret);
      (tokens[1] as number)++;
    }
    return tokens;
  };
}

function column(args: Record<string, unknown>, property: string, part: string): unknown[] {
  try {
    return checkArray(undefined, args[property]).map((item) => checkObject(item)[part]);
  } catch (error) {
    throw within(error, `.${property}`);
  }
}

function declarer<Writes extends boolean>(writes: Writes) {
  return <const A extends Fields | readonly Type[] = readonly [], R = void>(
    target: string,
    { args, reply }: CalleeOptions<A, R> = {},
  ): Callee<Given<A>, R, Writes> => {
    const encode = !args || Array.isArray(args) ? byPosition(args ?? []) : byName(args as Fields);
    const types = [...Object.values<Type>(args ?? []), reply ?? t.unit];
    return new Callee(target, writes, encode, (reply ?? t.unit).shape, types);
  };
}

/** Declares a command of another plugin, such as `ticket.ticket`. List it in the plugin's `calls`. */
export const callee = {
  /** One that only reads, so that reads can call it too. */
  read: declarer(false),
  /** One that can change the state. */
  write: declarer(true),
};
