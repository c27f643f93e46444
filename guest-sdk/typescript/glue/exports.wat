;; The exports of the plugin world, in the canonical ABI. Commands run in commands.wat. The other exports that run the author's
;; code call `dispatch` of src/runtime/dispatch.ts, which describes what it gets and returns.

;; These results are constant, so build/describe.mjs has put them into the snapshot.
(global $description (export "descriptionResult") (mut i32) (i32.const 0))
(global $schema (export "schemaResult") (mut i32) (i32.const 0))
(global $watched (export "watchedResult") (mut i32) (i32.const 0))
(global $waiting (export "waitingResult") (mut i32) (i32.const 0))

(func (export "describe") (result i32) (global.get $description))
(func (export "schema") (result i32) (call $typed.require) (global.get $schema))
(func (export "watched") (result i32) (global.get $watched))
(func (export "waiting-commands") (result i32) (global.get $waiting))
(func (export "database-count") (result i32) (i32.const 1))

(global $resets-memory (export "resetsMemory") (mut i32) (i32.const 0))
(func (export "resets-memory") (result i32) (global.get $resets-memory))

;; Whether hostd does so.
(global $is-reset (mut i32) (i32.const 0))

;; Garbage vanishes after each call from now on, so only a large call collects it.
(func (export "initialize") (param $spare i32)
  (global.set $is-reset (i32.const 1))
  (local.set $spare (i32.shr_u (local.get $spare) (i32.const 1)))
  (call $free (call $malloc
    (select (local.get $spare) (global.get $THRESHOLD_SLACK) (i32.lt_u (local.get $spare) (global.get $THRESHOLD_SLACK)))))
  (call $JS_SetGCThreshold (global.get $runtime) (global.get $threshold-max))
  (global.set $threshold-max (i32.const -1)))

;; The engine calls this after every 10 000 jumps and calls. hostd cannot see JavaScript's stack when the fuel runs out, so a
;; long call reports it now and then: at polls 1, 2 and 4, and at each eighth.
(global $polls (mut i32) (i32.const 0))
(func (export "engine:host_interrupt") (result i32)
  (local $value i64) (local $first i64) (local $second i64) (local $third i64)
  (global.set $polls (i32.add (global.get $polls) (i32.const 1)))
  (if (i32.and (i32.and (global.get $polls) (i32.sub (global.get $polls) (i32.const 1))) (i32.const 7))
    (then (return (i32.const 0))))
  ;; A function polls before it copies its arguments. The glue passes up to three in `$returned`, which the sample overwrites.
  (local.set $first (i64.load (global.get $returned)))
  (local.set $second (i64.load offset=8 (global.get $returned)))
  (local.set $third (i64.load offset=16 (global.get $returned)))
  (local.set $value (call $JS_Call
    (global.get $context) (call $object (global.get $sample)) (global.get $UNDEFINED) (i32.const 0) (i32.const 0)))
  (i64.store (global.get $returned) (local.get $first))
  (i64.store offset=8 (global.get $returned) (local.get $second))
  (i64.store offset=16 (global.get $returned) (local.get $third))
  ;; The stack may be too deep for it.
  (if (i64.eq (local.get $value) (global.get $EXCEPTION)) (then (call $release (call $JS_GetException (global.get $context)))))
  (i32.const 0))

;; The addresses of three JavaScript functions.
(global $sample (export "sample") (mut i32) (i32.const 0))
(global $dispatch (export "dispatch") (mut i32) (i32.const 0))
(global $track (export "track") (mut i32) (i32.const 0))

;; The byte strings that the running export has got: the address and size of each. They are in the arena, so JavaScript
;; takes them before it reads the state.
(global $words (export "words") (mut i32) (i32.const 0))
(global $word-count (export "wordCount") (mut i32) (i32.const 0))

(func (export "native:wordCount") (param i32 i64 i32 i32) (result i64)
  (i64.extend_i32_u (global.get $word-count)))

(func (export "native:word") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $word i32)
  (local.set $word (i32.add (global.get $words) (i32.shl (i32.load (local.get $arguments)) (i32.const 3))))
  (call $new-bytes (i32.load (local.get $word)) (i32.load offset=4 (local.get $word))))

(func $push-word (param $bytes i32) (param $size i32)
  (local $word i32)
  (local.set $word (i32.add (global.get $words) (i32.shl (global.get $word-count) (i32.const 3))))
  (i32.store (local.get $word) (local.get $bytes))
  (i32.store offset=4 (local.get $word) (local.get $size))
  (global.set $word-count (i32.add (global.get $word-count) (i32.const 1))))

