;; JavaScript values. A name in braces is a number from layout.json.

(global $runtime (export "runtime") (mut i32) (i32.const 0))
(global $context (export "context") (mut i32) (i32.const 0))

(global $BIG_INT i32 (i32.const {tag.bigInt}))
(global $STRING i32 (i32.const {tag.string}))
(global $OBJECT i32 (i32.const {tag.object}))
(global $SHORT_BIG_INT i32 (i32.const {tag.shortBigInt}))
(global $FALSE i64 (i64.const 0x1_0000_0000))
(global $TRUE i64 (i64.const 0x1_0000_0001))
(global $NULL i64 (i64.const 0x2_0000_0000))
(global $UNDEFINED i64 (i64.const 0x3_0000_0000))
(global $EXCEPTION i64 (i64.const 0x6_0000_0000))
;; Stands for a value that does not fit its plan. Every encoder refuses it, as it refuses the exception of a getter.
(global $MISFIT i64 (i64.const 0x6_0000_0000))
;; Configurable, writable and enumerable.
(global $PLAIN_PROPERTY i32 (i32.const 7))

;; It is 0 for a number that is an i32.
(func $tag (param $value i64) (result i32)
  (i32.wrap_i64 (i64.shr_s (local.get $value) (i64.const 32))))

(func $is-absent (param $value i64) (result i32)
  (i32.or (i64.eq (local.get $value) (global.get $UNDEFINED)) (i64.eq (local.get $value) (global.get $NULL))))

;; Floats have all the bit patterns that no tag has.
(func $is-number (param $value i64) (result i32)
  (local $tag i32)
  (i32.or
    (i32.eqz (local.tee $tag (call $tag (local.get $value))))
    (i32.gt_u (i32.sub (local.get $tag) (global.get $BIG_INT)) (i32.const 16))))

;; The tag after `$STRING` is that of a string in several parts.
(func $is-string (param $value i64) (result i32)
  (i32.le_u (i32.sub (call $tag (local.get $value)) (global.get $STRING)) (i32.const 1)))

(func $is-bytes (param $value i64) (result i32)
  (i32.eq (call $JS_GetTypedArrayType (local.get $value)) (i32.const 2)))

(func $object (param $address i32) (result i64)
  (i64.or (i64.const 0xffff_ffff_0000_0000) (i64.extend_i32_u (local.get $address))))

(func $boolean (param $is-true i32) (result i64)
  (select (global.get $TRUE) (global.get $FALSE) (local.get $is-true)))

;; Only values with a negative tag have a reference count.
(func $release (param $value i64)
  (if (i64.lt_s (local.get $value) (i64.const 0))
    (then (call $JS_FreeValue (global.get $context) (local.get $value)))))

(func $float (param $value i64) (result f64)
  (if (i64.le_u (local.get $value) (global.get $LOW_BITS)) (then (return (f64.convert_i32_s (i32.wrap_i64 (local.get $value))))))
  (drop (call $JS_ToFloat64 (global.get $context) (global.get $returned) (local.get $value)))
  (f64.load (global.get $returned)))

;; The low 64 bits of a bigint, or a number that is an integer.
(func $integer (param $value i64) (result i64)
  (if (i32.eq (call $tag (local.get $value)) (global.get $SHORT_BIG_INT))
    (then (return (i64.extend32_s (local.get $value)))))
  (if (call $is-number (local.get $value))
    (then (return (i64.trunc_sat_f64_s (call $float (local.get $value))))))
  (drop (call $JS_ToBigInt64 (global.get $context) (global.get $returned) (local.get $value)))
  (i64.load (global.get $returned)))

(func $length (param $array i64) (result i32)
  (drop (call $JS_GetLength (global.get $context) (local.get $array) (global.get $returned)))
  (i32.load (global.get $returned)))

;; Takes over the item.
(func $set-item (param $array i64) (param $index i32) (param $item i64)
  (drop (call $JS_DefinePropertyValueUint32
    (global.get $context) (local.get $array) (local.get $index) (local.get $item) (global.get $PLAIN_PROPERTY))))

