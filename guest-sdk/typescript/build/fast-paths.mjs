// Makes the engine faster without changing its results. It is compiled for size, so it calls a function for each small step.
// docs/internals/javascript-engine.md has what each pass saves.

import { assemble, find, findOne, replace } from "./assemble.mjs";
import { IMMORTAL } from "./heap.mjs";
import { LAYOUT } from "./layout.mjs";

/**
 * @typedef {import("./wasm.mjs").Module} Module
 * @typedef {import("./wasm.mjs").Func} Func
 *
 * @typedef {object} FastPath
 * @property {string} signature That of the function, with names: `context:i32 value:i64 -> i32`.
 * @property {string} [locals] More names with types.
 * @property {string} code It can leave by `$done`, or by `$slow` for the engine's own code.
 */

const { tag, classes, runtime, arena, header, object, native, bound } = LAYOUT;

/**
 * `count++` and `count--` leave an immortal object alone, so that its page stays clean.
 *
 * @param {Module} engine
 */
export function skipImmortalCounts(engine) {
  const address = `(local.tee $at (i32.sub ${header.countBefore}))`;
  let changed = 0;
  for (const operator of ["i32.add", "i32.sub"]) {
    // The compiler can keep the old or the new count in a local.
    for (const kept of [[], ["$old"], ["$new"], ["$old", "$new"]]) {
      const keep = (/** @type {string} */ local) => (kept.includes(local) ? `(local.tee ${local})` : "");
      const change = `(i32.load $at) ${keep("$old")} (${operator} 1) ${keep("$new")} (i32.store)`;
      const otherwise = kept.length > 0 ? `(else ${kept.map((local) => `(local.set ${local} ${IMMORTAL})`).join("")})` : "";
      const places = find(engine.functions, address + change);
      replace(places, `(if (i32.ne (i32.load ${address}) ${IMMORTAL}) (then $at ${change}) ${otherwise})`);
      changed += places.length;
    }
  }
  // A count that is missed costs only a page, but the engine has hundreds.
  if (changed < 400) throw new Error(`only ${changed} changes of reference counts were found`);
}

/**
 * Releases a value without a call, unless that frees it.
 *
 * @param {Module} engine
 */
export function releaseValues(engine) {
  const path = {
    signature: "owner:i32 value:i64 ->",
    locals: "at:i32 count:i32",
    code: `
      (br_if $done (i64.lt_u $value (i64.const ${tag.bigInt * 2 ** 32})))
      (local.set $count (i32.load (local.tee $at (i32.sub (i32.wrap_i64 $value) ${header.countBefore}))))
      (br_if $done (i32.eq $count ${IMMORTAL}))
      (br_if $slow (i32.le_s $count 1))
      (i32.store $at (i32.sub $count 1))`,
  };
  prepend(engine.exported("JS_FreeValueRT"), path);
  prepend(engine.exported("JS_FreeValue"), path);
  inline(engine.exported("JS_FreeValue"), path, interpreter(engine));
}

/**
 * Allocates and frees a block of up to 128 bytes in an arena that stays in its list. The SDK sets no limit of memory.
 *
 * @param {Module} engine
 */
export function allocateSmallBlocks(engine) {
  const count = (/** @type {string} */ operator) => `
    (i32.store offset=${runtime.blockCount} $runtime (${operator} (i32.load offset=${runtime.blockCount} $runtime) 1))
    (i32.store offset=${runtime.heapBytes} $runtime (${operator} (i32.load offset=${runtime.heapBytes} $runtime) $bytes))`;
  prepend(engine.exported("js_malloc_rt"), {
    signature: "runtime:i32 size:i32 -> i32",
    locals: "bytes:i32 list:i32 arena:i32 used:i32 index:i32 block:i32",
    code: `
      (br_if $slow (i32.ge_u (local.tee $bytes (i32.and (i32.sub $size 1) -8)) 120))
      (local.set $arena (i32.load offset=4 (local.tee $list (i32.add (i32.add $runtime ${runtime.arenasWithRoom}) $bytes))))
      (br_if $slow (i32.eq $arena $list))
      (local.set $used (i32.add (i32.load16_u offset=${arena.usedCount} $arena) 1))
      (br_if $slow (i32.eq $used (i32.load16_u offset=${arena.blockCount} $arena)))
      (i32.store16 offset=${arena.usedCount} $arena $used)
      (local.set $index (i32.load16_u offset=${arena.firstFree} $arena))
      (local.set $block (i32.add $arena (i32.mul $index (local.tee $bytes (i32.add $bytes 16)))))
      (i32.store16 offset=${arena.firstFree} $arena (i32.load16_u offset=${arena.blocks} $block))
      (i32.store16 offset=${arena.blocks} $block $index)
      ${count("i32.add")}
      (i32.add $block ${arena.blocks + header.bytes})`,
  });
  prepend(engine.exported("js_free_rt"), {
    signature: "runtime:i32 address:i32 ->",
    locals: "bytes:i32 arena:i32 used:i32 index:i32 block:i32",
    code: `
      (br_if $done (i32.eqz $address))
      ;; A large block is in no arena.
      (br_if $slow (i32.eq (local.tee $index (i32.load16_u (local.tee $block (i32.sub $address ${header.bytes})))) 0xffff))
      (br_if $slow (i32.gt_s (local.tee $bytes (i32.add (i32.shl (i32.load8_u offset=${header.sizeIndex} $block) 3) 16)) 128))
      (local.tee $arena (i32.sub (i32.sub $block (i32.mul $index $bytes)) ${arena.blocks}))
      (br_if $slow (i32.eq (local.tee $used (i32.load16_u offset=${arena.usedCount})) (i32.load16_u offset=${arena.blockCount} $arena)))
      (br_if $slow (i32.eq $used 1))
      (i32.store16 offset=${arena.usedCount} $arena (i32.sub $used 1))
      (i32.store16 $block (i32.load16_u offset=${arena.firstFree} $arena))
      (i32.store16 offset=${arena.firstFree} $arena $index)
      ${count("i32.sub")}`,
  });
}

