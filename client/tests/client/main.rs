//! Tests of the client library with fake nodes.
//!
//! All tests are one program, because each program would link everything again.

#![allow(missing_docs)]

mod calls;
mod live;
mod pipelines;
mod support;
mod trouble;
