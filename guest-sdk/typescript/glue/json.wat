;; Writes JSON in UTF-8, as `stringifyInTypeScript` of src/json.ts does. `stringifySlowly` there gets the values that are unusual or
;; refused. As in `JSON.stringify`, each getter and each `toJSON` runs once, and in the same order.
;;
;; `$json` is the address of the words that src/json.ts has made: 0 `stringifySlowly`, 4 the atom `toJSON`, 8 the atom
;; `Symbol.toStringTag`, and from 12 on four pairs of an atom and the address of the method that `Date` has under it.
(global $json (mut i32) (i32.const 0))

;; The results of the functions here.
(global $THROWN i32 (i32.const 0))
(global $WRITTEN i32 (i32.const 1))
;; For a value that JSON does not have, such as undefined.
(global $LEFT_OUT i32 (i32.const 2))

(func (export "native:stringify") (param i32 i64 i32) (param $arguments i32) (result i64)
  (local $start i32) (local $outcome i32)
  (global.set $json (i32.load (local.get $arguments)))
  (local.set $start (global.get $written))
  (local.set $outcome (call $append-json
    (call $JS_DupValue (global.get $context) (i64.load offset=16 (local.get $arguments))) (i32.load offset=8 (local.get $arguments))
    (i32.const 0)))
  (select (call $encode-to-bytes (local.get $start) (i32.eq (local.get $outcome) (global.get $WRITTEN))) (global.get $EXCEPTION)
    (local.get $outcome)))

;; Appends the value of the property `$key`, which is an atom, and releases it.
(func $append-json (param $value i64) (param $key i32) (param $depth i32) (result i32)
  (local $method i64) (local $original i64) (local $name i64)
  (local.set $original (global.get $UNDEFINED))
  (block $done (result i32)
    (block $plain
      (if (call $class (local.get $value))
        (then
          (if (call $append-date (local.get $value)) (then (br $done (global.get $WRITTEN))))
          (local.set $method (call $get-property (local.get $value) (i32.load offset=4 (global.get $json)))))
        (else
          (br_if $plain (i32.eqz (call $is-bigint (local.get $value))))
          (local.set $method (call $JS_GetProperty (global.get $context) (local.get $value) (i32.load offset=4 (global.get $json))))))
      (br_if $plain (i64.eq (local.get $method) (global.get $UNDEFINED)))
      (drop (br_if $done (global.get $THROWN) (i64.eq (local.get $method) (global.get $EXCEPTION))))
      (if (call $JS_IsFunction (global.get $context) (local.get $method))
        (then
          (i64.store (global.get $returned) (local.tee $name (call $JS_AtomToString (global.get $context) (local.get $key))))
          (local.set $value (call $JS_Call
            (global.get $context) (local.get $method) (local.tee $original (local.get $value)) (i32.const 1) (global.get $returned)))
          (call $release (local.get $name))))
      (call $release (local.get $method)))
    (call $append-plain (local.get $value) (local.get $original) (local.get $depth)))
  (call $release (local.get $original))
  (call $release (local.get $value)))

(func $is-bigint (param $value i64) (result i32)
  (i32.or (i32.eq (call $tag (local.get $value)) (global.get $BIG_INT))
    (i32.eq (call $tag (local.get $value)) (global.get $SHORT_BIG_INT))))

;; Appends a value without asking for its `toJSON`. If that of another value has made it, `$original` is that other one.
(func $append-plain (param $value i64) (param $original i64) (param $depth i32) (result i32)
  (local $start i32) (local $text i64)
  (local.set $start (global.get $written))
  (block $unusual
    (if (call $is-string (local.get $value))
      (then (br_if $unusual (i32.eqz (call $append-quoted (local.get $value)))) (return (global.get $WRITTEN))))
    (if (call $class (local.get $value))
      (then
        ;; TypeScript finds a value that contains itself.
        (br_if $unusual (i32.gt_u (local.tee $depth (i32.add (local.get $depth) (i32.const 1))) (i32.const 64)))
        (if (i32.eq (call $class (local.get $value)) (i32.const {classes.array}))
          (then (return (call $append-items (local.get $value) (local.get $depth)))))
        (br_if $unusual (i32.ne (call $class (local.get $value)) (i32.const {classes.object})))
        ;; What inherits from a Map, a Set or a Uint8Array has a tag.
        (br_if $unusual (i64.ne (call $peek (local.get $value) (i32.load offset=8 (global.get $json))) (global.get $UNDEFINED)))
        (return (call $append-members (local.get $value) (local.get $depth)))))
    (if (i64.eq (local.get $value) (global.get $EXCEPTION)) (then (return (global.get $THROWN))))
    (if (i64.eq (local.get $value) (global.get $UNDEFINED)) (then (return (global.get $LEFT_OUT))))
    (block $usual
      (br_if $usual (i64.eq (i64.or (local.get $value) (i64.const 1)) (global.get $TRUE)))
      (br_if $usual (i32.and (i64.eq (local.get $value) (global.get $NULL)) (i64.eq (local.get $original) (global.get $UNDEFINED))))
      (br_if $usual (call $is-bigint (local.get $value)))
      (br_if $unusual (i32.eqz (call $is-number (local.get $value))))
      (br_if $unusual (i32.eqz (f64.lt (f64.abs (call $float (local.get $value))) (f64.const inf)))))
    (call $append-string (local.tee $text (call $JS_ToString (global.get $context) (local.get $value))))
    (call $release (local.get $text))
    (return))
  (global.set $written (local.get $start))
  (i64.store (global.get $returned) (local.get $value))
  (i64.store offset=8 (global.get $returned) (local.get $original))
  (local.set $text (call $JS_Call
    (global.get $context) (call $object (i32.load (global.get $json))) (global.get $UNDEFINED) (i32.const 2) (global.get $returned)))
  (if (i64.eq (local.get $text) (global.get $EXCEPTION)) (then (return (global.get $THROWN))))
  (if (i64.eq (local.get $text) (global.get $UNDEFINED)) (then (return (global.get $LEFT_OUT))))
  (call $append-bytes (call $bytes (local.get $text)))
  (call $release (local.get $text))
  (global.get $WRITTEN))

