// Finds and replaces instructions in the engine's functions. Both are written in the folded text format of WebAssembly:
//
//     (i32.store offset=8 $at (i32.add (call $next) 1))
//
// As an argument, `$at` is short for `(local.get $at)`, and `1` for `(i32.const 1)`. A block or loop has a label and a key of
// `TYPES`. Arguments that are left out are on the stack already. In a pattern, a name stands for any local, function or offset,
// but for the same one each time.

import { TYPES, known } from "./wasm.mjs";

/**
 * @typedef {import("./wasm.mjs").Func} Func
 * @typedef {{ name: string, operands: (number | bigint | string)[] }} Template An instruction whose operands can be names.
 * @typedef {Record<string, number | bigint>} Names The values of names, without their `$`.
 */

/** @param {string} text */
function parse(text) {
  const tokens = [...(text.replace(/;;.*/g, "").match(/[()]|[^\s()]+/g) ?? []), ")"];
  const next = () => known(tokens.shift(), `end of ${text}`);
  const operand = (/** @type {string} */ token) => (token.startsWith("$") ? token.slice(1) : Number(token));
  const end = { name: "end", operands: [] };

  /** @type {(labels: string[]) => Template[]} */
  const rest = (labels) => {
    const code = [];
    for (let token = next(); token !== ")"; token = next()) {
      if (token === "(") code.push(...instruction(next(), labels));
      else code.push({ name: token.startsWith("$") ? "local.get" : "i32.const", operands: [operand(token)] });
    }
    return code;
  };

  /** @type {(name: string, labels: string[]) => Template[]} */
  const instruction = (name, labels) => {
    if (name === "block" || name === "loop") {
      const label = next();
      return [{ name, operands: [known(TYPES[next()], "type of block")] }, ...rest([label, ...labels]), end];
    }
    // `(if CONDITION (then …) (else …))` is the condition, `if`, the first branch, `else`, the second, and `end`.
    if (name === "if") return [...rest(labels), end];
    if (name === "then") return [{ name: "if", operands: [Number(TYPES.none)] }, ...rest(["", ...labels])];
    if (name === "else") return [{ name, operands: [] }, ...rest(["", ...labels])];
    const operands = immediates(name, labels);
    return [...rest(labels), { name, operands }];
  };

  /** @type {(name: string, labels: string[]) => Template["operands"]} */
  const immediates = (name, labels) => {
    if (/load|store/.test(name)) return [tokens[0]?.startsWith("offset=") ? operand(next().slice("offset=".length)) : 0];
    if (!/^(br|call|local|global)|const/.test(name)) return [];
    const token = next();
    if (name === "i64.const") return [BigInt(token)];
    if (name === "call_indirect") return [operand(token), 0];
    return [name.startsWith("br") && labels.includes(token) ? labels.indexOf(token) : operand(token)];
  };

  return rest([]);
}

/**
 * @param {string} text
 * @param {Names} names
 * @returns {Func["code"]}
 */
export function assemble(text, names) {
  const resolve = (/** @type {Template["operands"][0]} */ it) => (typeof it === "string" ? known(names[it], `name $${it}`) : it);
  return parse(text).map(({ name, operands }) => ({ name, operands: operands.map(resolve) }));
}

/**
 * The places where a pattern occurs. They do not overlap.
 *
 * @param {Func[]} functions
 * @param {string} text
 * @param {Names} given Names whose values are known.
 */
export function find(functions, text, given = {}) {
  const pattern = parse(text);
  const places = [];
  for (const func of functions) {
    const { code } = func;
    for (let start = 0; start + pattern.length <= code.length; start++) {
      let length = 0;
      while (length < pattern.length && code[start + length]?.name === pattern[length]?.name) length++;
      const names = length === pattern.length && bind(pattern, code.slice(start, start + length), given);
      if (!names) continue;
      places.push({ func, start, length, names });
      start += length - 1;
    }
  }
  return places;
}

/**
 * The values that make a pattern's operands those of the code, if there are any.
 *
 * @param {Template[]} pattern
 * @param {Func["code"]} code
 * @param {Names} given
 */
function bind(pattern, code, given) {
  const names = { ...given };
  const fits = pattern.every(({ operands }, at) =>
    operands.every((wanted, position) => {
      const found = known(code[at]?.operands[position], "operand");
      return found === (typeof wanted === "string" ? (names[wanted] ??= found) : wanted);
    }),
  );
  return fits ? names : undefined;
}

/**
 * The place of a pattern that must occur exactly once.
 *
 * @param {Parameters<typeof find>} search
 */
export function findOne(...search) {
  const [place, ...others] = find(...search);
  if (place && others.length === 0) return place;
  throw new Error(`this code must occur once, but occurs ${place ? others.length + 1 : 0} times: ${search[1]}`);
}

/**
 * Replaces the code at places that one search has found. The new code can use the pattern's names.
 *
 * @param {ReturnType<typeof find>} places
 * @param {string} text
 */
export function replace(places, text) {
  for (const { func, start, length, names } of places.toReversed()) func.code.splice(start, length, ...assemble(text, names));
}
