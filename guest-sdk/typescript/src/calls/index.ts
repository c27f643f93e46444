// Runs commands of other plugins (wit/calls.wit).

import { utf8 } from "../bytes";
import { Misfit, within } from "../misfit";
import { native } from "../native";
import { CalleeRejection, Rejection } from "../rejection";
import type { Shape } from "../shape";
import type { Tokens } from "../tokens";
import type { Callee } from "./callee";
import { Decoder } from "./decoder";
import { type Reply, named, positional } from "./untyped";

export function call(callee: Callee | string, ...values: unknown[]): unknown {
  if (typeof callee === "string") return new Decoder(run(callee, positional, values)).untyped();
  return decode(callee.target, callee.reply, run(callee.target, callee.encode, values));
}

export function callByName(target: string, args: object): Reply {
  return new Decoder(run(target, named, args)).untyped();
}

/** Returns the reply, or throws the rejection. */
function run<A>(target: string, encode: (args: A) => Tokens, args: A): Tokens {
  let tokens;
  try {
    tokens = encode(args);
  } catch (error) {
    throw within(error, "args");
  }
  const result = native.call(utf8(target), tokens);
  if (typeof result[0] !== "string") return result;
  throw new CalleeRejection(result[1] as number, result[0], result[2] as string | undefined);
}

function decode(target: string, shape: Shape, reply: Tokens): unknown {
  if (shape.kind === "unit") return undefined;
  try {
    return new Decoder(reply).typed(shape);
  } catch (error) {
    if (!(error instanceof Misfit)) throw error;
    throw new Rejection("bad_reply", `the reply of ${target} has another type: ${error.within("reply").message}`);
  }
}
