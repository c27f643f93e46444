// Corrects wrong results of the engine. Each pass fails unless it finds the faulty code exactly once.
// test/fixtures/features/tests/scripts/corrections.script has the right results.
//
// A rope is a string in two parts. The engine makes one when it joins long strings, and gives it a tag of its own.

import { assemble, findOne, replace } from "./assemble.mjs";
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

/**
 * Finds the call of `close_scopes` after the body of a `for (…; …; …)`. It emits `leave_scope` for each scope from the first
 * number out to the second. That instruction gives closures their own copy of the scope's variables, which is called closing it.
 *
 * @param {Module} engine
 */
function endOfForBody(engine) {
  const pattern = `
    (call $emit_label $parser $body)
    (br_if $fail (call $js_parse_statement $parser))
    (call $close_scopes $parser (i32.load offset=$scopeLevel (i32.load $functionField)) $outerScope)`;
  return findOne(engine.functions, pattern);
}

/**
 * `continue` jumps past the end of the body of a `for (let …; …; …)`, so closures share the variable with the next iteration.
 * A jump closes the scopes out to the one in the loop's `BlockEnv`. That becomes the scope around the loop, as in `for … of`.
 *
 * @param {Module} engine
 */
export function continueClosesLoopVariables(engine) {
  const { func, names } = endOfForBody(engine);
  const pushEntryAndTestForUsing = `
    (i32.store offset=$entryScope $frame
      (i32.load offset=$scopeLevel (local.tee $function (i32.load (i32.add $parser (i32.const $current))))))
    (i32.store offset=$entry $frame (i32.load offset=$topEntry $function))
    (i32.store offset=$topEntry $function (i32.add $frame (i32.const $entry)))
    (i32.load8_u offset=$flags (i32.add (i32.load offset=$scopes $function) (i32.mul $loopScope (i32.const $scopeBytes))))`;
  const place = findOne([func], pushEntryAndTestForUsing, names);
  replace([place], `${pushEntryAndTestForUsing} (i32.store offset=$entryScope $frame $outerScope)`);
}

/**
 * An exception or a `return` leaves scopes without closing them. If the function goes on and enters one again, the old closures
 * share its variables with the new ones. So `push_scope` closes a scope before it is entered, which costs nothing if no closure
 * uses it. The parameters and the body of a function, whose parents are -1 and 0, are entered only once.
 *
 * @param {Module} engine
 */
export function scopesBeginWithNewVariables(engine) {
  const { func, names } = endOfForBody(engine);
  // The stock engine emits `enter_scope` for the variable of `catch` before the label, where it never runs.
  const [push, label] = ["(drop (call $push_scope $parser))", "(call $emit_label $parser $catch)"];
  const ofCatch = findOne([func], push + label, names);
  replace([ofCatch], label + push);

  const enter = `
    (call $emit_op (i32.load (local.tee $field (i32.add $state (i32.const $current)))) (i32.const $enter_scope))
    (call $dbuf_put_u16 (i32.add (i32.load $field) (i32.const $code)) (i32.and $scope 0xffff))
    (i32.store offset=$scopeLevel $function $scope)`;
  const parent = "(i32.load offset=$scopeLevel $function)";
  const close = `(if (i32.gt_s ${parent} 0) (then (call $close_scopes $state $scope ${parent})))`;
  replace([findOne([engine.at(ofCatch.names.push_scope)], enter, ofCatch.names)], close + enter);
}

/** The parameters of a function that compares two items for the engine's `rqsort`. */
const COMPARISON = { left: 0, right: 1, state: 2 };

/**
 * Makes a comparison swap its items on a condition, and negate the result.
 *
 * @param {import("./wasm.mjs").Func} comparison
 * @param {string} condition
 */
function swapItemsIf(comparison, condition) {
  const swap = `(if ${condition} (then (return (i32.sub 0 (call ${comparison.index} $right $left $state)))))`;
  comparison.code.unshift(...assemble(swap, COMPARISON));
}

/**
 * V8 moves an item of an array before an earlier one only if `compare(later, earlier) < 0`, and one of a typed array only if
 * `compare(earlier, later) > 0`. Programs rely on that, as in `(a, b) => (a < b ? -1 : 0)`. `js_array_cmp_generic` and
 * `js_TA_cmp_generic` pass the items in any order, and take the original positions if the result is 0.
 *
 * @param {Module} engine
 */
