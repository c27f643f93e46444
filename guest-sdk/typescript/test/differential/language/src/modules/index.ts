// Cases in which a bundle differs from its modules, unless the build prevents it. Node.js runs them as tsc compiles them.

import "./first.js";
import * as other from "./other.js";
import own from "./own.cjs";
import sloppy from "./package/sloppy.cjs";
import unnamed, { Conflict as Imported, format as imported } from "./other.js";
import { early } from "./cycle.js";
import { merges, spreads } from "./spreads.js";
import { restPlaces, restSources } from "./rests.js";
import { normalForms, splits } from "./strings.js";
import { order } from "./order.js";

order.push("index");

const caught = (run: () => unknown): unknown => {
  try {
    return run();
  } catch (error) {
    return (error as Error).name;
  }
};

// ./other.ts has these names too, and the SDK has `Rejection`.
class Conflict extends Error {
  name = this.constructor.name;
}
class Rejection {
  static made = new Rejection();
}
const format = (): number => 1;
const usedEarly = parse.name;
function parse(): void {}

const tooEarly = [() => RATE, () => count, () => new Late(), () => typeof RATE, () => second].map(caught);
export const RATE = 2,
  second = 3;
let count = 0;
class Late {}

enum Level {
  Low,
  High = Low + 2,
}

class Fields {
  declared?: number;
  handler = (): void => {};
  #hidden = (): void => {};
  static make = function (): void {};
  static name = "own";
  constructor(readonly given = 1) {}
  names(): string[] {
    return [this.handler.name, this.#hidden.name, Fields.make.name, Fields.name];
  }
}

const decorated: string[] = [];
const note = (_: unknown, { kind, name }: DecoratorContext): void => void decorated.push(`${kind} ${String(name)}`);
@note
class Account {
  @note close(): void {}
}

export const asInNode: Record<string, () => unknown> = {
  classes: () => [`${new Conflict("a")}`, Imported.name, Rejection.made.constructor.name, other.default.name, unnamed.name],
  functions: () => [format.name, imported.name, parse.name, other.parse.name, usedEarly],
  closures() {
    const format = async (): Promise<void> => {};
    const plain = (): void => {};
    const { count = (): void => {} } = {};
    let order = [plain].at(1);
    order ??= function (): void {};
    const object = { parse: (): void => {}, "a b": (): void => {}, renamed: function sloppy(): void {} };
    const Late = class {};
    const second =
      // esbuild keeps a comment in this place.
      (): void => {};
    return [format, plain, count, order, early, Late, second, ...Object.values(object)].map((it) => it.name);
    function* early(): Generator {}
  },
  literals() {
    const [half, text] = [count++ / 2, `{${`)${{ a: "}" }.a}`}\`$`];
    const quoted = (): unknown => [/["'`(/]/.test(text), / \{/.source, half / 2 / 1, '__name(a, "a")'];
    return [quoted.name, quoted(), text];
  },
  spreads,
  merges,
  "rest-sources": restSources,
  "rest-places": restPlaces,
  splits,
  "normal-forms": normalForms,
  "dead-zones": () => [tooEarly, early],
  order: () => order,
  namespaces: () => [Object.keys(other), "constructor" in other, Object.prototype.toString.call(other)],
  "live-bindings": () => [other.counter, other.increment(), other.counter],
  enums: () => [Level, Level[Level.High], other.Size.Large],
  fields: () => [Object.keys(new Fields()), new Fields().names()],
  decorators: () => [decorated, Account.name],
  commonjs: () => [Object.keys(sloppy), sloppy.aliased(1), sloppy.receiver(), sloppy.frozen(), sloppy.strict(), sloppy.names()],
  "own-commonjs": () => own.receiver(),
  strict: () => [other.receiver(), caught(() => Object.assign(Object.freeze({ a: 1 }), { a: 2 }))],
  async "on-demand"() {
    const { receiver, arrow, parse } = await import("./lazy.js");
    return [receiver(), arrow(), parse.name, receiver.name];
  },
  "stack-property"() {
    const [error, plain] = [new RangeError("too far"), { message: "plain" }];
    const first = error.stack!.split("\n")[0];
    (Error as unknown as { captureStackTrace(to: object): void }).captureStackTrace(plain);
    error.stack = undefined;
    return [first, error.stack, JSON.stringify([error, plain]), "stack" in plain, "lineNumber" in format];
  },
  "built-in-text": () => /^function max\(\) \{\s+\[native code\]\s+\}$/.test(String(Math.max)),
};

export const stacks: Record<string, () => unknown> = { stack: () => other.fail().stack };

/** Node.js has answers for these, which a plugin cannot give. */
export const refused: Record<string, () => unknown> = {
  "source text of a function": () => `${format}`,
  "import.meta.url": () => (import.meta as { url?: string }).url,
  "RegExp.$1": () => /(\d+)/.test("invoice 4711") && RegExp.$1,
};
