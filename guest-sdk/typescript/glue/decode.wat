;; Decodes values and arguments by the plans of src/codec/plan.ts. Each function returns `$MISFIT` for what it does not expect. Then
;; the codec in TypeScript does the work again, and says what is wrong. The parts of a list or record wait in the output.

;; Makes an object like the sample of a plan, which has one property. Takes over its value.
(func $wrap (param $plan i32) (param $inner i64) (result i64)
  (local $value i64)
  (if (i64.eq (local.get $inner) (global.get $MISFIT)) (then (return (global.get $MISFIT))))
  (local.set $value (call $new-object (i32.load offset=8 (local.get $plan))))
  (i64.store (i32.load offset={object.values} (i32.wrap_i64 (local.get $value))) (local.get $inner))
  (local.get $value))

(func $decode (param $plan i32) (param $at i32) (param $size i32) (result i64)
  (local $value i64)
  (block $misfit
    (block $option (block $record (block $list
      (block $enum (block $float (block $bool (block $bytes (block $text (block $integer (block $number
      (block $unit (block $wrapped (block $decimal (block $uuid (block $default (block $union (block $converted (block $lazy
      (br_table $number $integer $unit $text $bytes $bool $float $enum $list $record $option $wrapped $decimal $uuid $default
        $union $converted $lazy (i32.load (local.get $plan))))
      ;; lazy
      (if (result i64) (local.tee $plan (call $enter (local.get $plan)))
        (then (call $decode (local.get $plan) (local.get $at) (local.get $size)))
        (else (global.get $MISFIT)))
      (global.set $depth (i32.sub (global.get $depth) (i32.const 1)))
      (return))
      ;; converted by functions
      (call $convert (i32.load offset=12 (local.get $plan))
        (local.tee $value (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size))))
      (call $release (local.get $value))
      (return))
      ;; union
      (return (call $decode-union (local.get $plan) (local.get $at) (local.get $size))))
      ;; field with a default
      (return (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size))))
      ;; uuid
      (br_if $misfit (i32.ne (local.get $size) (i32.const 16)))
      (return (call $new-uuid (local.get $at))))
      ;; decimal
      (return (call $new-decimal (call $read-integer (local.get $at) (local.get $size)) (local.get $plan))))
      ;; timestamp, date or hash of a password
      (return (call $wrap (local.get $plan) (call $decode (i32.load offset=4 (local.get $plan)) (local.get $at) (local.get $size)))))
      ;; unit
      (return (select (global.get $MISFIT) (global.get $UNDEFINED) (local.get $size))))
      ;; number: one from 1 to 2^31 - 1 is its own value.
      (br_if $integer (i32.ge_u (i32.sub (local.get $size) (i32.const 1)) (i32.const 4)))
      (local.set $value (i64.extend_i32_u (i32.sub (i32.const 64) (i32.shl (local.get $size) (i32.const 3)))))
      (local.set $value (i64.shr_s (i64.shl (i64.load (local.get $at)) (local.get $value)) (local.get $value)))
      (if (i64.le_u (local.get $value) (i64.load32_u offset=28 (local.get $plan))) (then (return (local.get $value)))))
      ;; any integer
      (return (call $new-integer (call $read-integer (local.get $at) (local.get $size)) (local.get $plan))))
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
      (br_if $misfit (i32.eqz (local.tee $plan (call $find-variant (local.get $plan) (local.get $at)))))
      (return (call $JS_AtomToString (global.get $context) (i32.load (local.get $plan)))))
      ;; list or tuple
      (return (call $decode-list (local.get $plan) (local.get $at) (i32.add (local.get $at) (local.get $size)))))
      ;; record
      (return (call $decode-record (local.get $plan) (local.get $at) (local.get $size))))
    ;; option or nullable
    (if (i32.eqz (local.get $size)) (then (return (call $nothing (local.get $plan)))))
    (br_if $misfit (i32.ne (i32.load8_u (local.get $at)) (i32.const 1)))
    (return (call $decode
      (i32.load offset=4 (local.get $plan)) (i32.add (local.get $at) (i32.const 1)) (i32.sub (local.get $size) (i32.const 1)))))
  (global.get $MISFIT))

;; The address of the variant with the tag at `$at`, or 0.
(func $find-variant (param $plan i32) (param $at i32) (result i32)
  (local $end i32)
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $plan (i32.sub (local.get $plan) (i32.const 4)))
  (loop $next
    (if (i32.eq (local.tee $plan (i32.add (local.get $plan) (i32.const 12))) (local.get $end)) (then (return (i32.const 0))))
    (br_if $next (i32.ne (i32.load offset=4 (local.get $plan)) (i32.and (i32.load (local.get $at)) (i32.const 0xff_ffff)))))
  (local.get $plan))

(func $decode-union (param $plan i32) (param $at i32) (param $size i32) (result i64)
  (local $variant i32) (local $value i64) (local $union i64)
  (block $misfit
    (br_if $misfit (i32.lt_s (local.tee $size (i32.sub (local.get $size) (i32.const 3))) (i32.const 0)))
    (br_if $misfit (i32.eqz (local.tee $variant (call $find-variant (i32.load offset=4 (local.get $plan)) (local.get $at)))))
    (if (i32.load offset=8 (local.get $variant))
      (then
        (local.set $value (call $decode (i32.load offset=8 (local.get $variant)) (i32.add (local.get $at) (i32.const 3)) (local.get $size)))
        (br_if $misfit (i64.eq (local.get $value) (global.get $MISFIT)))
        (i64.store (call $slot (local.tee $union (call $new-object (i32.load offset=20 (local.get $plan)))) (i32.const 1))
          (local.get $value)))
      (else
        (br_if $misfit (local.get $size))
        (local.set $union (call $new-object (i32.load offset=16 (local.get $plan))))))
    (i64.store (call $slot (local.get $union) (i32.const 0)) (call $JS_AtomToString (global.get $context) (i32.load (local.get $variant))))
    (return (local.get $union)))
  (global.get $MISFIT))

;; Reads a length, and returns the address and the end of the part after it. Both are 0 unless it ends by `$end`.
(func $part (param $at i32) (param $end i32) (result i32 i32)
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
    (return (local.get $at) (i32.add (local.get $at) (local.get $size))))
  (i32.const 0) (i32.const 0))