(func $reserve-words (param $count i32)
  (global.set $words (call $allocate (i32.shl (local.get $count) (i32.const 3))))
  (global.set $word-count (i32.const 0)))

;; Runs the jobs of promises until there are none. Returns the exception if one throws, and otherwise undefined.
(func $run-jobs (export "native:runJobs") (param i32 i64 i32 i32) (result i64)
  (loop $next
    (if (call $JS_IsJobPending (global.get $runtime))
      (then
        (br_if $next (i32.ge_s (call $JS_ExecutePendingJob (global.get $runtime) (global.get $returned)) (i32.const 0)))
        (return (global.get $EXCEPTION)))))
  (global.get $UNDEFINED))

(global $has-rejected-promise (mut i32) (i32.const 0))

;; The engine calls this when a promise is rejected without a handler, and when it gets one later.
(func (export "native:trackRejection") (param i32) (param $promise i64) (param $reason i64) (param $is-handled i32) (param i32)
  (global.set $has-rejected-promise (i32.const 1))
  (i64.store (global.get $returned) (local.get $promise))
  (i64.store offset=8 (global.get $returned) (local.get $reason))
  (i64.store offset=16 (global.get $returned) (call $boolean (local.get $is-handled)))
  (call $release (call $JS_Call
    (global.get $context) (call $object (global.get $track)) (global.get $UNDEFINED) (i32.const 3) (global.get $returned))))

;; Copies an item of an array, a string or a Uint8Array, to the arena, and stores its address and size at `$to`.
(func $lower-item (param $array i64) (param $index i32) (param $to i32)
  (local $value i64) (local $bytes i32) (local $size i32)
  (local.set $value (call $JS_GetPropertyUint32 (global.get $context) (local.get $array) (local.get $index)))
  (if (result i32 i32) (call $is-string (local.get $value))
    (then (global.get $written) (drop (call $append-string (local.get $value))) (call $take))
    (else (call $bytes (local.get $value))))
  (local.set $size) (local.set $bytes)
  (i32.store (local.get $to) (call $allocate (local.get $size)))
  (i32.store offset=4 (local.get $to) (local.get $size))
  (memory.copy (i32.load (local.get $to)) (local.get $bytes) (local.get $size))
  (call $release (local.get $value)))

;; Copies all items of such an array to the arena, as a list of byte strings. Returns its address and length.
(func $lower-items (param $array i64) (result i32 i32)
  (local $list i32) (local $length i32) (local $index i32)
  (local.set $list (call $allocate (i32.shl (local.tee $length (call $length (local.get $array))) (i32.const 3))))
  (loop $next
    (if (i32.lt_u (local.get $index) (local.get $length))
      (then
        (call $lower-item (local.get $array) (local.get $index) (i32.add (local.get $list) (i32.shl (local.get $index) (i32.const 3))))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br $next))))
  (local.get $list)
  (local.get $length))

;; Calls `dispatch`, and sets the case of the result. If it is an error, this lowers the rejection and returns null.
(func $call (param $operation i32) (param $subject i64) (result i64)
  (local $value i64)
  (i64.store (global.get $result) (i64.extend_i32_u (local.get $operation)))
  (i64.store offset=8 (global.get $result) (local.get $subject))
  (local.set $value (call $JS_Call
    (global.get $context) (call $object (global.get $dispatch)) (global.get $UNDEFINED) (i32.const 2) (global.get $result)))
  (call $release (local.get $subject))
  (global.set $consumed (i32.const 1))
  (i32.store (global.get $result) (i64.eq (local.get $value) (global.get $EXCEPTION)))
  (if (i64.ne (local.get $value) (global.get $EXCEPTION)) (then (return (local.get $value))))
  (local.set $value (call $JS_GetException (global.get $context)))
  (if (i32.eqz (call $JS_IsArray (local.get $value))) (then unreachable))
  (i64.store32 offset=4 (global.get $result) (call $JS_GetPropertyUint32 (global.get $context) (local.get $value) (i32.const 0)))
  (call $lower-item (local.get $value) (i32.const 1) (i32.add (global.get $result) (i32.const 8)))
  (call $lower-item (local.get $value) (i32.const 2) (i32.add (global.get $result) (i32.const 16)))
  (call $release (local.get $value))
  (global.get $NULL))

