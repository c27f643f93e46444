//! Keeps stored secrets from a plugin's callers, in writes and in reads.
//!
//! A strict plugin whose reply has such a secret is never activated. An older one is installed
//! already, so only outsiders lose that command.

use hostd_protocol::cluster_version::VERSION_GUARDS;
use hostd_protocol::{Policy, Rejection, RejectionCode};

use super::policy::is_outsider;
use crate::sandbox::{Finished, Plugin};

/// Refuses an outsider's call of a command whose reply is declared with a stored secret.
#[inline]
pub(crate) fn check_caller(
    (plugin, command): (&Plugin, &str),
    (policy, identity): (&Policy, &str),
    cluster_version: u32,
) -> Result<(), Rejection> {
    match plugin.leaks.declared.get(command) {
        Some(problem) if cluster_version >= VERSION_GUARDS && is_outsider(policy, identity) => {
            Err(Rejection::new(RejectionCode::Trapped, problem))
        }
        _ => Ok(()),
    }
}

/// Fails a call whose route answers with the JSON of a row that has a secret.
#[inline]
pub(crate) fn check_reply(
    (plugin, command): (&Plugin, &str),
    finished: &mut Finished,
    cluster_version: u32,
) {
    if cluster_version >= VERSION_GUARDS
        && let Ok(Ok(reply)) = &finished.outcome
        && let Some(problem) = plugin.leaks.in_reply(command, reply)
    {
        finished.trap(problem);
    }
}
