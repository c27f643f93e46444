//! A snapshot's stream. Its chunks are compressed, and a copy resumes where it broke:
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

mod receive;
mod send;
mod window;

pub(super) use self::{receive::receive, send::send};
