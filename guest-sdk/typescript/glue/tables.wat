;; Tables (wit/tables.wit). Most functions are bound to a table as `this`, and the author's code calls them directly. They call
;; the codec in TypeScript only for what the plans cannot do.
;;
;; A table is a copy of the arguments of `openTable` in src/native.ts:
;; 0 id, 8 key plan, 16 row plan, 24 `encodeKey`, 32 `encode`, 40 `decode`, 48 `duplicate`.

(func (export "native:openTable") (param i32 i64 i32) (param $arguments i32) (result i64)
  (i64.extend_i32_u (call $keep (local.get $arguments) (i32.const 56))))

;; An argument that the author's code can leave out.
(func $argument (param $count i32) (param $arguments i32) (param $index i32) (result i64)
  (if (i32.ge_u (local.get $index) (local.get $count)) (then (return (global.get $UNDEFINED))))
  (i64.load (i32.add (local.get $arguments) (i32.shl (local.get $index) (i32.const 3)))))

(func $optional-bytes (param $value i64) (result i32 i32)
  (if (i64.eq (local.get $value) (global.get $UNDEFINED)) (then (return (i32.const 0) (i32.const 0))))
  (call $bytes (local.get $value)))

(func $call-back (param $function i64) (param $value i64) (result i64)
  (i64.store (global.get $returned) (local.get $value))
  (call $JS_Call (global.get $context) (local.get $function) (global.get $UNDEFINED) (i32.const 1) (global.get $returned)))

;; Replaces the output from `$start` on by what a function makes of the value. Returns 0 if that throws.
(func $encode-by (param $function i64) (param $value i64) (param $start i32) (result i32)
  (global.set $written (local.get $start))
  (local.set $value (call $call-back (local.get $function) (local.get $value)))
  (if (i64.eq (local.get $value) (global.get $EXCEPTION)) (then (return (i32.const 0))))
  (call $append-bytes (call $bytes (local.get $value)))
  (call $release (local.get $value))
  (i32.const 1))

;; Appends a part of a key or condition, and releases the value.
(func $append-part (param $plan i32) (param $value i64) (result i32)
  (call $append-byte (i32.const 0xfe))
  (call $encode-part (local.get $plan) (local.get $value)))

;; An item of a key that is no array, such as a typed array.
(func $other-item (param $key i64) (param $index i32) (result i64)
  (if (i32.eqz (call $class (local.get $key))) (then (return (global.get $UNDEFINED))))
  (call $JS_GetPropertyUint32 (global.get $context) (local.get $key) (local.get $index)))

;; This and `$append-row` return 0, and append nothing, if there is an exception.
(func $append-key (param $table i32) (param $key i64) (result i32)
  (local $start i32) (local $plan i32) (local $count i32) (local $index i32)
  (local.set $start (global.get $written))
  (local.set $count (i32.load (local.tee $plan (i32.load offset=8 (local.get $table)))))
  (loop $next
    (if (i32.eq (local.get $index) (local.get $count)) (then (return (i32.const 1))))
    (call $append-part (i32.load (local.tee $plan (i32.add (local.get $plan) (i32.const 4))))
      (if (result i64) (i32.eq (local.get $count) (i32.const 1))
        (then (call $JS_DupValue (global.get $context) (local.get $key)))
        (else
          (if (result i64) (i32.eq (call $class (local.get $key)) (i32.const {classes.array}))
            (then (call $get-item (local.get $key) (local.get $index)))
            (else (call $other-item (local.get $key) (local.get $index)))))))
    (local.set $index (i32.add (local.get $index) (i32.const 1)))
    (br_if $next))
  (call $encode-by (i64.load offset=24 (local.get $table)) (local.get $key) (local.get $start)))

(func $append-row (param $table i32) (param $row i64) (result i32)
  (local $start i32) (local $plan i32)
  (local.set $start (global.get $written))
  (if (local.tee $plan (i32.load offset=16 (local.get $table)))
    (then (if (call $encode-record (local.get $plan) (local.get $row)) (then (return (i32.const 1))))))
  (call $encode-by (i64.load offset=32 (local.get $table)) (local.get $row) (local.get $start)))

;; The first parameters of an import: the table's id and a key. The last result is 0 if there is an exception.
(func $lower-key (param $this i64) (param $key i64) (result i32 i32 i32 i32)
  (local $fits i32)
  (i32.load (i32.wrap_i64 (local.get $this)))
  (global.get $written)
  (local.set $fits (call $append-key (i32.wrap_i64 (local.get $this)) (local.get $key)))
  (call $take)
  (local.get $fits))

;; The same with a row.
(func $lower-row (param $this i64) (param $row i64) (result i32 i32 i32 i32)
  (local $fits i32)
  (i32.load (i32.wrap_i64 (local.get $this)))
  (global.get $written)
  (local.set $fits (call $append-row (i32.wrap_i64 (local.get $this)) (local.get $row)))
  (call $take)
  (local.get $fits))

(func $lift-row (param $this i64) (param $at i32) (param $size i32) (result i64)
  (local $plan i32) (local $value i64)
  (if (local.tee $plan (i32.load offset=16 (i32.wrap_i64 (local.get $this))))
    (then
      (local.set $value (call $decode-record (local.get $plan) (local.get $at) (local.get $size)))
      (if (i64.ne (local.get $value) (global.get $MISFIT)) (then (return (local.get $value))))))
  (call $call-back (i64.load offset=40 (i32.wrap_i64 (local.get $this)))
    (local.tee $value (call $new-bytes (local.get $at) (local.get $size))))
  (call $release (local.get $value)))