;; Returns 0 unless the value is a Date in the years 1 to 9999 that has the engine's methods.
(func $append-date (param $date i64) (result i32)
  (local $at i32) (local $time f64)
  (block $other
    (br_if $other (i32.ne (call $class (local.get $date)) (i32.const {classes.date})))
    (local.set $time (call $float (i64.load offset={object.data} (i32.wrap_i64 (local.get $date)))))
    (br_if $other (i32.eqz (i32.and (f64.ge (local.get $time) (f64.const -62135596800000))
      (f64.lt (local.get $time) (f64.const 253402300800000)))))
    (loop $next
      (br_if $other (i64.ne (call $peek (local.get $date) (i32.load offset=12 (i32.add (global.get $json) (local.get $at))))
        (call $object (i32.load offset=16 (i32.add (global.get $json) (local.get $at))))))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 32))))
    (call $append-byte (i32.const 0x22))
    (call $append-timestamp (call $multiply (call $widen (i64.trunc_f64_s (local.get $time))) (i64.const 1_000_000) (i64.const 0))
      (i32.const 3))
    (call $append-byte (i32.const 0x22))
    (return (i32.const 1)))
  (i32.const 0))

(func $append-items (param $array i64) (param $depth i32) (result i32)
  (local $count i32) (local $index i32) (local $outcome i32)
  (local.set $count (call $array-length (local.get $array)))
  (call $append-byte (i32.const 0x5b))
  (loop $next
    (if (i32.lt_u (local.get $index) (local.get $count))
      (then
        (if (local.get $index) (then (call $append-byte (i32.const 0x2c))))
        (local.set $outcome (call $append-json
          (call $get-item (local.get $array) (local.get $index)) (i32.or (local.get $index) (i32.const 0x8000_0000)) (local.get $depth)))
        (if (i32.eqz (local.get $outcome)) (then (return (global.get $THROWN))))
        ;; null
        (if (i32.eq (local.get $outcome) (global.get $LEFT_OUT)) (then (i32.store (call $append (i32.const 4)) (i32.const 0x6c6c_756e))))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br $next))))
  (call $append-byte (i32.const 0x5d))
  (global.get $WRITTEN))

(func $append-members (param $object i64) (param $depth i32) (result i32)
  (local $names i32) (local $count i32) (local $index i32) (local $atom i32) (local $name i64) (local $first i32) (local $start i32)
  (local $outcome i32)
  ;; The enumerable names that are strings. Each has 8 bytes, and ends with its atom.
  (if (call $JS_GetOwnPropertyNames
      (global.get $context) (global.get $returned) (i32.add (global.get $returned) (i32.const 4)) (local.get $object) (i32.const 0x11))
    (then (return (global.get $THROWN))))
  (call $span (global.get $returned)) (local.set $count) (local.set $names)
  (call $append-byte (i32.const 0x7b))
  (local.set $first (global.get $written))
  (local.set $outcome (global.get $WRITTEN))
  (loop $next
    (if (i32.lt_u (local.get $index) (local.get $count))
      (then
        (if (i32.ne (local.tee $start (global.get $written)) (local.get $first)) (then (call $append-byte (i32.const 0x2c))))
        (local.set $atom (i32.load offset=4 (i32.add (local.get $names) (i32.shl (local.get $index) (i32.const 3)))))
        (local.set $outcome
          (call $append-plain (local.tee $name (call $JS_AtomToString (global.get $context) (local.get $atom))) (i64.const 0)
            (i32.const 0)))
        (call $release (local.get $name))
        (call $append-byte (i32.const 0x3a))
        (if (local.get $outcome)
          (then (local.set $outcome
            (call $append-json (call $get-field (local.get $object) (local.get $atom) (local.get $index)) (local.get $atom)
              (local.get $depth)))))
        (if (i32.eq (local.get $outcome) (global.get $LEFT_OUT)) (then (global.set $written (local.get $start))))
        (local.set $index (i32.add (local.get $index) (i32.const 1)))
        (br_if $next (local.get $outcome)))))
  (call $JS_FreePropertyEnum (global.get $context) (local.get $names) (local.get $count))
  (call $append-byte (i32.const 0x7d))
  (i32.ne (local.get $outcome) (global.get $THROWN)))

