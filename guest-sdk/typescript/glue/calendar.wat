;; The text of timestamps, for the years 1 to 9999. The engine's `Date` takes thirty times as much fuel for it.
;; Years begin in March here, so that a leap day is their last. Day 0 is 0000-03-01.

(global $EPOCH_SECONDS i64 (i64.const 62_162_035_200))
(global $BILLION i64 (i64.const 1_000_000_000))

(func $days-before-year (param $year i32) (result i32)
  (i32.add (i32.shr_u (i32.mul (local.get $year) (i32.const 1461)) (i32.const 2))
    (i32.sub (i32.div_u (local.get $year) (i32.const 400)) (i32.div_u (local.get $year) (i32.const 100)))))

;; Five months from March on have 153 days.
(func $days-before-month (param $month i32) (result i32)
  (i32.div_u (i32.add (i32.mul (local.get $month) (i32.const 153)) (i32.const 2)) (i32.const 5)))

;; Appends `YYYY-MM-DDTHH:MM:SS` for the seconds since 1970.
(func $append-seconds (param $seconds i64)
  (local $at i32) (local $day i32) (local $time i32) (local $year i32) (local $month i32)
  (local.set $seconds (i64.add (local.get $seconds) (global.get $EPOCH_SECONDS)))
  (local.set $day (i32.wrap_i64 (i64.div_u (local.get $seconds) (i64.const 86_400))))
  (local.set $time (i32.wrap_i64 (i64.rem_u (local.get $seconds) (i64.const 86_400))))
  ;; 400 years have 146 097 days. The estimate is at most one year too high.
  (local.set $year (i32.div_u (i32.mul (i32.add (local.get $day) (i32.const 2)) (i32.const 400)) (i32.const 146_097)))
  (local.set $year (i32.sub (local.get $year) (i32.gt_u (call $days-before-year (local.get $year)) (local.get $day))))
  (local.set $day (i32.sub (local.get $day) (call $days-before-year (local.get $year))))
  (local.set $month (i32.div_u (i32.add (i32.mul (local.get $day) (i32.const 5)) (i32.const 2)) (i32.const 153)))
  ;; The separators.
  (i64.store offset=4 (local.tee $at (call $append (i32.const 19))) (i64.const 0x0054_0000_2d00_002d))
  (i32.store offset=13 (local.get $at) (i32.const 0x3a00_003a))
  (call $write-digits (local.get $at) (i32.const 4) (i32.add (local.get $year) (i32.ge_u (local.get $month) (i32.const 10))))
  (call $write-digits (i32.add (local.get $at) (i32.const 5)) (i32.const 2)
    (i32.add (i32.rem_u (i32.add (local.get $month) (i32.const 2)) (i32.const 12)) (i32.const 1)))
  (call $write-digits (i32.add (local.get $at) (i32.const 8)) (i32.const 2)
    (i32.sub (i32.add (local.get $day) (i32.const 1)) (call $days-before-month (local.get $month))))
  (call $write-digits (i32.add (local.get $at) (i32.const 11)) (i32.const 2) (i32.div_u (local.get $time) (i32.const 3600)))
  (call $write-digits (i32.add (local.get $at) (i32.const 14)) (i32.const 2)
    (i32.rem_u (i32.div_u (local.get $time) (i32.const 60)) (i32.const 60)))
  (call $write-digits (i32.add (local.get $at) (i32.const 17)) (i32.const 2) (i32.rem_u (local.get $time) (i32.const 60))))

;; Appends RFC 3339 in UTC for wide nanoseconds, with the fewest of 0, 3, 6 or 9 decimals that are exact, but at least `$decimals`.
(func $append-timestamp (param $high i64) (param $low i64) (param $decimals i32)
  (local $fraction i32) (local $count i32)
  (call $divide (local.get $high) (local.get $low) (global.get $BILLION))
  (local.set $fraction (i32.wrap_i64))
  (call $append-seconds (call $narrow))
  (local.set $count (i32.const 9))
  (loop $next
    (if (i32.and (i32.gt_u (local.get $count) (local.get $decimals)) (i32.eqz (i32.rem_u (local.get $fraction) (i32.const 1000))))
      (then
        (local.set $fraction (i32.div_u (local.get $fraction) (i32.const 1000)))
        (local.set $count (i32.sub (local.get $count) (i32.const 3)))
        (br $next))))
  (if (local.get $count)
    (then (call $append-byte (i32.const 0x2e))
      (call $write-digits (call $append (local.get $count)) (local.get $count) (local.get $fraction))))
  (call $append-byte (i32.const 0x5a)))