export function sortsCompareAsInNode(engine) {
  const comparisons = engine.functions.filter(({ signature }) => signature === "i32 i32 i32 -> i32");
  const byPosition = `
    (local.set $order (i32.sub
      (i64.gt_s (local.tee $first (i64.load offset=$position $left)) (local.tee $second (i64.load offset=$position $right)))
      (i64.lt_s $first $second)))`;
  const { func, names } = findOne(comparisons, byPosition, COMPARISON);
  swapItemsIf(func, `(i64.lt_s (i64.load offset=${names.position} $left) (i64.load offset=${names.position} $right))`);

  // For a typed array, the engine sorts the indexes.
  const byIndex = "(local.set $order (i32.sub (i32.gt_u $left $right) (i32.lt_u $left $right)))";
  swapItemsIf(findOne(comparisons, byIndex, COMPARISON).func, "(i32.gt_u (i32.load $left) (i32.load $right))");
}

/**
 * `JS_CopyDataProperties` ignores all but objects, so `{ ..."ab" }` is empty. No other primitive value has properties of its own.
 *
 * @param {Module} engine
 */
export function stringsSpreadIntoObjects(engine) {
  const candidates = engine.functions.filter(({ signature }) => signature === "i32 i64 i64 i64 i32 -> i32");
  const { func } = findOne(candidates, `(br_if $done (i64.lt_u (local.get 2) (i64.const ${tag.object * 2 ** 32}))) (local.set $flags 19)`);
  const hasTag = (/** @type {number} */ wanted) => `(i32.eq (i32.wrap_i64 (i64.shr_u $source (i64.const 32))) ${wanted})`;
  // To make the object fails only without memory, and then the plugin has trapped.
  const viaObject = `
    (if (i32.or ${hasTag(tag.string)} ${hasTag(tag.rope)})
      (then
        (local.set $source (call ${engine.exported("JS_ToObject").index} $context $source))
        (call ${func.index} $context $target $source $excluded $assigns)
        (call ${engine.exported("JS_FreeValue").index} $context $source)
        (return)))`;
  func.code.unshift(...assemble(viaObject, { context: 0, target: 1, source: 2, excluded: 3, assigns: 4 }));
}

/**
 * The stack of an error of a subclass begins with its constructors, so it does not name the place that has made the error.
 * `js_error_constructor` now skips the calls up to that of `new.target`. The flag with which `Error.captureStackTrace` does that
 * also stores the stack in a property, so `build_backtrace` gets a flag that only skips.
 *
 * @param {Module} engine
 */
export function stacksBeginAboveConstructors(engine) {
  const [SKIP_FIRST, CAPTURE, FROM_FUNCTION] = [1, 4, 8];
  const constructors = engine.functions.filter(({ signature }) => signature === "i32 i64 i32 i32 i32 -> i64");
  const place = findOne(constructors, `(call $build_backtrace $context $error (i64.const ${tag.undefined * 2 ** 32}) 0 0 0 ${SKIP_FIRST})`);
  // The function reuses the local of its parameter.
  const names = { ...place.names, parameter: 1, newTarget: place.func.locals.push("i64") - 1 };
  replace([{ ...place, names }], `(call $build_backtrace $context $error $newTarget 0 0 0 ${SKIP_FIRST | FROM_FUNCTION})`);
  place.func.code.unshift(...assemble("(local.set $newTarget $parameter)", names));

  // The compiler tests for the highest flag by comparing, so it sees the new one too. That is right for skipping, but not for storing.
  const backtrace = [engine.at(place.names.build_backtrace)];
  const { flags } = findOne(backtrace, `(i32.lt_u $flags ${CAPTURE})`).names;
  replace([findOne(backtrace, `(i32.ge_u (local.get ${flags}) ${CAPTURE})`)], `(i32.and (local.get ${flags}) ${CAPTURE})`);
}

/** Opcodes of the engine's bytecode, from its `quickjs-opcode.h`. */
const OPCODES = {
  ...{ undefined: 6, drop: 14, nip: 15, dup2: 19, dup3: 20, rot3r: 30 },
  ...{ throw: 48, get_loc: 87, put_loc: 88, close_loc: 103, goto: 106, catch: 107, for_await_of_start: 127, await: 138 },
};

