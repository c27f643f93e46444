// Assembles the few instructions that patches of the engine need. Code is text with one character for each byte.

/** @type {Record<string, number>} */
const OPCODES = {
  block: 0x02, loop: 0x03, br: 0x0c, br_if: 0x0d, return: 0x0f, call: 0x10, call_indirect: 0x11,
  "local.set": 0x21, "local.tee": 0x22, "global.get": 0x23, "global.set": 0x24,
  "i32.load": 0x28, "i64.load": 0x29, "i32.load8_u": 0x2d, "i32.load16_u": 0x2f,
  "i32.store": 0x36, "i64.store": 0x37, "i32.store16": 0x3b, "i32.const": 0x41, "i64.const": 0x42,
  "i32.eqz": 0x45, "i32.eq": 0x46, "i32.ne": 0x47, "i32.lt_u": 0x49, "i32.gt_s": 0x4a, "i32.le_s": 0x4c, "i32.ge_s": 0x4e,
  "i32.ge_u": 0x4f, "i64.ne": 0x52, "i64.lt_u": 0x54,
  "i32.add": 0x6a, "i32.sub": 0x6b, "i32.mul": 0x6c, "i32.and": 0x71, "i32.shl": 0x74, "i32.shr_u": 0x76, "i32.wrap_i64": 0xa7,
};

/** @type {Record<string, string>} */
export const TYPES = { i32: "\x7f", i64: "\x7e", none: "\x40" };

/**
 * Assembles the folded text format. As an operand, `$name` is short for `(local.get $name)`, and `1` for `(i32.const 1)`. Each
 * block and loop has a label and a key of {@link TYPES}.
 *
 * @param {string} text
 * @param {Record<string, number>} locals Their indexes, by names without `$`.
 */
export function assemble(text, locals) {
  const tokens = [...(text.replace(/;;.*/g, "").match(/[()]|[^\s()]+/g) ?? [])];
  const next = () => known(tokens.shift(), "the end");
  const local = (/** @type {string} */ name) => leb128(known(locals[name.slice(1)], name));

  /** @type {(labels: string[]) => string} */
  const rest = (labels) => {
    let code = "";
    for (let token = next(); token !== ")"; token = next()) {
      if (token === "(") code += instruction(next(), labels);
      else code += token.startsWith("$") ? `\x20${local(token)}` : `\x41${leb128(Number(token))}`;
    }
    return code;
  };

  /** @type {(name: string, labels: string[]) => string} */
  const instruction = (name, labels) => {
    let code = String.fromCharCode(known(OPCODES[name], name));
    if (name === "block" || name === "loop") {
      const label = next();
      return `${code}${TYPES[next()]}${rest([label, ...labels])}\x0b`;
    }
    if (name.startsWith("br")) code += leb128(labels.indexOf(next()));
    else if (name.startsWith("local")) code += local(next());
    else if (/load|store/.test(name)) code += `\0${leb128(tokens[0]?.startsWith("offset=") ? Number(next().slice(7)) : 0)}`;
    else if (/global|const|call/.test(name)) code += leb128(Number(next())) + (name === "call_indirect" ? "\0" : "");
    return rest(labels) + code;
  };

  tokens.push(")");
  return rest([]);
}

/**
 * @template T
 * @param {T | undefined} value
 * @param {string} name
 */
function known(value, name) {
  if (value === undefined) throw new Error(`cannot assemble ${name}`);
  return value;
}

/**
 * Encodes an integer. A natural number can be read with or without a sign.
 *
 * @param {number} number
 * @returns {string}
 */
export function leb128(number) {
  if (number >= -0x40 && number < 0x40) return String.fromCharCode(number & 0x7f);
  return String.fromCharCode(0x80 | (number & 0x7f)) + leb128(Math.floor(number / 0x80));
}
