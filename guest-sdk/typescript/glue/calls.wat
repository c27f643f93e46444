;; Calls of other plugins (wit/calls.wit). The caller's JavaScript is running, so nothing here touches `$result`. The host
;; never enters a plugin twice, so no export runs meanwhile.

(func $lift-token (param $token i32) (result i64)
  (local $value i32)
  (local.set $value (i32.add (local.get $token) (i32.const 8)))
  (block $count (block $bytes (block $text (block $double (block $integer (block $none
    (br_table $none $none $integer $double $text $bytes $count (i32.load8_u (local.get $token))))
    (return (i64.const 0)))
    (return (call $JS_NewBigInt64 (global.get $context) (i64.load (local.get $value)))))
    (return (call $JS_NewNumber (global.get $context) (f64.load (local.get $value)))))
    (return (call $new-string (call $span (local.get $value)))))
    (return (call $new-bytes (call $span (local.get $value)))))
  (i64.load32_u (local.get $value)))

(func $lift-tokens (param $array i64) (param $token i32) (param $count i32)
  (local $index i32)
  (loop $next
    (if (i32.lt_u (local.get $index) (i32.shl (local.get $count) (i32.const 1)))
      (then
        (call $set-item (local.get $array) (local.get $index) (i64.load8_u (local.get $token)))
        (call $set-item (local.get $array) (i32.add (local.get $index) (i32.const 1)) (call $lift-token (local.get $token)))
        (local.set $index (i32.add (local.get $index) (i32.const 2)))
        (local.set $token (i32.add (local.get $token) (i32.const 16)))
        (br $next)))))

(func (export "native:call") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $array i64) (local $case i32)
  (call $calls.call
    (call $bytes (i64.load (local.get $arguments)))
    (call $lower-tokens (i64.load offset=8 (local.get $arguments)))
    (global.get $returned))
  (local.set $array (call $JS_NewArray (global.get $context)))
  (if (i32.load8_u (global.get $returned))
    (then
      (local.set $case (i32.load8_u offset=4 (global.get $returned)))
      (call $set-item (local.get $array) (i32.const 0) (call $new-string (call $returned-list (i32.const 8))))
      (call $set-item (local.get $array) (i32.const 1) (i64.extend_i32_u (local.get $case)))
      (if (i32.eq (local.get $case) (i32.const 3))
        (then (call $set-item (local.get $array) (i32.const 2) (call $new-string (call $returned-list (i32.const 16)))))))
    (else (call $lift-tokens (local.get $array) (call $returned-list (i32.const 4)))))
  (call $clear-arena)
  (local.get $array))