/**
 * If an exception leaves a `for await`, the engine calls the iterator's `return`, but does not await it. So the `catch` around the
 * loop runs before the end of the generator's `finally`. The parser now gives the loop a handler that awaits it.
 *
 * During the loop, the stack has the iterator, its `next`, and a mark that makes an exception close the iterator. The offset of
 * the handler takes the place of that mark, so that `break` and `return` stay as they are.
 *
 * @param {Module} engine
 */
export function forAwaitAwaitsReturn(engine) {
  const parser = endOfForBody(engine);
  const beginning = `
    (call $emit_op (i32.load $startField) $startOpcode) (drop (call $emit_goto $parser ${OPCODES.goto} $continue))
    (br_if $failure (call $js_parse_expect $parser ${")".charCodeAt(0)}))`;
  const start = findOne([parser.func], beginning, parser.names);
  const awaitNext = `(call $emit_op (i32.load $nextField) ${OPCODES.await})`;
  const next = findOne([parser.func], awaitNext, start.names);
  const ending = "(call $emit_source_loc $function $line $column) (call $emit_iterator_close $parser $isAsync 0)";
  const [handler, after] = [parser.func.locals.push("i32") - 1, parser.func.locals.push("i32") - 1];
  const names = { ...findOne([parser.func], ending, next.names).names, handler, after };

  /** @type {(field: string, ...opcodes: (keyof typeof OPCODES)[]) => string} */
  const emit = (field, ...opcodes) => opcodes.map((opcode) => `(call $emit_op (i32.load ${field}) ${OPCODES[opcode]})`).join("");
  /** @type {(opcode: "goto" | "catch", label: string) => string} Makes a new label. */
  const jump = (opcode, label) => `(local.set ${label} (call $emit_goto $parser ${OPCODES[opcode]} -1))`;
  const label = (/** @type {string} */ local) => `(call $emit_label $parser ${local})`;

  // If the promise of `next` is rejected, the iterator has ended. This handler removes the loop's, and throws again.
  const guardedNext = `
    ${jump("catch", "$handler")} ${emit("$nextField", "dup2", "drop", "await", "nip", "nip")} ${jump("goto", "$after")}
    ${label("$handler")} ${emit("$nextField", "nip", "nip", "throw")} ${label("$after")}`;
  const isAwait = `(i32.eq $startOpcode ${OPCODES.for_await_of_start})`;
  // The handler moves the exception below the iterator, and throws it again whether or not `return` fails.
  const withHandler = `
    (call $emit_op (i32.load $startField) $startOpcode)
    (if ${isAwait} (then ${emit("$startField", "drop")} ${jump("catch", "$handler")}))
    (drop (call $emit_goto $parser ${OPCODES.goto} $continue))
    (if ${isAwait}
      (then
        ${label("$handler")} ${emit("$startField", "rot3r")} ${jump("catch", "$after")} ${emit("$startField", "dup3")}
        (call $emit_iterator_close $parser 1 0) ${emit("$startField", "drop", "undefined")}
        ${label("$after")} ${emit("$startField", "drop", "drop", "drop", "throw")}))
    (br_if $failure (call $js_parse_expect $parser ${")".charCodeAt(0)}))`;
  // The later place comes first, so that the earlier one does not move.
  replace([{ ...next, names }], guardedNext);
  replace([{ ...start, names }], withHandler);
}

/**
 * Code for the variables of `$function`, a `JSFunctionDef` whose parameters have default values. Its scope 0 has the `var`s of the body,
 * and scope 1 the parameters. A scope is a linked list of indexes, which goes on in the enclosing scope and ends with a negative one.
 * Both have 20 bytes: a variable begins with its name, its scope and the next index, and a scope with its parent and its first index.
 *
 * @param {import("./wasm.mjs").Func} func Gets locals for the loops.
 */
function variablesIn(func) {
  const locals = Object.fromEntries(["parameter", "variable", "link"].map((name) => [name, func.locals.push("i32") - 1]));
  const at = (/** @type {string} */ index) => `(i32.add (i32.load offset=$variables $function) (i32.mul ${index} 20))`;
  const first = (/** @type {number} */ scope) => `(i32.add (i32.load offset=$scopes $function) ${20 * scope + 4})`;
  /** @type {(index: string, scope: number, body: string) => string} */
  const forEach = (index, scope, body) => `
    (local.set ${index} (i32.load ${first(scope)}))
    (block $end none (loop $next none
      (br_if $end (i32.lt_s ${index} 0)) (br_if $end (i32.ne (i32.load offset=4 ${at(index)}) ${scope}))
      ${body}
      (local.set ${index} (i32.load offset=8 ${at(index)})) (br $next)))`;
  return { locals, at, first, forEach, nameOf: (/** @type {string} */ index) => `(i32.load ${at(index)})` };
}

