;; The shared buffer of wit/world.wit, through which small calls, replies and rows pass. The host then enters the plugin only
;; once for a call.

;; build/engine.mjs allocates it, with 8 more bytes that a load of a short integer can read.
(global $buffer (export "buffer") (mut i32) (i32.const 0))
(global $AREA_SIZE i32 (i32.const 4096))

;; The address of the exchange area, or 0 until the host knows the buffer.
(global $exchange (mut i32) (i32.const 0))

;; Stands for the size of a result that is not in the buffer.
(global $ABSENT i32 (i32.const -1))

(func (export "shared-buffer") (result i32)
  (global.set $exchange (i32.add (global.get $buffer) (global.get $AREA_SIZE)))
  (i32.store (global.get $result) (global.get $buffer))
  (i32.store offset=4 (global.get $result) (i32.shl (global.get $AREA_SIZE) (i32.const 1)))
  (global.get $result))

(func (export "call-in-buffer") (param $writes i32) (param $size i32) (result i32)
  (if (global.get $is-reset)
    (then
      (global.set $strings (i32.and (i32.add (i32.add (global.get $buffer) (local.get $size)) (i32.const 7)) (i32.const -8)))
      (global.set $strings-end (global.get $exchange))))
  (if (i32.load8_u (call $call-packed (local.get $writes) (global.get $buffer) (local.get $size)))
    (then (return (global.get $ABSENT))))
  (call $share-tokens (call $span (i32.add (global.get $result) (i32.const 4)))))

(func (export "take-result") (result i32) (global.get $result))

;; Copies tokens to the exchange area, and returns their size there.
(func $share-tokens (param $token i32) (param $count i32) (result i32)
  (local $used i32) (local $at i32) (local $size i32)
  ;; A long reply seldom fits, and the attempt costs fuel.
  (if (i32.gt_u (local.get $count) (i32.const 128)) (then (return (global.get $ABSENT))))
  (loop $next
    (local.set $at (i32.add (global.get $exchange) (local.get $used)))
    ;; Cases 4 and 5 are text and bytes.
    (local.set $size (select (i32.load offset=12 (local.get $token)) (i32.const -1)
      (i32.eq (i32.or (i32.load (local.get $token)) (i32.const 1)) (i32.const 5))))
    (local.set $used (i32.add (local.get $used)
      (select (i32.const 9) (i32.add (local.get $size) (i32.const 9)) (i32.lt_s (local.get $size) (i32.const 0)))))
    (if (i32.gt_u (local.get $used) (global.get $AREA_SIZE)) (then (return (global.get $ABSENT))))
    (i32.store8 (local.get $at) (i32.load (local.get $token)))
    (if (i32.lt_s (local.get $size) (i32.const 0))
      (then (i64.store offset=1 (local.get $at) (i64.load offset=8 (local.get $token))))
      (else
        (i64.store offset=1 (local.get $at) (i64.extend_i32_u (local.get $size)))
        (memory.copy (i32.add (local.get $at) (i32.const 9)) (i32.load offset=8 (local.get $token)) (local.get $size))))
    (local.set $token (i32.add (local.get $token) (i32.const 16)))
    (br_if $next (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
  (local.get $used))

;; Copies two byte strings to the exchange area. Returns 0 if they do not fit, or the host does not use it.
(func $share (param $first i32) (param $first-size i32) (param $second i32) (param $size i32) (result i32)
  (if (i32.or (i32.eqz (global.get $exchange)) (i32.gt_u (i32.add (local.get $first-size) (local.get $size)) (global.get $AREA_SIZE)))
    (then (return (i32.const 0))))
  (if (local.get $first-size) (then (memory.copy (global.get $exchange) (local.get $first) (local.get $first-size))))
  (if (local.get $size)
    (then (memory.copy (i32.add (global.get $exchange) (local.get $first-size)) (local.get $second) (local.get $size))))
  (i32.const 1))

;; Leaves the result of an import in `$returned`, as the optional list that the import without the buffer returns.
(func $return-shared (param $size i32)
  (i32.store8 (global.get $returned) (i32.ne (local.get $size) (global.get $ABSENT)))
  (i32.store offset=4 (global.get $returned) (global.get $exchange))
  (i32.store offset=8 (global.get $returned) (local.get $size))
  (if (i32.gt_s (local.get $size) (global.get $AREA_SIZE))
    (then (call $tables.take-overflow (i32.add (global.get $returned) (i32.const 4))))))

;; `get` of wit/tables.wit.
(func $get-row (param $table i32) (param $key i32) (param $key-size i32) (param $fields i32) (param $size i32)
  (if (call $share (local.get $key) (local.get $key-size) (local.get $fields) (local.get $size))
    (then (call $return-shared (call $tables.get-in-buffer (local.get $table) (local.get $key-size) (local.get $size))))
    (else
      (call $tables.get
        (local.get $table) (local.get $key) (local.get $key-size) (local.get $fields) (local.get $size) (global.get $returned)))))

;; The cases of `write-mode`.
(global $INSERT i32 (i32.const 0))
(global $PUT i32 (i32.const 1))
(global $REPLACE i32 (i32.const 2))

;; `insert`, `put` or `replace` of wit/tables.wit. Only the last has a key.
(func $write-row (param $table i32) (param $row i32) (param $size i32) (param $key i32) (param $key-size i32) (param $mode i32)
  (if (call $share (local.get $key) (local.get $key-size) (local.get $row) (local.get $size))
    (then
      (call $return-shared (call $tables.write-in-buffer (local.get $table) (local.get $mode) (local.get $key-size) (local.get $size)))
      (return)))
  (block $replace (block $put (block $insert
    (br_table $insert $put $replace (local.get $mode)))
    (return (call $tables.insert (local.get $table) (local.get $row) (local.get $size) (global.get $returned))))
    (return (call $tables.put (local.get $table) (local.get $row) (local.get $size) (global.get $returned))))
  (call $tables.replace
    (local.get $table) (local.get $key) (local.get $key-size) (local.get $row) (local.get $size) (global.get $returned)))
