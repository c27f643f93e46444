// Fast paths for the engine's most frequent functions. The engine is compiled for size, so it calls a function for each small
// step, and with fuel a call costs more than most steps. Indexes and offsets are those of the version that package.json pins.

import { IMMORTAL } from "./heap.mjs";

/**
 * @typedef {object} FastPath
 * @property {number} index The index of the function.
 * @property {string} parameters Their names.
 * @property {string} [locals] `value` is an i64, and all others are i32.
 * @property {"i32" | "i64"} [result]
 * @property {string} code For assemble.mjs. It can leave by `$done`, or by `$slow` for the engine's own code.
 * @property {{ index: number, parameters: number, calls: number }} [inlined] The function that gets a copy at each call.
 */

/** `JS_CallInternal` and `free_gc_object`. */
const [INTERPRETER, FREE_OBJECT] = [{ index: 93, parameters: 7 }, { index: 47, parameters: 2 }];

/** The index of a global that patches.mjs adds: the jumps and calls until the next poll. In the context, it would dirty a page. */
export const POLL_COUNTER = 1;

/** The engine's table has so many functions, and the glue's follow. */
const FIRST_NATIVE = 533;

/** Only values with a tag from -9 to -1 have a reference count. */
const hasNoCount = (/** @type {string} */ value) => `(i64.lt_u ${value} (i64.const ${-9 * 2 ** 32}))`;

const RELEASE = `
  (br_if $done ${hasNoCount("$value")})
  (local.set $count (i32.load (local.tee $at (i32.sub (i32.wrap_i64 $value) 4))))
  (br_if $done (i32.eq $count ${IMMORTAL}))
  (br_if $slow (i32.le_s $count 1))
  (i32.store $at (i32.sub $count 1))`;

