;; Memory outside of JavaScript's heap. build/engine.mjs allocates it and sets the globals; all that change are exported, so
;; that they are part of the snapshot.

;; 32 bytes each: for what a function returns through a pointer, and for the result of an export.
(global $returned (export "returned") (mut i32) (i32.const 0))
(global $result (export "result") (mut i32) (i32.const 0))

;; The arena has what the host hands in, and what an export hands out. Each is used at once, so the next allocation after
;; `$consumed` begins anew, at its end. What does not fit is a block of its own, in a linked list.
(global $arena (export "arena") (mut i32) (i32.const 0))
(global $arena-size (export "arenaSize") (mut i32) (i32.const 0))
(global $arena-left (export "arenaLeft") (mut i32) (i32.const 0))
(global $blocks (export "blocks") (mut i32) (i32.const 0))
(global $consumed (export "consumed") (mut i32) (i32.const 0))

(func $allocate (param $size i32) (result i32)
  (local $block i32)
  (if (global.get $consumed)
    (then
      (global.set $consumed (i32.const 0))
      (global.set $arena-left (global.get $arena-size))
      (loop $next
        (if (local.tee $block (global.get $blocks))
          (then
            (global.set $blocks (i32.load (local.get $block)))
            (call $free (local.get $block))
            (br $next))))))
  (local.set $size (i32.and (i32.add (local.get $size) (i32.const 7)) (i32.const -8)))
  (if (i32.le_u (local.get $size) (global.get $arena-left))
    (then
      (global.set $arena-left (i32.sub (global.get $arena-left) (local.get $size)))
      (return (i32.add (global.get $arena) (global.get $arena-left)))))
  ;; 8 bytes for the link, and 8 that a load of a short integer can read beyond the end.
  (local.set $block (call $malloc (i32.add (local.get $size) (i32.const 16))))
  (if (i32.eqz (local.get $block)) (then unreachable))
  (i32.store (local.get $block) (global.get $blocks))
  (global.set $blocks (local.get $block))
  (i32.add (local.get $block) (i32.const 8)))

;; Frees the blocks now, so that JavaScript can use the memory of a large reply or response that it has copied.
(func $clear-arena
  (global.set $consumed (i32.const 1))
  (drop (call $allocate (i32.const 0))))

;; The host knows the size of all that it hands in, so it never asks to grow an allocation.
(func (export "cabi_realloc") (param i32 i32 i32) (param $size i32) (result i32)
  (call $allocate (local.get $size)))

;; Copies bytes to memory that is never freed.
(func $keep (param $bytes i32) (param $size i32) (result i32)
  (local $copy i32)
  (memory.copy (local.tee $copy (call $malloc (local.get $size))) (local.get $bytes) (local.get $size))
  (local.get $copy))

;; Encoders append to the output. It is a stack, because a getter can call them again, and it moves when it grows.
(global $output (export "output") (mut i32) (i32.const 0))
;; Where it is until then. That memory is not from `$malloc`.
(global $first-output (export "firstOutput") (mut i32) (i32.const 0))
(global $capacity (export "capacity") (mut i32) (i32.const 0))
(global $written (export "written") (mut i32) (i32.const 0))

;; Appends `$size` bytes and returns their address. The 8 bytes after them can be overwritten too.
(func $append (param $size i32) (result i32)
  (local $start i32)
  (global.set $written (i32.add (local.tee $start (global.get $written)) (local.get $size)))
  (if (i32.ge_u (global.get $written) (global.get $capacity)) (then (call $grow-output (local.get $start))))
  (i32.add (global.get $output) (local.get $start)))

(func $grow-output (param $used i32)
  (local $is-first i32)
  (local.set $is-first (i32.eq (global.get $output) (global.get $first-output)))
  ;; It doubles up to 1 MiB, and then grows by an eighth.
  (global.set $capacity (i32.add (i32.add (global.get $written) (i32.const 256))
    (i32.shr_u (global.get $written) (select (i32.const 3) (i32.const 0) (i32.shr_u (global.get $written) (i32.const 20))))))
  (if (i32.gt_u (local.get $used) (i32.const 0x1_0000))
    (then (call $free-after-output (i32.sub (global.get $capacity) (local.get $used)))))
  (global.set $output
    (call $realloc (select (i32.const 0) (global.get $output) (local.get $is-first)) (i32.add (global.get $capacity) (i32.const 8))))
  (if (i32.eqz (global.get $output)) (then unreachable))
  (if (local.get $is-first) (then (memory.copy (global.get $output) (global.get $first-output) (local.get $used)))))

;; `realloc` copies a block unless free memory follows it, even if it is the last one. This grows the memory first. It holds the
;; gaps before the output meanwhile, so that they do not serve the request.
(func $free-after-output (param $size i32)
  (local $block i32)
  (if (i32.eqz (local.tee $block (call $malloc (local.get $size)))) (then (return)))
  (if (i32.lt_u (local.get $block) (global.get $output)) (then (call $free-after-output (local.get $size))))
  (call $free (local.get $block)))

(func $append-byte (param $byte i32)
  (i32.store8 (call $append (i32.const 1)) (local.get $byte)))

(func $append-bytes (param $bytes i32) (param $size i32)
  (memory.copy (call $append (local.get $size)) (local.get $bytes) (local.get $size)))

;; Removes the output from `$start` on, and returns its address and size. It stays there until the next append.
(func $take (param $start i32) (result i32 i32)
  (i32.add (global.get $output) (local.get $start))
  (i32.sub (global.get $written) (local.get $start))
  (global.set $written (local.get $start)))

;; The engine collects cycles when its heap reaches a threshold, and sets that to 1.5 times what is left. After a command
;; that has used much memory, later ones would pile up so much garbage that one of them runs out of memory, or out of fuel
;; when it collects. So if the plugin keeps its memory, a command that leaves the threshold beyond this limit collects
;; before it ends.
(global $threshold-max (export "thresholdMax") (mut i32) (i32.const 0))
(global $THRESHOLD_SLACK i32 (i32.const 0x20_0000))

(func $collect (export "native:collect") (param i32 i64 i32 i32) (result i64)
  ;; Only a collection that an allocation starts sets the threshold.
  (call $JS_SetGCThreshold (global.get $runtime) (i32.const 0))
  (call $release (call $JS_NewObject (global.get $context)))
  (global.set $threshold-max (i32.add (call $JS_GetGCThreshold (global.get $runtime)) (global.get $THRESHOLD_SLACK)))
  (global.get $UNDEFINED))
