;; Encodes values (docs/reference/schema.md) by the plans of src/codec/plan.ts, which describes their layout. Each function
;; returns 0 if the value does not fit. Then the codec in TypeScript does the work again, and says what is wrong.

(func (export "native:plan") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.extend_i32_u (call $keep (call $bytes (i64.load (local.get $arguments))))))

(func (export "native:atom") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.extend_i32_u (call $JS_ValueToAtom (global.get $context) (i64.load (local.get $arguments)))))

(func (export "native:address") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.load32_u (local.get $arguments)))

(global $PLAN_DEFAULT i32 (i32.const 14))

;; A property that the sample of a plan has at this index. It is undefined if the value has another prototype.
(func $unwrap (param $plan i32) (param $value i64) (param $index i32) (result i64)
  (if (i32.eqz (call $is-like (local.get $value) (local.tee $plan (i32.load offset=8 (local.get $plan)))))
    (then (return (global.get $UNDEFINED))))
  (call $get-field (local.get $value)
    (i32.load offset=4 (call $property (i32.load offset={object.shape} (local.get $plan)) (local.get $index))) (local.get $index)))

;; What a function of a plan makes of a value. The codec in TypeScript throws its exceptions again.
(func $convert (param $function i32) (param $value i64) (result i64)
  (if (i64.eq (local.get $value) (global.get $MISFIT)) (then (return (global.get $MISFIT))))
  (if (i64.eq (local.tee $value (call $call-back (call $object (local.get $function)) (local.get $value))) (global.get $EXCEPTION))
    (then (call $release (call $JS_GetException (global.get $context)))))
  (local.get $value))

;; How many lazy plans the running codec is inside of. hostd refuses so deep a value, and it may contain itself.
(global $depth (mut i32) (i32.const 0))

;; The plan that a lazy one stands for, or 0. The caller restores `$depth`.
(func $enter (param $plan i32) (result i32)
  (local $target i64)
  (global.set $depth (i32.add (global.get $depth) (i32.const 1)))
  (if (i32.eqz (i32.load offset=4 (local.get $plan)))
    (then
      (if (i64.ne (local.tee $target (call $convert (i32.load offset=8 (local.get $plan)) (global.get $UNDEFINED))) (global.get $MISFIT))
        (then (i64.store32 offset=4 (local.get $plan) (local.get $target))))))
  (select (i32.load offset=4 (local.get $plan)) (i32.const 0) (i32.le_u (global.get $depth) (i32.const 64))))