/** @type {Record<string, FastPath>} */
export const FAST_PATHS = {
  JS_FreeValue: { index: 40, parameters: "context value", locals: "at count", code: RELEASE, inlined: { ...INTERPRETER, calls: 130 } },
  JS_FreeValueRT: { index: 41, parameters: "runtime value", locals: "at count", code: RELEASE },
  free_property: {
    index: 53,
    parameters: "runtime slot flags",
    locals: "value at count",
    code: `(br_if $slow (i32.shr_u $flags 4)) (local.set $value (i64.load $slot)) ${RELEASE}`,
    inlined: { ...FREE_OBJECT, calls: 1 },
  },
  set_value: {
    index: 110,
    parameters: "context slot value",
    code: `(br_if $slow (i32.eqz ${hasNoCount("(i64.load $slot)")})) (i64.store $slot $value)`,
    inlined: { ...INTERPRETER, calls: 46 },
  },
  js_poll_interrupts: {
    index: 94,
    parameters: "context",
    result: "i32",
    code: `
      (br_if $slow (i32.le_s (global.get ${POLL_COUNTER}) 1))
      (global.set ${POLL_COUNTER} (i32.sub (global.get ${POLL_COUNTER}) 1))
      0`,
    inlined: { ...INTERPRETER, calls: 10 },
  },
  // A block of up to 128 bytes, from an arena that stays in its list; heap.mjs describes those. The SDK sets no limit of memory.
  js_malloc_rt: {
    index: 21,
    parameters: "runtime size",
    locals: "bytes list arena used index block",
    result: "i32",
    code: `
      (br_if $slow (i32.ge_u (local.tee $bytes (i32.and (i32.sub $size 1) -8)) 120))
      (local.set $arena (i32.load offset=4 (local.tee $list (i32.add (i32.add $runtime 288) $bytes))))
      (br_if $slow (i32.eq $arena $list))
      (br_if $slow (i32.eq (local.tee $used (i32.add (i32.load16_u offset=18 $arena) 1)) (i32.load16_u offset=20 $arena)))
      (i32.store16 offset=18 $arena $used)
      (local.set $block
        (i32.add $arena (i32.mul (local.tee $index (i32.load16_u offset=22 $arena)) (local.tee $bytes (i32.add $bytes 16)))))
      (i32.store16 offset=22 $arena (i32.load16_u offset=24 $block))
      (i32.store16 offset=24 $block $index)
      (i32.store offset=20 $runtime (i32.add (i32.load offset=20 $runtime) 1))
      (i32.store offset=24 $runtime (i32.add (i32.load offset=24 $runtime) $bytes))
      (i32.add $block 32)`,
  },
  js_free_rt: {
    index: 22,
    parameters: "runtime address",
    locals: "bytes arena used index block",
    code: `
      (br_if $done (i32.eqz $address))
      (br_if $slow (i32.eq (local.tee $index (i32.load16_u (local.tee $block (i32.sub $address 8)))) 0xffff))
      (br_if $slow (i32.gt_s (local.tee $bytes (i32.add (i32.shl (i32.load8_u offset=2 $block) 3) 16)) 128))
      (local.set $used (i32.load16_u offset=18 (local.tee $arena (i32.sub (i32.sub $block (i32.mul $index $bytes)) 24))))
      (br_if $slow (i32.eq $used (i32.load16_u offset=20 $arena)))
      (br_if $slow (i32.eq $used 1))
      (i32.store16 offset=18 $arena (i32.sub $used 1))
      (i32.store16 $block (i32.load16_u offset=22 $arena))
      (i32.store16 offset=22 $arena $index)
      (i32.store offset=20 $runtime (i32.sub (i32.load offset=20 $runtime) 1))
      (i32.store offset=24 $runtime (i32.sub (i32.load offset=24 $runtime) $bytes))`,
  },
  // A function of the glue that is bound only to `this`, as the methods of tables are, needs no frames.
  js_call_bound_function: {
    index: 559,
    parameters: "context callee this count arguments flags",
    locals: "bound target",
    result: "i64",
    code: `
      (br_if $slow (i32.load offset=16 (local.tee $bound (i32.load offset=24 (i32.wrap_i64 $callee)))))
      ;; Class 12 is that of native functions.
      (br_if $slow (i32.ne (i32.load16_u offset=10 (local.tee $target (i32.load $bound))) 12))
      (br_if $slow (i32.lt_u (i32.load offset=28 $target) ${FIRST_NATIVE}))
      (call_indirect 1 $context (i64.load offset=8 $bound) $count $arguments (i32.load offset=28 $target))`,
  },
  // Compares the two values below the top of the stack, if both are bigints of 32 bits, which have the tag 7.
  js_relational_slow: {
    index: 123,
    parameters: "context top opcode",
    locals: "at left right",
    result: "i32",
    code: `
      (br_if $slow (i32.ne (i32.load offset=4 (local.tee $at (i32.sub $top 16))) 7))
      (br_if $slow (i32.ne (i32.load offset=12 $at) 7))
      (local.set $left (i32.load $at))
      (local.set $right (i32.load offset=8 $at))
      ;; From the right, the octal digits are for the opcodes <, <=, > and >=. Their bits are for less, equal and greater.
      (i32.store $at (i32.and 1 (i32.shr_u 0o6431
        (i32.add (i32.mul (i32.sub $opcode 165) 3) (i32.add (i32.ge_s $left $right) (i32.gt_s $left $right))))))
      (i32.store offset=4 $at 1)
      0`,
  },
  // Skips equal words. The engine's own code takes one byte at a time.
  memcmp: {
    index: 366,
    parameters: "left right size",
    result: "i32",
    code: `
      (loop $next i32
        (br_if $slow (i32.lt_u $size 8))
        (br_if $slow (i64.ne (i64.load $left) (i64.load $right)))
        (local.set $left (i32.add $left 8))
        (local.set $right (i32.add $right 8))
        (local.set $size (i32.sub $size 8))
        (br $next))`,
  },
};
