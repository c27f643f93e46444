;; Integers of up to 96 bits, which hold every timestamp and decimal. Such a *wide* integer is two i64s: `$high` has its upper
;; 64 bits with the sign, and `$low` the other 32. A bigint has the number of its 32-bit limbs, and then those in two's complement.

(global $LOW_BITS i64 (i64.const 0xffff_ffff))

(func $widen (param $number i64) (result i64 i64)
  (i64.shr_s (local.get $number) (i64.const 32))
  (i64.and (local.get $number) (global.get $LOW_BITS)))

(func $negate (param $high i64) (param $low i64) (result i64 i64)
  (i64.add (i64.xor (local.get $high) (i64.const -1)) (i64.extend_i32_u (i64.eqz (local.get $low))))
  (i64.and (i64.sub (i64.const 0) (local.get $low)) (global.get $LOW_BITS)))

;; Multiplies by a factor below 2^31, and adds a number below 2^32.
(func $multiply (param $high i64) (param $low i64) (param $factor i64) (param $added i64) (result i64 i64)
  (local.set $low (i64.add (i64.mul (local.get $low) (local.get $factor)) (local.get $added)))
  (i64.add (i64.mul (local.get $high) (local.get $factor)) (i64.shr_u (local.get $low) (i64.const 32)))
  (i64.and (local.get $low) (global.get $LOW_BITS)))

;; Divides by a divisor below 2^32, rounding down. The last result is the remainder, which is never negative.
(func $divide (param $high i64) (param $low i64) (param $divisor i64) (result i64 i64 i64)
  (local $quotient i64)
  (local.tee $quotient (i64.sub (i64.div_s (local.get $high) (local.get $divisor))
    (i64.shr_u (i64.rem_s (local.get $high) (local.get $divisor)) (i64.const 63))))
  (local.tee $low (i64.or (local.get $low)
    (i64.shl (i64.sub (local.get $high) (i64.mul (local.get $quotient) (local.get $divisor))) (i64.const 32))))
  (i64.div_u (local.get $divisor))
  (i64.rem_u (local.get $low) (local.get $divisor)))

(func $narrow (param $high i64) (param $low i64) (result i64)
  (i64.or (i64.shl (local.get $high) (i64.const 32)) (local.get $low)))

(func $new-bigint (param $high i64) (param $low i64) (result i64)
  (local $at i32)
  (if (i64.eq (local.get $high) (i64.shr_s (i64.extend32_s (local.get $low)) (i64.const 32)))
    (then (return (i64.or (i64.shl (i64.const {tag.shortBigInt}) (i64.const 32)) (local.get $low)))))
  (if (i32.eqz (local.tee $at (call $js_malloc_rt (global.get $runtime) (i32.const 16)))) (then unreachable))
  (i32.store (i32.sub (local.get $at) (i32.const {header.countBefore})) (i32.const 1))
  (i32.store (local.get $at) (select (i32.const 2) (i32.const 3) (i64.eq (local.get $high) (i64.extend32_s (local.get $high)))))
  (i64.store32 offset=4 (local.get $at) (local.get $low))
  (i64.store offset=8 (local.get $at) (local.get $high))
  (i64.or (i64.shl (i64.const {tag.bigInt}) (i64.const 32)) (i64.extend_i32_u (local.get $at))))

;; The wide integer in a bigint. Any other value gives the least one, which is in the range of no plan.
(func $bigint (param $value i64) (result i64 i64)
  (local $at i32)
  (if (i32.eq (call $tag (local.get $value)) (global.get $SHORT_BIG_INT)) (then (return (call $widen (i64.extend32_s (local.get $value))))))
  (if (i32.eq (call $tag (local.get $value)) (global.get $BIG_INT))
    (then
      (block $larger (block $three (block $two (block $one
        (br_table $one $one $two $three $larger (i32.load (local.tee $at (i32.wrap_i64 (local.get $value))))))
        (return (call $widen (i64.load32_s offset=4 (local.get $at)))))
        (return (i64.load32_s offset=8 (local.get $at)) (i64.load32_u offset=4 (local.get $at))))
        (return (i64.load offset=8 (local.get $at)) (i64.load32_u offset=4 (local.get $at))))))
  (i64.const 0x8000_0000_0000_0000) (i64.const 0))

;; Whether a wide integer is within the bounds of an integer's plan.
(func $is-in-range (param $high i64) (param $low i64) (param $plan i32) (result i32)
  (i32.and
    (select (i64.ge_u (local.get $low) (i64.load32_u offset=4 (local.get $plan)))
      (i64.gt_s (local.get $high) (i64.load offset=8 (local.get $plan))) (i64.eq (local.get $high) (i64.load offset=8 (local.get $plan))))
    (select (i64.le_u (local.get $low) (i64.load32_u offset=16 (local.get $plan)))
      (i64.lt_s (local.get $high) (i64.load offset=20 (local.get $plan)))
      (i64.eq (local.get $high) (i64.load offset=20 (local.get $plan))))))

