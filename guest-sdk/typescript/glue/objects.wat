;; Reads and makes plain objects in the engine's memory, which is several times faster than its functions for properties.
;; layout.json describes objects and their shapes. The engine copies a shared shape before it changes it.

(func $shape (param $object i64) (result i32)
  (i32.load offset={object.shape} (i32.wrap_i64 (local.get $object))))

;; The address of a property: its flags in the upper 6 bits of a word, and then its atom.
(func $property (param $shape i32) (param $index i32) (result i32)
  (i32.add
    (i32.add (local.get $shape) (i32.shl (i32.load offset={shape.hashMask} (local.get $shape)) (i32.const 2)))
    (i32.add (i32.const {shape.propertiesAfterMask}) (i32.shl (local.get $index) (i32.const 3)))))

;; The address of a property's value.
(func $slot (param $object i64) (param $index i32) (result i32)
  (i32.add (i32.load offset={object.values} (i32.wrap_i64 (local.get $object))) (i32.shl (local.get $index) (i32.const 3))))

;; Set while a reply is encoded. None of the author's code may run then, because tokens may have to be made of the same value
;; afterwards. So a getter or a proxy is a misfit.
(global $is-reply (mut i32) (i32.const 0))

(func $class (param $value i64) (result i32)
  (if (result i32) (i64.ge_u (local.get $value) (i64.const 0xffff_ffff_0000_0000))
    (then (i32.load16_u offset={object.class} (i32.wrap_i64 (local.get $value))))
    (else (i32.const 0))))

;; Whether a value is an object with the prototype of a sample.
(func $is-like (param $value i64) (param $sample i32) (result i32)
  (if (i64.lt_u (local.get $value) (i64.const 0xffff_ffff_0000_0000)) (then (return (i32.const 0))))
  (i32.eq (i32.load offset={shape.prototype} (i32.load offset={object.shape} (i32.wrap_i64 (local.get $value))))
    (i32.load offset={shape.prototype} (i32.load offset={object.shape} (local.get $sample)))))

;; The value of a property, which is likely to have this index. A call costs more than the rest, so the functions above are written out.
(func $get-field (param $object i64) (param $atom i32) (param $index i32) (result i64)
  (local $shape i32) (local $offset i32) (local $property i64)
  (block $elsewhere
    (local.set $shape (i32.load offset={object.shape} (i32.wrap_i64 (local.get $object))))
    (br_if $elsewhere (i32.ge_u (local.get $index) (i32.load offset={shape.propertyCount} (local.get $shape))))
    (local.set $property (i64.load offset={shape.propertiesAfterMask} (i32.add
      (i32.add (local.get $shape) (i32.shl (i32.load offset={shape.hashMask} (local.get $shape)) (i32.const 2)))
      (local.tee $offset (i32.shl (local.get $index) (i32.const 3))))))
    ;; The two highest flags are 0 unless the value is computed.
    (br_if $elsewhere (i64.ne (i64.shr_u (local.get $property) (i64.const 30))
      (i64.shl (i64.extend_i32_u (local.get $atom)) (i64.const 2))))
    (return (call $JS_DupValue (global.get $context)
      (i64.load (i32.add (i32.load offset={object.values} (i32.wrap_i64 (local.get $object))) (local.get $offset))))))
  (call $get-property (local.get $object) (local.get $atom)))

