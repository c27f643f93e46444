;; Finds and runs commands. With the usual arguments and replies, the interpreter runs only the author's function.
;;
;; A command is a copy of the arguments of `addCommand` in src/native.ts: 0 name, 8 its size, 16 `writes`, 24 `declaration`,
;; 32 `run`, 40 `context`, 48 the arguments' plan, 56 `parse`, 64 `settle`, 72 the plan of an integer reply, 80 that of
;; any reply, 88 `tokens`. At 96 is the next command of its bucket.

;; A hash table with 64 buckets, which build/engine.mjs allocates.
(global $commands (export "commands") (mut i32) (i32.const 0))
(global $running (mut i32) (i32.const 0))

(func $bucket (param $name i32) (param $size i32) (result i32)
  (i32.add (global.get $commands) (i32.and (i32.const 0xfc)
    (i32.add (i32.mul (i32.load8_u (local.get $name)) (i32.const 28)) (i32.shl (local.get $size) (i32.const 2))))))

(func (export "native:addCommand") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $command i32) (local $bucket i32) (local $at i32)
  (local.set $command (call $malloc (i32.const 100)))
  (loop $next
    (i64.store (i32.add (local.get $command) (local.get $at))
      (call $JS_DupValue (global.get $context) (i64.load (i32.add (local.get $arguments) (local.get $at)))))
    (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 96))))
  (local.set $bucket (call $bucket (i32.load (local.get $command)) (i32.load offset=8 (local.get $command))))
  (i32.store offset=96 (local.get $command) (i32.load (local.get $bucket)))
  (i32.store (local.get $bucket) (local.get $command))
  (global.get $UNDEFINED))

(func (export "native:declaration") (param i32 i64 i32 i32) (result i64)
  (if (i32.eqz (global.get $running)) (then (return (global.get $UNDEFINED))))
  (call $JS_DupValue (global.get $context) (i64.load offset=24 (global.get $running))))

;; Returns 0 if there is none.
(func $find-command (param $writes i32) (param $name i32) (param $size i32) (result i32)
  (local $command i32) (local $next i32)
  (local.set $next (i32.load (call $bucket (local.get $name) (local.get $size))))
  (loop $search
    (if (local.tee $command (local.get $next))
      (then
        (local.set $next (i32.load offset=96 (local.get $command)))
        (br_if $search (i32.ne (i32.load offset=8 (local.get $command)) (local.get $size)))
        (br_if $search (i32.ne (i32.load offset=16 (local.get $command)) (local.get $writes)))
        (br_if $search (call $memcmp (i32.load (local.get $command)) (local.get $name) (local.get $size))))))
  (local.get $command))

;; Returns the value of the author's function, after its promises have settled, or the exception.
(func $run-command (param $command i32) (result i64)
  (local $arguments i64) (local $value i64)
  (if (i64.eq (local.tee $arguments (call $parse-words (i32.load offset=48 (local.get $command)))) (global.get $MISFIT))
    (then (local.set $arguments (call $call-back (i64.load offset=56 (local.get $command)) (global.get $UNDEFINED)))))
  (if (i64.eq (local.get $arguments) (global.get $EXCEPTION)) (then (return (global.get $EXCEPTION))))
  (i64.store (global.get $result) (i64.load offset=40 (local.get $command)))
  (i64.store offset=8 (global.get $result) (local.get $arguments))
  (local.set $value (call $JS_Call
    (global.get $context) (i64.load offset=32 (local.get $command)) (global.get $UNDEFINED) (i32.const 2) (global.get $result)))
  ;; The arguments of a small call are left to the reset.
  (if (i32.eqz (global.get $strings-end)) (then (call $release (local.get $arguments))))
  (if (i64.eq (local.get $value) (global.get $EXCEPTION)) (then (return (global.get $EXCEPTION))))
  (if (result i64) (i32.or
      (i32.eq (call $tag (local.get $value)) (global.get $OBJECT))
      (i32.or (global.get $has-rejected-promise) (call $JS_IsJobPending (global.get $runtime))))
    (then (call $call-back (i64.load offset=64 (local.get $command)) (local.get $value)) (call $release (local.get $value)))
    (else (local.get $value))))