;; The wide integer in a value of an integer's plan, as `$bigint` returns it.
(func $wide (param $plan i32) (param $value i64) (result i64 i64)
  (local $number i64)
  (if (i32.eqz (i32.load (local.get $plan)))
    (then
      (if (call $is-number (local.get $value))
        (then
          (if (f64.eq (f64.convert_i64_s (local.tee $number (call $integer (local.get $value)))) (call $float (local.get $value)))
            (then (return (call $widen (local.get $number)))))))
      (local.set $value (global.get $UNDEFINED))))
  (call $bigint (local.get $value)))

;; Appends a wide integer in the value encoding. Returns 0 unless it fits the plan.
(func $append-integer (param $high i64) (param $low i64) (param $plan i32) (result i32)
  (local $sign i64) (local $at i32)
  (if (i64.ne (i64.or (local.get $high) (local.get $low)) (i64.const 0))
    (then
      (i64.store32 (local.tee $at (call $append (i32.const 12))) (local.get $low))
      (i64.store offset=4 (local.get $at) (local.get $high))
      ;; Takes back the bytes that only repeat the sign.
      (global.set $written (i32.sub (global.get $written) (i32.shr_u (i32.wrap_i64
        (if (result i64) (i64.eq (local.get $high) (local.tee $sign (i64.shr_s (local.get $high) (i64.const 63))))
          (then (i64.add (i64.clz (i64.and (i64.xor (local.get $low) (local.get $sign)) (global.get $LOW_BITS))) (i64.const 31)))
          (else (i64.sub (i64.clz (i64.xor (local.get $high) (local.get $sign))) (i64.const 1)))))
        (i32.const 3))))))
  (call $is-in-range (local.get $high) (local.get $low) (local.get $plan)))

;; Reads the value encoding of an integer, as `$bigint` returns it.
(func $read-integer (param $at i32) (param $size i32) (result i64 i64)
  (local $unused i64)
  (if (i32.eqz (local.get $size)) (then (return (i64.const 0) (i64.const 0))))
  (if (i32.gt_u (local.get $size) (i32.const 12)) (then (return (call $bigint (global.get $UNDEFINED)))))
  (local.set $unused (i64.extend_i32_u (i32.sub (i32.const 96) (i32.shl (local.get $size) (i32.const 3)))))
  (if (i32.gt_u (local.get $size) (i32.const 4))
    (then (return (i64.shr_s (i64.shl (i64.load offset=4 (local.get $at)) (local.get $unused)) (local.get $unused))
      (i64.load32_u (local.get $at)))))
  (local.set $unused (i64.sub (local.get $unused) (i64.const 32)))
  (call $widen (i64.shr_s (i64.shl (i64.load (local.get $at)) (local.get $unused)) (local.get $unused))))

;; The number or bigint of an integer's plan, or `$MISFIT`.
(func $new-integer (param $high i64) (param $low i64) (param $plan i32) (result i64)
  (if (i32.eqz (call $is-in-range (local.get $high) (local.get $low) (local.get $plan))) (then (return (global.get $MISFIT))))
  (if (i32.load (local.get $plan)) (then (return (call $new-bigint (local.get $high) (local.get $low)))))
  (if (i64.eq (local.get $high) (i64.shr_s (i64.extend32_s (local.get $low)) (i64.const 32))) (then (return (local.get $low))))
  (call $JS_NewNumber (global.get $context) (f64.convert_i64_s (local.get $low))))

;; Writes the last `$count` decimal digits of a number.
(func $write-digits (param $at i32) (param $count i32) (param $number i32)
  (loop $next
    (i32.store8 (i32.add (local.get $at) (local.tee $count (i32.sub (local.get $count) (i32.const 1))))
      (i32.add (i32.rem_u (local.get $number) (i32.const 10)) (i32.const 0x30)))
    (local.set $number (i32.div_u (local.get $number) (i32.const 10)))
    (br_if $next (local.get $count))))

;; The number in 1 to 18 decimal digits, or -1.
(func $read-digits (param $at i32) (param $count i32) (result i64)
  (local $number i64) (local $digit i64)
  (if (i32.ge_u (i32.sub (local.get $count) (i32.const 1)) (i32.const 18)) (then (return (i64.const -1))))
  (loop $next
    (if (i64.gt_u (local.tee $digit (i64.sub (i64.load8_u (local.get $at)) (i64.const 0x30))) (i64.const 9)) (then (return (i64.const -1))))
    (local.set $number (i64.add (i64.mul (local.get $number) (i64.const 10)) (local.get $digit)))
    (local.set $at (i32.add (local.get $at) (i32.const 1)))
    (br_if $next (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
  (local.get $number))
