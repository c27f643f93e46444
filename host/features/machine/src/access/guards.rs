//! Keeps stored secrets from a plugin's callers, in writes and in reads.
//!
//! A strict plugin whose reply has such a secret is never activated. An older one is installed
//! already, so only outsiders lose that command.

use hostd_kernel::plugins::catalogue::Target;
use hostd_kernel::sandbox::Plugin;
use hostd_protocol::cluster_version::VERSION_GUARDS;
use hostd_protocol::{Policy, Rejection, RejectionCode, Reply};

use super::policy::is_outsider;

/// Refuses an outsider's call of a command whose reply is declared with a stored secret.
#[inline]
pub(crate) fn check_caller(
    target: &Target,
    policy: &Policy,
    identity: &str,
    cluster_version: u32,
) -> Result<(), Rejection> {
    match (target.installed.plugin.leaks.declared).get(&*target.description().name) {
        Some(problem) if cluster_version >= VERSION_GUARDS && is_outsider(policy, identity) => {
            Err(Rejection::new(RejectionCode::Trapped, problem))
        }
        _ => Ok(()),
    }
}

/// Why a call must fail, if its route answers with the JSON of a row that has a secret.
#[inline]
pub(crate) fn leak_in(
    plugin: &Plugin,
    command: &str,
    reply: &Reply,
    cluster_version: u32,
) -> Option<String> {
    if cluster_version < VERSION_GUARDS {
        return None;
    }
    plugin.leaks.in_reply(command, reply)
}
