//! A snapshot's stream. From cluster version 13 on, its chunks are compressed, and a copy resumes where it broke:
//!
//! ```text
//! leader                 member
//! SnapshotHead     →
//!                  ←     Has          the chunks of earlier attempts
//! true or false    →                  after false, the member drops them and reports again
//! Chunk            →
//!                  ←     Stored       for each chunk; the leader does not wait for it
//! End              →
//!                  ←     Installing   while that makes progress
//!                  ←     Done         also in place of any other report
//! ```
//!
//! Before that version, the leader sends all chunks, and the only answer is the result.

mod receive;
mod send;
mod window;

pub(super) use self::{receive::receive, send::send};