/** Whether `$function` has a scope for its parameters. */
const HAS_DEFAULTS = "(i32.and (i32.load8_u offset=$flags $function) 64)";

/** `find_var` gives an index with this bit for an argument, and -1 for no variable. */
const ARGUMENT = 0x20000000;

/**
 * If parameters have default values, the body of the function works on copies of them, so `(a, b = a++) => a` misses the increment. Now
 * the scope of the body goes on in that of the parameters. Only a parameter that the body declares again with `var` has a copy.
 *
 * @param {Module} engine
 */
export function defaultValuesShareParameters(engine) {
  const parsers = engine.functions.filter(({ signature }) => signature === "i32 i32 i32 i32 i32 i32 i32 i32 -> i32");
  const needsCopy = findOne(parsers, "(i32.lt_s (call $find_var $parsed (local.tee $copied (i32.load $pattern))) 0)");
  replace([needsCopy], "0");
  const { find_var = 0 } = needsCopy.names;
  const { find_arg = 0 } = findOne([engine.at(find_var)], "(return (call $find_arg $function $name))").names;
  const { args = 0 } = findOne([engine.at(find_arg)], "(i32.load offset=$args $function) (local.get $offset)").names;

  const compiler = findOne(engine.functions, `(if ${HAS_DEFAULTS} (then (i32.store offset=24 (i32.load offset=$scopes $function) -2)))`);
  const { flags = 0 } = compiler.names;
  const lookUp = "(local.tee $index (call $find_var $function $name))";
  const declare = "(br_if $done (i32.lt_s (local.tee $index (call $add_var $context $function $name)) 0))";
  const ofVar = findOne(engine.functions, `(br_if $done (i32.ge_s ${lookUp} 0)) ${declare}`, { find_var, flags });
  replace([ofVar], `(br_if $done (i32.lt_u ${lookUp} (select ${ARGUMENT} -1 ${HAS_DEFAULTS}))) ${declare}`);
  // A function in a block does not replace a parameter, and `find_var` can now find the copy first.
  const isArgument = (/** @type {string} */ search) => `(i32.and (call ${search} $function $name) ${ARGUMENT | (1 << 31)})`;
  replace([findOne([needsCopy.func], isArgument("$find_var"), { find_var, find_arg })], isArgument("$find_arg"));

  linkBodyToParameters(compiler.func, { ...compiler.names, find_var, find_arg, args, add_var: ofVar.names.add_var ?? 0, context: 0 });
}

/**
 * The part of {@link defaultValuesShareParameters} in `js_create_function`.
 *
 * @param {import("./wasm.mjs").Func} func
 * @param {import("./assemble.mjs").Names} known
 */