;; Appends the tag of the variant with this name. Returns the address of the variant, or 0.
(func $append-variant (param $plan i32) (param $value i64) (result i32)
  (local $atom i32) (local $end i32)
  (if (i32.eqz (call $is-string (local.get $value))) (then (return (i32.const 0))))
  ;; The plan keeps the atoms of its variants alive.
  (call $JS_FreeAtom (global.get $context) (local.tee $atom (call $JS_ValueToAtom (global.get $context) (local.get $value))))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $plan (i32.sub (local.get $plan) (i32.const 4)))
  (loop $next
    (if (i32.lt_u (local.tee $plan (i32.add (local.get $plan) (i32.const 12))) (local.get $end))
      (then
        (br_if $next (i32.ne (i32.load (local.get $plan)) (local.get $atom)))
        (i32.store (call $append (i32.const 3)) (i32.load offset=4 (local.get $plan)))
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

;; Appends a value, and releases it.
(func $encode-owned (param $plan i32) (param $value i64) (result i32)
  (call $encode (local.get $plan) (local.get $value))
  (call $release (local.get $value)))

(func $encode (param $plan i32) (param $value i64) (result i32)
  (local $at i32) (local $number f64)
  (block $misfit
    (block $option (block $record (block $list
      (block $enum (block $float (block $bool (block $bytes (block $text (block $integer (block $number
      (block $unit (block $wrapped (block $decimal (block $uuid (block $default (block $union (block $converted (block $lazy
      (br_table $number $integer $unit $text $bytes $bool $float $enum $list $record $option $wrapped $decimal $uuid $default
        $union $converted $lazy (i32.load (local.get $plan))))
      ;; lazy
      (if (local.tee $plan (call $enter (local.get $plan))) (then (local.set $at (call $encode (local.get $plan) (local.get $value)))))
      (global.set $depth (i32.sub (global.get $depth) (i32.const 1)))
      (return (local.get $at)))
      ;; converted by functions
      (br_if $misfit (i32.and (global.get $is-reply) (call $JS_IsProxy (local.get $value))))
      (return (call $encode-owned (i32.load offset=4 (local.get $plan)) (call $convert
        (select (i32.load offset=16 (local.get $plan)) (i32.load offset=8 (local.get $plan)) (global.get $is-reply)) (local.get $value)))))
      ;; union
      (return (call $encode-union (local.get $plan) (local.get $value))))
      ;; field with a default
      (return (call $encode (i32.load offset=4 (local.get $plan)) (local.get $value))))
      ;; uuid
      (return (call $append-uuid (local.get $value))))
      ;; decimal
      (return (call $append-decimal (local.get $plan) (local.get $value))))
      ;; timestamp, date or hash of a password
      (return (call $encode-owned (i32.load offset=4 (local.get $plan)) (call $unwrap (local.get $plan) (local.get $value) (i32.const 0)))))
      ;; unit
      (return (i64.ne (local.get $value) (global.get $MISFIT))))
      ;; number: one from 1 to 2^31 - 1 has its bits and the sign, rounded up to bytes.
      (br_if $integer (i64.ge_u (i64.sub (local.get $value) (i64.const 1)) (i64.load32_u offset=28 (local.get $plan))))
      (i64.store (call $append (i32.shr_u (i32.sub (i32.const 40) (i32.clz (i32.wrap_i64 (local.get $value)))) (i32.const 3)))
        (local.get $value))
      (return (i32.const 1)))
      ;; any integer
      (return (call $append-integer (call $wide (local.get $plan) (local.get $value)) (local.get $plan))))
      ;; text
      (return (call $append-string (local.get $value))))
      ;; bytes
      (return (call $append-checked-bytes (local.get $plan) (local.get $value))))
      ;; bool
      (call $append-byte (i32.wrap_i64 (local.get $value)))
      (return (i64.eq (i64.or (local.get $value) (i64.const 1)) (global.get $TRUE))))
      ;; float
      (br_if $misfit (i32.eqz (call $is-number (local.get $value))))
      (local.set $number (call $float (local.get $value)))
      (if (i32.load offset=4 (local.get $plan))
        (then
          (br_if $misfit (i32.ne (f64.eq (f64.abs (local.get $number)) (f64.const inf))
            (f64.eq (f64.abs (local.tee $number (f64.promote_f32 (f32.demote_f64 (local.get $number))))) (f64.const inf))))))
      (f64.store (call $append (i32.const 8)) (local.get $number))
      (return (i32.const 1)))
      ;; enum
      (return (i32.ne (call $append-variant (local.get $plan) (local.get $value)) (i32.const 0))))
      ;; list or tuple
      (return (call $encode-list (local.get $plan) (local.get $value))))
      ;; record
      (return (call $encode-record (local.get $plan) (local.get $value))))
    ;; option or nullable
    (if (i32.or (i64.eq (local.get $value) (global.get $NULL)) (i64.eq (local.get $value) (call $nothing (local.get $plan))))
      (then (return (i32.const 1))))
    (call $append-byte (i32.const 1))
    (return (call $encode (i32.load offset=4 (local.get $plan)) (local.get $value))))
  (i32.const 0))

;; What the empty encoding of an option or a nullable value stands for.
(func $nothing (param $plan i32) (result i64)
  (select (global.get $NULL) (global.get $UNDEFINED) (i32.load offset=8 (local.get $plan))))

;; The plan of a list's item. The items take its plans in turn.
(func $item-plan (param $plan i32) (param $index i32) (result i32)
  (i32.load offset=12 (i32.add (local.get $plan)
    (i32.shl (i32.rem_u (local.get $index) (i32.load offset=4 (local.get $plan))) (i32.const 2)))))

;; A proxy may be a query's result, which `unwrapResult` of src/query.ts unwraps. Only a reply may have its bytes, with their removed fields.
(func $encode-result (param $plan i32) (param $value i64) (result i32)
  (if (i32.eqz (i32.and (global.get $is-reply) (call $JS_IsProxy (local.get $value)))) (then (return (i32.const 0))))
  (i64.store (global.get $returned) (i64.extend_i32_u (local.get $plan)))
  (i64.store offset=8 (global.get $returned) (local.get $value))
  (if (i32.eqz (call $is-bytes (local.tee $value (call $JS_Call
      (global.get $context) (call $object (global.get $dispatch)) (global.get $UNDEFINED) (i32.const 2) (global.get $returned)))))
    (then (return (call $encode-owned (local.get $plan) (local.get $value)))))
  (call $append-bytes (call $bytes (local.get $value)))
  (call $release (local.get $value))
  (i32.const 1))

(func $encode-list (param $plan i32) (param $list i64) (result i32)
  (local $count i32) (local $index i32)
  (if (i32.ne (call $class (local.get $list)) (i32.const {classes.array})) (then (return (call $encode-result (local.get $plan) (local.get $list)))))
  (block $misfit
    (local.set $count (call $array-length (local.get $list)))
    (br_if $misfit (i32.and (i32.ge_s (i32.load offset=8 (local.get $plan)) (i32.const 0))
      (i32.ne (i32.load offset=8 (local.get $plan)) (local.get $count))))
    (loop $next
      (if (i32.eq (local.get $index) (local.get $count)) (then (return (i32.const 1))))
      (call $encode-part (call $item-plan (local.get $plan) (local.get $index)) (call $get-item (local.get $list) (local.get $index)))
      (local.set $index (i32.add (local.get $index) (i32.const 1)))
      (br_if $next)))
  (i32.const 0))

(func $encode-union (param $plan i32) (param $union i64) (result i32)
  (local $name i64) (local $variant i32)
  (if (i32.ne (call $class (local.get $union)) (i32.const {classes.object})) (then (return (i32.const 0))))
  (local.set $name (call $get-field (local.get $union) (i32.load offset=8 (local.get $plan)) (i32.const 0)))
  (local.set $variant (call $append-variant (i32.load offset=4 (local.get $plan)) (local.get $name)))
  (call $release (local.get $name))
  (if (i32.eqz (local.get $variant)) (then (return (i32.const 0))))
  (if (i32.eqz (i32.load offset=8 (local.get $variant))) (then (return (i32.const 1))))
  (call $encode-owned (i32.load offset=8 (local.get $variant))
    (call $get-field (local.get $union) (i32.load offset=12 (local.get $plan)) (i32.const 1))))

(func $encode-record (param $plan i32) (param $record i64) (result i32)
  (local $field i32) (local $end i32) (local $value i64) (local $index i32)
  (if (i32.ne (call $class (local.get $record)) (i32.const {classes.object}))
    (then (if (i32.or (global.get $is-reply) (i32.eqz (call $class (local.get $record))))
      (then (return (call $encode-result (local.get $plan) (local.get $record)))))))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $field (i32.sub (local.get $plan) (i32.const 8)))
  (loop $next
    (if (i32.eq (local.tee $field (i32.add (local.get $field) (i32.const 16))) (local.get $end)) (then (return (i32.const 1))))
    (local.set $value (call $get-field (local.get $record) (i32.load (local.get $field)) (local.get $index)))
    (if (i32.and (i32.load offset=12 (local.get $field)) (i32.const 3))
      (then
        (br_if $next (i64.eq (local.get $value) (global.get $UNDEFINED)))
        (br_if $next (i32.and (i32.load offset=12 (local.get $field)) (i64.eq (local.get $value) (global.get $NULL))))))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (i32.store (call $append (i32.const 3)) (i32.load offset=8 (local.get $field)))
    (br_if $next (call $encode-part (i32.load offset=4 (local.get $field)) (local.get $value))))
  (i32.const 0))

;; Appends a value after its length, and releases it. A stored length has the fewest bytes, so a long value moves to make room for it.
;; In a reply each length has four bytes, and nothing moves.
(func $encode-part (param $plan i32) (param $value i64) (result i32)
  (local $start i32) (local $size i32) (local $at i32) (local $more i32)
  (drop (call $append (select (i32.const 4) (i32.const 1) (global.get $is-reply))))
  (local.set $start (global.get $written))
  (call $encode (local.get $plan) (local.get $value))
  (if (i64.lt_s (local.get $value) (i64.const 0)) (then (call $JS_FreeValue (global.get $context) (local.get $value))))
  (local.set $size (i32.sub (global.get $written) (local.get $start)))
  (if (param i32) (result i32) (global.get $is-reply)
    (then
      ;; Spreads 28 bits over two halves, and then over four bytes.
      (local.set $more (i32.add (local.get $size) (i32.mul (i32.and (local.get $size) (i32.const -0x4000)) (i32.const 3))))
      (i32.store (i32.sub (i32.add (global.get $output) (local.get $start)) (i32.const 4))
        (i32.or (i32.add (local.get $more) (i32.and (local.get $more) (i32.const 0x3f80_3f80))) (i32.const 0x80_8080)))
      (return (i32.and (i32.lt_u (local.get $size) (i32.const 0x1000_0000))))))
  (if (param i32) (result i32) (i32.lt_u (local.get $size) (i32.const 0x80))
    (then (i32.store8 (i32.sub (i32.add (global.get $output) (local.get $start)) (i32.const 1)) (local.get $size)) (return)))
  (drop (call $append (local.tee $more (i32.div_u (i32.sub (i32.const 31) (i32.clz (local.get $size))) (i32.const 7)))))
  (memory.copy (i32.add (local.tee $at (i32.add (global.get $output) (local.get $start))) (local.get $more)) (local.get $at)
    (local.get $size))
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