;; Borrows the value of an own or inherited property, or returns `$MISFIT` if code would have to run for it. A shape's hash table
;; lies in reverse before its properties. Its entries, and the low 26 bits of each property, have the index of the next property
;; to try, plus 1.
(func $peek (param $object i64) (param $atom i32) (result i64)
  (local $holder i32) (local $shape i32) (local $first i32) (local $link i32) (local $index i32)
  (local.set $holder (i32.wrap_i64 (local.get $object)))
  (block $computed
    (loop $inherited
      ;; An array has all properties in its shape, except its first `object.length` items. The atom of an index has the highest bit.
      (if (i32.and (i32.load8_u offset={object.flags} (local.get $holder)) (i32.const {object.isExotic}))
        (then
          (br_if $computed (i32.ne (i32.load16_u offset={object.class} (local.get $holder)) (i32.const {classes.array})))
          (br_if $computed (i32.lt_u (i32.xor (local.get $atom) (i32.const 0x8000_0000))
            (i32.load offset={object.length} (local.get $holder))))))
      (local.set $first (call $property (local.tee $shape (i32.load offset={object.shape} (local.get $holder))) (i32.const 0)))
      (local.set $link (i32.add (local.get $first) (i32.shl (i32.xor (i32.const -1) (i32.shr_u
        (i32.mul (local.get $atom) (i32.const {shape.hashFactor})) (i32.clz (i32.load offset={shape.hashMask} (local.get $shape)))))
        (i32.const 2))))
      (loop $next
        (if (local.tee $index (i32.and (i32.load (local.get $link)) (i32.const 0x3ff_ffff)))
          (then
            (local.set $link (i32.add (local.get $first)
              (local.tee $index (i32.shl (i32.sub (local.get $index) (i32.const 1)) (i32.const 3)))))
            (br_if $next (i32.ne (i32.load offset=4 (local.get $link)) (local.get $atom)))
            (br_if $computed (i32.shr_u (i32.load (local.get $link)) (i32.const 30)))
            (return (i64.load (i32.add (i32.load offset={object.values} (local.get $holder)) (local.get $index)))))))
      (br_if $inherited (local.tee $holder (i32.load offset={shape.prototype} (local.get $shape)))))
    (return (global.get $UNDEFINED)))
  (global.get $MISFIT))

(func $get-property (param $object i64) (param $atom i32) (result i64)
  (local $value i64)
  (if (i32.or (i64.ne (local.tee $value (call $peek (local.get $object) (local.get $atom))) (global.get $MISFIT)) (global.get $is-reply))
    (then (return (call $JS_DupValue (global.get $context) (local.get $value)))))
  (call $JS_GetProperty (global.get $context) (local.get $object) (local.get $atom)))

;; The `length` of an array, which is its first property. `object.length` can be less, and is 0 for a frozen or sparse array.
(func $array-length (param $array i64) (result i32)
  (local $length i64)
  (if (i64.le_u (local.tee $length (i64.load (i32.load offset={object.values} (i32.wrap_i64 (local.get $array))))) (global.get $LOW_BITS))
    (then (return (i32.wrap_i64 (local.get $length)))))
  (call $length (local.get $array)))

;; An item of an array.
(func $get-item (param $array i64) (param $index i32) (result i64)
  (if (i32.lt_u (local.get $index) (i32.load offset={object.length} (i32.wrap_i64 (local.get $array))))
    (then (return (call $JS_DupValue (global.get $context)
      (i64.load (i32.add (i32.load offset={object.items} (i32.wrap_i64 (local.get $array))) (i32.shl (local.get $index) (i32.const 3))))))))
  (call $get-property (local.get $array) (i32.or (local.get $index) (i32.const 0x8000_0000))))

;; The addresses of a `{}` and a `[]` that are never freed.
(global $empty-object (export "emptyObject") (mut i32) (i32.const 0))
(global $empty-array (export "emptyArray") (mut i32) (i32.const 0))

;; An object with the flags, class and shape of a sample. The caller sets the values of its properties at once.
(func $new-object (param $sample i32) (result i64)
  (local $object i32) (local $values i32) (local $last i32) (local $shape i32)
  ;; The engine collects garbage only when it makes an object.
  (if (i32.gt_u (i32.load offset={runtime.heapBytes} (global.get $runtime))
      (i32.load offset={runtime.collectionThreshold} (global.get $runtime)))
    (then (call $release (call $JS_NewObject (global.get $context)))))
  (call $count (local.tee $shape (i32.load offset={object.shape} (local.get $sample))) (i32.const 1))
  (local.set $object (call $js_malloc_rt (global.get $runtime) (i32.const {object.bytes})))
  (local.set $values (call $js_malloc_rt (global.get $runtime)
    (i32.shl (i32.load offset={shape.capacity} (local.get $shape)) (i32.const 3))))
  (if (i32.or (i32.eqz (local.get $object)) (i32.eqz (local.get $values))) (then unreachable))
  ;; Its kind for the collector, and its reference count.
  (i32.store8 (i32.sub (local.get $object) (i32.const {header.kindBefore})) (i32.const 0))
  (i32.store (i32.sub (local.get $object) (i32.const {header.countBefore})) (i32.const 1))
  ;; Flags, class and shape.
  (i64.store offset={object.flags} (local.get $object) (i64.load offset={object.flags} (local.get $sample)))
  (i32.store offset={object.values} (local.get $object) (local.get $values))
  (i64.store offset={object.weakReferences} (local.get $object) (i64.const 0))
  (i32.store (local.get $object) (local.tee $last (i32.load offset={runtime.collected} (global.get $runtime))))
  (i32.store offset=4 (local.get $object) (i32.add (global.get $runtime) (i32.const {runtime.collected})))
  (i32.store offset=4 (local.get $last) (local.get $object))
  (i32.store offset={runtime.collected} (global.get $runtime) (local.get $object))
  (call $object (local.get $object)))

