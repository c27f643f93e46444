// Ways to recurse. Each must reach 2 000 levels, and end in an error that the program can catch.

type Way = (levels: number) => unknown;

function* delegated(n: number): Generator<number> {
  yield* n ? delegated(n - 1) : [0];
}
async function* streamed(n: number): AsyncGenerator<number> {
  yield* n ? streamed(n - 1) : [0];
}
class Node {
  child: Node | 0;
  constructor(n: number) {
    this.child = n && new Leaf(n - 1);
  }
}
class Leaf extends Node {}

/** Each calls itself with one level less, until none is left. */
const ways: Record<string, Way> = {
  plain: (n) => n && ways.plain(n - 1),
  forEach: (n) => n && [n].forEach(() => ways.forEach(n - 1)),
  map: (n) => n && [n].map(() => ways.map(n - 1)),
  flatMap: (n) => n && [n].flatMap(() => ways.flatMap(n - 1)),
  reduce: (n) => n && [n].reduce<unknown>(() => ways.reduce(n - 1), 0),
  sort: (n) => n && [1, 2].sort(() => (ways.sort(n - 1), 0)),
  replace: (n) => n && "a".replace(/a/, () => (ways.replace(n - 1), "")),
  getter: (n) => n && { get next() { return ways.getter(n - 1); } }.next,
  conversion: (n) => n && `${{ toString: () => ways.conversion(n - 1) }}`,
  constructors: (n) => new Node(n),
  bind: (n) => n && ways.bind.bind(null, n - 1)(),
  apply: (n) => n && ways.apply.apply(null, [n - 1]),
  "proxy get": (n) => n && new Proxy({ next: 0 }, { get: () => ways["proxy get"](n - 1) }).next,
  "proxy apply": (n) => n && new Proxy(ways["proxy apply"], { apply: Reflect.apply })(n - 1),
  finally(n) {
    try {
      return n && ways.finally(n - 1);
    } finally {
      n = 0;
    }
  },
  generator: (n) => [...delegated(n)],
  async: async (n) => n && (await ways.async(n - 1)),
  "async generator": (n) => streamed(n).next(),
};

const DEEP = 60_000;

function nested<T>(first: T, wrap: (inner: T) => T, levels = DEEP): T {
  let value = first;
  for (let level = 0; level < levels; level++) value = wrap(value);
  return value;
}
const arrays = (levels = DEEP) => nested<unknown[]>([], (inner) => [inner], levels);
const proxies = <T extends object>(target: T) => nested(target, (inner) => new Proxy(inner, {}));
const bound = () => nested<new () => object>(class {}, (inner) => Object.defineProperty(inner.bind(null), "name", { value: "" }));

/** Runs a function with room for about 100 calls. */
function atEndOfStack(run: () => unknown): unknown {
  let levels = 0;
  const descend = (): unknown => (levels++, descend());
  try {
    return descend();
  } catch {
    return below(levels - 100, run);
  }
}

/** Recursion inside the engine. It may succeed or throw. */
const inEngine: Record<string, () => unknown> = {
  "JSON.parse": () => JSON.parse("[".repeat(DEEP) + "]".repeat(DEEP)),
  "JSON.parse with a reviver": () => JSON.parse("[".repeat(9000) + "]".repeat(9000), (_, value) => value),
  // Its search for cycles takes quadratic time, so the fuel ends before the stack does, unless that is nearly full.
  "JSON.stringify": () => atEndOfStack(() => JSON.stringify(arrays(3000))),
  "nested groups": () => new RegExp("(?:".repeat(DEEP) + ")".repeat(DEEP)).test(""),
  "nested classes": () => new RegExp("[".repeat(DEEP) + "]".repeat(DEEP), "v").test(""),
  backtracking: () => /^(?:a|b)*$/.test("ab".repeat(DEEP)),
  flat: () => arrays().flat(Infinity as 1),
  join: () => arrays().join(),
  structuredClone: () => structuredClone(arrays()),
  prototypes: () => nested({}, (inner) => Object.create(inner)).toString(),
  "proxies of an object": () => proxies({ a: 1 }).a,
  "keys of proxies": () => Object.keys(proxies({})),
  "prototype of proxies": () => Object.getPrototypeOf(proxies({})),
  "proxies of an array": () => Array.isArray(proxies([])),
  "proxies of a function": () => proxies(() => 1)(),
  "bound functions": () => new (bound())(),
  instanceof: () => ({}) instanceof bound(),
  "nested parentheses": () => new Function(`return ${"(".repeat(1500)}1${")".repeat(1500)}`),
  "nested functions": () => new Function(`return ${"a => ".repeat(2000)}1`),
  "long string": () => nested("a".repeat(600), (inner) => inner + "b".repeat(20)).at(-1),
  "freeing closures": () => void nested<() => unknown>(() => 0, (inner) => () => inner),
  "freeing maps": () => void nested(new Map(), (inner) => new Map([[0, inner]])),
  "freeing promises": () => void nested<Promise<unknown>>(new Promise(() => {}), (inner) => inner.then()),
  "freeing generators": () => void nested<unknown>(0, function* (inner) { yield inner; }),
  "freeing weak keys": () => {
    const next = new WeakMap<object, object>();
    nested({}, (inner, key = {}) => (next.set(key, inner), key));
  },
  "collecting a cycle": () => {
    const last: { next?: object } = {};
    last.next = nested<object>(last, (next) => ({ next }));
    arrays();
  },
};

async function outcome(run: () => unknown): Promise<string> {
  try {
    await run();
    return "returns";
  } catch (error) {
    return (error as Error).name;
  }
}

/** Runs a function so many calls deep. */
const below = (n: number, run: () => unknown): unknown => (n ? below(n - 1, run) : run());

/** Each tells how it ends. A way runs with so many levels, without an end, and with so many again. */
export const recursions: Record<string, (levels: number) => Promise<string>> = {};
for (const [name, way] of Object.entries(ways)) {
  recursions[name] = async (n) => [await outcome(() => way(n)), await outcome(() => way(-1)), await outcome(() => way(n))].join();
}
for (const [name, run] of Object.entries(inEngine)) {
  // A plugin is on its second stack after 4 000 calls.
  recursions[name] = async () => {
    const outcomes = [await outcome(run), await outcome(() => below(4000, run))];
    return outcomes.join().replace(/returns|RangeError|SyntaxError/g, "ends");
  };
}
