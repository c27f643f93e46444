;; Decodes values and arguments by the plans of src/codec/plan.ts. Each function returns null for what it does not expect, such
;; as fields in another order. Then the codec in TypeScript does the work.

(func $new-integer (param $plan i32) (param $number i64) (result i64)
  (block $u64 (block $i64 (block $small
    (br_table $small $i64 $u64 (i32.load (local.get $plan))))
    (if (i32.eqz (call $is-in-range (local.get $plan) (local.get $number))) (then (return (global.get $NULL))))
    (if (i64.le_u (local.get $number) (i64.const 0x7fff_ffff)) (then (return (local.get $number))))
    (return (call $JS_NewNumber (global.get $context) (f64.convert_i64_s (local.get $number)))))
    (return (call $JS_NewBigInt64 (global.get $context) (local.get $number))))
  (call $JS_NewBigUint64 (global.get $context) (local.get $number)))

;; Makes a timestamp or date as its constructor does. Takes over the integer.
(func $wrap (param $plan i32) (param $integer i64) (result i64)
  (local $value i64)
  (if (i64.eq (local.get $integer) (global.get $NULL)) (then (return (global.get $NULL))))
  (local.set $value (call $JS_NewObjectProto (global.get $context) (call $object (i32.load offset=12 (local.get $plan)))))
  (drop (call $JS_DefinePropertyValue
    (global.get $context) (local.get $value) (i32.load offset=8 (local.get $plan)) (local.get $integer) (global.get $FROZEN_PROPERTY)))
  (drop (call $JS_PreventExtensions (global.get $context) (local.get $value)))
  (local.get $value))

(func $decode (param $plan i32) (param $at i32) (param $size i32) (result i64)
  (local $number i64) (local $unused i64) (local $end i32)
  (block $misfit
    (block $option (block $record (block $list (block $enum (block $float (block $bool (block $bytes (block $text (block $integer
      (block $wrapped (block $decimal (block $uuid (block $default
      (br_table $integer $integer $integer $text $bytes $bool $float $enum $list $record $option $wrapped $decimal $uuid $default
        (i32.load (local.get $plan))))
      ;; field with a default
      (return (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size))))
      ;; uuid
      (br_if $misfit (i32.ne (local.get $size) (i32.const 16)))
      (return (call $new-uuid (local.get $at))))
      ;; decimal
      (return (call $new-decimal (local.get $plan) (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size)))))
      ;; timestamp or date
      (return (call $wrap (local.get $plan) (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size)))))
      ;; integer
      (if (i32.eqz (local.get $size)) (then (return (call $new-integer (local.get $plan) (i64.const 0)))))
      (br_if $misfit (i32.gt_u (local.get $size) (i32.const 8)))
      (local.set $unused (i64.extend_i32_u (i32.sub (i32.const 64) (i32.shl (local.get $size) (i32.const 3)))))
      (local.set $number (i64.shr_s (i64.shl (i64.load (local.get $at)) (local.get $unused)) (local.get $unused)))
      (br_if $misfit
        (i32.and (i64.lt_s (local.get $number) (i64.const 0)) (i32.eq (i32.load (local.get $plan)) (global.get $PLAN_U64))))
      (return (call $new-integer (local.get $plan) (local.get $number))))
      ;; text
      (return (call $new-string (local.get $at) (local.get $size))))
      ;; bytes
      (br_if $misfit (i32.and
        (i32.ge_s (i32.load offset=4 (local.get $plan)) (i32.const 0))
        (i32.ne (i32.load offset=4 (local.get $plan)) (local.get $size))))
      (return (call $new-bytes (local.get $at) (local.get $size))))
      ;; bool
      (br_if $misfit (i32.or (i32.ne (local.get $size) (i32.const 1)) (i32.gt_u (i32.load8_u (local.get $at)) (i32.const 1))))
      (return (call $boolean (i32.load8_u (local.get $at)))))
      ;; float
      (br_if $misfit (i32.ne (local.get $size) (i32.const 8)))
      (return (call $JS_NewNumber (global.get $context) (f64.load (local.get $at)))))
      ;; enum
      (br_if $misfit (i32.ne (local.get $size) (i32.const 3)))
      (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
      (loop $next
        (br_if $misfit (i32.eq (local.tee $plan (i32.add (local.get $plan) (i32.const 8))) (local.get $end)))
        (br_if $next (i32.ne (i32.load offset=4 (local.get $plan)) (i32.and (i32.load (local.get $at)) (i32.const 0xff_ffff)))))
      (return (call $JS_AtomToString (global.get $context) (i32.load (local.get $plan)))))
      ;; list
      (return (call $decode-list (i32.load offset=4 (local.get $plan)) (local.get $at) (i32.add (local.get $at) (local.get $size)))))
      ;; record
      (return (call $decode-record (local.get $plan) (local.get $at) (local.get $size))))
    ;; option
    (if (i32.eqz (local.get $size)) (then (return (global.get $UNDEFINED))))
    (br_if $misfit (i32.ne (i32.load8_u (local.get $at)) (i32.const 1)))
    (return (call $decode
      (i32.load offset=4 (local.get $plan)) (i32.add (local.get $at) (i32.const 1)) (i32.sub (local.get $size) (i32.const 1)))))
  (global.get $NULL))