;; The offset of the first byte in the output from `$at` on that needs an escape. If there is none before `$end`, it is `$end`.
(func $next-escape (param $at i32) (param $end i32) (result i32)
  (local $word i64)
  (loop $next
    ;; Subtracting 1 from a zero, or 32 from a control character, sets the byte's highest bit.
    (i64.sub (local.tee $word (i64.load (i32.add (global.get $output) (local.get $at)))) (i64.const 0x2020_2020_2020_2020))
    (i64.or (i64.sub (i64.xor (local.get $word) (i64.const 0x2222_2222_2222_2222)) (i64.const 0x0101_0101_0101_0101)))
    (i64.or (i64.sub (i64.xor (local.get $word) (i64.const 0x5c5c_5c5c_5c5c_5c5c)) (i64.const 0x0101_0101_0101_0101)))
    (local.set $word (i64.and (i64.and (i64.xor (local.get $word) (i64.const -1))) (i64.const 0x8080_8080_8080_8080)))
    (local.set $at (i32.add (local.get $at) (i32.shr_u (i32.wrap_i64 (i64.ctz (local.get $word))) (i32.const 3))))
    (br_if $next (i32.and (i64.eqz (local.get $word)) (i32.lt_u (local.get $at) (local.get $end)))))
  (select (local.get $at) (local.get $end) (i32.lt_u (local.get $at) (local.get $end))))

;; Returns 0 for a lone surrogate.
(func $append-quoted (param $string i64) (result i32)
  (local $first i32) (local $at i32) (local $end i32) (local $size i32)
  (call $append-byte (i32.const 0x22))
  (local.set $at (global.get $written))
  (if (i32.eqz (call $append-string (local.get $string))) (then (return (i32.const 0))))
  (local.set $first (local.tee $at (call $next-escape (local.get $at) (local.tee $end (global.get $written)))))
  (if (i32.lt_u (local.get $at) (local.get $end))
    (then
      ;; The rest is appended again with escapes, and then moves to its place.
      (loop $next
        (call $append-escape (i32.load8_u (i32.add (global.get $output) (local.get $at))))
        (local.set $size (i32.sub (call $next-escape (local.tee $at (i32.add (local.get $at) (i32.const 1))) (local.get $end))
          (local.get $at)))
        (memory.copy (call $append (local.get $size)) (i32.add (global.get $output) (local.get $at)) (local.get $size))
        (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (local.get $size))) (local.get $end))))
      (memory.copy (i32.add (global.get $output) (local.get $first)) (call $take (local.get $end)) (local.tee $size))
      (global.set $written (i32.add (local.get $first) (local.get $size)))))
  (call $append-byte (i32.const 0x22))
  (i32.const 1))

(func $append-escape (param $byte i32)
  (local $letter i32)
  (local.set $letter (select (local.get $byte) (i32.const 0x75) (i32.ge_u (local.get $byte) (i32.const 0x20))))
  ;; The letters b, t, n, u, f and r, for the bytes 8 to 13.
  (if (i32.lt_u (i32.sub (local.get $byte) (i32.const 8)) (i32.const 6))
    (then (local.set $letter (i32.and (i32.const 0xff)
      (i32.wrap_i64 (i64.shr_u (i64.const 0x7266_756e_7462) (i64.extend_i32_u (i32.shl (local.get $byte) (i32.const 3)))))))))
  (i32.store16 (call $append (i32.const 2)) (i32.or (i32.shl (local.get $letter) (i32.const 8)) (i32.const 0x5c)))
  (if (i32.eq (local.get $letter) (i32.const 0x75))
    (then (i32.store (call $append (i32.const 4)) (i32.or (i32.shl (call $to-hex (i32.and (local.get $byte) (i32.const 15))) (i32.const 24))
      (i32.or (i32.shl (i32.shr_u (local.get $byte) (i32.const 4)) (i32.const 16)) (i32.const 0x30_3030)))))))
