;; Encodes values (docs/reference/schema.md) by the plans of src/codec/plan.ts, which describes their layout. Each function
;; returns 0 if the value does not fit. Then the codec in TypeScript does the work again, and says what is wrong.

(func (export "native:plan") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $bytes i32) (local $size i32) (local $plan i32)
  (call $bytes (i64.load (local.get $arguments))) (local.set $size) (local.set $bytes)
  (memory.copy (local.tee $plan (call $malloc (local.get $size))) (local.get $bytes) (local.get $size))
  (i64.extend_i32_u (local.get $plan)))

(func (export "native:atom") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.extend_i32_u (call $JS_ValueToAtom (global.get $context) (i64.load (local.get $arguments)))))

(func (export "native:address") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.load32_u (local.get $arguments)))

(global $PLAN_U64 i32 (i32.const 2))
(global $PLAN_TEXT i32 (i32.const 3))
(global $PLAN_DEFAULT i32 (i32.const 14))

(func $is-in-range (param $plan i32) (param $number i64) (result i32)
  (i32.and
    (i64.ge_s (local.get $number) (i64.load32_s offset=4 (local.get $plan)))
    (i64.le_s (local.get $number) (i64.load32_u offset=8 (local.get $plan)))))

;; The integer in a value, and whether it fits the plan.
(func $checked-integer (param $plan i32) (param $value i64) (result i64 i32)
  (local $number i64) (local $again i64) (local $is-unsigned i32)
  (if (i32.eqz (i32.load (local.get $plan)))
    (then
      (if (i32.eqz (call $tag (local.get $value)))
        (then (return (local.tee $number (i64.extend32_s (local.get $value))) (call $is-in-range (local.get $plan) (local.get $number)))))
      (if (i32.eqz (call $is-number (local.get $value))) (then (return (i64.const 0) (i32.const 0))))
      (return
        (local.tee $number (call $integer (local.get $value)))
        (i32.and
          (call $is-in-range (local.get $plan) (local.get $number))
          (f64.eq (f64.convert_i64_s (local.get $number)) (call $float (local.get $value)))))))
  (local.set $is-unsigned (i32.eq (i32.load (local.get $plan)) (global.get $PLAN_U64)))
  (if (i32.eq (call $tag (local.get $value)) (global.get $SHORT_BIG_INT))
    (then
      (return
        (local.tee $number (i64.extend32_s (local.get $value)))
        (i32.eqz (i32.and (local.get $is-unsigned) (i64.lt_s (local.get $number) (i64.const 0)))))))
  (if (i32.ne (call $tag (local.get $value)) (global.get $BIG_INT)) (then (return (i64.const 0) (i32.const 0))))
  ;; It fits if its low 64 bits make the same bigint.
  (local.tee $number (call $integer (local.get $value)))
  (local.set $again (call $new-integer (local.get $plan) (local.get $number)))
  (call $JS_IsStrictEqual (global.get $context) (local.get $value) (local.get $again))
  (call $release (local.get $again)))

;; The integer in a timestamp or date, or the digits of a decimal. It is undefined if the value has another prototype.
(func $unwrap (param $plan i32) (param $value i64) (result i64)
  (local $prototype i64)
  (call $release (local.tee $prototype (call $JS_GetPrototype (global.get $context) (local.get $value))))
  (if (i64.ne (local.get $prototype) (call $object (i32.load offset=12 (local.get $plan)))) (then (return (global.get $UNDEFINED))))
  (call $JS_GetProperty (global.get $context) (local.get $value) (i32.load offset=8 (local.get $plan))))

;; The address of the variant with this name, or 0.
(func $variant (param $plan i32) (param $value i64) (result i32)
  (local $atom i32) (local $end i32)
  (if (i32.eqz (call $is-string (local.get $value))) (then (return (i32.const 0))))
  ;; The plan keeps the atoms of its variants alive.
  (call $JS_FreeAtom (global.get $context) (local.tee $atom (call $JS_ValueToAtom (global.get $context) (local.get $value))))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (loop $next
    (if (i32.lt_u (local.tee $plan (i32.add (local.get $plan) (i32.const 8))) (local.get $end))
      (then
        (br_if $next (i32.ne (i32.load (local.get $plan)) (local.get $atom)))
        (return (local.get $plan)))))
  (i32.const 0))

(func $append-checked-bytes (param $plan i32) (param $value i64) (result i32)
  (local $bytes i32) (local $size i32)
  (if (i32.eqz (call $is-bytes (local.get $value))) (then (return (i32.const 0))))
  (call $bytes (local.get $value)) (local.set $size) (local.set $bytes)
  (if (i32.eqz (local.get $bytes)) (then (return (i32.const 0))))
  (call $append-bytes (local.get $bytes) (local.get $size))
  (i32.or
    (i32.lt_s (i32.load offset=4 (local.get $plan)) (i32.const 0))
    (i32.eq (i32.load offset=4 (local.get $plan)) (local.get $size))))

