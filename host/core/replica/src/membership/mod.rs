//! The members of the cluster, and how they change.
//!
//! Every change is computed from the present members. So a change that was interrupted or requested
//! twice has the same result as one that was done once. The intended role of a node is part of the
//! membership (see [`crate::types::Standing`]), and the leader brings the node to it.
//!
//! This module must not know what the members replicate.

mod change;
mod discover;
mod elections;
mod join;
mod keep;
mod majority;
mod members;
mod other_clusters;
mod propose;
mod removal;
mod replace;
mod transfer;

pub(crate) use self::{
    change::MemberChanges,
    discover::discover,
    elections::keep_elections,
    join::{Complaints, form, note_joined, trace_votes, try_join, until_joined},
    keep::keep,
    majority::keep_majority,
    members::caught_up_voter,
    other_clusters::{stop_if_duplicate, superseded_by, until_claimed},
    removal::{is_removed, watch_removal},
    replace::number_in_use,
    transfer::Handover,
};
pub use self::{
    join::{FormError, Formation},
    other_clusters::DUPLICATE_FILE,
};
