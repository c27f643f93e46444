//! One node's replica: its parts, what it knows of the cluster, and the reads and writes of this node's clients.
//!
//! Other modules add methods to [`Replica`] for what they do. This one must not know them: how members change, what runs
//! beside the requests, how states are inspected, and how messages travel.

mod archiving;
mod contact;
mod facts;
mod handle;
mod leader;
mod leadership;
mod low_disk;
mod meter;
mod pipeline;
mod prepared;
mod propose;
mod read_barrier;
mod rounds;
mod status;
mod verification;
pub(crate) mod watchers;

pub(crate) use self::{
    archiving::Archiving,
    contact::{LeaderContact, Outage},
    facts::REQUEST_TIMEOUT,
    handle::{Hooks, ReplicaInner, TakingSnapshot},
    leader::{misunderstood, remaining},
    leadership::{watch_faults, watch_leadership},
    low_disk::LowDisk,
    meter::Meter,
    prepared::{Compiled, Job, Prepared},
    rounds::Rounds,
    verification::Verification,
};
pub use self::{
    handle::{CertificateWarner, Enroller, Leadership, OutboxHooks, Replica},
    pipeline::Reader,
};
