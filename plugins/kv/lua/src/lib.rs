//! Runs scripts in Lua 5.1 inside of a plugin.
//!
//! It is made for short scripts that start often: one [`Heap`] keeps the libraries and compiled scripts, and frees all that
//! a script has made at once. The same script does the same on every node: nothing depends on addresses, on hash seeds, on
//! the time, or on what ran before. Tables keep the order in which keys were added.
//!
//! It is the whole language, with coroutines and metatables, and with the libraries that Redis gives its scripts. There
//! is no `io`, no `os` and no `require`. Calls nest on the heap, so that no script can overflow the stack.
//!
//! A script passes these modules in order: `compile` makes instructions of its text, `interpreter` runs them on values
//! (`value`) that refer to the `heap`, and `libraries` are the functions that it calls. The program that runs a script
//! adds functions of its own (`library`). The instructions and the way in which they are chosen follow the implementation
//! of Lua 5.1 by R. Ierusalimschy, W. Celes and L. H. de Figueiredo; see `LICENSE-LUA`.
//!
//! # Why not an existing crate
//!
//! Redis's scripts are Lua 5.1, and a plugin is built for `wasm32-unknown-unknown`.
//!
//! - `mlua` binds the C implementation, which raises errors with `longjmp` or C++ exceptions. For WebAssembly it needs
//!   Emscripten (<https://github.com/mlua-rs/mlua/issues/366>).
//! - `piccolo` follows Lua 5.3 and 5.4, and `rust-lua` is Lua 5.5.
//! - `rilua` and `omnilua` do run Lua 5.1 on this target. Both are before version 1.0, and neither has been measured
//!   here. A replacement must be deterministic, start a script for little fuel, with nothing left of the one before, and
//!   pass `tests/cases`, which includes Redis's `cjson`, `cmsgpack`, `struct` and `bit`.

#![forbid(unsafe_code)]
#![allow(
    clippy::inline_always,
    reason = "in WebAssembly with fuel, a call costs more than most of these functions"
)]
#![allow(clippy::float_cmp, reason = "Lua compares numbers exactly")]
#![allow(
    clippy::unnecessary_wraps,
    reason = "all functions of a library have the same signature"
)]
#![allow(
    clippy::wrong_self_convention,
    reason = "the compiler uses an expression up when it puts it into a register"
)]
#![allow(
    clippy::match_same_arms,
    clippy::single_match_else,
    clippy::match_overlapping_arm,
    reason = "arms stand in the order of the manual or of the format"
)]

mod compile;
mod heap;
mod interpreter;
pub mod libraries;
mod library;
mod numbers;
mod slots;
mod strings;
mod table;
mod value;

pub use heap::{Compiled, Heap};
pub use interpreter::{Arguments, Failure, Lua};
pub use library::{Error, Host, Item, Library, Native, Result, fail, wrong};
pub use numbers::write_short;
pub use value::{CoroutineId, FunctionId, NativeId, StringId, TableId, Value};
