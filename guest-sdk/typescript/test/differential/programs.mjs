// Generates programs whose values are on both sides of each size at which QuickJS or the SDK changes their representation.
// A program is a list of steps. Each step is a template, in which `$s` stands for an earlier step that has given a string.

/** Lengths of strings and bytes. Each is also used with 1 more and 1 less, and with a few bytes less for headers. */
const LENGTHS = [
  ...[1, 8, 16, 64], // The glue copies words, and makes strings of up to 64 bytes itself.
  ...[128, 256], // The fast path of the allocator; lengths of one byte in rows; tokens of a reply in the shared buffer.
  ...[512, 512, 8192], // A joined string is a rope if its right part is longer than 512, or its left one than 8192.
  ...[1024, 1024], // A substring of more than 1024 bytes is a slice. The glue's first output and TextDecoder's chunks.
  ...[4096, 16_384], // The areas of the shared buffer, and the glue's arena.
];

/** Numbers of items. Hash tables double, shapes are compacted from 8 deletions on, and ropes are rebalanced at a depth of 60. */
const COUNTS = [1, 2, 4, 8, 8, 16, 32, 60, 64, 128, 256, 1024];

/** Numbers are 32-bit integers or floats, keys up to 2^31 - 1 are integers, and bigints have limbs of 32 bits. */
const POWERS = [0, 7, 8, 15, 16, 30, 31, 31, 32, 32, 53, 63, 64];

const PIECES = ["a", "ab", "0", "12 ", "a,b", " ", "é", "aÿ", "€", "a€", "😀", "ß", "İ", "e\u0301", "\0", "\n", '"\\', "\ud7ff"];
const NUMBERS = "0 -0 0.5 -0.5 1.5 2.5 -1 0.1 1.005 1e21 1e-7 5e-324 1.7976931348623157e308 NaN Infinity -Infinity".split(" ");
const KEYS = ["0", "-0", "01", "1.0", "-1", "1e3", "2147483647", "2147483648", "4294967294", "4294967295", "4294967296", "length", ""];
const TYPED = "Int8 Uint8Clamped Int16 Uint16 Int32 Uint32 Float32 Float64".split(" ");
const ROW = "{ id: 1, text: $s, bytes: $y, big: BigInt.asIntN(64, $b), real: [$n].find((it) => it === it) ?? 0, list: $l, note: $?s }";

/**
 * The kinds are string, number, bigint, array, list of integers, object, map, set (e), bytes (y), typed array, and any value (x).
 * `first` makes a value from literals, which begin with `#`. `next` makes one from others. `equal` gives `@` another representation.
 * In a template, `$^s` is the last `$s` again, `$S` is one of its `equal` values, and `$?s` is a string or undefined.
 *
 * @type {Record<string, { first: string[], next: string[], equal?: string[] }>}
 */