;; The address and size of a Uint8Array. Both are 0 if its buffer is detached. The size is read from the object, because
;; the one that the engine returns is not updated when a buffer is resized.
(func $bytes (param $value i64) (result i32 i32)
  (local $bytes i32)
  (local.tee $bytes (call $JS_GetUint8Array (global.get $context) (global.get $returned) (local.get $value)))
  (if (result i32) (local.get $bytes)
    (then (i32.load offset={object.length} (i32.wrap_i64 (local.get $value))))
    (else (i32.const 0))))

(func $new-bytes (param $bytes i32) (param $size i32) (result i64)
  (call $JS_NewUint8ArrayCopy (global.get $context) (local.get $bytes) (local.get $size)))

;; The address and size of the string or list that is stored at `$at` in the canonical ABI.
(func $span (param $at i32) (result i32 i32)
  (i32.load (local.get $at))
  (i32.load offset=4 (local.get $at)))

;; Native functions get the context, `this`, the number of their arguments, and the arguments' address.

(func (export "native:toBytes") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $encode-to-bytes (global.get $written) (call $append-string (i64.load (local.get $arguments)))))

(func (export "native:toText") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $new-string (call $bytes (i64.load (local.get $arguments)))))

(func (export "native:compare") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $left i32) (local $left-size i32) (local $right i32) (local $right-size i32) (local $order i32)
  (call $bytes (i64.load (local.get $arguments))) (local.set $left-size) (local.set $left)
  (call $bytes (i64.load offset=8 (local.get $arguments))) (local.set $right-size) (local.set $right)
  (local.set $order (call $memcmp (local.get $left) (local.get $right)
    (select (local.get $left-size) (local.get $right-size) (i32.lt_u (local.get $left-size) (local.get $right-size)))))
  (i64.extend_i32_u (select (local.get $order) (i32.sub (local.get $left-size) (local.get $right-size)) (local.get $order))))

(func (export "native:timingSafeEqual") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $left i32) (local $right i32) (local $size i32) (local $differences i32)
  (call $bytes (i64.load (local.get $arguments))) (local.set $size) (local.set $left)
  (call $bytes (i64.load offset=8 (local.get $arguments)))
  (if (i32.ne (local.get $size)) (then (return (global.get $FALSE))))
  (local.set $right)
  (loop $next
    (if (local.get $size)
      (then
        (local.set $size (i32.sub (local.get $size) (i32.const 1)))
        (local.set $differences (i32.or (local.get $differences) (i32.xor
          (i32.load8_u (i32.add (local.get $left) (local.get $size))) (i32.load8_u (i32.add (local.get $right) (local.get $size))))))
        (br $next))))
  (call $boolean (i32.eqz (local.get $differences))))

;; Joins an array of parts. Each is a Uint8Array, or an array of small integers.
(func (export "native:join") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $parts i64) (local $part i64) (local $count i32) (local $index i32) (local $size i32) (local $at i32)
  (local.set $count (call $length (local.tee $parts (i64.load (local.get $arguments)))))
  (global.get $written)
  (loop $next-part
    (if (i32.lt_u (local.get $index) (local.get $count))
      (then
        (local.set $part (call $JS_GetPropertyUint32 (global.get $context) (local.get $parts) (local.get $index)))
        (if (call $is-bytes (local.get $part))
          (then (call $append-bytes (call $bytes (local.get $part))))
          (else
            (local.set $size (call $length (local.get $part)))
            (local.set $at (i32.const 0))
            (loop $next-byte
              (if (i32.lt_u (local.get $at) (local.get $size))
                (then
                  (call $append-byte (i32.wrap_i64 (call $JS_GetPropertyUint32 (global.get $context) (local.get $part) (local.get $at))))
                  (local.set $at (i32.add (local.get $at) (i32.const 1)))
                  (br $next-byte))))))
        (call $release (local.get $part))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br $next-part))))
  (call $new-bytes (call $take)))
