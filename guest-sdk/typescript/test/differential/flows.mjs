// Generates functions whose control flow leaves and repeats scopes, while closures read and write the variables of those scopes.

import { choices, lines } from "./programs.mjs";

/**
 * `#block` stands for statements, `#loop` for those of a loop, `#cases` for those of a `switch`, and `#plain`, `#generator`, `#async`
 * and `#asyncGenerator` for the body of such a function. `#new` declares a variable, `#const` one that must not be written, and `#same`
 * repeats the last of them. `#read` and `#write` are variables in scope. language/src/flow.ts has the members of `t`.
 */
const COMPOUND = lines(`
  for (let #new = 0; #same < 3; #same++) { #loop } ¦ for (let #new = 0; #same++ < 3; ) { #loop } ¦ for (let #new = 0; ; #same++) { #loop }
  for (let #new = 0; t.keep(() => #same) && #same < 3; t.keep(() => #same), #same++) { #loop }
  for (let #new = t.keep(() => #same); #same < 4; #same++) { #loop } ¦ for (let [#new] = [0]; #same < 3; #same++) #jump
  for (const #const of [1, 2, 3]) { #loop } ¦ for (let #new of t.items()) { #loop } ¦ for (const #const in [1, 2]) { #loop }
  for (let [#new = t.keep(() => #same)] of [[], [2], []]) { #loop } ¦ while (t.often()) { #loop } ¦ do { #loop } while (t.often());
  { #block } ¦ if (t.often()) { #block } else { #block } ¦ switch (t.next() % 3) { case 0: #cases default: #cases case 1: #cases }
  try { #block } catch { #block } ¦ try { #block } finally { #block } ¦ try { #block } catch (#new) { #same = t.caught(#same); #block }
  try { #block t.fail(); } catch ({ code: #new = 0 }) { #block } finally { #block } ¦ try { #block t.fail(); } catch {}
  try { t.fail(); } catch (#new) { #same = t.caught(#same); t.keep(() => #same++); #block }
  t.log((() => { #plain })()); ¦ t.keep(function (#new = t.next(), _ = t.keep(() => #read)) { #plain });
  t.log(((#new, _ = #same++, $ = t.keep(() => ++#same)) => { #plain })(t.next()));
  t.log((({ #new = 1 }, _ = t.keep(() => #same++)) => { t.callOne(); t.log(#same++); #plain })({}));
  t.log(((#new, _ = t.keep(() => #same), $ = #same++) => { var #same; t.log(#same++); #plain })(t.next()));
  t.log(...(function* (#new = t.next(), _ = t.keep(() => #same++)) { #generator })());
  t.drive((function* () { #generator })()); ¦ for (const #const of (function* () { #generator })()) { #loop }
  t.wait((async () => { #async })()); ¦ t.wait(t.driveAsync((async function* () { #asyncGenerator })()));
  (class Named { static #id = t.next(); static { t.keep(() => Named.#id++); } static last = t.fail(); });
  new (class { #own = #read; [(t.keep(() => #read), "field")] = t.keep(() => this.#own); constructor() { (() => { #plain })(); } })();`);

/** Only in async functions. */
const AWAITING = lines(`
  for await (const #const of t.items()) { #loop } ¦ for await (let #new of (async function* () { #asyncGenerator })()) { #loop }
  for await (const #const of t.slowItems()) { #loop }`);

const SIMPLE = lines(`
  t.keep(() => #read); ¦ t.keep(() => #read); ¦ t.keep(() => ++#write); ¦ #write++; ¦ t.log(#read); ¦ t.callOne(); ¦ t.fail();
  let #new = t.next(); t.keep(() => #same++); ¦ const #const = t.next(); t.keep(() => #same); ¦ let #new; t.log(#same); #same = 1;
  function #function() { return #read; } t.keep(#function); ¦ #jump ¦ #jump ¦ #jump`);

/**
 * @typedef {object} Place What statements can use.
 * @property {string[]} readable
 * @property {string[]} writable
 * @property {string[]} jumps
 * @property {string} kind That of the function, as in the templates.
 * @property {number} depth
 */

/**
 * The text of a function with the parameter `t`.
 *
 * @param {number} seed
 */
export function generateFlow(seed) {
  const { below, pick } = choices(seed);
  let names = 0;

  /** @type {(place: Place, jumps?: string[]) => string} */
  const block = (outer, jumps = []) => {
    const place = { ...outer, jumps: [...outer.jumps, ...jumps], depth: outer.depth + 1 };
    return Array.from({ length: 1 + below(3) }, () => statement(place)).join(" ");
  };

  /** @type {(place: Place) => string} A simple statement adds its variables to the place. */
  const statement = (place) => {
    const [isAsync, isGenerator] = [/async/.test(place.kind), /generator/i.test(place.kind)];
    if (below(5) >= place.depth) return compound(pick([...COMPOUND, ...(isAsync ? AWAITING : [])]), place);
    if (isGenerator && below(4) === 0) return expand("t.log(yield #read);", place);
    return expand(isAsync && below(4) === 0 ? "t.log(await #read);" : pick(SIMPLE), place);
  };

  /** @type {(template: string, place: Place) => string} */
  const compound = (template, place) => {
    const label = `l${names++}`;
    const code = expand(template, { ...place, jumps: [...place.jumps, `break ${label}`] }, label);
    return code.includes(`${label};`) ? `${label}: ${code}` : code;
  };

  /** @type {(template: string, place: Place, label?: string) => string} */
  const expand = (template, place, label) => {
    let last = "";
    const declared = `f${names++}`;
    const before = { readable: place.readable, writable: place.writable };
    const declare = (/** @type {boolean} */ isWritable) => {
      last = `v${names++}`;
      Object.assign(place, { readable: [...place.readable, last], writable: [...place.writable, ...(isWritable ? [last] : [])] });
      return last;
    };
    const body = (/** @type {string} */ kind) => () => block({ ...place, kind, jumps: [] });
    /** @type {Record<string, () => string>} */
    const parts = {
      new: () => declare(true),
      const: () => declare(false),
      same: () => last,
      function: () => declared,
      read: () => pick(place.readable.slice(-3)),
      write: () => pick(place.writable.slice(-3)),
      jump: () => `if (t.often()) ${pick([...place.jumps.slice(-5), "return t.next()", "throw t.error()"])};`,
      block: () => block(place),
      cases: () => block(place, ["break"]),
      loop: () => `if (t.isTired()) break; ${block(place, ["break", "continue", "continue", `continue ${label}`])}`,
      ...Object.fromEntries(["plain", "generator", "asyncGenerator", "async"].map((kind) => [kind, body(kind)])),
    };
    return template.replace(new RegExp(`#(${Object.keys(parts).join("|")})|\\bfinally\\b`, "g"), (word, part) => {
      // The variable of `catch` ends here.
      if (!part) Object.assign(place, before);
      return parts[part]?.() ?? word;
    });
  };

  // The outer loop repeats every scope, also after an exception.
  const start = { readable: ["v"], writable: ["v"], jumps: [], kind: pick(["plain", "plain", "async"]), depth: 1 };
  const code = compound("for (let #new = 0; #same < 3; #same++) try { #loop } catch (error) { t.caught(error); }", start);
  return `${start.kind === "async" ? "async " : ""}(t) => { let v = 0; ${code} }`;
}