const KINDS = {
  s: {
    first: lines(`
      input.text ¦ #text ¦ #text ¦ #text + #text ¦ #piece + #text ¦ #text + #piece ¦ #key ¦ #piece ¦ #text + "\\ud83d"
      Array.from({ length: #count }, (_, i) => i).slice(0, 70).reduce((all, i) => all + String(i).padEnd(513, #piece), "")
      Array.from({ length: #count }, (_, i) => i).slice(0, 70).reduce((all, i) => i + #piece + all, #text)`),
    next: lines(`
      $s + $s ¦ \`\${$s}: \${$s}\` ¦ $s.concat($s, $n) ¦ $s + $n ¦ $b + $s ¦ $s.slice(#index) ¦ $s.slice(#index, #index)
      $s.substring(#index, #index) ¦ $s.substr(#index, #index) ¦ $s.padStart(#length, $s) ¦ $s.padEnd(#length, #piece) ¦ $s.trim()
      $s.toUpperCase() ¦ $s.toLowerCase() ¦ $s.normalize("NFD") ¦ $s.normalize() ¦ $s.toWellFormed() ¦ $s.repeat(2)
      $s.replace(#piece, $s) ¦ $s.replaceAll(#piece, "$&-") ¦ $s.replace(/[a€]/g, (it, at) => at % 7) ¦ $s.replace(/^(.)(.*)$/su, "$2$1")
      $s.split(#piece).join("é") ¦ [$s, $s].join($s) ¦ JSON.stringify($s) ¦ JSON.stringify({ [$s]: [$s, $n] }, null, $s.replace(/\\0/g, ""))
      encodeURIComponent($s.toWellFormed()) ¦ String($n) ¦ $n.toFixed(2) ¦ $n.toPrecision(17) ¦ $n.toExponential(3) ¦ ($n | 0).toString(2)
      $b.toString() ¦ $b.toString(36) ¦ $l.join() ¦ new TextDecoder().decode($y) ¦ Buffer.from($y).toString("base64")
      Buffer.from($y).toString("latin1") ¦ Buffer.from($y).toString("utf16le") ¦ String.fromCharCode(...$y.subarray(0, 20000)) ¦ typeof $x
      ((all) => { for (let i = 0; i < #count; i++) all += #piece; return all; })($s) ¦ new Error($s).message ¦ Symbol($s).description`),
    equal: lines(`
      @.split("").join("") ¦ @.slice(0, #length) + @.slice(#same) ¦ @.slice(0, 1) + @.slice(1) ¦ ("€" + @).slice(1) ¦ (@ + "a").slice(0, -1)
      Object.keys({ [@]: 1 })[0] ¦ JSON.parse(JSON.stringify(@)) ¦ @.slice(0, -1) + "b" ¦ new TextDecoder().decode(storage.state(@))
      storage.row({ id: 1, text: @, bytes: input.bytes, big: 0n, real: 0, list: [] }).text`),
  },
  n: {
    first: lines("#integer ¦ #integer ¦ #number ¦ input.real ¦ #count"),
    next: lines(`
      $n + $n ¦ $n - $n ¦ $n * $n ¦ $n / $n ¦ $n % $n ¦ -$n ¦ ~$n ¦ $n | $n ¦ $n & $n ¦ $n ^ $n ¦ $n << $n ¦ $n >> $n ¦ $n >>> $n
      ((i) => ++i)($n) ¦ ((i) => (i--, i))($n) ¦ ((i) => { i += $n; return i; })($n) ¦ Math.round($n) ¦ Math.floor($n) ¦ Math.ceil($n)
      Math.trunc($n) ¦ Math.abs($n) ¦ Math.sign($n) ¦ Math.sqrt($n) ¦ Math.fround($n) ¦ Math.clz32($n) ¦ Math.imul($n, $n)
      Math.min($n, $n) ¦ Math.max($n, $n, $n) ¦ Math.max(...$l) ¦ Number($b) ¦ Number($s) ¦ +String($n) ¦ parseInt(String($n))
      parseFloat($s)
      $s * 1 ¦ $s.length ¦ $s.indexOf($s, #index) ¦ $s.lastIndexOf(#piece, #index) ¦ $s.charCodeAt(#index) ¦ $s.search(/[^a]/)
      $a.indexOf($x) ¦ $a.push($x, $x) ¦ $a.unshift($x) ¦ $t.indexOf($n) ¦ $m.size ¦ new Date($n).getTime() ¦ Buffer.byteLength($s)`),
    equal: lines("@ + 0.5 - 0.5 ¦ Float64Array.of(@)[0] ¦ @ | 0 ¦ -(-@) ¦ Number(String(@)) ¦ @ * 1.5 / 1.5"),
  },
  b: {
    first: lines("#big ¦ #big ¦ input.big ¦ #big * #big"),
    next: lines(`
      $b + $b ¦ $b - $b ¦ $b * $b ¦ $b / ($b || 1n) ¦ $b % ($b || 1n) ¦ -$b ¦ ~$b ¦ $b & $b ¦ $b | $b ¦ $b ^ $b ¦ $b << #bitsn
      $b >> #bitsn
      $b << -#bitsn ¦ $b ** 3n ¦ ((i) => ++i)($b) ¦ ((i) => --i)($b) ¦ BigInt.asIntN(#bits, $b) ¦ BigInt.asUintN(#bits, $b)
      BigInt(Math.trunc($n)) ¦ BigInt(#key) ¦ BigInt64Array.of($b)[0] ¦ BigUint64Array.of($b)[0]`),
    equal: lines("BigInt(String(@)) ¦ @ + 2n ** 64n - 2n ** 64n ¦ (@ << 40n) >> 40n ¦ @ + 1n ¦ -(-@)"),
  },
  l: {
    first: lines("Array.from({ length: #count }, (_, i) => (i * 2654435761) | 0) ¦ Array(#count).fill(#count)"),
    next: lines(`
      $l.toSorted((a, b) => (a & 7) - (b & 7)) ¦ $l.toSorted() ¦ $l.map((it) => it >> 24) ¦ $l.concat($l)
      Array.from($y.subarray(0, 1100)) ¦ $l.toSorted((a, b) => (a % 5 < b % 5 ? -1 : 0)) ¦ $l.toSorted((a, b) => (a % 5 > b % 5 ? 1 : -1))
      $l.toSorted((a, b) => +(a > b))`),
  },
  a: {
    first: lines("[$x, $x, $x] ¦ [...$l] ¦ Array(#count) ¦ [$s, , $n] ¦ $s.split(#piece, 1100)"),
    next: lines(`
      $a.slice(#index, #index) ¦ $a.concat($a, [$x]) ¦ $a.splice(#index, #count, $x) ¦ $a.toSpliced(#index, 1, $x) ¦ $a.reverse()
      $a.toReversed() ¦ $a.fill($n, #index) ¦ $a.copyWithin(#index, #index) ¦ $a.flat() ¦ $a.filter((_, i) => i % 3) ¦ [...$a]
      ($a[#count] = $x, $^a) ¦ (delete $a[#count], $^a) ¦ ($a.length = #count, $^a) ¦ [$a.pop(), $^a.shift()] ¦ [$s, $S, $s].sort()
      [$b, $b, $b].sort((a, b) => (a < b ? -1 : +(a > b))) ¦ Object.keys($a) ¦ Object.keys($o) ¦ [...$m.keys()]
      ((keys) => { for (const key in $o) keys.push(key); return keys; })([]) ¦ [...$s.slice(-1100)] ¦ structuredClone($a)
      ((a) => { a[$n] = 1; a[#key] = 2; const seen = [a.length, Object.keys(a)]; a.length = 2; return [seen, Object.keys(a)]; })([...$l])
      ((a) => { a[5000] = 1; a.length = #count; return a; })([...$l]) ¦ (function () { return [...arguments]; })(...$a)
      Array.from($s.matchAll(/\\d+|€|😀/gu), (it) => it.index).slice(-9) ¦ /(a*)(.?)$/ds.exec($s.slice(-600)).indices.slice()`),
  },
  o: {
    first: lines(`
      Object.fromEntries(Array.from({ length: #count }, (_, i) => [i % 3 ? "k" + i : #count - i, i]))
      { [$s]: 1, [#key]: 2, [$n]: 3, b: 4 } ¦ { ...(#piece + $s.slice(-600)), ...$n }`),
    next: lines(`
      ($o[$s] = $x, $^o) ¦ ($o[$n] = $x, $^o) ¦ ($o[#key] = $x, $^o) ¦ (delete $o[$s], $^o) ¦ { ...$o, ...$o } ¦ { ...$a }
      (Object.keys($o).slice(0, #count).forEach((key) => delete $^o[key]), $^o.k1 = 1, $^o) ¦ (({ k1, [$s]: _, ...rest }) => rest)($o)
      JSON.parse(JSON.stringify($o, (_, it) => (typeof it === "bigint" ? 0 : it))) ¦ { ...Object.groupBy([$s, $S, $n, $N], (it) => it) }`),
  },
  m: {
    first: lines("new Map($l.map((it, i) => [i % 2 ? it : String(it), i])) ¦ new Map([[$s, 1], [$n, 2], [$b, 3]])"),
    next: lines(`
      $m.set($s, 1).set($S, 2) ¦ $m.set($n, 1).set($N, 2) ¦ $m.set($b, 1).set($B, 2) ¦ Map.groupBy([$s, $S, $b, $B], (it) => it)
      ((m, left) => { for (const [key] of m) if (left-- > 0) m.delete(key), m.set(left, key); return m; })($m, #count)
      structuredClone($m)`),
  },
  e: { first: lines("new Set([$s, $S, $n, $N, $b, $B]) ¦ new Set($a)"), next: lines("$e.add($x) ¦ ($e.delete($x), $^e)") },
  y: {
    first: lines("input.bytes ¦ new Uint8Array(#length).fill(#count) ¦ new TextEncoder().encode($s)"),
    next: lines(`
      $y.subarray(#index) ¦ $y.slice(#index, #index) ¦ $y.copyWithin(#index, #index) ¦ $y.toSorted() ¦ $y.fill($n, #index)
      storage.state($y)
      storage.state($s) ¦ new Uint8Array(Buffer.from($s, "utf16le")) ¦ new Uint8Array(Buffer.concat([$y, $y], #length))
      ((y) => (y.buffer.resize(#length), y))(new Uint8Array(new ArrayBuffer(#length, { maxByteLength: 20000 })).fill(7))
      new Uint8Array($y.slice().buffer.transfer(#length))`),
  },
  t: {
    first: lines("#typed.of($n, $n, $n) ¦ #typed.from($l)"),
    next: lines(`
      new #typed($t) ¦ $t.toSorted() ¦ $t.map((it) => it * $n) ¦ ($t[$n] = $n, $^t) ¦ $t.subarray(#index).reverse()
      $t.toSorted((a, b) => +((a & 7) > (b & 7))) ¦ $t.toSorted((a, b) => ((a & 7) < (b & 7) ? -1 : 1))`),
  },
  x: {
    first: [],
    next: lines(`
      [$s == $S, $^s != $^S, $^s === $^S, $^s < $^S, $^s >= $^S, Object.is($^s, $^S), [$^s] == $^S, Object($^S) == $^s]
      [$n == $N, $^n === $^N, $^n < $^N, $^n >= $^N, Object.is($^n, $^N), [$^n].includes($^N), [$^n].indexOf($^N)]
      [$b == $B, $^b === $^B, $^b < $^B, $^b <= $^B, $^b > $^B, $^b >= $^B, Object.is($^b, $^B), [$^b].includes($^B)]
      [[$s].includes($S), [$^S].indexOf($^s), { [$^s]: 1 }[$^S], $^s.startsWith($^S), $^S.endsWith($^s), Symbol.for($^s) == Symbol.for($^S)]
      ((it) => { switch (it) { case $S: return 1; default: return 0; } })($^s) ¦ [$x == $x, $s < $x, $x >= $s, !$x, $x ?? 1]
      [$b == $n, $^b == Number($^b), $^b == String($^b), $^b < $s] ¦ [$b < $n, $^n <= $^b, -$^b < -$^n] ¦ [$s == $n, $^s < $^n, $^s == true, $^s == 0n]
      [$s[#index], $^s.at(#index), $^s.codePointAt(#index), $^s.isWellFormed()] ¦ [$s in $o, $^o[$^s], $o[$n], $a[$n], $a[#key], $t[#key]]
      [$m.get($s), $^m.has($n), $e.has($b)] ¦ [Number.isInteger($n), Number.isSafeInteger($^n)] ¦ /^[^b]*b|a$/.test($s)
      { ...storage.row(${ROW}) } ¦ { ...storage.scanned(${ROW}) } ¦ { ...storage.slowRow(${ROW}), pair: 0 }
      storage.key($s.slice(0, 300), BigInt.asIntN(64, $b))`),
  },
};

