;; Converts decimals and UUIDs, as src/decimal.ts and src/uuid.ts do. Those get what is unusual: decimals of more than 18 digits,
;; UUIDs in uppercase, and values that do not fit.

(func $integer-property (param $object i64) (param $atom i32) (result i64)
  (call $integer (call $JS_GetProperty (global.get $context) (local.get $object) (local.get $atom))))

;; The units of a Big as a bigint, or undefined.
(func $decimal-units (param $plan i32) (param $value i64) (result i64)
  (local $digits i64) (local $units i64) (local $count i64) (local $given i32) (local $index i32)
  (local.set $digits (call $unwrap (local.get $plan) (local.get $value)))
  (block $misfit
    (br_if $misfit (i32.eqz (call $JS_IsArray (local.get $digits))))
    (local.set $given (call $length (local.get $digits)))
    ;; The units have exponent + 1 + scale digits.
    (local.set $count (i64.add (call $integer-property (local.get $value) (i32.load offset=16 (local.get $plan)))
      (i64.add (i64.const 1) (i64.load32_u offset=32 (local.get $plan)))))
    (br_if $misfit (i64.gt_u (local.get $count) (i64.const 18)))
    (br_if $misfit (i32.gt_u (local.get $given) (i32.wrap_i64 (local.get $count))))
    (loop $next
      (local.set $units (i64.mul (local.get $units) (i64.const 10)))
      (if (i32.lt_u (local.get $index) (local.get $given))
        (then (local.set $units (i64.add (local.get $units)
          (call $integer (call $JS_GetPropertyUint32 (global.get $context) (local.get $digits) (local.get $index)))))))
      (br_if $next (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (i32.wrap_i64 (local.get $count)))))
    (call $release (local.get $digits))
    (return (call $JS_NewBigInt64 (global.get $context)
      (i64.mul (local.get $units) (call $integer-property (local.get $value) (i32.load offset=20 (local.get $plan)))))))
  (call $release (local.get $digits))
  (global.get $UNDEFINED))

;; Takes over the value.
(func $add-property (param $object i64) (param $atom i32) (param $value i64)
  (if (i32.lt_s
      (call $JS_DefinePropertyValue (global.get $context) (local.get $object) (local.get $atom) (local.get $value) (global.get $PLAIN_PROPERTY))
      (i32.const 0))
    (then unreachable)))

;; Makes a Big as its constructor does: its digits have no zeros at either end, and zero is [0]. Takes over the bigint.
(func $new-decimal (param $plan i32) (param $bigint i64) (result i64)
  (local $value i64) (local $digits i64) (local $rest i64) (local $sign i64) (local $power i64) (local $exponent i32) (local $index i32)
  (if (i64.eq (local.get $bigint) (global.get $NULL)) (then (return (global.get $NULL))))
  (local.set $rest (call $integer (local.get $bigint)))
  (call $release (local.get $bigint))
  (local.set $sign (select (i64.const -1) (i64.const 1) (i64.lt_s (local.get $rest) (i64.const 0))))
  (local.set $rest (i64.mul (local.get $rest) (local.get $sign)))
  (if (i64.ne (local.get $rest) (i64.const 0))
    (then (local.set $exponent (i32.sub (i32.const 0) (i32.load offset=32 (local.get $plan))))))
  (local.set $power (i64.const 1))
  (loop $next
    (if (i64.ge_u (i64.div_u (local.get $rest) (local.get $power)) (i64.const 10))
      (then
        (local.set $power (i64.mul (local.get $power) (i64.const 10)))
        (local.set $exponent (i32.add (local.get $exponent) (i32.const 1)))
        (br $next))))
  (local.set $digits (call $JS_NewArray (global.get $context)))
  (loop $next
    (call $set-item (local.get $digits) (local.get $index) (i64.div_u (local.get $rest) (local.get $power)))
    (local.set $rest (i64.rem_u (local.get $rest) (local.get $power)))
    (local.set $power (i64.div_u (local.get $power) (i64.const 10)))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (br_if $next (i64.ne (local.get $rest) (i64.const 0))))
  (local.set $value (call $JS_NewObjectProto (global.get $context) (call $object (i32.load offset=12 (local.get $plan)))))
  (call $add-property (local.get $value) (i32.load offset=20 (local.get $plan)) (i64.extend_i32_u (i32.wrap_i64 (local.get $sign))))
  (call $add-property (local.get $value) (i32.load offset=16 (local.get $plan)) (i64.extend_i32_u (local.get $exponent)))
  (call $add-property (local.get $value) (i32.load offset=8 (local.get $plan)) (local.get $digits))
  (call $add-property (local.get $value) (i32.load offset=24 (local.get $plan))
    (call $JS_DupValue (global.get $context) (call $object (i32.load offset=28 (local.get $plan)))))
  (local.get $value))