function linkBodyToParameters(func, known) {
  const { locals, at, first, forEach, nameOf } = variablesIn(func);
  const hasEval = "(i32.and (i32.load offset=$flags $function) 256)";
  const inEnclosingScope = "(local.set $scopesLeft (i32.sub (select 2 $scopeCount (i32.le_s $scopeCount 2)) 2))";
  const variable = "(local.tee $entry (i32.add (i32.load offset=$variables $function) (i32.mul $captured 20)))";
  const isInScope = `(br_if $left (i32.ne (i32.load offset=4 ${variable}) $leftScope))`;
  const close = `
    (if (i32.and (i32.load8_u offset=12 $entry) 4)
      (then
        (call $dbuf_putc (local.tee $output (i32.add $frame (i32.const $code))) ${OPCODES.close_loc})
        (call $dbuf_put_u16 $output (i32.and $captured 0xffff))))`;
  const { names } = findOne([func], isInScope + close, { ...known, ...locals });

  // A direct `eval` can declare any parameter again, so such a function has copies of all. It would find the arguments before them.
  const declareCopy = `
    (if (i32.ge_s (local.tee $variable (call $find_arg $function ${nameOf("$parameter")})) 0)
      (then (i32.store (i32.add (i32.load offset=$args $function) (i32.mul (i32.sub $variable ${ARGUMENT}) 20)) 0)))
    (if (i32.lt_s (call $find_var $function ${nameOf("$parameter")}) 0)
      (then
        (local.set $variable (call $add_var $context $function ${nameOf("$parameter")}))
        (i32.store offset=8 ${at("$variable")} (i32.load ${first(0)}))
        (i32.store ${first(0)} $variable)))`;
  const append = `
    (local.set $link ${first(0)})
    ${forEach("$variable", 0, `(local.set $link (i32.add ${at("$variable")} 8))`)}
    (i32.store $link (i32.load ${first(1)}))`;
  const link = `(if ${HAS_DEFAULTS} (then (if ${hasEval} (then ${forEach("$parameter", 1, declareCopy)}) (else ${append}))))`;
  replace([findOne([func], inEnclosingScope, names)], link + inEnclosingScope);

  /** @type {(opcode: "get_loc" | "put_loc", index: string) => string} */
  const emit = (opcode, index) => `
    (call $dbuf_putc (local.tee $output (i32.add $frame (i32.const $code))) ${OPCODES[opcode]}) (call $dbuf_put_u16 $output ${index})`;
  const copies = forEach("$variable", 0, `
    (if (i32.eq ${nameOf("$variable")} ${nameOf("$captured")}) (then ${emit("get_loc", "$captured")} ${emit("put_loc", "$variable")}))`);
  // The end of the parameters' scope initialises the copies, and does not close the parameters.
  const endOfScope = `(if (i32.and (i32.eq $leftScope 1) (i32.ne ${HAS_DEFAULTS} 0)) (then ${copies}) (else ${close}))`;
  replace([findOne([func], isInScope + close, names)], isInScope + endOfScope);

  // For an `eval` in an inner function, the end of the list no longer tells whether that function is in a default value.
  const ofOuter = `
    (drop (call $add_func_var $context $outer $outerName)) (end)
    (local.set $next (i32.add (i32.add (i32.load offset=$scopes $outer) (i32.mul $scope 20)) 4))`;
  const outer = findOne([func], ofOuter).names;
  const isInBody = `
    (loop $up none
      (if (i32.gt_s $scope 1)
        (then (local.set $scope (i32.load (i32.add (i32.load offset=$scopes $outer) (i32.mul $scope 20)))) (br $up))))
    (i32.or (i32.ne $next -2) (i32.eqz $scope))`;
  replace([findOne([func], "(i32.ne $next -2)", outer)], isInBody);
}

/**
 * A typed array ignores a number that is not one of its indexes, but `JS_AtomIsNumericIndex1` takes `NaN` for an ordinary name. It
 * converts a name to a number and back only if the first character fits.
 *
 * @param {Module} engine
 */
export function typedArraysIgnoreNaN(engine) {
  const candidates = engine.functions.filter(({ signature }) => signature === "i32 i32 -> i64");
  const isDigit = "(i32.gt_u (i32.and (i32.sub $first 58) 255) 245)";
  const isNotI = `(i32.ne (i32.and $first 255) ${"I".charCodeAt(0)})`;
  const place = findOne(candidates, `(br_if $convert ${isDigit}) ${isNotI}`);
  replace([place], `(br_if $convert (i32.or ${isDigit} (i32.eq $first ${"N".charCodeAt(0)}))) ${isNotI}`);
}

/**
 * A `defineProperty` trap must not claim to have made a writable property read-only. `js_proxy_define_own_property` throws for every
 * change of such a property if it is not configurable. The `length` of an array is one, so `push` fails on a proxy with that trap.
 *
 * @param {Module} engine
 */
export function proxiesDefineWritableProperties(engine) {
  const WRITABLE = 2;
  const candidates = engine.functions.filter(({ signature }) => signature === "i32 i64 i32 i64 i64 i64 i32 -> i32");
  const attributes = "(local.tee $attributes (i32.and $attributes 3))";
  // The second check covers the first.
  const first = findOne(candidates, `(br_if $fail (i32.and (i32.eqz (i32.and $flags ${WRITABLE})) (i32.eq ${attributes} ${WRITABLE})))`);
  replace([first], `(drop ${attributes})`);
  const second = `(i32.ne (i32.and (i32.load $descriptor) 19) ${WRITABLE})`;
  replace([findOne([first.func], second, first.names)], `(i32.or ${second} (i32.and $flags ${WRITABLE}))`);
}