/**
 * A function of the glue that is bound only to `this`, as the methods of tables are, needs no frames.
 *
 * @param {Module} engine
 */
export function callBoundNatives(engine) {
  const call = `(call $JS_Call $context (i64.load $bound) (i64.load offset=${bound.this} $bound) $count $arguments)`;
  const constructs = engine.functions.filter((func) => engine.callees(func).includes(engine.exported("JS_CallConstructor2")));
  const { func } = findOne(constructs, call, { JS_Call: engine.exported("JS_Call").index });
  prepend(func, {
    signature: "context:i32 callee:i64 this:i64 count:i32 arguments:i32 flags:i32 -> i64",
    locals: "bound:i32 target:i32",
    code: `
      (br_if $slow (i32.load offset=${bound.argumentCount} (local.tee $bound (i32.load offset=${object.data} (i32.wrap_i64 $callee)))))
      (br_if $slow (i32.ne (i32.load16_u offset=${object.class} (local.tee $target (i32.load $bound))) ${classes.nativeFunction}))
      ;; The glue's functions follow the engine's in the table.
      (br_if $slow (i32.lt_u (i32.load offset=${native.pointer} $target) ${engine.tableSize}))
      (call_indirect ${engine.types.indexOf("i32 i64 i32 i32 -> i64")}
        $context (i64.load offset=${bound.this} $bound) $count $arguments (i32.load offset=${native.pointer} $target))`,
  });
}

/**
 * The interpreter makes a stack trace for each exception, also for one that has its own or cannot have one. Only the engine's
 * command line reads that. An error that passes 2 000 `finally` blocks would take 500 million units of fuel.
 *
 * @param {Module} engine
 */
export function rethrowWithoutTrace(engine) {
  const lastTrace = "(i64.shl (i64.load32_u offset=$tagOfLastTrace $context) (i64.const 32))";
  const isNot = (/** @type {number} */ other) =>
    `(br_if $make (call $can_add_backtrace $error)) (i64.ne ${lastTrace} (i64.const ${other * 2 ** 32}))`;
  // No trace has this tag. Without the branch, the compiler would give the function a larger native frame.
  replace([findOne([interpreter(engine)], isNot(tag.undefined))], isNot(tag.shortBigInt));
}

/**
 * `JS_CallInternal`, which is all that `JS_Call` calls.
 *
 * @param {Module} engine
 */
export function interpreter(engine) {
  return engine.at(findOne([engine.exported("JS_Call")], "(call $JS_CallInternal)").names.JS_CallInternal);
}

/**
 * Begins a function with a fast path.
 *
 * @param {Func} func
 * @param {FastPath} path
 */
function prepend(func, path) {
  const { parameters, around } = outline(func, path);
  const names = { ...Object.fromEntries(parameters.map((name, index) => [name, index])), ...addLocals(func, path.locals ?? "") };
  func.code.unshift(...assemble(`(block $own none ${around("(br $own)")} (return))`, names));
}

/**
 * Puts a copy of a function's fast path at each call of it in another function.
 *
 * @param {Func} func
 * @param {FastPath} path
 * @param {Func} caller
 */
function inline(func, path, caller) {
  const { parameters, around } = outline(func, path);
  const calls = find([caller], `(call ${func.index})`, addLocals(caller, `${path.signature} ${path.locals ?? ""}`));
  if (calls.length === 0) throw new Error("there is no call to inline");
  const taken = parameters.map((name) => `(local.set $${name})`).reverse();
  replace(calls, taken.join("") + around(`(call ${func.index} $${parameters.join(" $")})`));
}

/**
 * The names of a fast path's parameters, and its code around that for the slow case.
 *
 * @param {Func} func
 * @param {FastPath} path
 */
function outline(func, { signature, code }) {
  if (signature.replace(/\w+:/g, "") !== func.signature) throw new Error(`the function is ${func.signature}, not ${signature}`);
  const result = /-> (\w+)/.exec(signature)?.[1] ?? "none";
  return {
    parameters: signature.match(/\w+(?=:)/g) ?? [],
    around: (/** @type {string} */ slow) => `(block $done ${result} (block $slow none ${code} (br $done)) ${slow})`,
  };
}

/**
 * Adds a local for each `name:type`, and returns their indexes.
 *
 * @param {Func} func
 * @param {string} declarations
 */
function addLocals(func, declarations) {
  const locals = [...declarations.matchAll(/(\w+):(\w+)/g)];
  return Object.fromEntries(locals.map(([, name, type]) => [name, func.locals.push(String(type)) - 1]));
}
