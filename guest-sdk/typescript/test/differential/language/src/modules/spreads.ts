// Literals that build/spreads.mjs rewrites, and those that it must leave alone.

const describe = (object: object): unknown[] => [
  Object.isExtensible(object),
  Object.getPrototypeOf(object) === Object.prototype,
  ...Reflect.ownKeys(object).map((key) => {
    const { value, writable, enumerable, configurable } = Object.getOwnPropertyDescriptor(object, key)!;
    return [String(key), typeof value === "function" ? value.name : value, writable, enumerable, configurable].join();
  }),
];

class Returning {
  constructor(object: object) {
    return object;
  }
}

class Stamped extends Returning {
  #stamp = 1;
  static has = (object: object): boolean => #stamp in object && object.#stamp === 1;
}

export function spreads(): unknown {
  const log: unknown[] = [];
  const lost: { a?: number; b: number } = { a: 1, b: 2 };
  delete lost.a;
  const sources = [
    { a: 1, b: 2 },
    { b: 1, 2: 2, 1: 3, [Symbol("own")]: 4 },
    lost,
    Object.freeze({ a: 1 }),
    Object.preventExtensions({ a: 1 }),
    Object.defineProperty({ a: 1 }, "hidden", { value: 2 }),
    Object.defineProperty({}, "got", { get: () => log.push("get"), enumerable: true }),
    Object.create({ inherited: 1 }),
    new Proxy({ a: 1 }, {}),
    new Stamped({ a: 1 }),
    ...[[7], "ab", 1, null, undefined],
  ] as object[];
  const copies = sources.map((source) => ({ ...source, a: log.push("value"), log: `${log.length}, ${(log.push("text"), 1)}` }));
  const [row, toString] = [{ a: 1, b: 2 }, 3];
  const others = [
    { ...row, b: ++row.a, toString, inner: JSON.stringify({ ...{ ...row, c: 1 }, d: [1, 2] }) },
    { ...row, arrow: (): void => {}, plain: function (): void {}, Class: class {} },
    { ...row, __proto__: null },
    new { ...row, Object }.Object(),
    { ...row, method(): void {} },
    { ...row, ...lost, "a b": 1, [toString]: 2 },
  ];
  const { ...rest } = row;
  return [[...copies, ...others, row, rest].map(describe), copies.some(Stamped.has), log];
}
