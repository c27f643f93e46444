;; The code that all versions of the plugin `app` share. `plugin.rs` adds their data, $convert and $new-tag.
(import "hostd:plugin/state@0.1.0" "put" (func $put (param i32 i32 i32 i32)))
(import "hostd:plugin/state@0.1.0" "delete" (func $delete (param i32 i32)))
(import "hostd:plugin/state@0.1.0" "get" (func $get (param i32 i32 i32)))
(import "hostd:plugin/state@0.1.0" "scan" (func $scan (param i32 i32 i32 i32 i32 i32 i32 i32 i32)))
(import "hostd:plugin/random@0.1.0" "next" (func $random (result i64)))
(import "hostd:plugin/typed@0.1.0" "require" (func))
(memory (export "memory") 32)

;; Address 0 has zeros, 32 the result of migrate-key, and 64 its pairs.
(global $heap (mut i32) (i32.const 0x10000))
(global $counter (mut i64) (i64.const 0))

;; The heap is a ring, which is far larger than one call.
(func (export "cabi_realloc") (param i32 i32 i32) (param $size i32) (result i32) (local $at i32)
  (if (i32.gt_u (global.get $heap) (i32.const 0x180000)) (then (global.set $heap (i32.const 0x10000))))
  (local.tee $at (i32.and (i32.add (global.get $heap) (i32.const 7)) (i32.const -8)))
  (global.set $heap (i32.add (local.get $at) (local.get $size))))

(func (export "describe") (result i32) (global.get $description))
(func (export "schema") (result i32) (global.get $schema))
(func (export "watched") (export "waiting-commands") (result i32) (i32.const 0))
(func (export "database-count") (result i32) (i32.const 1))
(func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32) unreachable)
(func (export "wake") (param i32 i32) (result i32) unreachable)
(func (export "respond") (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i32) unreachable)

;; Writes a key and a value, each after its length. An empty value deletes.
(func $write (param $at i32) (local $key i32) (local $value i32)
  (local.set $key (i32.add (local.get $at) (i32.const 4)))
  (local.set $value (i32.add (local.get $key) (i32.load (local.get $at))))
  (if (i32.load (local.get $value))
    (then (call $put (local.get $key) (i32.load (local.get $at)) (i32.add (local.get $value) (i32.const 4)) (i32.load (local.get $value))))
    (else (call $delete (local.get $key) (i32.load (local.get $at))))))

;; The only command is `write KEY VALUE`. The invariant `reads` gets a key, `queries` scans an empty range, and `never` traps.
(func (export "call-packed") (param $writes i32) (param $call i32) (param i32) (result i32)
  (if (local.get $writes)
    (then (call $write (i32.add (local.get $call) (i32.const 9))))
    (else (if (i32.eq (i32.load8_u offset=14 (local.get $call)) (i32.const 0x72))
      (then (call $get (i32.const 0) (i32.const 1) (i32.const 64))))
      (if (i32.eq (i32.load8_u offset=16 (local.get $call)) (i32.const 0x76)) (then unreachable))
      (if (i32.eq (i32.load8_u offset=14 (local.get $call)) (i32.const 0x71))
        (then (call $scan (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 0) (i32.const 2)
          (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 64))))))
  (global.get $ok))

(func $append (param $from i32) (param $size i32)
  (memory.copy (global.get $heap) (local.get $from) (local.get $size))
  (global.set $heap (i32.add (global.get $heap) (local.get $size))))

(func $append-field (param $head i32) (param $value i64)
  (i32.store (global.get $heap) (local.get $head))
  (i64.store offset=4 (global.get $heap) (local.get $value))
  (global.set $heap (i32.add (global.get $heap) (i32.const 12))))

;; Appends the fields of a record under their new tags. The tag 0 leaves one out, and 1 takes the fields of a joined row
;; without its id, which comes first. All lengths have one byte.
(func $append-fields (param $rule i32) (param $at i32) (param $end i32) (local $tag i32) (local $size i32)
  (loop $next
    (if (i32.ge_u (local.get $at) (local.get $end)) (then return))
    (local.set $size (i32.add (i32.load8_u offset=3 (local.get $at)) (i32.const 4)))
    (local.set $tag (call $new-tag (i32.or (i32.shl (i32.load (local.get $at)) (i32.const 8)) (local.get $rule))))
    (if (i32.eq (local.get $tag) (i32.const 1)) (then
      (call $append-fields (local.get $rule)
        (i32.add (i32.add (local.get $at) (i32.const 8)) (i32.load8_u offset=7 (local.get $at)))
        (i32.add (local.get $at) (local.get $size)))))
    (if (i32.gt_u (local.get $tag) (i32.const 1)) (then
      (i32.store (global.get $heap) (local.get $tag))
      (global.set $heap (i32.add (global.get $heap) (i32.const 3)))
      (call $append (i32.add (local.get $at) (i32.const 3)) (i32.sub (local.get $size) (i32.const 3)))))
    (local.set $at (i32.add (local.get $at) (local.get $size)))
    (br $next)))

;; Adds a pair to the result: the key in another table, and what was appended since $value.
(func $emit (param $key i32) (param $key-size i32) (param $table i32) (param $value i32) (local $pair i32)
  (local.set $pair (i32.add (i32.const 64) (i32.shl (i32.load (i32.const 40)) (i32.const 4))))
  (i32.store (i32.const 40) (i32.add (i32.load (i32.const 40)) (i32.const 1)))
  (i32.store (local.get $pair) (global.get $heap))
  (i32.store offset=4 (local.get $pair) (local.get $key-size))
  (i32.store offset=8 (local.get $pair) (local.get $value))
  (i32.store offset=12 (local.get $pair) (i32.sub (global.get $heap) (local.get $value)))
  (call $append (local.get $key) (local.get $key-size))
  (i32.store8 offset=1 (i32.load (local.get $pair)) (local.get $table)))

(func (export "migrate-key") (param i32) (param $key i32) (param $key-size i32) (param $value i32) (param $size i32) (result i32)
  (local $count i32)
  ;; Uses a tenth of a step's fuel, so that a few rows take several steps.
  (loop $burn (br_if $burn (i32.lt_u (local.tee $count (i32.add (local.get $count) (i32.const 1))) (i32.const 15000))))
  (i64.store (i32.const 36) (i64.const 64))
  (if (i32.eqz (call $convert (local.get $key) (local.get $key-size) (local.get $value) (local.get $size))) (then
    (local.set $count (global.get $heap))
    (call $append (local.get $value) (local.get $size))
    (call $emit (local.get $key) (local.get $key-size) (i32.load8_u offset=1 (local.get $key)) (local.get $count))))
  (i32.const 32))