(func (export "native:timestampText") (param i32 i64 i32) (param $arguments i32) (result i64)
  (global.get $written)
  (call $append-timestamp (call $bigint (i64.load (local.get $arguments))) (i32.const 0))
  (call $new-string (call $take)))

(func (export "native:timestampDate") (param i32 i64 i32) (param $arguments i32) (result i64)
  (global.get $context)
  (call $divide (call $bigint (i64.load (local.get $arguments))) (i64.const 1_000_000))
  (if (i64.ne (i64.const 0)) (then (return (global.get $UNDEFINED))))
  (call $JS_NewDate (f64.convert_i64_s (call $narrow))))

(func $two-digits (param $at i32) (param $offset i32) (result i32)
  (i32.wrap_i64 (call $read-digits (i32.add (local.get $at) (local.get $offset)) (i32.const 2))))

;; The wide nanoseconds of a timestamp in UTC with up to 9 decimals, as `$bigint` returns them.
(func $parse-timestamp (param $at i32) (param $size i32) (result i64 i64)
  (local $month i32) (local $seconds i64) (local $fraction i64) (local $start i32)
  (block $misfit
    (br_if $misfit (i32.lt_u (local.get $size) (i32.const 20)))
    (br_if $misfit (i32.ne (i32.load8_u (i32.sub (i32.add (local.get $at) (local.get $size)) (i32.const 1))) (i32.const 0x5a)))
    (if (i32.gt_u (local.get $size) (i32.const 20))
      (then
        (br_if $misfit (i32.or (i32.ne (i32.load8_u offset=19 (local.get $at)) (i32.const 0x2e))
          (i32.gt_u (local.get $size) (i32.const 30))))
        (local.set $fraction (call $read-digits (i32.add (local.get $at) (i32.const 20)) (i32.sub (local.get $size) (i32.const 21))))
        (br_if $misfit (i64.lt_s (local.get $fraction) (i64.const 0)))
        (loop $next
          (if (i32.le_u (local.tee $size (i32.add (local.get $size) (i32.const 1))) (i32.const 30))
            (then (local.set $fraction (i64.mul (local.get $fraction) (i64.const 10))) (br $next))))))
    (local.set $month (i32.rem_u (i32.add (call $two-digits (local.get $at) (i32.const 5)) (i32.const 9)) (i32.const 12)))
    (i32.wrap_i64 (call $read-digits (local.get $at) (i32.const 4)))
    (call $days-before-year (i32.sub (i32.ge_u (local.get $month) (i32.const 10))))
    (i32.add (call $days-before-month (local.get $month)))
    (i32.add (i32.sub (call $two-digits (local.get $at) (i32.const 8)) (i32.const 1)))
    (i64.mul (i64.extend_i32_u) (i64.const 86_400))
    (i32.mul (call $two-digits (local.get $at) (i32.const 11)) (i32.const 3600))
    (i32.add (i32.mul (call $two-digits (local.get $at) (i32.const 14)) (i32.const 60)))
    (i32.add (call $two-digits (local.get $at) (i32.const 17)))
    (local.set $seconds (i64.sub (i64.add (i64.extend_i32_u)) (global.get $EPOCH_SECONDS)))
    ;; Only a valid date and time give the same text again.
    (local.set $start (global.get $written))
    (call $append-seconds (local.get $seconds))
    (br_if $misfit (call $memcmp (local.get $at) (call $take (local.get $start))))
    (return (call $multiply (call $widen (local.get $seconds)) (global.get $BILLION) (local.get $fraction))))
  (call $bigint (global.get $UNDEFINED)))