;; Decodes a value after its length. Also returns the address after it.
(func $decode-part (param $plan i32) (param $at i32) (param $end i32) (result i64 i32)
  (local $size i32) (local $shift i32) (local $byte i32)
  (block $misfit
    (loop $next
      (br_if $misfit (i32.or (i32.ge_u (local.get $at) (local.get $end)) (i32.gt_u (local.get $shift) (i32.const 21))))
      (local.set $byte (i32.load8_u (local.get $at)))
      (local.set $size (i32.or (local.get $size) (i32.shl (i32.and (local.get $byte) (i32.const 0x7f)) (local.get $shift))))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (local.set $shift (i32.add (local.get $shift) (i32.const 7)))
      (br_if $next (i32.and (local.get $byte) (i32.const 0x80))))
    (br_if $misfit (i32.gt_u (local.get $size) (i32.sub (local.get $end) (local.get $at))))
    (return (call $decode (local.get $plan) (local.get $at) (local.get $size)) (i32.add (local.get $at) (local.get $size))))
  (global.get $NULL) (local.get $end))

(func $decode-list (param $item i32) (param $at i32) (param $end i32) (result i64)
  (local $list i64) (local $value i64) (local $index i32)
  (local.set $list (call $JS_NewArray (global.get $context)))
  (loop $next
    (if (i32.eq (local.get $at) (local.get $end)) (then (return (local.get $list))))
    (call $decode-part (local.get $item) (local.get $at) (local.get $end)) (local.set $at) (local.set $value)
    (call $set-item (local.get $list) (local.get $index) (local.get $value))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (br_if $next (i64.ne (local.get $value) (global.get $NULL))))
  (call $release (local.get $list))
  (global.get $NULL))

(func $decode-default (param $plan i32) (result i64)
  (if (i32.ne (i32.load (local.get $plan)) (global.get $PLAN_DEFAULT)) (then (return (global.get $NULL))))
  (call $decode (local.get $plan) (call $span (i32.add (local.get $plan) (i32.const 8)))))