;; Makes an array of packed rows, or returns the exception.
(func $lift-rows (param $this i64) (param $at i32) (param $size i32) (result i64)
  (local $end i32) (local $start i32) (local $row i64)
  (local.set $end (i32.add (local.get $at) (local.get $size)))
  (local.set $start (global.get $written))
  (loop $next
    (if (i32.eq (local.get $at) (local.get $end)) (then (call $clear-arena) (return (call $new-array (call $take (local.get $start))))))
    (local.set $size (i32.load (local.get $at)))
    (local.set $at (i32.add (local.get $at) (i32.const 4)))
    (local.set $row (global.get $UNDEFINED))
    (if (i32.ne (local.get $size) (i32.const -1))
      (then
        (local.set $row (call $lift-row (local.get $this) (local.get $at) (local.get $size)))
        (local.set $at (i32.add (local.get $at) (local.get $size)))))
    (i64.store (call $append (i32.const 8)) (local.get $row))
    (br_if $next (i64.ne (local.get $row) (global.get $EXCEPTION))))
  (call $abandon (local.get $start) (i32.const 8)))

(func $returned-row (param $this i64) (result i64)
  (if (i32.eqz (i32.load8_u (global.get $returned))) (then (return (global.get $UNDEFINED))))
  (call $lift-row (local.get $this) (call $returned-list (i32.const 4))))

(func $returned-duplicate (param $this i64) (result i64)
  (local $message i64)
  (if (i32.eqz (i32.load8_u (global.get $returned))) (then (return (global.get $UNDEFINED))))
  (call $call-back (i64.load offset=48 (i32.wrap_i64 (local.get $this)))
    (local.tee $message (call $new-string (call $returned-list (i32.const 4)))))
  (call $release (local.get $message)))

(func (export "native:getRow") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-key (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $get-row (i32.const 0) (i32.const 0))
  (call $returned-row (local.get $this)))

(func (export "native:getFields") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-key (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 1)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $get-row (call $bytes (i64.load (local.get $arguments))))
  (call $returned-row (local.get $this)))

(func (export "native:getRows") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (local $start i32) (local $at i32) (local $index i32) (local $key i64)
  (local.set $start (global.get $written))
  (local.set $count (call $length (i64.load offset=8 (local.get $arguments))))
  (loop $next
    (if (i32.lt_u (local.get $index) (local.get $count))
      (then
        (local.set $at (global.get $written))
        (drop (call $append (i32.const 4)))
        (local.set $key (call $get-item (i64.load offset=8 (local.get $arguments)) (local.get $index)))
        (call $append-key (i32.wrap_i64 (local.get $this)) (local.get $key))
        (call $release (local.get $key))
        (if (i32.eqz) (then (global.set $written (local.get $start)) (return (global.get $EXCEPTION))))
        (i32.store (i32.add (global.get $output) (local.get $at)) (i32.sub (i32.sub (global.get $written) (local.get $at)) (i32.const 4)))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br $next))))
  (call $tables.get-many (i32.load (i32.wrap_i64 (local.get $this)))
    (call $take (local.get $start)) (call $optional-bytes (i64.load (local.get $arguments))) (global.get $returned))
  (call $lift-rows (local.get $this) (call $returned-list (i32.const 0))))

(func (export "native:hasRow") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-key (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $boolean (call $tables.contains)))

(func (export "native:insertRow") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-row (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $write-row (i32.const 0) (i32.const 0) (global.get $INSERT))
  (call $returned-duplicate (local.get $this)))

(func (export "native:putRow") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-row (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $write-row (i32.const 0) (i32.const 0) (global.get $PUT))
  (call $returned-duplicate (local.get $this)))

(func (export "native:replaceRow") (param i32) (param $this i64) (param i32) (param $arguments i32) (result i64)
  (local $key i32)
  (local.set $key (global.get $written))
  (block $thrown
    (br_if $thrown (i32.eqz (call $append-key (i32.wrap_i64 (local.get $this)) (i64.load (local.get $arguments)))))
    (br_if $thrown (i32.eqz (call $lower-row (local.get $this) (i64.load offset=8 (local.get $arguments)))))
    (call $write-row (call $take (local.get $key)) (global.get $REPLACE))
    (return (call $returned-duplicate (local.get $this))))
  (global.set $written (local.get $key))
  (global.get $EXCEPTION))

(func (export "native:deleteRow") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (call $lower-key (local.get $this) (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (if (i32.eqz) (then (return (global.get $EXCEPTION))))
  (call $tables.delete (global.get $returned))
  (call $returned-row (local.get $this)))

(func (export "native:nextId") (param i32) (param $this i64) (param i32 i32) (result i64)
  (call $JS_NewBigUint64 (global.get $context) (call $tables.next-id (i32.load (i32.wrap_i64 (local.get $this))))))

(func (export "native:isCursor") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $boolean (call $tables.is-cursor (call $bytes (i64.load (local.get $arguments))))))

(func (export "native:keyText") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $tables.key-text (i32.load (local.get $arguments)) (call $bytes (i64.load offset=8 (local.get $arguments))) (global.get $returned))
  (call $new-string (call $returned-list (i32.const 0))))
