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

;; The value of a property, which is likely to have this index. Here and in `$set-field`, a call costs more than the rest, so the
;; functions above are written out.
(func $get-field (param $object i64) (param $atom i32) (param $index i32) (result i64)
  (local $shape i32) (local $offset i32) (local $property i64)
  (block $elsewhere
    (local.set $shape (i32.load offset={object.shape} (i32.wrap_i64 (local.get $object))))
    (br_if $elsewhere (i32.ge_u (local.get $index) (i32.load offset={shape.propertyCount} (local.get $shape))))
    (local.set $property (i64.load offset={shape.propertiesAfterMask} (i32.add
      (i32.add (local.get $shape) (i32.shl (i32.load offset={shape.hashMask} (local.get $shape)) (i32.const 2)))
      (local.tee $offset (i32.shl (local.get $index) (i32.const 3))))))
    ;; The two highest flags are 0 unless the value is computed.
    (br_if $elsewhere (i64.ne (i64.shr_u (local.get $property) (i64.const 30)) (i64.shl (i64.extend_i32_u (local.get $atom)) (i64.const 2))))
    (return (call $JS_DupValue (global.get $context)
      (i64.load (i32.add (i32.load offset={object.values} (i32.wrap_i64 (local.get $object))) (local.get $offset))))))
  (call $JS_GetProperty (global.get $context) (local.get $object) (local.get $atom)))

;; The address of a `{}` that is never freed.
(global $empty-object (export "emptyObject") (mut i32) (i32.const 0))

;; An empty object with memory for the values of a shape.
(func $new-object (param $shape i32) (result i64)
  (local $object i32) (local $values i32) (local $last i32) (local $capacity i32)
  ;; The engine collects garbage only when it makes an object.
  (if (i32.gt_u (i32.load offset={runtime.heapBytes} (global.get $runtime))
      (i32.load offset={runtime.collectionThreshold} (global.get $runtime)))
    (then (call $release (call $JS_NewObject (global.get $context)))))
  (local.set $capacity (i32.load offset={shape.capacity} (local.get $shape)))
  (call $count (local.tee $shape (i32.load offset={object.shape} (global.get $empty-object))) (i32.const 1))
  (if (i32.lt_u (local.get $capacity) (i32.load offset={shape.capacity} (local.get $shape)))
    (then (local.set $capacity (i32.load offset={shape.capacity} (local.get $shape)))))
  (local.set $object (call $js_malloc_rt (global.get $runtime) (i32.const {object.bytes})))
  (local.set $values (call $js_malloc_rt (global.get $runtime) (i32.shl (local.get $capacity) (i32.const 3))))
  (if (i32.or (i32.eqz (local.get $object)) (i32.eqz (local.get $values))) (then unreachable))
  ;; Its kind for the collector, and its reference count.
  (i32.store8 (i32.sub (local.get $object) (i32.const {header.kindBefore})) (i32.const 0))
  (i32.store (i32.sub (local.get $object) (i32.const {header.countBefore})) (i32.const 1))
  ;; Flags, class and shape.
  (i64.store offset={object.flags} (local.get $object) (i64.load offset={object.flags} (global.get $empty-object)))
  (i32.store offset={object.values} (local.get $object) (local.get $values))
  (i64.store offset={object.weakReferences} (local.get $object) (i64.const 0))
  (i32.store (local.get $object) (local.tee $last (i32.load offset={runtime.collected} (global.get $runtime))))
  (i32.store offset=4 (local.get $object) (i32.add (global.get $runtime) (i32.const {runtime.collected})))
  (i32.store offset=4 (local.get $last) (local.get $object))
  (i32.store offset={runtime.collected} (global.get $runtime) (local.get $object))
  (call $object (local.get $object)))

;; `$empty-object` or a sample of src/codec/plan.ts must have the object's old shape, so that its count does not reach 0.
(func $set-shape (param $object i64) (param $shape i32)
  (local $old i32)
  (local.set $old (i32.load offset={object.shape} (i32.wrap_i64 (local.get $object))))
  (if (i32.ne (i32.load (i32.sub (local.get $old) (i32.const {header.countBefore}))) (global.get $IMMORTAL))
    (then (call $count (local.get $old) (i32.const -1))))
  (if (i32.ne (i32.load (i32.sub (local.get $shape) (i32.const {header.countBefore}))) (global.get $IMMORTAL))
    (then (call $count (local.get $shape) (i32.const 1))))
  (i32.store offset={object.shape} (i32.wrap_i64 (local.get $object)) (local.get $shape)))

;; The reference count that does not change; see build/heap.mjs.
(global $IMMORTAL i32 (i32.const {count.immortal}))

(func $count (param $at i32) (param $change i32)
  (if (i32.ne (i32.load (local.tee $at (i32.sub (local.get $at) (i32.const {header.countBefore})))) (global.get $IMMORTAL))
    (then (i32.store (local.get $at) (i32.add (i32.load (local.get $at)) (local.get $change))))))

;; The shape of the sample in a field's plan.
(func $sample (param $field i32) (result i32)
  (i32.load offset={object.shape} (i32.and (i32.load offset=12 (local.get $field)) (i32.const -2))))

(func $new-record (param $plan i32) (result i64)
  (if (i32.eq (i32.load offset=4 (local.get $plan)) (i32.const 8)) (then (return (call $JS_NewObject (global.get $context)))))
  (call $new-object (call $sample (i32.sub (i32.add (local.get $plan) (i32.load offset=4 (local.get $plan))) (i32.const 16)))))

;; Adds a field to an object of `$new-record`, in the plan's order. Takes over the value.
(func $set-field (param $record i64) (param $plan i32) (param $field i32) (param $value i64)
  (local $index i32) (local $sample i32)
  (local.set $index (i32.shr_u (i32.sub (local.get $field) (local.get $plan)) (i32.const 4)))
  (local.set $sample (i32.load offset={object.shape} (i32.and (i32.load offset=12 (local.get $field)) (i32.const -2))))
  ;; Whether the record has all fields before this one, and the sample has this one too.
  (if (i32.and
      (i32.eq (local.get $index)
        (i32.load offset={shape.propertyCount} (i32.load offset={object.shape} (i32.wrap_i64 (local.get $record)))))
      (i32.lt_u (local.get $index) (i32.load offset={shape.propertyCount} (local.get $sample))))
    (then
      (i64.store (i32.add (i32.load offset={object.values} (i32.wrap_i64 (local.get $record))) (i32.shl (local.get $index) (i32.const 3)))
        (local.get $value))
      (call $set-shape (local.get $record) (local.get $sample)))
    (else
      (drop (call $JS_DefinePropertyValue
        (global.get $context) (local.get $record) (i32.load (local.get $field)) (local.get $value) (global.get $PLAIN_PROPERTY))))))

(func (export "native:copy") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $object i64) (local $copy i64) (local $shape i32) (local $left i32)
  (local.set $shape (call $shape (local.tee $object (i64.load (local.get $arguments)))))
  (call $set-shape (local.tee $copy (call $new-object (local.get $shape))) (local.get $shape))
  (local.set $left (i32.load offset={shape.propertyCount} (local.get $shape)))
  (loop $next
    (if (local.get $left)
      (then
        (i64.store (call $slot (local.get $copy) (local.tee $left (i32.sub (local.get $left) (i32.const 1))))
          (call $JS_DupValue (global.get $context) (i64.load (call $slot (local.get $object) (local.get $left)))))
        (br $next))))
  (local.get $copy))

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
