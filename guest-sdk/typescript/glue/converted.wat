;; Converts decimals and UUIDs, as src/decimal.ts and src/uuid.ts do. Those get UUIDs in uppercase, and values that do not fit.

;; Appends the units of a Big. Its sample has the properties `s`, `e`, `c` and `constructor`.
(func $append-decimal (param $plan i32) (param $value i64) (result i32)
  (local $sign i64) (local $exponent i64) (local $digits i64) (local $digit i64) (local $high i64) (local $low i64)
  (local $count i32) (local $given i32) (local $index i32)
  (local.set $sign (call $unwrap (local.get $plan) (local.get $value) (i32.const 0)))
  (local.set $exponent (call $unwrap (local.get $plan) (local.get $value) (i32.const 1)))
  (local.set $digits (call $unwrap (local.get $plan) (local.get $value) (i32.const 2)))
  (block $misfit (result i32)
    (i32.const 0)
    (br_if $misfit (i32.and (i64.ne (local.get $sign) (i64.const 1)) (i64.ne (local.get $sign) (global.get $LOW_BITS))))
    (br_if $misfit (i32.or (call $tag (local.get $exponent)) (i32.ne (call $class (local.get $digits)) (i32.const {classes.array}))))
    ;; The units have exponent + 1 + scale digits.
    (local.set $count (i32.add (i32.wrap_i64 (local.get $exponent)) (i32.add (i32.const 1) (i32.load offset=12 (local.get $plan)))))
    (br_if $misfit (i32.gt_u (local.get $count) (i32.const 28)))
    (br_if $misfit (i32.ge_u (i32.sub (local.tee $given (call $array-length (local.get $digits))) (i32.const 1)) (local.get $count)))
    (drop)
    (loop $next
      (local.set $digit (i64.const 0))
      (if (i32.lt_u (local.get $index) (local.get $given))
        (then (call $release (local.tee $digit (call $get-item (local.get $digits) (local.get $index))))))
      (drop (br_if $misfit (i32.const 0) (i64.gt_u (local.get $digit) (i64.const 9))))
      (call $multiply (local.get $high) (local.get $low) (i64.const 10) (local.get $digit)) (local.set $low) (local.set $high)
      (br_if $next (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (local.get $count))))
    (local.get $high) (local.get $low)
    (if (param i64 i64) (result i64 i64) (i64.ne (local.get $sign) (i64.const 1)) (then (call $negate)))
    (call $append-integer (i32.load offset=4 (local.get $plan))))
  (call $release (local.get $sign))
  (call $release (local.get $exponent))
  (call $release (local.get $digits)))

;; Makes a Big of wide units as its constructor does: its digits have no zeros at either end, and zero is [0].
(func $new-decimal (param $high i64) (param $low i64) (param $plan i32) (result i64)
  (local $sign i64) (local $exponent i32) (local $digit i64) (local $at i32) (local $end i32) (local $digits i64) (local $value i64)
  (if (i32.eqz (call $is-in-range (local.get $high) (local.get $low) (i32.load offset=4 (local.get $plan))))
    (then (return (global.get $MISFIT))))
  (local.set $sign (i64.and (i64.or (i64.shr_s (local.get $high) (i64.const 63)) (i64.const 1)) (global.get $LOW_BITS)))
  (if (i64.lt_s (local.get $high) (i64.const 0))
    (then (call $negate (local.get $high) (local.get $low)) (local.set $low) (local.set $high)))
  (local.set $exponent (i32.sub (i32.const -1)
    (select (i32.const 0) (i32.load offset=12 (local.get $plan)) (i64.eqz (i64.or (local.get $high) (local.get $low))))))
  ;; The digits come from the last to the first, so they fill room for 28 values from its end.
  (local.set $at (local.tee $end (i32.add (call $append (i32.const 224)) (i32.const 224))))
  (global.set $written (i32.sub (global.get $written) (i32.const 224)))
  (loop $next
    (call $divide (local.get $high) (local.get $low) (i64.const 10)) (local.set $digit) (local.set $low) (local.set $high)
    (local.set $exponent (i32.add (local.get $exponent) (i32.const 1)))
    (if (i64.ne (i64.or (local.get $high) (local.get $low)) (i64.const 0))
      (then (br_if $next (i32.and (i64.eqz (local.get $digit)) (i32.eq (local.get $at) (local.get $end))))))
    (i64.store (local.tee $at (i32.sub (local.get $at) (i32.const 8))) (local.get $digit))
    (br_if $next (i64.ne (i64.or (local.get $high) (local.get $low)) (i64.const 0))))
  (local.set $digits (call $new-array (local.get $at) (i32.sub (local.get $end) (local.get $at))))
  (local.set $value (call $copy (local.tee $at (i32.load offset=8 (local.get $plan))) (i32.load offset={object.values} (local.get $at))))
  (i64.store (local.tee $at (call $slot (local.get $value) (i32.const 0))) (local.get $sign))
  (i64.store offset=8 (local.get $at) (i64.extend_i32_u (local.get $exponent)))
  (i64.store offset=16 (local.get $at) (local.get $digits))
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
  (call $new-narrow-string (call $take (local.get $start))))
