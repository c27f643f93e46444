;; Requests of the outbox (wit/outbox.wit, wit/pending.wit), and the export that gets their responses.

;; The argument is an array with seven byte strings, and then the names and values of the headers.
(func (export "native:send") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $parts i32) (local $count i32)
  (call $lower-items (i64.load (local.get $arguments))) (local.set $count) (local.set $parts)
  (call $outbox.send
    (call $span (local.get $parts))
    (call $span (i32.add (local.get $parts) (i32.const 8)))
    (call $span (i32.add (local.get $parts) (i32.const 16)))
    (i32.add (local.get $parts) (i32.const 56))
    (i32.shr_u (i32.sub (local.get $count) (i32.const 7)) (i32.const 1))
    (call $span (i32.add (local.get $parts) (i32.const 24)))
    (call $span (i32.add (local.get $parts) (i32.const 32)))
    (call $span (i32.add (local.get $parts) (i32.const 40)))
    (call $span (i32.add (local.get $parts) (i32.const 48))))
  (global.set $consumed (i32.const 1))
  (global.get $UNDEFINED))

(func (export "native:pendingCount") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.extend_i32_u
    (call $pending.count (call $bytes (i64.load (local.get $arguments))) (call $bytes (i64.load offset=8 (local.get $arguments))))))

(func (export "native:pendingContexts") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $pending.contexts (call $bytes (i64.load (local.get $arguments))) (global.get $returned))
  (call $returned-items))

(func (export "native:pendingRequests") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $pending.requests (call $bytes (i64.load (local.get $arguments))) (global.get $returned))
  (call $returned-items))

;; Calls `dispatch` with the `Ended` of src/outbox/handler.ts. If the request is undelivered, the four parameters from
;; `$status` on are the address and size of its code and of its message.
(func (export "respond")
  (param $handler i32) (param $handler-size i32) (param $data i32) (param $data-size i32) (param $is-undelivered i32)
  (param $status i32) (param $headers i32) (param $count i32) (param $body i32) (param $body-size i32) (param $truncated i32)
  (result i32)
  (local $ended i64) (local $index i32)
  (local.set $ended (call $JS_NewArray (global.get $context)))
  (call $set-item (local.get $ended) (i32.const 0) (call $new-string (local.get $handler) (local.get $handler-size)))
  (call $set-item (local.get $ended) (i32.const 1) (call $new-bytes (local.get $data) (local.get $data-size)))
  (if (local.get $is-undelivered)
    (then
      (call $set-item (local.get $ended) (i32.const 2) (call $new-string (local.get $status) (local.get $headers)))
      (call $set-item (local.get $ended) (i32.const 3) (call $new-string (local.get $count) (local.get $body))))
    (else
      (call $set-item (local.get $ended) (i32.const 2) (i64.extend_i32_u (local.get $status)))
      (call $set-item (local.get $ended) (i32.const 3) (call $new-bytes (local.get $body) (local.get $body-size)))
      (call $set-item (local.get $ended) (i32.const 4) (call $boolean (local.get $truncated)))
      (loop $next
        (if (i32.lt_u (local.get $index) (i32.shl (local.get $count) (i32.const 1)))
          (then
            (call $set-item (local.get $ended) (i32.add (local.get $index) (i32.const 5))
              (call $new-string (call $span (i32.add (local.get $headers) (i32.shl (local.get $index) (i32.const 3))))))
            (local.set $index (i32.add (local.get $index) (i32.const 1)))
            (br $next))))))
  (call $clear-arena)
  (call $finish (call $call (i32.const 5) (local.get $ended))))