(func $finish (param $value i64) (result i32)
  (call $release (local.get $value))
  ;; A job that is left, as from a getter in a reply, must not run in another command. A trap drops the instance.
  (if (call $JS_IsJobPending (global.get $runtime)) (then unreachable))
  (if (i32.gt_u (call $JS_GetGCThreshold (global.get $runtime)) (global.get $threshold-max))
    (then (drop (call $collect (i32.const 0) (i64.const 0) (i32.const 0) (i32.const 0)))))
  (global.set $consumed (i32.const 1))
  (global.set $polls (i32.const 0))
  (if (i64.ne (global.get $user) (global.get $NULL)) (then (call $forget-user)))
  (global.set $running (i32.const 0))
  (global.set $has-rejected-promise (i32.const 0))
  (global.get $result))

(func $set-result-list (param $list i32) (param $count i32)
  (i32.store offset=4 (global.get $result) (local.get $list))
  (i32.store offset=8 (global.get $result) (local.get $count)))

;; Copies the `Tokens` of src/tokens.ts to the arena, and returns their address and number.
(func $lower-tokens (param $reply i64) (result i32 i32)
  (local $token i32) (local $index i32) (local $length i32) (local $case i32) (local $value i64)
  (local.set $length (call $length (local.get $reply)))
  (local.tee $token (call $allocate (i32.shl (local.get $length) (i32.const 3))))
  (i32.shr_u (local.get $length) (i32.const 1))
  (loop $next
    (local.set $case (i32.wrap_i64 (call $JS_GetPropertyUint32 (global.get $context) (local.get $reply) (local.get $index))))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (i32.store (local.get $token) (local.get $case))
    ;; Cases 4 and 5 are text and bytes, and 3 is a double.
    (if (i32.eq (i32.or (local.get $case) (i32.const 1)) (i32.const 5))
      (then (call $lower-item (local.get $reply) (local.get $index) (i32.add (local.get $token) (i32.const 8))))
      (else
        (local.set $value (call $JS_GetPropertyUint32 (global.get $context) (local.get $reply) (local.get $index)))
        (if (i32.eq (local.get $case) (i32.const 3))
          (then (f64.store offset=8 (local.get $token) (call $float (local.get $value))))
          (else (i64.store offset=8 (local.get $token) (call $integer (local.get $value)))))
        (call $release (local.get $value))))
    (local.set $token (i32.add (local.get $token) (i32.const 16)))
    (br_if $next (i32.lt_u (local.tee $index (i32.add (local.get $index) (i32.const 1))) (local.get $length)))))

(func (export "query") (param $name i32) (param $name-size i32) (param $words i32) (param $count i32) (result i32)
  (global.set $words (local.get $words))
  (global.set $word-count (local.get $count))
  (call $command (i32.const 0) (local.get $name) (local.get $name-size)))

(func (export "apply") (param $name i32) (param $name-size i32) (param $words i32) (param $count i32) (result i32)
  (global.set $words (local.get $words))
  (global.set $word-count (local.get $count))
  (call $command (i32.const 1) (local.get $name) (local.get $name-size)))

(func $call-packed (export "call-packed") (param $writes i32) (param $call i32) (param $size i32) (result i32)
  (local $at i32) (local $end i32)
  (call $reserve-words (i32.shr_u (local.get $size) (i32.const 2)))
  (local.set $end (i32.add (local.tee $at (local.get $call)) (local.get $size)))
  (loop $next
    (local.set $at (i32.add (i32.add (local.get $at) (i32.const 4)) (i32.load (local.get $at))))
    (if (i32.lt_u (local.get $at) (local.get $end))
      (then (call $push-word (i32.add (local.get $at) (i32.const 4)) (i32.load (local.get $at))) (br $next))))
  (call $command (local.get $writes) (i32.add (local.get $call) (i32.const 4)) (i32.load (local.get $call))))

(func (export "wake") (param $id i32) (param $size i32) (result i32)
  (call $reserve-words (i32.const 1))
  (call $push-word (local.get $id) (local.get $size))
  (call $finish (call $call (i32.const 2) (global.get $UNDEFINED))))

;; hostd calls this only for a plugin that lists schema versions from which it migrates.
(func (export "migrate") (param i32 i32 i32) (result i32)
  (unreachable))

(func (export "migrate-key") (param $from i32) (param $key i32) (param $key-size i32) (param $value i32) (param $size i32)
  (result i32)
  (local $pairs i64)
  (call $reserve-words (i32.const 2))
  (call $push-word (local.get $key) (local.get $key-size))
  (call $push-word (local.get $value) (local.get $size))
  (if (i64.ne (local.tee $pairs (call $call (i32.const 4) (global.get $UNDEFINED))) (global.get $NULL))
    (then (call $set-result-list (i32.shr_u (call $lower-items (local.get $pairs)) (i32.const 1)))))
  (call $finish (local.get $pairs)))
