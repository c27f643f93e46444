;; The two functions that src/runtime/spreads.ts offers in the place of object literals and patterns.

;; Whether `{ ...value }` has the value's own shape: all of its properties are ordinary ones with strings as names.
(func $is-plain (param $value i64) (result i32)
  (local $shape i32) (local $at i32) (local $end i32) (local $atom i32)
  (block $other
    (br_if $other (i32.ne (call $class (local.get $value)) (i32.const {classes.object})))
    (br_if $other (i32.eqz (call $is-like (local.get $value) (global.get $empty-object))))
    (br_if $other (i32.eqz (i32.load8_u offset={shape.isShared} (local.tee $shape (call $shape (local.get $value))))))
    (local.set $end (i32.add (local.tee $at (call $property (local.get $shape) (i32.const 0)))
      (i32.shl (i32.load offset={shape.propertyCount} (local.get $shape)) (i32.const 3))))
    (loop $next
      (if (i32.eq (local.get $at) (local.get $end)) (then (return (i32.const 1))))
      (br_if $other (i32.ne (i32.shr_u (i32.load (local.get $at)) (i32.const 26)) (global.get $PLAIN_PROPERTY)))
      (br_if $other (i32.le_s (local.tee $atom (i32.load offset=4 (local.get $at))) (i32.const 0)))
      (local.set $at (i32.add (local.get $at) (i32.const 8)))
      ;; The two highest bits of an atom's second word are 1, unless it is a symbol or a private name.
      (br_if $next (i32.eq (i32.const 1) (i32.shr_u (i32.load offset=4 (i32.load
        (i32.add (i32.load offset={runtime.atoms} (global.get $runtime)) (i32.shl (local.get $atom) (i32.const 2))))) (i32.const 30))))))
  (i32.const 0))

;; `this` is a function that gets all values but plain objects.
(func (export "native:spread") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (local $value i64)
  (if (i32.eqz (call $is-plain (local.tee $value (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))))
    (then (return (call $call-back (local.get $this) (local.get $value)))))
  (local.set $value (call $copy (i32.wrap_i64 (local.get $value)) (call $slot (local.get $value) (i32.const 0))))
  ;; The copy is extensible, also if the original is not.
  (i32.store offset={object.flags} (i32.wrap_i64 (local.get $value)) (i32.load offset={object.flags} (global.get $empty-object)))
  (local.get $value))

;; The arguments are an object, and then names and values in turn.
(func (export "native:define") (param i32 i64) (param $count i32) (param $arguments i32) (result i64)
  (local $object i64) (local $atom i32)
  (local.set $object (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (loop $next
    (if (i32.gt_s (local.tee $count (i32.sub (local.get $count) (i32.const 2))) (i32.const 0))
      (then
        (call $JS_DefinePropertyValue (global.get $context) (local.get $object)
          (local.tee $atom (call $JS_ValueToAtom (global.get $context) (i64.load offset=8 (local.get $arguments))))
          (call $JS_DupValue (global.get $context) (i64.load (local.tee $arguments (i32.add (local.get $arguments) (i32.const 16)))))
          (global.get $PLAIN_PROPERTY))
        (call $JS_FreeAtom (global.get $context) (local.get $atom))
        (br_if $next (i32.ge_s (i32.const 0)))
        (return (global.get $EXCEPTION)))))
  (call $JS_DupValue (global.get $context) (local.get $object)))
