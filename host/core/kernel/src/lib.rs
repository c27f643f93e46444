//! The kernel of hostd's state machine. It runs plugins on replicated state, so that every node
//! gets the same results from the same log.
//!
//! # A write, a retry, an upgrade
//!
//! The caller takes the steps of [`apply::Kernel`] for each committed entry. `tests/ticket.rs` does
//! that with the kernel alone, and `hostd-machine` with all features.
//!
//! | step | file in `apply` | what happens |
//! |---|---|---|
//! | `begin_entry`, `begin_command` | `entry` | the command gets its revision, its time and its seed from the entry |
//! | `recall` | `retry` | a retry gets the outcome of its first attempt, and ends here |
//! | *prepare* | the caller's | it finds the command in the [catalogue](plugins::catalogue), checks it, and makes a [`Run`](apply::Run) |
//! | `run` | `run` | the plugin runs in the [`sandbox`], and its writes come back as a [`Ran`](apply::Ran) |
//! | *settle* | the caller's | it may reject the run, or add writes |
//! | `commit` | `commit` | the writes are checked against the limits, and merged into the store's memtable |
//! | `remember` | `retry` | the outcome is kept for retries |
//! | `end_command`, `end_entry` | `entry` | the state has the entry's position |
//!
//! An upgrade is a command that [activates a version](apply::Kernel::change_plugins) (`upgrade`).
//! If that needs a migration, later commands call [`work`](apply::Kernel::work) until it is done.
//!
//! A checkpoint is an entry of its own (`checkpoint`). It calls `begin_checkpoint` and `freeze`.
//! That hands out a job, which writes the state to redb, and `flushed` takes the job's result.
//!
//! A step fails in one of two ways. A `Rejection` is an outcome, and the same on every node. A
//! [`Fault`] is this node's own, and the kernel must not be used afterwards.
//!
//! # Modules
//!
//! Each uses only those above it. A module `imports` has functions that plugins call, and counts as
//! a part of `sandbox`. A module `commands` changes rows, and counts as a part of `apply`.
//!
//! | module | what it has |
//! |---|---|
//! | [`time`] | the moment of a command, dates, timers and schedules |
//! | [`data`], [`sessions`] | the keys, tables and settings of plugins; the outcomes that retries get |
//! | [`sandbox`] | compiles plugins and runs their code, with fuel and random numbers |
//! | [`plugins`] | the installed versions, and their migrations |
//! | [`observer`] | what profiles, logs, replays and dry runs see |
//! | [`state`] | all rows, and what is kept of them in memory |
//! | [`apply`] | the steps above |
//!
//! # A new import
//!
//! Declare its interface in `wit/`, and write a function that links it, as
//! `sandbox/imports/random.rs` does. List that in `sandbox/imports/mod.rs`, with the first cluster
//! version that has it. A feature lists its imports in [`sandbox::Extensions`] instead.
//!
//! This crate must not know: clocks, entropy, threads, sockets, consensus, who may call what, and the features above it. Only
//! compiled code is kept in files of its own, and no result depends on whether they are there.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod apply;
pub mod data;
pub mod observer;
pub mod plugins;
pub mod sandbox;
pub mod sessions;
pub mod state;
pub mod time;

pub use hostd_store::{Fault, Position};
