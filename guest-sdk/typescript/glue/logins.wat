;; The import `logins`.

;; The arguments after the first two are the names and values of claims in turn.
(func (export "native:logIn") (param i32 i64) (param $count i32) (param $arguments i32) (result i64)
  (local $claims i32) (local $offset i32) (local $end i32) (local $at i32) (local $size i32)
  ;; An argument and a string of the list both have 8 bytes.
  (local.set $end (i32.shl (i32.sub (local.get $count) (i32.const 2)) (i32.const 3)))
  (local.set $claims (call $malloc (i32.add (local.get $end) (i32.const 8))))
  (if (i32.eqz (local.get $claims)) (then unreachable))
  (loop $next
    (if (i32.lt_u (local.get $offset) (local.get $end))
      (then
        (call $bytes (i64.load offset=16 (i32.add (local.get $arguments) (local.get $offset)))) (local.set $size) (local.set $at)
        (i32.store (i32.add (local.get $claims) (local.get $offset)) (local.get $at))
        (i32.store offset=4 (i32.add (local.get $claims) (local.get $offset)) (local.get $size))
        (local.set $offset (i32.add (local.get $offset) (i32.const 8)))
        (br $next))))
  (call $logins.log-in (call $bytes (i64.load (local.get $arguments))) (call $integer (i64.load offset=8 (local.get $arguments)))
    (local.get $claims) (i32.shr_u (local.get $end) (i32.const 4)) (global.get $returned))
  (call $free (local.get $claims))
  (call $forget-user)
  (call $new-string (call $returned-list (i32.const 0))))

(func (export "native:logOut") (param i32 i64 i32 i32) (result i64)
  (call $forget-user)
  (call $logins.log-out)
  (global.get $UNDEFINED))

(func (export "native:logOutAll") (param i32 i64 i32) (param $arguments i32) (result i64)
  (call $forget-user)
  (i64.extend_i32_u (call $logins.log-out-all (call $bytes (i64.load (local.get $arguments))) (i32.load offset=8 (local.get $arguments)))))

;; The user of the running call, or null until the plugin asks. A page often asks for each of its rows.
(global $user (mut i64) (i64.const 0x2_0000_0000))

(func $forget-user
  (call $release (global.get $user))
  (global.set $user (global.get $NULL)))

;; `this` is a function that throws unless the plugin has logins.
(func (export "native:user") (param i32) (param $this i64) (param i32 i32) (result i64)
  (if (i64.eq (global.get $user) (global.get $NULL))
    (then
      (if (i64.eq (call $call-back (local.get $this) (global.get $UNDEFINED)) (global.get $EXCEPTION))
        (then (return (global.get $EXCEPTION))))
      (call $logins.user (global.get $returned))
      (global.set $user (call $returned-optional-string))))
  (call $JS_DupValue (global.get $context) (global.get $user)))
