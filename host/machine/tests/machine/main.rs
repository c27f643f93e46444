//! Tests of the machine through its public interface. They are one program, because each program would link the whole
//! compiler.

#![allow(missing_docs)]

mod common;
mod compile_cost;
mod determinism;
mod engine;
mod faults;
mod inspect;
mod limits;
mod meter;
mod plugins_live;
mod policy;
mod recorded;
mod replay;
mod replicas;
mod revoked;
mod tokens;
mod transactions;
mod watched;