;; Takes over values that lie side by side.
(func $new-array (param $values i32) (param $size i32) (result i64)
  (local $array i32) (local $items i32)
  (local.set $array (i32.wrap_i64 (call $new-object (global.get $empty-array))))
  (if (local.get $size)
    (then
      (if (i32.eqz (local.tee $items (call $js_malloc_rt (global.get $runtime) (local.get $size)))) (then unreachable))
      (memory.copy (local.get $items) (local.get $values) (local.get $size))))
  (i32.store offset={object.items} (local.get $array) (local.get $items))
  ;; Its capacity, its number of items, and its `length`.
  (i32.store offset={object.data} (local.get $array) (local.tee $size (i32.shr_u (local.get $size) (i32.const 3))))
  (i32.store offset={object.length} (local.get $array) (local.get $size))
  (i64.store (i32.load offset={object.values} (local.get $array)) (i64.extend_i32_u (local.get $size)))
  (call $object (local.get $array)))

;; The reference count that does not change; see build/heap.mjs.
(global $IMMORTAL i32 (i32.const {count.immortal}))

(func $count (param $at i32) (param $change i32)
  (if (i32.ne (i32.load (local.tee $at (i32.sub (local.get $at) (i32.const {header.countBefore})))) (global.get $IMMORTAL))
    (then (i32.store (local.get $at) (i32.add (i32.load (local.get $at)) (local.get $change))))))

;; Samples of records that lack a field in the middle, by a hash of their atoms. build/engine.mjs allocates the 64 slots.
(global $samples (export "samples") (mut i32) (i32.const 0))

;; Makes an object of fields with 16 bytes each: a value, which it takes over, and an atom. `$sample` has these atoms if it has as many.
(func $new-record (param $sample i32) (param $fields i32) (param $size i32) (result i64)
  (local $record i64) (local $to i32)
  (if (i32.ne (i32.shl (i32.load offset={shape.propertyCount} (i32.load offset={object.shape} (local.get $sample))) (i32.const 4))
      (local.get $size))
    (then (local.set $sample (call $sample-for (local.get $fields) (local.get $size)))))
  (local.set $to (i32.load offset={object.values} (i32.wrap_i64 (local.tee $record (call $new-object (local.get $sample))))))
  (loop $next
    (if (local.get $size)
      (then
        (i64.store (i32.add (local.get $to) (i32.shr_u (local.tee $size (i32.sub (local.get $size) (i32.const 16))) (i32.const 1)))
          (i64.load (i32.add (local.get $fields) (local.get $size))))
        (br $next))))
  (local.get $record))

(func $sample-for (param $fields i32) (param $size i32) (result i32)
  (local $at i32) (local $slot i32) (local $sample i32) (local $shape i32)
  (loop $next
    (local.set $slot (i32.mul (i32.add (local.get $slot) (i32.load offset=8 (i32.add (local.get $fields) (local.get $at))))
      (i32.const 0x9e37_79b1)))
    (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $size))))
  (local.set $slot (i32.add (global.get $samples) (i32.shl (i32.shr_u (local.get $slot) (i32.const 26)) (i32.const 2))))
  (if (local.tee $sample (i32.load (local.get $slot)))
    (then
      (local.set $shape (i32.load offset={object.shape} (local.get $sample)))
      (if (i32.eq (i32.shl (i32.load offset={shape.propertyCount} (local.get $shape)) (i32.const 4)) (local.get $size))
        (then
          (local.set $shape (call $property (local.get $shape) (i32.const 0)))
          (loop $next
            (if (i32.eqz (local.get $at)) (then (return (local.get $sample))))
            (br_if $next (i32.eq (i32.load offset=8 (i32.add (local.get $fields) (local.tee $at (i32.sub (local.get $at) (i32.const 16)))))
              (i32.load offset=4 (i32.add (local.get $shape) (i32.shr_u (local.get $at) (i32.const 1)))))))))
      (call $release (call $object (local.get $sample)))))
  (i32.store (local.get $slot) (local.tee $sample (i32.wrap_i64 (call $JS_NewObject (global.get $context)))))
  (loop $next
    (if (i32.lt_s (call $JS_DefinePropertyValue (global.get $context) (call $object (local.get $sample))
        (i32.load offset=8 (local.get $fields)) (i64.const 0) (global.get $PLAIN_PROPERTY)) (i32.const 0))
      (then unreachable))
    (local.set $fields (i32.add (local.get $fields) (i32.const 16)))
    (br_if $next (local.tee $size (i32.sub (local.get $size) (i32.const 16)))))
  (local.get $sample))

