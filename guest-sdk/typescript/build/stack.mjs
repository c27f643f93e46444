// Lets a program recurse deeply, and makes the engine throw a RangeError before hostd's stack or its own ends.
// docs/internals/javascript-engine.md, "The stack", describes both.

import { assemble, find, findOne, replace } from "./assemble.mjs";
import { interpreter } from "./fast-paths.mjs";
import { LAYOUT } from "./layout.mjs";

/**
 * @typedef {import("./wasm.mjs").Module} Module
 *
 * @typedef {object} Globals The indexes of globals of the engine.
 * @property {number} pointer The stack pointer. The stack grows downwards.
 * @property {number} limit The engine throws below this address,
 * @property {number} framesMin and if fewer of hostd's frames than this are left.
 * @property {number} framesLeft hostd's counter, or {@link UNKNOWN}.
 * @property {number} floor The engine traps below this address.
 */

/** The first stack is at the start of the memory, so an overflow traps. */
const FIRST_BYTES = 1 << 20;

/** The second stack comes from the heap when a call needs it. 2 000 levels of `sort` take 3 MiB, more than any other way. */
const SECOND_BYTES = 4 << 20;

/** All that a program gets during the build, where no hostd shows its frames. */
const SHALLOW_BYTES = 160 << 10;

/** What is left after a failed check, for making the error and for code without checks. */
const [RESERVED_BYTES, RESERVED_FRAMES] = [32 << 10, 1000];

const UNKNOWN = 0x7fffffff;

/** The limit, or the highest address if hostd's frames are nearly used up. */
const LIMIT = "(select (global.get $limit) -1 (i32.ge_u (global.get $framesLeft) (global.get $framesMin)))";

/** @param {Module} engine */
export function limitRecursion(engine) {
  const globals = {
    pointer: 0,
    limit: engine.addGlobal(FIRST_BYTES - SHALLOW_BYTES),
    framesMin: engine.addGlobal(RESERVED_FRAMES),
    framesLeft: engine.addGlobal(UNKNOWN, "hostd-frames-left"),
    floor: engine.addGlobal(0),
  };
  guardFloor(engine, globals);
  checkBothStacks(engine, globals);
  addMissingChecks(engine, globals);
  trackRejectionsAtLimit(engine, globals);
  continueOnSecondStack(engine, globals);
}

/**
 * The heap is below the second stack. So a function traps instead of using that, in case a recursion has no check.
 *
 * @param {Module} engine
 * @param {Globals} globals
 */
function guardFloor(engine, globals) {
  // The reserve has room for a function that calls no other, and for one that has a check.
  const callers = engine.functions.filter(({ code }) => code.some(({ name }) => name.startsWith("call")));
  const unchecked = callers.filter((func) => find([func], `(i32.load offset=${LAYOUT.runtime.stackLimit})`).length === 0);
  let guarded = 0;
  for (const operator of ["i32.sub", "i32.add"]) {
    const enter = `(global.set $pointer (local.tee $frame (${operator} (global.get $pointer) (i32.const $bytes))))`;
    const places = find(unchecked, enter, { ...globals });
    // A negative address is outside of the memory.
    replace(places, `${enter} (drop (i32.load8_u (i32.sub $frame (global.get $floor))))`);
    guarded += places.length;
  }
  if (guarded < 400) throw new Error(`only ${guarded} functions with a frame were found`);
}

/**
 * The engine's checks compare the stack pointer with a field of the runtime. They now use {@link LIMIT} instead.
 *
 * @param {Module} engine
 * @param {Globals} globals
 */
function checkBothStacks(engine, globals) {
  const offset = LAYOUT.runtime.stackLimit;
  const checks = [`(i32.load offset=${offset})`, `(i32.load (i32.add ${offset}))`].map((load) => {
    const places = find(engine.functions, load, { ...globals });
    replace(places, `(drop) ${LIMIT}`);
    return places.length;
  });
  if (checks.includes(0)) throw new Error("no checks of the stack were found");
}

/**
 * `instanceof` recurses along bound functions. The compiler recurses along nested functions, with larger frames than the parser.
 *
 * @param {Module} engine
 * @param {Globals} globals
 */