/** @param {string} text Templates, separated by line breaks and `¦`. */
export function lines(text) {
  return text.trim().split(/\s*[¦\n]\s*/);
}

/**
 * @typedef {object} Program
 * @property {string[]} steps Step `i` is the expression for `v[i]`.
 * @property {{ text: string, bytes: Uint8Array, big: bigint, real: number }} input
 */

/**
 * Random choices that depend only on the seed.
 *
 * @param {number} seed
 */
export function choices(seed) {
  let state = Math.imul(seed, 0x2c1b3c6d);
  const below = (/** @type {number} */ limit) => {
    state = (state + 0x9e3779b9) | 0;
    const mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    return Math.floor(((Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97) >>> 0) / 2 ** 32) * limit);
  };
  const pick = /** @type {<T>(items: T[]) => T} */ ((items) => items[below(items.length)]);
  return { below, pick };
}

/**
 * @param {number} seed
 * @returns {Program}
 */
export function generate(seed) {
  const { below, pick } = choices(seed);
  const near = (/** @type {number[]} */ sizes) => Math.max(pick(sizes) + pick([-1, 0, 1, 1, -below(48)]), 0);
  const power = () => 2n ** BigInt(pick(POWERS)) + BigInt(below(3) - 1);
  const piece = () => JSON.stringify(pick(PIECES));
  let lastLength = 0;
  /** @type {Record<string, () => unknown>} */
  const literals = {
    length: () => (lastLength = near(LENGTHS)),
    same: () => lastLength,
    count: () => Math.max(pick(COUNTS) + below(3) - 1, 0),
    index: () => pick([0, 1, -1, near(COUNTS), near(LENGTHS), -near(LENGTHS)]),
    bits: () => Math.max(pick(POWERS) + below(3) - 1, 0),
    piece,
    text: () => `"".padEnd(${near(LENGTHS)}, ${piece()})`,
    key: () => JSON.stringify(pick(KEYS)),
    integer: () => pick(["", "", "-"]) + power(),
    number: () => pick(NUMBERS),
    big: () => `${pick(["", "", "-"])}${power()}n`,
    typed: () => `${pick(TYPED)}Array`,
  };

  /** @type {{ kind: string, code: string }[]} */
  const steps = [];
  /** @type {(kind: string, template: string) => string} Adds a step, after those that it needs, and returns its variable. */
  const add = (kind, template) => {
    /** @type {Record<string, string>} */
    const last = {};
    const placeholder = new RegExp(`#(${Object.keys(literals).join("|")})|\\$([?^]?)([a-zSNB])\\b`, "g");
    const code = template.replace(placeholder, (_, literal, mode, letter) => {
      if (literal) return String(literals[literal]?.());
      if (mode === "?" && below(2)) return "undefined";
      if (mode === "^" && last[letter]) return last[letter];
      const wanted = letter.toLowerCase();
      if (wanted === letter) return (last[letter] = operand(letter));
      const original = (last[wanted] ??= operand(wanted));
      return (last[letter] = add(wanted, pick(KINDS[wanted]?.equal ?? []).replaceAll("@", original)));
    });
    return `v[${steps.push({ kind, code }) - 1}]`;
  };
  /** @type {(kind: string) => string} Any value is a primitive one, so that no structure contains itself. */
  const operand = (kind) => {
    if (kind === "x") return below(8) ? operand(pick(["s", "n", "b"])) : add("x", pick(["null", "undefined", "true"]));
    const earlier = steps.flatMap((step, at) => (step.kind === kind ? [`v[${at}]`] : []));
    return earlier.length > 0 && below(4) ? pick(earlier.slice(-3)) : add(kind, pick(KINDS[kind]?.first ?? []));
  };
  const templates = Object.entries(KINDS).flatMap(([kind, { next }]) => next.map((template) => ({ kind, template })));
  for (let round = 0; round < 8; round++) {
    const { kind, template } = round % 4 === 3 ? { kind: "x", template: pick(KINDS.x?.next ?? []) } : pick(templates);
    add(kind, template);
  }

  const input = {
    text: "".padEnd(near(LENGTHS), pick(PIECES)).toWellFormed(),
    bytes: Uint8Array.from({ length: near(LENGTHS) }, below(2) ? () => below(256) : () => 97),
    big: BigInt.asUintN(64, pick([power(), 10n ** 18n - BigInt(below(2))])),
    real: below(2) ? 0 : Number(power() || 1n) / pick([1, -1, 3]),
  };
  return { steps: steps.map(({ code }) => code), input };
}

/**
 * A program without the steps that cannot affect one of its values. A step can change the objects that it uses.
 *
 * @param {string[]} steps
 * @param {number} wanted
 * @param {(step: number) => boolean} isObject
 */
export function stepsFor(steps, wanted, isObject) {
  const uses = steps.map((code) => Array.from(code.matchAll(/\bv\[(\d+)\]/g), ([, at]) => Number(at)));
  const needed = new Set([wanted]);
  for (const at of needed) {
    for (const used of uses[at] ?? []) needed.add(used);
    if (isObject(at)) uses.forEach((used, user) => used.includes(at) && needed.add(user));
  }
  return steps.flatMap((code, at) => (needed.has(at) ? [`v[${at}] = ${code};`] : []));
}
