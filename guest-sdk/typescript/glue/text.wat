;; Converts between strings and UTF-8. The engine takes up to 45 instructions for each character, and these functions take ASCII
;; in whole words.

(func $is-ascii (param $at i32) (param $size i32) (result i32)
  (local $last i32)
  (if (i32.lt_u (local.get $size) (i32.const 8))
    (then (return (i64.eqz (i64.and (i64.load (local.get $at))
      (i64.shr_u (i64.const 0x80_8080_8080_8080) (i64.extend_i32_u (i32.shl (i32.sub (i32.const 7) (local.get $size)) (i32.const 3)))))))))
  (i64.load (local.tee $last (i32.sub (i32.add (local.get $at) (local.get $size)) (i32.const 8))))
  (loop $next (param i64) (result i64)
    (i64.or (i64.load (local.get $at)))
    (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $last))))
  (i64.eqz (i64.and (i64.const 0x8080_8080_8080_8080))))

;; The rest of the call's area in the shared buffer, which hostd puts back anyway. Both are 0 in other calls.
(global $strings (mut i32) (i32.const 0))
(global $strings-end (mut i32) (i32.const 0))

;; The first short ASCII strings of a call are made there. They are immortal, so the engine neither allocates nor frees them.
(func $new-string (param $bytes i32) (param $size i32) (result i64)
  (local $string i32) (local $end i32) (local $at i32) (local $word i64) (local $all i64)
  (block $other
    (br_if $other (i32.ge_u (i32.sub (local.get $size) (i32.const 1)) (i32.const 64)))
    ;; 8 bytes for the block's header, 24 for the string's, and whole words for the characters and a final zero.
    (local.set $string (i32.add (global.get $strings) (i32.const 8)))
    (local.set $end (i32.add (local.get $string) (i32.and (i32.add (local.get $size) (i32.const 32)) (i32.const -8))))
    (br_if $other (i32.gt_u (local.get $end) (global.get $strings-end)))
    (loop $next
      (local.set $all (i64.or (local.get $all) (local.get $word)))
      (i64.store offset={string.characters} (i32.add (local.get $string) (local.get $at))
        (local.tee $word (i64.load (i32.add (local.get $bytes) (local.get $at)))))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $size))))
    ;; The last word has bytes from beyond the text.
    (local.set $word (i64.shl (local.get $word) (i64.extend_i32_u (i32.shl (i32.sub (local.get $at) (local.get $size)) (i32.const 3)))))
    (br_if $other (i64.ne (i64.and (i64.or (local.get $all) (local.get $word)) (i64.const 0x8080_8080_8080_8080)) (i64.const 0)))
    (i32.store8 offset={string.characters} (i32.add (local.get $string) (local.get $size)) (i32.const 0))
    (i64.store (global.get $strings) (i64.shl (i64.extend_i32_u (global.get $IMMORTAL)) (i64.const 32)))
    (i64.store (local.get $string) (i64.extend_i32_u (local.get $size)))
    (i64.store offset=8 (local.get $string) (i64.const 0))
    (global.set $strings (local.get $end))
    (return (i64.or (i64.const 0xffff_fff9_0000_0000) (i64.extend_i32_u (local.get $string)))))
  (if (result i64) (call $is-ascii (local.get $bytes) (local.get $size))
    (then (call $new-narrow-string (local.get $bytes) (local.get $size)))
    (else (call $new-wide-string (local.get $bytes) (local.get $size)))))

;; A string with one character for each byte. The engine copies UTF-16 unseen, so the bytes are copied as that, with room for a
;; final zero, and then get the length of a narrow string.
(func $new-narrow-string (param $bytes i32) (param $size i32) (result i64)
  (local $string i64)
  (if (i32.eqz (local.get $size)) (then (return (call $JS_NewStringLen (global.get $context) (local.get $bytes) (i32.const 0)))))
  (local.set $string (call $JS_NewStringUTF16
    (global.get $context) (local.get $bytes) (i32.add (i32.shr_u (local.get $size) (i32.const 1)) (i32.const 1))))
  (if (i64.ne (local.get $string) (global.get $EXCEPTION))
    (then
      (i32.store (i32.wrap_i64 (local.get $string)) (local.get $size))
      (i32.store8 offset={string.characters} (i32.add (i32.wrap_i64 (local.get $string)) (local.get $size)) (i32.const 0))))
  (local.get $string))