(func $reply-token (param $case i32) (param $number i64)
  (local $token i32)
  (global.set $consumed (i32.const 1))
  (call $set-result-list (local.tee $token (call $allocate (i32.const 16))) (i32.const 1))
  (i32.store (local.get $token) (local.get $case))
  (i64.store offset=8 (local.get $token) (local.get $number)))

;; Whether hostd takes replies in the value encoding.
(global $encodes-replies (mut i32) (i32.const 0))
(func (export "encode-replies") (global.set $encodes-replies (i32.const 1)))

;; Sets the tokens ok and bytes, which stay in the output. Returns 0 if the value does not fit, or has a getter or a proxy.
(func $encode-reply (param $plan i32) (param $value i64) (result i32)
  (local $start i32) (local $token i32) (local $size i32)
  (local.set $start (global.get $written))
  (global.set $is-reply (i32.const 1))
  (call $encode (local.get $plan) (local.get $value))
  (global.set $is-reply (i32.const 0))
  (call $take (local.get $start)) (local.set $size) (local.set $start)
  (global.set $consumed (i32.const 1))
  (call $set-result-list (local.tee $token (call $allocate (i32.const 32))) (i32.const 2))
  (i32.store (local.get $token) (i32.const 1))
  (i64.store offset=8 (local.get $token) (i64.const 0))
  (i32.store offset=16 (local.get $token) (i32.const 5))
  (i32.store offset=24 (local.get $token) (local.get $start))
  (i32.store offset=28 (local.get $token) (local.get $size)))

;; Sets the list of the result, and takes over the value. Returns a value to release, or the exception.
(func $reply (param $command i32) (param $value i64) (result i64)
  (local $plan i32) (local $high i64) (local $low i64)
  ;; Case 1 of a token is ok, and case 2 a signed integer.
  (if (i64.eq (i64.load offset=88 (local.get $command)) (global.get $UNDEFINED))
    (then (call $reply-token (i32.const 1) (i64.const 0)) (return (local.get $value))))
  (block $other
    (br_if $other (i32.eqz (local.tee $plan (i32.load offset=72 (local.get $command)))))
    (call $wide (local.get $plan) (local.get $value)) (local.set $low) (local.set $high)
    (br_if $other (i64.ne (local.get $high) (i64.extend32_s (local.get $high))))
    (br_if $other (i32.eqz (call $is-in-range (local.get $high) (local.get $low) (local.get $plan))))
    (call $reply-token (i32.const 2) (call $narrow (local.get $high) (local.get $low)))
    (return (local.get $value)))
  (if (i32.and (global.get $encodes-replies) (i32.ne (local.tee $plan (i32.load offset=80 (local.get $command))) (i32.const 0)))
    ;; If hostd resets the memory, the value need not be freed.
    (then (if (call $encode-reply (local.get $plan) (local.get $value))
      (then (return (select (global.get $UNDEFINED) (local.get $value) (global.get $is-reset)))))))
  (local.set $value (call $call-back (i64.load offset=88 (local.get $command)) (local.get $value)) (call $release (local.get $value)))
  (global.set $consumed (i32.const 1))
  (if (i64.ne (local.get $value) (global.get $EXCEPTION)) (then (call $set-result-list (call $lower-tokens (local.get $value)))))
  (local.get $value))

;; `dispatch` makes the rejections: operation 0 for an unknown name, and 1 for an exception.
(func $command (param $writes i32) (param $name i32) (param $size i32) (result i32)
  (local $value i64)
  (global.set $running (call $find-command (local.get $writes) (local.get $name) (local.get $size)))
  (if (i32.eqz (global.get $running))
    (then (return (call $finish (call $call (i32.const 0) (call $new-string (local.get $name) (local.get $size)))))))
  (block $thrown
    (br_if $thrown (i64.eq (local.tee $value (call $run-command (global.get $running))) (global.get $EXCEPTION)))
    (br_if $thrown (i64.eq (local.tee $value (call $reply (global.get $running) (local.get $value))) (global.get $EXCEPTION)))
    (i32.store (global.get $result) (i32.const 0))
    (return (call $finish (local.get $value))))
  (call $finish (call $call (i32.const 1) (call $JS_GetException (global.get $context)))))