;; Decodes a value after its length. Also returns the address after it.
(func $decode-part (param $plan i32) (param $at i32) (param $end i32) (result i64 i32)
  (local $next i32)
  (local.set $next (i32.add (local.tee $at (i32.add (local.get $at) (i32.const 1))) (i32.load8_s (i32.sub (local.get $at) (i32.const 1)))))
  ;; Most lengths have one byte.
  (if (i32.or (i32.lt_u (local.get $next) (local.get $at)) (i32.gt_u (local.get $next) (local.get $end)))
    (then
      (call $part (i32.sub (local.get $at) (i32.const 1)) (local.get $end)) (local.set $next)
      (if (i32.eqz (local.tee $at)) (then (return (global.get $MISFIT) (local.get $end))))))
  (call $decode (local.get $plan) (local.get $at) (i32.sub (local.get $next) (local.get $at)))
  (local.get $next))

;; Releases the values that wait in the output from `$start` on, with `$step` bytes each.
(func $abandon (param $start i32) (param $step i32) (result i64)
  (loop $next
    (if (i32.gt_u (global.get $written) (local.get $start))
      (then
        (global.set $written (i32.sub (global.get $written) (local.get $step)))
        (call $release (i64.load (i32.add (global.get $output) (global.get $written))))
        (br $next))))
  (global.get $MISFIT))

(func $decode-list (param $plan i32) (param $at i32) (param $end i32) (result i64)
  (local $start i32) (local $value i64) (local $index i32)
  (local.set $start (global.get $written))
  (block $misfit
    (loop $next
      (if (i32.ne (local.get $at) (local.get $end))
        (then
          (br_if $misfit (i32.eq (local.get $index) (i32.load offset=8 (local.get $plan))))
          (call $decode-part (call $item-plan (local.get $plan) (local.get $index)) (local.get $at) (local.get $end)) (local.set $at)
          (br_if $misfit (i64.eq (local.tee $value) (global.get $MISFIT)))
          (i64.store (call $append (i32.const 8)) (local.get $value))
          (local.set $index (i32.add (local.get $index) (i32.const 1)))
          (br $next))))
    (br_if $misfit (i32.lt_s (local.get $index) (i32.load offset=8 (local.get $plan))))
    (return (call $new-array (call $take (local.get $start)))))
  (call $abandon (local.get $start) (i32.const 8)))