;; Decodes UTF-8 that is not in the output. The engine gets what is invalid, and replaces it. It also gets more than 1 MiB, because
;; this function needs twice the size in the output.
(func $new-wide-string (param $bytes i32) (param $size i32) (result i64)
  (local $at i32) (local $end i32) (local $first i32) (local $to i32) (local $word i32) (local $spread i64) (local $all i32)
  (if (i32.gt_u (local.get $size) (i32.const 0x10_0000))
    (then (return (call $JS_NewStringLen (global.get $context) (local.get $bytes) (local.get $size)))))
  (local.set $to (local.tee $first (call $append (i32.shl (local.get $size) (i32.const 1)))))
  (global.set $written (i32.sub (local.get $first) (global.get $output)))
  (local.set $end (i32.add (local.tee $at (local.get $bytes)) (local.get $size)))
  (block $invalid
    (loop $next
      (if (i32.and (i32.eqz (i32.and (local.tee $word (i32.load (local.get $at))) (i32.const 0x8080_8080)))
          (i32.lt_u (i32.add (local.get $at) (i32.const 4)) (local.get $end)))
        (then
          (local.set $spread (i64.and (i64.or (local.tee $spread (i64.extend_i32_u (local.get $word)))
            (i64.shl (local.get $spread) (i64.const 16)))
            (i64.const 0xffff_0000_ffff)))
          (i64.store (local.get $to) (i64.and (i64.or (local.get $spread) (i64.shl (local.get $spread) (i64.const 8)))
            (i64.const 0xff_00ff_00ff_00ff)))
          (local.set $at (i32.add (local.get $at) (i32.const 4)))
          (local.set $to (i32.add (local.get $to) (i32.const 8)))
          (br $next)))
      ;; Leaves the character in `$word`, and its number of bytes on the stack.
      (block $decoded (result i32)
        (if (i32.eqz (i32.and (local.get $word) (i32.const 0x80)))
          (then (local.set $word (i32.and (local.get $word) (i32.const 0x7f))) (br $decoded (i32.const 1))))
        (if (i32.eq (i32.and (local.get $word) (i32.const 0xc0e0)) (i32.const 0x80c0))
          (then
            (local.set $word (i32.or (i32.shl (i32.and (local.get $word) (i32.const 0x1f)) (i32.const 6))
              (i32.and (i32.shr_u (local.get $word) (i32.const 8)) (i32.const 0x3f))))
            (br_if $invalid (i32.lt_u (local.get $word) (i32.const 0x80)))
            (br $decoded (i32.const 2))))
        (if (i32.eq (i32.and (local.get $word) (i32.const 0xc0_c0f0)) (i32.const 0x80_80e0))
          (then
            (br_if $invalid (i32.lt_u (local.tee $word (call $join-three (local.get $word))) (i32.const 0x800)))
            (br $decoded (i32.const 3))))
        (br_if $invalid (i32.ne (i32.and (local.get $word) (i32.const 0xc0c0_c0f8)) (i32.const 0x8080_80f0)))
        (local.set $word (i32.or (i32.shl (call $join-three (local.get $word)) (i32.const 6))
          (i32.and (i32.shr_u (local.get $word) (i32.const 24)) (i32.const 0x3f))))
        (br_if $invalid (i32.ge_u (local.tee $word (i32.sub (local.get $word) (i32.const 0x1_0000))) (i32.const 0x10_0000)))
        (i32.store16 (local.get $to) (i32.or (i32.shr_u (local.get $word) (i32.const 10)) (i32.const 0xd800)))
        (local.set $to (i32.add (local.get $to) (i32.const 2)))
        (local.set $word (i32.or (i32.and (local.get $word) (i32.const 0x3ff)) (i32.const 0xdc00)))
        (i32.const 4))
      (i32.store16 (local.get $to) (local.get $word))
      (local.set $all (i32.or (local.get $all) (local.get $word)))
      (local.set $to (i32.add (local.get $to) (i32.const 2)))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at))) (local.get $end))))
    (br_if $invalid (i32.ne (local.get $at) (local.get $end)))
    (local.set $size (i32.shr_u (i32.sub (local.get $to) (local.get $first)) (i32.const 1)))
    (if (i32.gt_u (local.get $all) (i32.const 0xff))
      (then (return (call $JS_NewStringUTF16 (global.get $context) (local.get $first) (local.get $size)))))
    ;; Latin-1 takes half the memory as a narrow string. This packs four characters at a time.
    (local.set $at (local.tee $end (local.get $first)))
    (loop $next
      (local.set $spread (i64.and (i64.or (local.tee $spread (i64.load (local.get $at))) (i64.shr_u (local.get $spread) (i64.const 8)))
        (i64.const 0xffff_0000_ffff)))
      (i64.store32 (local.get $end) (i64.or (local.get $spread) (i64.shr_u (local.get $spread) (i64.const 16))))
      (local.set $end (i32.add (local.get $end) (i32.const 4)))
      (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $to))))
    (return (call $new-narrow-string (local.get $first) (local.get $size))))
  (call $JS_NewStringLen (global.get $context) (local.get $bytes) (local.get $size)))

