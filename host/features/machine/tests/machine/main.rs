//! Tests of the machine through its public interface. They are one program, because each program would link the whole
//! compiler.

#![allow(missing_docs)]

mod broken_rules;
mod common;
mod compile_cost;
mod determinism;
mod engine;
mod faults;
mod inspect;
mod limits;
mod meter;
mod passwords;
mod plugins_live;
mod policy;
mod recorded;
mod replay;
mod replicas;
mod revoked;
#[cfg(target_os = "linux")]
mod system_calls;
mod tokens;
mod transactions;
mod watched;
