// Literals that build/spreads.mjs rewrites, and those that it must leave alone.

export const describe = (object: object): unknown[] => [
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

/** Values of each kind that can be spread. Getters and traps write to the log. */
export function sourcesOf(log: unknown[]): object[] {
  const lost: { a?: number; b: number } = { a: 1, b: 2 };
  delete lost.a;
  const traps = ["get", "ownKeys", "getOwnPropertyDescriptor", "getPrototypeOf", "has"] as const;
  const logged = (trap: (typeof traps)[number]) => (target: object, key?: PropertyKey) =>
    (log.push(`${trap} ${String(key)}`), Reflect[trap](target, key!));
  return [
    { a: 1, b: 2 },
    { b: 1, 2: 2, 1: 3, [Symbol("own")]: 4 },
    lost,
    Object.freeze({ a: 1 }),
    Object.preventExtensions({ a: 1 }),
    Object.defineProperty({ a: 1 }, "hidden", { value: 2 }),
    Object.defineProperty({}, "got", { get: () => log.push("get"), enumerable: true }),
    Object.create({ inherited: 1 }),
    Object.defineProperty({ b: 1 }, "a", { get: () => log.push("get a"), enumerable: true }),
    Object.assign(Object.create(null), { a: 1, b: 2 }),
    JSON.parse('{ "a": 1, "__proto__": { "b": 2 } }'),
    new Proxy({ a: 1, b: 2 }, Object.fromEntries(traps.map((trap) => [trap, logged(trap)]))),
    new Stamped({ a: 1 }),
    ...[[7], "ab", "", 1, false, null, undefined],
  ] as object[];
}

export function spreads(): unknown {
  const log: unknown[] = [];
  const copies = sourcesOf(log).map((source) => ({ ...source, a: log.push("value"), log: `${log.length}, ${(log.push("text"), 1)}` }));
  const [row, toString] = [{ a: 1, b: 2 }, 3];
  const others = [
    { ...row, b: ++row.a, toString, inner: JSON.stringify({ ...{ ...row, c: 1 }, d: [1, 2] }) },
    { ...row, arrow: (): void => {}, plain: function (): void {}, Class: class {} },
    { ...row, __proto__: null },
    new { ...row, Object }.Object(),
    { ...row, method(): void {} },
    { ...row, ...copies[2], "a b": 1, [toString]: 2 },
  ];
  const { ...rest } = row;
  return [[...copies, ...others, row, rest].map(describe), copies.some(Stamped.has), log];
}

export function merges(): unknown {
  const log: unknown[] = [];
  const row = { c: 1, a: 2 };
  const key = { toString: () => (log.push("key"), "converted") } as unknown as string;
  const merged = sourcesOf(log).flatMap((source) => [
    { ...row, ...source },
    { ...source, b: log.push("value"), ...row, ...source, d: 1 },
    ((copied) => ({ ...copied }))(source),
  ]);
  const others = [
    { ...row, [key]: log.push("value"), ["__proto__"]: 1, [Symbol.iterator]: 2, [(log.push("comma"), 1)]: 3, 'a"b': (row.a + 1) * 2 },
    { ...row, [String(1)]: (): void => {} },
    { ...row, "a b": function (): void {} },
    { ...row, "__proto__": null },
    { ...row, ...(row.a++ > 0 && { e: row.a }), ...{ ...row, f: 1 } },
  ];
  // Of these spreads, only the last is in a literal.
  let [first, second] = [{}, {}];
  const chained = ({ ...first } = { ...second } = row);
  const curried = () => ({ ...all }) => ({ ...all });

  Object.defineProperty(Object.prototype, "inherited", { set: () => log.push("set"), configurable: true });
  const shadowing = { ...row, ...Object.fromEntries([["inherited", 1]]) };
  Reflect.deleteProperty(Object.prototype, "inherited");
  return [[...merged, ...others, first, second, curried()(row), shadowing, row].map(describe), chained === row, log];
}