;; The 4, 6 and 6 bits of a character in the first three bytes of a word.
(func $join-three (param $word i32) (result i32)
  (i32.or (i32.shl (i32.and (local.get $word) (i32.const 0xf)) (i32.const 12))
    (i32.or (i32.and (i32.shr_u (local.get $word) (i32.const 2)) (i32.const 0xfc0))
      (i32.and (i32.shr_u (local.get $word) (i32.const 16)) (i32.const 0x3f)))))

;; Appends a string as UTF-8. Returns 0 if it is not a string, or has a lone surrogate. A string begins with its length, whose
;; highest bit means wide characters. Bit 60 marks a slice, which has its parent and its offset in the place of characters.
(func $append-string (param $value i64) (result i32)
  (local $from i32) (local $size i32) (local $header i64)
  (if (i32.ne (call $tag (local.get $value)) (global.get $STRING))
    (then
      (if (i32.eqz (call $is-string (local.get $value))) (then (return (i32.const 0))))
      ;; This joins the parts of a rope.
      (call $append-string (local.tee $value (call $JS_ToString (global.get $context) (local.get $value))))
      (call $release (local.get $value))
      (return)))
  (local.set $header (i64.load (local.tee $from (i32.wrap_i64 (local.get $value)))))
  (local.set $from (i32.add (local.get $from) (i32.const {string.characters})))
  (if (i64.ne (i64.and (local.get $header) (i64.const 0x3000_0000_0000_0000)) (i64.const 0))
    (then
      ;; With bit 61, it has the address of its characters there.
      (local.set $from (if (result i32) (i64.eqz (i64.and (local.get $header) (i64.const 0x2000_0000_0000_0000)))
        (then (i32.add (i32.add (call $span (local.get $from))) (i32.const {string.characters})))
        (else (i32.load (local.get $from)))))))
  (if (i32.lt_s (local.tee $size (i32.wrap_i64 (local.get $header))) (i32.const 0))
    (then (return (call $append-characters (local.get $from) (i32.shl (local.get $size) (i32.const 1)) (i32.const 2)))))
  (if (i32.eqz (call $is-ascii (local.get $from) (local.get $size)))
    (then (return (call $append-characters (local.get $from) (local.get $size) (i32.const 1)))))
  (memory.copy (call $append (local.get $size)) (local.get $from) (local.get $size))
  (i32.const 1))

