// Corrects wrong results of the engine. Each pass fails unless it finds the faulty code exactly once.
// test/fixtures/features/tests/scripts/corrections.script has the right results.
//
// A rope is a string in two parts. The engine makes one when it joins long strings, and gives it a tag of its own.

import { findOne, replace } from "./assemble.mjs";
import { LAYOUT } from "./layout.mjs";

/** @typedef {import("./wasm.mjs").Module} Module */

const { tag, object, shape } = LAYOUT;

/** Code that gives a rope the tag of other strings, in a local that has only the tag. */
const asString = (/** @type {string} */ local) => `(if (i32.eq ${local} ${tag.rope}) (then (local.set ${local} ${tag.string})))`;

/**
 * `js_eq_slow` compares the contents of two strings only if their tags are equal. So `rope == string` is false.
 *
 * @param {Module} engine
 */
export function ropesEqualStrings(engine) {
  const faulty = `
    (if (i32.eq $leftTag $rightTag)
      (then (local.set $result (call $js_strict_eq2 $left $right 0)) (br $release)))`;
  const place = findOne(engine.callees(engine.exported("JS_IsEqual")), faulty);
  replace([place], asString("$leftTag") + asString("$rightTag") + faulty);
}

/**
 * The hash of a rope differs from that of an equal string, so a `Map` or `Set` takes them for two keys. `map_hash_key` mixes the
 * tag into it, and `hash_string_rope` the length of each part instead of the whole length. Both kinds begin with their length.
 *
 * @param {Module} engine
 */
export function ropesHashAsStrings(engine) {
  const ofRope = findOne(engine.functions, `(local.set $tag ${tag.rope}) (local.set $hash (call $hash_string_rope $key 0))`);
  const ofString = findOne([ofRope.func], `(local.set $tag ${tag.string}) (call $hash_string (i32.wrap_i64 $key) 0)`, ofRope.names);
  const { hash_string, hash_string_rope } = ofString.names;
  const ofPart = findOne([engine.at(hash_string_rope)], `(call ${hash_string} $part $hash)`);
  const { factor } = findOne([engine.at(hash_string)], "(i32.xor $hash (i32.mul $length (i32.const $factor)))").names;
  // Mixing a length in a second time takes it out again. Its highest bit means wide characters.
  const mix = (/** @type {string} */ address) => `(i32.xor (i32.mul (i32.and (i32.load ${address}) 0x7fffffff) ${factor}))`;
  replace([ofPart], `(call ${hash_string} $part $hash) ${mix("$part")}`);
  replace([ofRope], `(local.set $tag ${tag.string}) (local.set $hash (call $hash_string_rope $key 0) ${mix("(i32.wrap_i64 $key)")})`);
}

/**
 * For `<` with a bigint, `js_relational_slow` parses a string exactly, but rounds a rope to a float.
 *
 * @param {Module} engine
 */
export function ropesCompareWithBigInts(engine) {
  const leftIsBigIntAndRightIsString = `
    (i32.and
      (i32.eqz (i32.and (i32.ne $leftTag ${tag.bigInt}) (i32.ne $leftTag ${tag.shortBigInt})))
      (i32.eq $rightTag ${tag.string}))`;
  const place = findOne(engine.functions, leftIsBigIntAndRightIsString);
  replace([place], asString("$leftTag") + asString("$rightTag") + leftIsBigIntAndRightIsString);
}

/**
 * `js_bigint_float64_cmp` takes the value with the smaller exponent for the smaller one, also if both are negative. So
 * `-255n < -0.5` is false.
 *
 * @param {Module} engine
 */
export function negativeBigIntsCompareWithNumbers(engine) {
  const byExponent = "(select -1 1 (i32.lt_s $bigIntExponent $numberExponent))";
  const candidates = engine.functions.filter(({ signature }) => signature === "i32 f64 -> i32");
  const place = findOne(candidates, byExponent);
  // The function has returned if the signs differ.
  const bySign = "(if (i32.ne $sign $isNegative) (then (local.set $order (i32.sub 1 (i32.shl $sign 1))) (br $done)))";
  const { isNegative } = findOne([place.func], bySign).names;
  replace([place], `(i32.mul ${byExponent} (i32.sub 1 (i32.shl (local.get ${isNegative}) 1)))`);
}

/**
 * `set_array_length` deletes the items of a sparse array in a loop over its shape, and skips some if a deletion compacts the
 * shape. So the loop begins anew whenever the shape has no deleted properties. The first property is `length`, which stays.
 *
 * @param {Module} engine
 */
export function sparseArraysLoseAllItems(engine) {
  const deletion = "(drop (call $delete_property $context $array (i32.load offset=4 $property)))";
  const reload = `
    (local.set $property (i32.add
      (i32.add (local.tee $shape (i32.load offset=${object.shape} $array)) (i32.shl (i32.load offset=${shape.hashMask} $shape) 2))
      $offset))`;
  const place = findOne(engine.functions, deletion + reload);
  const step = `
    (local.set $offset (i32.add $offset 8)) (local.set $property (i32.add $property 8)) (local.set $index (i32.add $index 1))`;
  const { names } = findOne([place.func], step, place.names);
  const restart = `
    (if (i32.eqz (i32.load offset=${shape.deletedCount} (i32.load offset=${object.shape} $array)))
      (then (local.set $index 0) (local.set $offset ${shape.propertiesAfterMask})))`;
  replace([{ ...place, names }], deletion + restart + reload);
}
