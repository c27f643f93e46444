//! Clusters of replicas in one process, over a network in memory and over QUIC.
//!
//! All tests are one program, because each program would link the whole replica again.

#![allow(missing_docs)]

mod archiver;
mod clock;
mod cluster;
mod divergence;
mod dry_run;
mod past;
#[path = "../../../../../tests/support/paused_clock.rs"]
mod paused_clock;
mod quic;
mod replace;
mod snapshots;
mod support;