;; Appends characters of `$width` bytes each as UTF-8. Returns 0 for a lone surrogate.
(func $append-characters (param $from i32) (param $size i32) (param $width i32) (result i32)
  (local $end i32) (local $stop i32) (local $to i32) (local $word i64) (local $not-ascii i64) (local $mask i32) (local $code i32)
  (local.set $end (i32.add (local.get $from) (local.get $size)))
  (local.set $mask (select (i32.const 0xff) (i32.const 0xffff) (i32.and (local.get $width) (i32.const 1))))
  (local.set $not-ascii (select (i64.const 0x8080_8080_8080_8080) (i64.const 0xff80_ff80_ff80_ff80)
    (i32.and (local.get $width) (i32.const 1))))
  (loop $piece
    (if (i32.ge_u (local.get $from) (local.get $end)) (then (return (i32.const 1))))
    ;; It reserves the most that a piece can need, so a long text does not need twice its size.
    (local.set $size (i32.sub (local.get $end) (local.get $from)))
    (local.set $size (select (local.get $size) (i32.const 2048) (i32.lt_u (local.get $size) (i32.const 2048))))
    (local.set $stop (i32.add (local.get $from) (local.get $size)))
    (local.set $to (call $append (i32.add (i32.shl (local.get $size) (i32.const 1)) (i32.const 8))))
    (loop $next
      (if (i32.and (i64.eqz (i64.and (local.tee $word (i64.load (local.get $from))) (local.get $not-ascii)))
          (i32.lt_u (i32.add (local.get $from) (i32.const 8)) (local.get $stop)))
        (then
          (if (i32.and (local.get $width) (i32.const 2))
            (then
              (local.set $word (i64.and (i64.or (local.get $word) (i64.shr_u (local.get $word) (i64.const 8)))
                (i64.const 0xffff_0000_ffff)))
              (local.set $word (i64.or (local.get $word) (i64.shr_u (local.get $word) (i64.const 16))))))
          (i64.store (local.get $to) (local.get $word))
          (local.set $to (i32.add (local.get $to) (i32.shr_u (i32.const 16) (local.get $width))))
          (local.set $from (i32.add (local.get $from) (i32.const 8)))
          (br $next)))
      ;; Stores the character, and leaves its number of bytes on the stack.
      (block $encoded (result i32)
        (if (i32.lt_u (local.tee $code (i32.and (i32.wrap_i64 (local.get $word)) (local.get $mask))) (i32.const 0x80))
          (then (i32.store8 (local.get $to) (local.get $code)) (br $encoded (i32.const 1))))
        (if (i32.lt_u (local.get $code) (i32.const 0x800))
          (then
            (i32.store16 (local.get $to) (i32.or (i32.const 0x80c0) (i32.or (i32.shr_u (local.get $code) (i32.const 6))
              (i32.shl (i32.and (local.get $code) (i32.const 0x3f)) (i32.const 8)))))
            (br $encoded (i32.const 2))))
        (if (i32.ne (i32.and (local.get $code) (i32.const 0xf800)) (i32.const 0xd800))
          (then (i32.store (local.get $to) (i32.or (call $split-three (local.get $code)) (i32.const 0xe0))) (br $encoded (i32.const 3))))
        (if (i32.or (i32.ne (i32.and (i32.wrap_i64 (local.get $word)) (i32.const 0xfc00_fc00)) (i32.const 0xdc00_d800))
            (i32.eq (local.tee $from (i32.add (local.get $from) (i32.const 2))) (local.get $end)))
          (then (return (i32.const 0))))
        (local.set $code (i32.add (i32.const 0x1_0000) (i32.or (i32.shl (i32.and (local.get $code) (i32.const 0x3ff)) (i32.const 10))
          (i32.and (i32.load16_u (local.get $from)) (i32.const 0x3ff)))))
        (i32.store (local.get $to) (i32.or (call $split-three (i32.shr_u (local.get $code) (i32.const 6)))
          (i32.or (i32.shl (i32.and (local.get $code) (i32.const 0x3f)) (i32.const 24)) (i32.const 0x8000_00f0))))
        (i32.const 4))
      (local.set $to (i32.add (local.get $to)))
      (br_if $next (i32.lt_u (local.tee $from (i32.add (local.get $from) (local.get $width))) (local.get $stop))))
    (global.set $written (i32.sub (local.get $to) (global.get $output)))
    (br $piece))
  unreachable)

;; The reverse of `$join-three`, with the marks of the second and the third byte.
(func $split-three (param $code i32) (result i32)
  (i32.or (i32.or (i32.shr_u (local.get $code) (i32.const 12)) (i32.const 0x80_8000))
    (i32.or (i32.shl (i32.and (local.get $code) (i32.const 0xfc0)) (i32.const 2))
      (i32.shl (i32.and (local.get $code) (i32.const 0x3f)) (i32.const 16)))))