;; Whether the text of a UUID has a hyphen before this byte: 4, 6, 8 or 10.
(func $follows-hyphen (param $index i32) (result i32)
  (i32.and (i32.shr_u (i32.const 0x550) (local.get $index)) (i32.const 1)))

;; The value of a lowercase hexadecimal digit, or 256.
(func $from-hex (param $character i32) (result i32)
  (if (i32.lt_u (i32.sub (local.get $character) (i32.const 0x30)) (i32.const 10))
    (then (return (i32.sub (local.get $character) (i32.const 0x30)))))
  (select (i32.sub (local.get $character) (i32.const 0x57)) (i32.const 256)
    (i32.lt_u (i32.sub (local.get $character) (i32.const 0x61)) (i32.const 6))))

(func $to-hex (param $digit i32) (result i32)
  (i32.add (local.get $digit) (select (i32.const 0x30) (i32.const 0x57) (i32.lt_u (local.get $digit) (i32.const 10)))))

;; Appends the text, and then replaces it by its bytes.
(func $append-uuid (param $value i64) (result i32)
  (local $start i32) (local $from i32) (local $to i32) (local $index i32) (local $byte i32)
  (local.set $start (global.get $written))
  (block $misfit
    (br_if $misfit (i32.eqz (call $append-string (local.get $value))))
    (br_if $misfit (i32.ne (i32.sub (global.get $written) (local.get $start)) (i32.const 36)))
    (local.set $from (local.tee $to (i32.add (global.get $output) (local.get $start))))
    (loop $next
      (if (call $follows-hyphen (local.get $index))
        (then
          (br_if $misfit (i32.ne (i32.load8_u (local.get $from)) (i32.const 0x2d)))
          (local.set $from (i32.add (local.get $from) (i32.const 1)))))
      (local.set $byte (i32.or
        (i32.shl (call $from-hex (i32.load8_u (local.get $from))) (i32.const 4))
        (call $from-hex (i32.load8_u offset=1 (local.get $from)))))
      (br_if $misfit (i32.gt_u (local.get $byte) (i32.const 255)))
      (i32.store8 (i32.add (local.get $to) (local.get $index)) (local.get $byte))
      (local.set $from (i32.add (local.get $from) (i32.const 2)))
      (br_if $next (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (i32.const 16))))
    (global.set $written (i32.add (local.get $start) (i32.const 16)))
    (return (i32.const 1)))
  (i32.const 0))

(func $new-uuid (param $at i32) (result i64)
  (local $start i32) (local $to i32) (local $index i32) (local $byte i32)
  (local.set $start (global.get $written))
  (local.set $to (call $append (i32.const 36)))
  (loop $next
    (i32.store8 (local.get $to) (i32.const 0x2d))
    (local.set $to (i32.add (local.get $to) (call $follows-hyphen (local.get $index))))
    (local.set $byte (i32.load8_u (i32.add (local.get $at) (local.get $index))))
    (i32.store8 (local.get $to) (call $to-hex (i32.shr_u (local.get $byte) (i32.const 4))))
    (i32.store8 offset=1 (local.get $to) (call $to-hex (i32.and (local.get $byte) (i32.const 15))))
    (local.set $to (i32.add (local.get $to) (i32.const 2)))
    (br_if $next (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (i32.const 16))))
  (call $new-string (call $take (local.get $start))))