(func $decode-default (param $plan i32) (result i64)
  (if (i32.ne (i32.load (local.get $plan)) (global.get $PLAN_DEFAULT)) (then (return (global.get $MISFIT))))
  (call $decode (local.get $plan) (call $span (i32.add (local.get $plan) (i32.const 8)))))

;; The address of the last field with a tag in an encoded record. It is `$end` if there is none, and 0 if the record is malformed.
(func $find-field (param $tag i32) (param $at i32) (param $end i32) (result i32)
  (local $found i32)
  (local.set $found (local.get $end))
  (loop $next
    (if (i32.eq (local.get $at) (local.get $end)) (then (return (local.get $found))))
    (if (i32.eq (i32.and (i32.load (local.get $at)) (i32.const 0xff_ffff)) (local.get $tag)) (then (local.set $found (local.get $at))))
    (call $part (i32.add (local.get $at) (i32.const 3)) (local.get $end)) (local.set $at)
    (br_if $next))
  (i32.const 0))

;; An older version of the plugin may have stored the fields in another order, or more of them. Then each one is searched.
(func $decode-record (param $plan i32) (param $at i32) (param $size i32) (result i64)
  (local $record i64)
  (local.set $record (call $decode-fields (local.get $plan) (local.get $at) (local.tee $size (i32.add (local.get $at) (local.get $size)))
    (i32.const 0)))
  (if (i64.ne (local.get $record) (global.get $NULL)) (then (return (local.get $record))))
  (call $decode-fields (local.get $plan) (local.get $at) (local.get $size) (local.get $at)))

;; With `$first`, it searches each field from there. Without, it returns null unless it meets exactly the plan's fields in order.
(func $decode-fields (param $plan i32) (param $at i32) (param $end i32) (param $first i32) (result i64)
  (local $start i32) (local $value i64) (local $field i32) (local $fields-end i32) (local $sample i32) (local $to i32)
  (local.set $start (global.get $written))
  (local.set $sample (global.get $empty-object))
  (local.set $fields-end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (local.set $field (i32.sub (local.get $plan) (i32.const 8)))
  (block $misfit
    (block $unordered
      (loop $next
        (if (i32.eq (local.tee $field (i32.add (local.get $field) (i32.const 16))) (local.get $fields-end))
          (then
            (br_if $unordered (i32.and (i32.ne (local.get $at) (local.get $end)) (i32.eqz (local.get $first))))
            (return (call $new-record (i32.and (local.get $sample) (i32.const -4)) (call $take (local.get $start))))))
        (if (local.get $first)
          (then (br_if $misfit (i32.eqz (local.tee $at
            (call $find-field (i32.load offset=8 (local.get $field)) (local.get $first) (local.get $end)))))))
        (if (i32.or
            (i32.eq (local.get $at) (local.get $end))
            (i32.ne (i32.and (i32.load (local.get $at)) (i32.const 0xff_ffff)) (i32.load offset=8 (local.get $field))))
          (then
            (br_if $next (i32.and (i32.load offset=12 (local.get $field)) (i32.const 3)))
            ;; If the field comes later after all, bytes are left at the end.
            (br_if $unordered (i64.eq (local.tee $value (call $decode-default (i32.load offset=4 (local.get $field))))
              (global.get $MISFIT))))
          (else
            (call $decode-part (i32.load offset=4 (local.get $field)) (i32.add (local.get $at) (i32.const 3)) (local.get $end))
            (local.set $at)
            (br_if $misfit (i64.eq (local.tee $value) (global.get $MISFIT)))))
        (i64.store (local.tee $to (call $append (i32.const 16))) (local.get $value))
        (i32.store offset=8 (local.get $to) (i32.load (local.get $field)))
        (local.set $sample (i32.load offset=12 (local.get $field)))
        (br $next)))
    (return (select (call $abandon (local.get $start) (i32.const 16)) (global.get $NULL) (local.get $first))))
  (call $abandon (local.get $start) (i32.const 16)))

;; JavaScript gets null for a misfit.
(func $or-null (param $value i64) (result i64)
  (select (global.get $NULL) (local.get $value) (i64.eq (local.get $value) (global.get $MISFIT))))

(func (export "native:decode") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $or-null (call $decode (i32.load (local.get $arguments)) (call $bytes (i64.load offset=8 (local.get $arguments))))))

