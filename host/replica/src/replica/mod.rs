//! One node's replica: its parts, what it knows of the cluster, and the reads and writes of this node's clients.
//!
//! Other modules add methods to [`Replica`] for what they do. This one must not know them: how members change, what runs
//! beside the requests, how states are inspected, and how messages travel.

mod audits;
mod barrier;
mod facts;
mod handle;
mod heard;
mod hooks;
mod leader;
mod leadership;
mod low_disk;
mod pipeline;
mod prepared;
mod propose;
mod rounds;
mod status;
pub(crate) mod watchers;

pub(crate) use self::{
    audits::Audits,
    facts::ASK_TIMEOUT,
    handle::{Asks, Hooks, ReplicaInner},
    heard::Heard,
    leader::{misunderstood, remaining},
    leadership::{watch_faults, watch_leadership},
    low_disk::LowDisk,
    prepared::{Compiled, Job, Prepared},
    rounds::Rounds,
};
pub use self::{
    handle::{CertificateWarner, Enroller, Leadership, Replica},
    pipeline::Reader,
};