;; An object like a sample, with the values at `$from`.
(func $copy (param $sample i32) (param $from i32) (result i64)
  (local $copy i64) (local $to i32) (local $left i32) (local $value i64)
  (local.set $to (i32.load offset={object.values} (i32.wrap_i64 (local.tee $copy (call $new-object (local.get $sample))))))
  (local.set $left (i32.shl (i32.load offset={shape.propertyCount} (i32.load offset={object.shape} (local.get $sample))) (i32.const 3)))
  (memory.copy (local.get $to) (local.get $from) (local.get $left))
  (loop $next
    (if (local.get $left)
      (then
        (local.set $value (i64.load (i32.add (local.get $to) (local.tee $left (i32.sub (local.get $left) (i32.const 8))))))
        (br_if $next (i64.ge_s (local.get $value) (i64.const 0)))
        (drop (call $JS_DupValue (global.get $context) (local.get $value)))
        (br $next))))
  (local.get $copy))

(func (export "native:copy") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $copy (i32.load (local.get $arguments)) (i32.load offset={object.values} (i32.load (local.get $arguments)))))

;; `this` is an array with a function, and then keys and values in turn. The function gets the other keys.
(func (export "native:lookUp") (param i32) (param $this i64) (param $count i32) (param $arguments i32) (result i64)
  (local $key i64) (local $first i32) (local $at i32)
  (local.set $key (call $argument (local.get $count) (local.get $arguments) (i32.const 0)))
  (local.set $at (i32.add (local.tee $first (i32.load offset={object.items} (i32.wrap_i64 (local.get $this))))
    (i32.shl (i32.load offset={object.length} (i32.wrap_i64 (local.get $this))) (i32.const 3))))
  (loop $next
    (if (i32.gt_u (local.tee $at (i32.sub (local.get $at) (i32.const 16))) (local.get $first))
      (then
        (br_if $next (i64.ne (i64.load (local.get $at)) (local.get $key)))
        (return (call $JS_DupValue (global.get $context) (i64.load offset=8 (local.get $at)))))))
  (call $call-back (i64.load (local.get $first)) (local.get $key)))

(func (export "native:hasOnly") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $object i64) (local $shape i32) (local $left i32) (local $property i32)
  (if (i32.ne (call $tag (local.tee $object (i64.load (local.get $arguments)))) (global.get $OBJECT)) (then (return (global.get $TRUE))))
  ;; Objects of other classes, such as proxies, have properties that are not in their shapes.
  (if (i32.ne (i32.load16_u offset={object.class} (i32.wrap_i64 (local.get $object))) (i32.const {classes.object}))
    (then (return (global.get $FALSE))))
  (local.set $left (i32.load offset={shape.propertyCount} (local.tee $shape (call $shape (local.get $object)))))
  (loop $next
    (if (i32.eqz (local.get $left)) (then (return (global.get $TRUE))))
    (local.set $property (call $property (local.get $shape) (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))
    ;; It is deleted, or not enumerable.
    (br_if $next (i32.eqz (i32.and (i32.load (local.get $property)) (i32.const 0x1000_0000))))
    (br_if $next (i64.eq (global.get $TRUE)
      (call $get-field (i64.load offset=8 (local.get $arguments)) (i32.load offset=4 (local.get $property)) (local.get $left)))))
  (global.get $FALSE))