(func $decode-record (param $plan i32) (param $at i32) (param $size i32) (result i64)
  (local $record i64) (local $value i64) (local $field i32) (local $fields-end i32) (local $end i32)
  (local.set $record (call $new-record (local.get $plan)))
  (local.set $end (i32.add (local.get $at) (local.get $size)))
  (local.set $fields-end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $field (i32.sub (local.get $plan) (i32.const 8)))
  (block $misfit
    (loop $next
      (if (i32.eq (local.tee $field (i32.add (local.get $field) (i32.const 16))) (local.get $fields-end))
        (then
          (br_if $misfit (i32.ne (local.get $at) (local.get $end)))
          (return (local.get $record))))
      (if (i32.or
          (i32.eq (local.get $at) (local.get $end))
          (i32.ne (i32.and (i32.load (local.get $at)) (i32.const 0xff_ffff)) (i32.load offset=8 (local.get $field))))
        (then
          (br_if $next (i32.and (i32.load offset=12 (local.get $field)) (i32.const 1)))
          ;; If the field comes later after all, bytes are left at the end.
          (local.set $value (call $decode-default (i32.load offset=4 (local.get $field)))))
        (else
          (call $decode-part (i32.load offset=4 (local.get $field)) (i32.add (local.get $at) (i32.const 3)) (local.get $end))
          (local.set $at) (local.set $value)))
      (call $set-field (local.get $record) (local.get $plan) (local.get $field) (local.get $value))
      (br_if $next (i64.ne (local.get $value) (global.get $NULL)))))
  (call $release (local.get $record))
  (global.get $NULL))

(func (export "native:decode") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $decode (i32.load (local.get $arguments)) (call $bytes (i64.load offset=8 (local.get $arguments)))))

;; Parses an argument that is text, bytes, or a natural number of up to 18 digits. hostd has checked that text is UTF-8.
(func $parse (param $plan i32) (param $word i32) (result i64)
  (local $at i32) (local $size i32) (local $number i64) (local $digit i64)
  (local.set $at (i32.load (local.get $word)))
  (local.set $size (i32.load offset=4 (local.get $word)))
  (if (i32.le_u (i32.sub (i32.load (local.get $plan)) (global.get $PLAN_TEXT)) (i32.const 1))
    (then (return (call $decode (local.get $plan) (local.get $at) (local.get $size)))))
  (block $misfit
    (br_if $misfit (i32.ge_u (i32.sub (local.get $size) (i32.const 1)) (i32.const 18)))
    (br_if $misfit (i32.and (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x30)) (i32.gt_u (local.get $size) (i32.const 1))))
    (loop $next
      (br_if $misfit (i64.gt_u (local.tee $digit (i64.sub (i64.load8_u (local.get $at)) (i64.const 0x30))) (i64.const 9)))
      (local.set $number (i64.add (i64.mul (local.get $number) (i64.const 10)) (local.get $digit)))
      (local.set $at (i32.add (local.get $at) (i32.const 1)))
      (br_if $next (local.tee $size (i32.sub (local.get $size) (i32.const 1)))))
    (return (call $new-integer (local.get $plan) (local.get $number))))
  (global.get $NULL))

(func (export "native:parseWord") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $parse (i32.load (local.get $arguments))
    (i32.add (global.get $words) (i32.shl (i32.load offset=8 (local.get $arguments)) (i32.const 3)))))

;; Parses all arguments into a record, whose plan can be 0.
(func $parse-words (param $plan i32) (result i64)
  (local $field i32) (local $end i32) (local $word i32) (local $record i64) (local $value i64)
  (if (i32.eqz (local.get $plan)) (then (return (global.get $NULL))))
  (local.set $field (i32.add (local.get $plan) (i32.const 8)))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (if (i32.ne (i32.sub (local.get $end) (local.get $field)) (i32.shl (global.get $word-count) (i32.const 4)))
    (then (return (global.get $NULL))))
  (local.set $record (call $new-record (local.get $plan)))
  (local.set $word (global.get $words))
  (loop $next
    (if (i32.eq (local.get $field) (local.get $end)) (then (return (local.get $record))))
    (local.set $value (call $parse (i32.load offset=4 (local.get $field)) (local.get $word)))
    (call $set-field (local.get $record) (local.get $plan) (local.get $field) (local.get $value))
    (local.set $field (i32.add (local.get $field) (i32.const 16)))
    (local.set $word (i32.add (local.get $word) (i32.const 8)))
    (br_if $next (i64.ne (local.get $value) (global.get $NULL))))
  (call $release (local.get $record))
  (global.get $NULL))
