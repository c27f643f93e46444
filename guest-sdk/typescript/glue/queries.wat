;; The queries of src/table/query.ts. A `Walk` has these properties, with 8 bytes each:
;; 0 `order`, 8 `conditions`, 16 `fixed`, 24 `fields`, 32 `rowsMax`.
;; The first property of an order is the address of 32-bit words: the table for all fields, that for some, and the index.

;; A copy of the arguments of `openQueries` in src/native.ts: 0 a sample of a `Walk`, 8 `standIn`.
(global $queries (export "queries") (mut i32) (i32.const 0))

(func (export "native:openQueries") (param i32 i64 i32) (param $arguments i32) (result i64)
  (global.set $queries (call $keep (local.get $arguments) (i32.const 16)))
  (global.get $UNDEFINED))

;; The address of a walk's properties. It is 0, with an exception, for what is no query.
(func $walk (param $value i64) (result i32)
  (block $other
    (br_if $other (i64.lt_u (local.get $value) (i64.const 0xffff_ffff_0000_0000)))
    (br_if $other (i32.ne (call $shape (local.get $value)) (i32.load offset={object.shape} (i32.load (global.get $queries)))))
    (return (i32.load offset={object.values} (i32.wrap_i64 (local.get $value)))))
  ;; The stand-in lives as long as the value.
  (call $release (local.tee $value (call $call-back (i64.load offset=8 (global.get $queries)) (local.get $value))))
  (if (i64.eq (local.get $value) (global.get $EXCEPTION)) (then (return (i32.const 0))))
  (call $slot (local.get $value) (i32.const 0)))

(func $order (param $walk i32) (result i32)
  (i32.load (i32.load offset={object.values} (i32.load (local.get $walk)))))

;; The address and size of bytes that `$new-narrow-string` holds. A string costs a tenth of a Uint8Array.
(func $narrow-bytes (param $string i32) (result i32 i32)
  (i32.add (local.get $string) (i32.const {string.characters}))
  (i32.load (local.get $string)))

;; A copy of a walk with one more condition, or undefined if the value does not fit. Without a plan, the value is the encoded part.
(func $add-condition (param $walk i32) (param $operator i32) (param $plan i32) (param $value i64) (result i64)
  (local $start i32) (local $conditions i64) (local $next i64)
  (local.set $start (global.get $written))
  (call $append-bytes (call $narrow-bytes (i32.load offset=8 (local.get $walk))))
  (call $append-byte (local.get $operator))
  (if (local.get $plan)
    (then
      (if (i32.eqz (call $append-part (local.get $plan) (call $JS_DupValue (global.get $context) (local.get $value))))
        (then (global.set $written (local.get $start)) (return (global.get $UNDEFINED)))))
    (else (call $append-bytes (call $optional-bytes (local.get $value)))))
  (if (i64.eq (local.tee $conditions (call $new-narrow-string (call $take (local.get $start)))) (global.get $EXCEPTION)) (then unreachable))
  (local.set $next (call $copy (i32.load (global.get $queries)) (local.get $walk)))
  (call $release (i64.load (local.tee $start (call $slot (local.get $next) (i32.const 1)))))
  (i64.store (local.get $start) (local.get $conditions))
  (local.get $next))

(func (export "native:addCondition") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (i64.load (local.get $arguments))))) (then (return (global.get $EXCEPTION))))
  (call $add-condition (local.get $walk)
    (i32.load offset=8 (local.get $arguments)) (i32.load offset=16 (local.get $arguments)) (i64.load offset=24 (local.get $arguments))))

(func (export "native:copyQuery") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (i64.load (local.get $arguments))))) (then (return (global.get $EXCEPTION))))
  (call $copy (i32.load (global.get $queries)) (local.get $walk)))

;; The first parameters of an import: the table's id, the index and the conditions.
(func $selection (param $walk i32) (result i32 i32 i32 i32)
  (local $order i32)
  (i32.load (i32.load (local.tee $order (call $order (local.get $walk)))))
  (i32.load offset=8 (local.get $order))
  (call $narrow-bytes (i32.load offset=8 (local.get $walk))))

(func $limit (param $value i64) (result i32)
  (i32.trunc_sat_f64_u (call $float (local.get $value))))

(func (export "native:count") (param i32) (param $this i64) (param i32 i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (local.get $this)))) (then (return (global.get $EXCEPTION))))
  (call $JS_NewNumber (global.get $context) (f64.convert_i32_u (call $tables.count
    (call $selection (local.get $walk)) (i32.const 0) (i32.const 0) (call $limit (i64.load offset=32 (local.get $walk)))))))

;; Makes an array of the batch that the host has returned. The next position or cursor waits for `native:nextPosition`.
(func $returned-batch (param $walk i32) (result i64)
  (local $at i32) (local $size i32) (local $first i32) (local $position i64)
  (call $returned-list (i32.const 0)) (local.set $size (i32.sub (i32.const 4))) (local.set $at)
  (local.set $first (i32.load (local.get $at)))
  (local.set $position (call $new-narrow-string (local.tee $at (i32.add (local.get $at) (i32.const 4))) (local.get $first)))
  (call $lift-rows
    (i64.load32_u (i32.add (call $order (local.get $walk))
      (select (i32.const 0) (i32.const 4) (i64.eq (i64.load offset=24 (local.get $walk)) (global.get $UNDEFINED)))))
    (i32.add (local.get $at) (local.get $first)) (i32.sub (local.get $size) (local.get $first)))
  (call $release (global.get $position))
  (global.set $position (local.get $position)))

(global $position (mut i64) (i64.const 0))

(func (export "native:nextPosition") (param i32 i64 i32 i32) (result i64)
  (global.get $position)
  (global.set $position (i64.const 0)))

(func (export "native:queryRows") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (i64.load (local.get $arguments))))) (then (return (global.get $EXCEPTION))))
  (call $tables.query (call $selection (local.get $walk)) (call $optional-bytes (i64.load offset=24 (local.get $walk)))
    (call $narrow-bytes (i32.load offset=8 (local.get $arguments))) (call $limit (i64.load offset=16 (local.get $arguments)))
    (global.get $returned))
  (call $returned-batch (local.get $walk)))

(func (export "native:pageRows") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (i64.load (local.get $arguments))))) (then (return (global.get $EXCEPTION))))
  (call $tables.page (call $selection (local.get $walk)) (call $optional-bytes (i64.load offset=24 (local.get $walk)))
    (call $optional-bytes (i64.load offset=8 (local.get $arguments))) (call $limit (i64.load offset=16 (local.get $arguments)))
    (global.get $returned))
  (call $returned-batch (local.get $walk)))

(func (export "native:sumRows") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $walk i32)
  (if (i32.eqz (local.tee $walk (call $walk (i64.load (local.get $arguments))))) (then (return (global.get $EXCEPTION))))
  (call $relations.sum (call $selection (local.get $walk)) (call $bytes (i64.load offset=8 (local.get $arguments))) (global.get $returned))
  (call $new-bytes (call $returned-list (i32.const 0))))

(func (export "native:runQuery") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $queries.run (i32.load (local.get $arguments)) (call $bytes (i64.load offset=8 (local.get $arguments))) (global.get $returned))
  (call $new-bytes (call $returned-list (i32.const 0))))
