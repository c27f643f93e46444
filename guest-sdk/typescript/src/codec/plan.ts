// Plans tell the glue how to encode a type, which it does many times faster than the interpreter. A plan is 32-bit words:
//
// | type                | words                                                                  |
// |---------------------|------------------------------------------------------------------------|
// | integer of 32 bits  | 0, min, max                                                            |
// | i64; u64; text      | 1; 2; 3                                                                |
// | bytes               | 4, length or -1                                                        |
// | bool; f64           | 5; 6                                                                   |
// | enum                | 7, size, and for each variant: atom, tag                               |
// | list                | 8, the item's plan                                                     |
// | record              | 9, size, and for each field: atom, plan, tag, whether it is optional   |
// | option              | 10, the value's plan                                                   |
// | an encoded key      | 11, -1                                                                 |
// | timestamp, date     | 12, the integer's plan, the atom of its property, the prototype        |
// | the fields of a key | the prefix, size, the prefix's length, and for each field: atom, plan  |
//
// `size` is that of the plan, in bytes. A key's atom 0 stands for the value itself. Other types, and those that contain
// them, have no plan.

import { type Plan, native } from "../native";
import type { Shape } from "../shape";

const plans = new Map<Shape, Plan>();

/** Objects that keep the engine's hidden classes of records alive. Otherwise each command would make and drop them. */
const samples: object[] = [];

const store = (words: number[]) => native.plan(new Uint8Array(Int32Array.from(words).buffer));
const sized = (first: number, rest: number[]) => store([first, 4 * (2 + rest.length), ...rest]);

export function planOf(shape: Shape): Plan {
  let plan = plans.get(shape);
  if (plan === undefined) plans.set(shape, (plan = make(shape)));
  return plan;
}

function make(shape: Shape): Plan {
  switch (shape.kind) {
    case "integer": {
      // A timestamp is an i64 here. The glue leaves those before 1678 and after 2261 to TypeScript.
      const plan = store(shape.bytes < 8 ? [0, Number(shape.min), Number(shape.max)] : [shape.min < 0n ? 1 : 2]);
      const { wrapper } = shape;
      if (!plan || !wrapper) return plan;
      return store([12, plan, native.atom(wrapper.property), native.address(wrapper.class.prototype)]);
    }
    case "text":
      return store([3]);
    case "bytes":
      return store([4, shape.length ?? -1]);
    case "bool":
      return store([5]);
    case "float":
      return shape.name === "f64" ? store([6]) : 0;
    case "enum":
      return sized(
        7,
        shape.variants.flatMap(({ name, tag }) => [native.atom(name), tag]),
      );
    case "list":
    case "option":
      return planOf(shape.item) && store([shape.kind === "list" ? 8 : 10, planOf(shape.item)]);
    case "record": {
      const fields = shape.fields.map(({ name, tag, shape }) => {
        const isOptional = shape.kind === "option";
        return [native.atom(name), planOf(isOptional ? shape.item : shape), tag, Number(isOptional)];
      });
      const entries = shape.fields.slice(0, 32).map(({ name }) => [name, 0] as const);
      samples.push(...entries.map((_, last) => Object.fromEntries(entries.slice(0, last + 1))));
      return fields.every(([, plan]) => plan) ? sized(9, fields.flat()) : 0;
    }
    default:
      return 0;
  }
}

/** The plan of a key whose fields are these properties of a value. A field without a name is the value itself. */
export function keyPlan(prefix: Uint8Array, fields: { name?: string; shape: Shape }[]): Plan {
  const words = fields.map(({ name, shape }) => [name === undefined ? 0 : native.atom(name), planOf(shape)]);
  return words.every(([, plan]) => plan) ? sized(native.plan(prefix), [prefix.length, ...words.flat()]) : 0;
}

/** The plan of a key whose fields are encoded already. */
export function encodedKeyPlan(prefix: Uint8Array): Plan {
  return sized(native.plan(prefix), [prefix.length, 0, store([11, -1])]);
}