;; Parses the usual words of the types that `planOfWord` in src/arguments.ts lists. hostd has checked that text is UTF-8.
(func $parse (param $plan i32) (param $word i32) (result i64)
  (local $at i32) (local $size i32) (local $number i64) (local $value i64) (local $start i32) (local $is-negative i32)
  (call $span (local.get $word)) (local.set $size) (local.set $at)
  (block $misfit (block $encoded (block $integer (block $timestamp (block $named
    (br_table $integer $integer $misfit $encoded $encoded $misfit $misfit $named $encoded $encoded $misfit $timestamp $misfit $named $misfit
      $encoded (i32.load (local.get $plan))))
    ;; The value of an enum or a UUID is the word itself.
    (local.set $start (global.get $written))
    (call $encode (local.get $plan) (local.tee $value (call $new-string (local.get $at) (local.get $size))))
    (global.set $written (local.get $start))
    (if (then (return (local.get $value))))
    (call $release (local.get $value))
    (br $misfit))
    (return (call $wrap (local.get $plan)
      (call $new-integer (call $parse-timestamp (local.get $at) (local.get $size)) (i32.load offset=4 (local.get $plan))))))
    (local.set $at (i32.add (local.get $at) (local.tee $is-negative (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x2d)))))
    (br_if $misfit (i32.and (i32.eq (i32.load8_u (local.get $at)) (i32.const 0x30)) (i32.gt_u (local.get $size) (i32.const 1))))
    (br_if $misfit (i64.lt_s (local.tee $number (call $read-digits (local.get $at) (i32.sub (local.get $size) (local.get $is-negative))))
      (i64.const 0)))
    (return (call $new-integer
      (call $widen (select (i64.sub (i64.const 0) (local.get $number)) (local.get $number) (local.get $is-negative))) (local.get $plan))))
    (return (call $decode (local.get $plan) (local.get $at) (local.get $size))))
  (global.get $MISFIT))

(func (export "native:parseWord") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $or-null (call $parse (i32.load (local.get $arguments))
    (i32.add (global.get $words) (i32.shl (i32.load offset=8 (local.get $arguments)) (i32.const 3))))))

;; Parses all arguments into a record, whose plan can be 0.
(func $parse-words (param $plan i32) (result i64)
  (local $field i32) (local $end i32) (local $word i32) (local $start i32) (local $sample i32) (local $value i64) (local $to i32)
  (if (i32.eqz (local.get $plan)) (then (return (global.get $MISFIT))))
  (local.set $field (i32.add (local.get $plan) (i32.const 8)))
  (local.set $end (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))))
  (if (i32.ne (i32.sub (local.get $end) (local.get $field)) (i32.shl (global.get $word-count) (i32.const 4)))
    (then (return (global.get $MISFIT))))
  (local.set $start (global.get $written))
  (local.set $sample (global.get $empty-object))
  (local.set $word (global.get $words))
  (loop $next
    (if (i32.eq (local.get $field) (local.get $end)) (then (return (call $new-record (local.get $sample) (call $take (local.get $start))))))
    (local.set $value (call $parse (i32.load offset=4 (local.get $field)) (local.get $word)))
    (i64.store (local.tee $to (call $append (i32.const 16))) (local.get $value))
    (i32.store offset=8 (local.get $to) (i32.load (local.get $field)))
    (local.set $sample (i32.load offset=12 (local.get $field)))
    (local.set $field (i32.add (local.get $field) (i32.const 16)))
    (local.set $word (i32.add (local.get $word) (i32.const 8)))
    (br_if $next (i64.ne (local.get $value) (global.get $MISFIT))))
  (call $abandon (local.get $start) (i32.const 16)))
