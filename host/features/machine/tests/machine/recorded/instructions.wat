;; The module of instructions.rs, which fills in the name and the cases. Records have the layout of the canonical ABI.
(module
  (import "hostd:plugin/timer@0.1.0" "set" (func $set-timer (param i32 i32 i64)))
  (memory (export "memory") 1 100)
  (table 300 1000 funcref)
  (global $zero (mut i32) (i32.const 0))
  (global $free (mut i32) (i32.const 1024))
  (elem (i32.const 0) func $one)
  (elem $functions func $one $one $one)
  (data $bytes "bytes")

  (data (i32.const 0) "execute 0.0.1   @NAME@")
  ;; The description: name, version, state version 1, one command.
  (data (i32.const 64) "\10\00\00\00@NAME_BYTES@\00\00\00\08\00\00\00\05")
  (data (i32.const 88) "\01")
  (data (i32.const 112) "\80\00\00\00\01")
  ;; The command: name, write access, one argument.
  (data (i32.const 128) "\00\00\00\00\07\00\00\00\01\00\00\00\b0\00\00\00\01")
  ;; The argument: name, repeated, bytes.
  (data (i32.const 176) "\00\00\00\00\07\00\00\00\02")
  (data (i32.const 196) "\03")
  ;; The reply: one token, an integer, whose value is at 248.
  (data (i32.const 208) "\00\00\00\00\f0\00\00\00\01")
  (data (i32.const 240) "\02")
  ;; The zeros at 256 are an empty list, and a result without a value.

  (func $one (result i32) (return (i32.const 1)))

  @ITEMS@

  (func (export "apply") (export "query") (param i32 i32) (param $arguments i32) (param i32) (result i32)
    (local $case i32) (local $reply i32)
    (local.set $case (i32.load (i32.load (local.get $arguments))))
    (global.set $free (i32.const 1024))
    @CASES@
    (i64.store (i32.const 248) (i64.extend_i32_s (local.get $reply)))
    (i32.const 208))

  (func (export "cabi_realloc") (param i32 i32 i32) (param $bytes i32) (result i32)
    (global.get $free)
    (global.set $free (i32.and (i32.add (i32.add (global.get $free) (local.get $bytes)) (i32.const 7)) (i32.const -8))))

  (func (export "describe") (result i32) (i32.const 64))
  (func (export "watched") (result i32) (i32.const 256))
  (func (export "wake") (param i32 i32) (result i32) (i32.const 256))
  (func (export "migrate") (param i32 i32 i32) (result i32) (unreachable))
  (func (export "migrate-key") (param i32 i32 i32 i32 i32) (result i32) (unreachable)))
