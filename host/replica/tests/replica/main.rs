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
mod quic;
mod replace;
mod snapshots;
mod support;
