//! Clients that no rule names. From cluster version 17 on they have no rights, unless they are older than that version.
//!
//! The cluster does not know which certificates exist, and a log entry does not say how its client has logged in. So the work is
//! divided. [`is_unrestricted`] is true for each name without rules that may belong to a client with all rights, and the node
//! asks [`admit`] about each certificate and each user. A name whose last rule is revoked keeps an empty set of rules, so that
//! a request that was admitted before does not gain all rights.

use std::ops::Bound;
use std::time::{Duration, UNIX_EPOCH};

use hostd_protocol::policy::{EVERYBODY, OPERATOR, UPGRADE_PREFIX, is_client};
use hostd_protocol::{Grant, Policy, TimeNs};

use super::refusal::Refusal;
use super::{Action, subject_of};

/// Whether an identity may do everything, although it has no rule.
pub fn is_unrestricted(policy: &Policy, identity: &str) -> bool {
    let is_unnamed = || {
        policy.clients_need_rules
            && !policy.rules.contains_key(identity)
            && (policy.is_open() || (is_client(identity) && upgrade_date(policy).is_some()))
    };
    (policy.rules.is_empty() || is_unnamed()) && subject_of(policy, identity).is_none()
}

/// Refuses a user, or a certificate that was `issued` in this second since the Unix epoch, if its name is all that makes it
/// [unrestricted](is_unrestricted).
#[hostd_planted::site("new-certificate-is-admin")]
pub fn admit(policy: &Policy, identity: &str, issued: Option<u64>) -> Result<(), String> {
    if !policy.clients_need_rules || identity == OPERATOR || !is_unrestricted(policy, identity) {
        return Ok(());
    }
    // A user that was added after the upgrade has an empty set of rules.
    let is_older = |date: &str| {
        let upgraded = hostd_schema::parse_rfc3339(date).unwrap_or(i128::MIN);
        issued.is_none_or(|it| i128::from(it) * 1_000_000_000 <= upgraded)
    };
    if upgrade_date(policy).is_some_and(is_older) {
        return Ok(());
    }
    let refusal = Refusal {
        identity,
        is_end_user: false,
        action: Action::Enter,
        refused_key: &[],
    };
    let mut message = refusal.message();
    if policy.rules.contains_key(EVERYBODY) {
        message += ". Rules for `*` reach it when it has one of its own, or when the rule `before-upgrade:` is revoked";
    }
    Err(message)
}

/// Writes down that the clients of a cluster without rules may do everything, at its change to cluster version 17.
pub(crate) fn keep_rights(policy: &mut Policy, date: TimeNs) {
    if policy.rules.is_empty() {
        let date = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_nanos(date));
        let identity = format!("{UPGRADE_PREFIX}{date}");
        policy.rules.insert(identity, [Grant::Admin].into());
    }
}

/// The date in the rule of [`keep_rights`], until that is revoked.
pub(super) fn upgrade_date(policy: &Policy) -> Option<&str> {
    let from = (Bound::Included(UPGRADE_PREFIX), Bound::Unbounded);
    let (identity, _) = policy.rules.range::<str, _>(from).next()?;
    let date = identity.strip_prefix(UPGRADE_PREFIX)?;
    policy.clients_need_rules.then_some(date)
}

/// Removes the names that have no rules, unless that would make them [unrestricted](is_unrestricted).
pub(crate) fn prune(policy: &mut Policy) {
    let is_needed = policy.clients_need_rules;
    (policy.rules).retain(|name, grants| !grants.is_empty() || (is_needed && is_client(name)));
    if !policy.is_open() && upgrade_date(policy).is_none() {
        policy.rules.retain(|_, grants| !grants.is_empty());
    }
}