(func $encode (param $plan i32) (param $value i64) (result i32)
  (local $number i64) (local $bits i64) (local $at i32) (local $count i32)
  (block $misfit
    (block $option (block $record (block $list (block $enum (block $float (block $bool (block $bytes (block $text (block $integer
      (block $wrapped (block $decimal (block $uuid (block $default
      (br_table $integer $integer $integer $text $bytes $bool $float $enum $list $record $option $wrapped $decimal $uuid $default
        (i32.load (local.get $plan))))
      ;; field with a default
      (return (call $encode (i32.load offset=4 (local.get $plan)) (local.get $value))))
      ;; uuid
      (return (call $append-uuid (local.get $value))))
      ;; decimal
      (call $encode (i32.load offset=4 (local.get $plan)) (local.tee $value (call $decimal-units (local.get $plan) (local.get $value))))
      (call $release (local.get $value))
      (return))
      ;; timestamp or date
      (call $encode (i32.load offset=4 (local.get $plan)) (local.tee $value (call $unwrap (local.get $plan) (local.get $value))))
      (call $release (local.get $value))
      (return))
      ;; integer
      (call $checked-integer (local.get $plan) (local.get $value))
      (if (param i64) (then (local.set $number)) (else (br $misfit)))
      (if (i64.eqz (local.tee $bits (local.get $number))) (then (return (i32.const 1))))
      (if (i32.ne (i32.load (local.get $plan)) (global.get $PLAN_U64))
        (then (local.set $bits (i64.xor (local.get $number) (i64.shr_s (local.get $number) (i64.const 63))))))
      ;; Its bits and the sign, rounded up to bytes. The ninth byte of a u64 is zero.
      (local.set $at (call $append (i32.shr_u (i32.sub (i32.const 72) (i32.wrap_i64 (i64.clz (local.get $bits)))) (i32.const 3))))
      (i64.store (local.get $at) (local.get $number))
      (i32.store8 offset=8 (local.get $at) (i32.const 0))
      (return (i32.const 1)))
      ;; text
      (return (call $append-string (local.get $value))))
      ;; bytes
      (return (call $append-checked-bytes (local.get $plan) (local.get $value))))
      ;; bool
      (call $append-byte (i32.wrap_i64 (local.get $value)))
      (return (i64.eq (i64.or (local.get $value) (i64.const 1)) (global.get $TRUE))))
      ;; float
      (br_if $misfit (i32.eqz (call $is-number (local.get $value))))
      (f64.store (call $append (i32.const 8)) (call $float (local.get $value)))
      (return (i32.const 1)))
      ;; enum
      (br_if $misfit (i32.eqz (local.tee $at (call $variant (local.get $plan) (local.get $value)))))
      (i32.store (call $append (i32.const 3)) (i32.load offset=4 (local.get $at)))
      (return (i32.const 1)))
      ;; list
      (br_if $misfit (i32.eqz (call $JS_IsArray (local.get $value))))
      (local.set $count (call $length (local.get $value)))
      (loop $next
        (if (i32.eq (local.get $at) (local.get $count)) (then (return (i32.const 1))))
        (call $encode-part (i32.load offset=4 (local.get $plan))
          (call $JS_GetPropertyUint32 (global.get $context) (local.get $value) (local.get $at)))
        (local.set $at (i32.add (local.get $at) (i32.const 1)))
        (br_if $next))
      (br $misfit))
      ;; record
      (return (call $encode-record (local.get $plan) (local.get $value))))
    ;; option
    (if (call $is-absent (local.get $value)) (then (return (i32.const 1))))
    (call $append-byte (i32.const 1))
    (return (call $encode (i32.load offset=4 (local.get $plan)) (local.get $value))))
  (i32.const 0))

(func $encode-record (param $plan i32) (param $record i64) (result i32)
  (local $field i32) (local $end i32) (local $value i64) (local $index i32)
  (if (i32.ne (call $tag (local.get $record)) (global.get $OBJECT)) (then (return (i32.const 0))))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $field (i32.sub (local.get $plan) (i32.const 8)))
  (loop $next
    (if (i32.eq (local.tee $field (i32.add (local.get $field) (i32.const 16))) (local.get $end)) (then (return (i32.const 1))))
    (local.set $value (call $get-field (local.get $record) (i32.load (local.get $field)) (local.get $index)))
    (if (i32.and (i32.load offset=12 (local.get $field)) (i32.const 1)) (then (br_if $next (call $is-absent (local.get $value)))))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (i32.store (call $append (i32.const 3)) (i32.load offset=8 (local.get $field)))
    (br_if $next (call $encode-part (i32.load offset=4 (local.get $field)) (local.get $value))))
  (i32.const 0))

;; Appends a value after its length, and releases it.
(func $encode-part (param $plan i32) (param $value i64) (result i32)
  (local $start i32) (local $size i32) (local $at i32) (local $more i32)
  (drop (call $append (i32.const 1)))
  (local.set $start (global.get $written))
  (call $encode (local.get $plan) (local.get $value))
  (call $release (local.get $value))
  (local.set $size (i32.sub (global.get $written) (local.get $start)))
  (if (i32.ge_u (local.get $size) (i32.const 0x80))
    (then (drop (call $append (local.tee $more (i32.div_u (i32.sub (i32.const 31) (i32.clz (local.get $size))) (i32.const 7)))))))
  (local.set $at (i32.add (global.get $output) (local.get $start)))
  (if (local.get $more) (then (memory.copy (i32.add (local.get $at) (local.get $more)) (local.get $at) (local.get $size))))
  (loop $next
    (i32.store8 (i32.sub (local.get $at) (i32.const 1))
      (i32.or (local.get $size) (i32.shl (i32.ge_u (local.get $size) (i32.const 0x80)) (i32.const 7))))
    (local.set $at (i32.add (local.get $at) (i32.const 1)))
    (br_if $next (local.tee $size (i32.shr_u (local.get $size) (i32.const 7))))))

;; Takes the output from `$start` on as a Uint8Array, or returns undefined if the value did not fit.
(func $encode-to-bytes (param $start i32) (param $fits i32) (result i64)
  (call $take (local.get $start))
  (if (param i32 i32) (result i64) (local.get $fits)
    (then (call $new-bytes))
    (else (drop) (drop) (global.get $UNDEFINED))))

(func (export "native:encode") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $encode-to-bytes (global.get $written)
    (call $encode (i32.load (local.get $arguments)) (i64.load offset=8 (local.get $arguments)))))
