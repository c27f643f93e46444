;; The code that all versions of the plugin `books` share. `component.rs` adds their data and $convert.
(import "hostd:plugin/tables@0.1.0" "put" (func $put (param i32 i32 i32 i32)))
(import "hostd:plugin/tables@0.1.0" "delete" (func $delete (param i32 i32 i32 i32)))
(import "hostd:plugin/tables@0.1.0" "next-id" (func $next-id (param i32) (result i64)))
(import "hostd:plugin/typed@0.1.0" "require" (func))
(import "hostd:plugin/relations@0.1.0" "require" (func))
(memory (export "memory") 32)

;; Address 0 has zeros, 32 the result of migrate-key, 64 its pairs, and 192 the results of imports.
(global $heap (mut i32) (i32.const 0x40000))

;; The heap is a ring, which is far larger than one call.
(func (export "cabi_realloc") (param i32 i32 i32) (param $size i32) (result i32) (local $at i32)
  (if (i32.gt_u (global.get $heap) (i32.const 0x180000)) (then (global.set $heap (i32.const 0x40000))))
  (local.tee $at (i32.and (i32.add (global.get $heap) (i32.const 7)) (i32.const -8)))
  (global.set $heap (i32.add (local.get $at) (local.get $size))))

(func (export "describe") (result i32) (global.get $description))
(func (export "schema") (result i32) (global.get $schema))
(func (export "watched") (export "waiting-commands") (result i32) (i32.const 0))
(func (export "database-count") (result i32) (i32.const 1))
(func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32) unreachable)
(func (export "wake") (param i32 i32) (result i32) unreachable)
(func (export "migrate") (param i32 i32 i32) (result i32) unreachable)
(func (export "respond") (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i32) unreachable)

;; The only command is `write HEAD BYTES`. Its head has the number of the version, the table, and 0 to put a row, 1 to delete
;; a key, or 2 to take an id. Another version traps. The only invariant traps for a row whose field `v` is 13.
(func (export "call-packed") (param $writes i32) (param $call i32) (param $size i32) (result i32)
  (local $table i32) (local $bytes i32)
  (if (i32.eqz (local.get $writes)) (then
    (if (i64.eq (i64.const 13) (call $integer (i32.add (local.get $call) (i32.add (i32.load (local.get $call)) (i32.const 8)))
        (i32.add (local.get $call) (local.get $size)) (global.get $v)))
      (then unreachable))
    (return (global.get $ok))))
  (if (i32.ne (i32.load offset=13 (local.get $call)) (global.get $number)) (then unreachable))
  (local.set $table (i32.load offset=17 (local.get $call)))
  (local.set $size (i32.load offset=25 (local.get $call)))
  (local.set $bytes (i32.add (local.get $call) (i32.const 29)))
  (block $done (block $id (block $delete (block $put
    (br_table $put $delete $id (i32.load offset=21 (local.get $call))))
    (call $put (local.get $table) (local.get $bytes) (local.get $size) (i32.const 192))
    (br $done))
    (call $delete (local.get $table) (local.get $bytes) (local.get $size) (i32.const 192))
    (br $done))
    (i64.store (i32.const 232) (call $next-id (local.get $table)))
    (i32.store (i32.const 224) (i32.const 2))
    (i32.store (i32.const 212) (i32.const 224))
    (i32.store (i32.const 216) (i32.const 1))
    (return (i32.const 208)))
  (global.get $ok))

;; The start and the end of a field's value, which is empty if the record lacks it. All lengths have one byte.
(func $field (param $at i32) (param $end i32) (param $tag i32) (result i32 i32) (local $next i32)
  (loop $search
    (if (i32.lt_u (local.get $at) (local.get $end)) (then
      (local.set $next (i32.add (i32.add (local.get $at) (i32.const 4)) (i32.load8_u offset=3 (local.get $at))))
      (if (i32.eq (i32.and (i32.load (local.get $at)) (i32.const 0xffffff)) (local.get $tag))
        (then (return (i32.add (local.get $at) (i32.const 4)) (local.get $next))))
      (local.set $at (local.get $next))
      (br $search))))
  (i32.const 0) (i32.const 0))

;; A field that is not negative.
(func $integer (param $at i32) (param $end i32) (param $tag i32) (result i64) (local $value i64)
  (call $field (local.get $at) (local.get $end) (local.get $tag))
  (local.set $end) (local.set $at)
  (loop $byte
    (if (i32.gt_u (local.get $end) (local.get $at)) (then
      (local.set $end (i32.sub (local.get $end) (i32.const 1)))
      (local.set $value (i64.or (i64.shl (local.get $value) (i64.const 8)) (i64.load8_u (local.get $end))))
      (br $byte))))
  (local.get $value))

;; Appends a field, in the fewest bytes.
(func $push (param $tag i32) (param $value i64) (local $size i32)
  (if (i64.ne (local.get $value) (i64.const 0))
    (then (local.set $size (i32.shr_u (i32.sub (i32.const 72) (i32.wrap_i64 (i64.clz (local.get $value)))) (i32.const 3)))))
  (i32.store (global.get $heap) (i32.or (local.get $tag) (i32.shl (local.get $size) (i32.const 24))))
  (i64.store offset=4 (global.get $heap) (local.get $value))
  (global.set $heap (i32.add (i32.add (global.get $heap) (i32.const 4)) (local.get $size))))

;; Adds a pair to the result: the key with another letter for its table, and what was appended since $value.
(func $emit (param $key i32) (param $size i32) (param $table i32) (param $value i32) (local $pair i32)
  (local.set $pair (i32.add (i32.const 64) (i32.shl (i32.load (i32.const 40)) (i32.const 4))))
  (i32.store (i32.const 40) (i32.add (i32.load (i32.const 40)) (i32.const 1)))
  (i32.store (local.get $pair) (global.get $heap))
  (i32.store offset=4 (local.get $pair) (local.get $size))
  (i32.store offset=8 (local.get $pair) (local.get $value))
  (i32.store offset=12 (local.get $pair) (i32.sub (global.get $heap) (local.get $value)))
  (memory.copy (global.get $heap) (local.get $key) (local.get $size))
  (i32.store8 offset=1 (global.get $heap) (local.get $table))
  (global.set $heap (i32.add (global.get $heap) (i32.add (local.get $size) (i32.const 8)))))

(func (export "migrate-key") (param $from i32) (param $key i32) (param $key-size i32) (param $row i32) (param $size i32) (result i32)
  (local $count i32)
  ;; So that a few rows can take several steps.
  (loop $burn (br_if $burn (i32.lt_u (local.tee $count (i32.add (local.get $count) (i32.const 1))) (global.get $burn))))
  (i64.store (i32.const 36) (i64.const 64))
  (call $convert (local.get $from) (local.get $key) (local.get $key-size) (local.get $row) (i32.add (local.get $row) (local.get $size)))
  (i32.const 32))
