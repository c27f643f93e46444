//! What openraft needs of hostd: a log, a state machine, and the rules that it leaves to others.
//!
//! `log_store` keeps the log. `state_machine` passes committed entries to `apply`, which owns hostd's machine. `lease`,
//! `promise` and `read_index` decide who may rely on being the leader. This module must not know who proposes entries, how the members
//! reach each other, or what a client is.

pub(crate) mod apply;
pub(crate) mod apply_groups;
pub(crate) mod backlog;
mod handle;
pub(crate) mod heartbeats;
pub(crate) mod lease;
pub(crate) mod leased;
pub(crate) mod log_store;
pub(crate) mod mid_batch;
pub(crate) mod pacing;
pub(crate) mod promise;
pub(crate) mod read_index;
pub(crate) mod retention;
pub(crate) mod state_machine;

pub(crate) use self::handle::{Raft, Terms};