function addMissingChecks(engine, globals) {
  const recursive = engine.functions.filter((func) => func.signature === "i32 i32 -> i64" && engine.callees(func).includes(func));
  const ofChild = "(call $js_create_function $context (i32.sub $link (i32.const $offset))) (local.tee $compiled)";
  const compiler = findOne(recursive, ofChild).func;
  const { throwOverflow } = findOne([interpreter(engine)], "(if (i32.gt_u) (then (call $throwOverflow $context) (br $done)))").names;
  const names = { ...globals, throwOverflow: Number(throwOverflow), context: 0 };
  const check = (/** @type {string} */ failure) =>
    assemble(`(if (i32.lt_u (global.get $pointer) ${LIMIT}) (then (call $throwOverflow $context) (return ${failure})))`, names);
  engine.exported("JS_IsInstanceOf").code.unshift(...check("-1"));
  compiler.code.unshift(...check(`(i64.const ${6 * 2 ** 32})`));
}

/**
 * The SDK hears of a rejected promise through a call of JavaScript. That gets half of the reserve, or else the error of a promise
 * that the overflow itself rejects would be lost.
 *
 * @param {Module} engine
 * @param {Globals} globals
 */
function trackRejectionsAtLimit(engine, globals) {
  const call = `(call_indirect ${engine.types.indexOf("i32 i64 i64 i32 i32 ->")})`;
  const place = findOne(engine.functions, call, { ...globals });
  const [oldLimit, oldFrames] = [place.func.locals.push("i32") - 1, place.func.locals.push("i32") - 1];
  replace(
    [{ ...place, names: { ...place.names, oldLimit, oldFrames } }],
    `(global.set $limit (i32.sub (local.tee $oldLimit (global.get $limit)) ${RESERVED_BYTES / 2}))
     (global.set $framesMin (i32.sub (local.tee $oldFrames (global.get $framesMin)) ${RESERVED_FRAMES / 2}))
     ${call}
     (global.set $limit $oldLimit)
     (global.set $framesMin $oldFrames)`,
  );
}

/**
 * If hostd shows its frames, the interpreter uses the first stack until {@link SHALLOW_BYTES} are left, and then calls itself on
 * the second. One comparison with `$low` finds both the first call and the end of the first stack.
 *
 * @param {Module} engine
 * @param {Globals} globals
 */
function continueOnSecondStack(engine, globals) {
  const func = interpreter(engine);
  // A function of its own, or else the interpreter's native frame would grow.
  const detour = engine.addFunction(func);
  const parameters = detour.locals.map((_, index) => `(local.get ${index})`).join(" ");
  const names = {
    ...globals,
    low: engine.addGlobal(-1),
    second: engine.addGlobal(0),
    firstPointer: detour.locals.push("i32") - 1,
    malloc: engine.exported("malloc").index,
  };
  const useFirst = `
    (global.set $floor 0)
    (global.set $limit ${RESERVED_BYTES})
    (global.set $low ${RESERVED_BYTES + SHALLOW_BYTES})`;
  const code = `
    (if (i32.eq (global.get $low) -1)
      (then
        (global.set $low 0)
        (if (i32.ne (global.get $framesLeft) ${UNKNOWN}) (then ${useFirst}))
        (return (call ${func.index} ${parameters}))))
    (if (i32.eqz (global.get $second)) (then (global.set $second (call $malloc ${SECOND_BYTES}))))
    (if (i32.eqz (global.get $second)) (then (unreachable)))
    (local.set $firstPointer (global.get $pointer))
    (global.set $pointer (i32.add (global.get $second) ${SECOND_BYTES}))
    (global.set $floor (i32.add (global.get $second) ${RESERVED_BYTES / 4}))
    (global.set $limit (i32.add (global.get $second) ${RESERVED_BYTES}))
    (global.set $low 0)
    (call ${func.index} ${parameters})
    (global.set $pointer $firstPointer)
    ${useFirst}
    (end)`;
  detour.code = assemble(code, names);
  const entry = `(if (i32.lt_u (global.get $pointer) (global.get $low)) (then (return (call ${detour.index} ${parameters}))))`;
  func.code.unshift(...assemble(entry, names));
}
