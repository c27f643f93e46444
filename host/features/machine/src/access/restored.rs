//! The access of a restored moment, without what was revoked later. It must not know where the later policy comes from.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::policy::{EVERYBODY, OPERATOR, UPGRADE_PREFIX, is_client};
use hostd_protocol::{Grant, Policy, Rule};

use super::policy::{is_unrestricted, prune};

/// The policy at the end of a timeline.
pub struct LaterPolicy {
    /// The one at its start, if it was restored from the timeline of the moment.
    pub first: Option<Arc<Policy>>,
    /// The one at its end.
    pub newest: Arc<Policy>,
}

impl LaterPolicy {
    /// The newest policy, with the access of `moment` that this timeline has never had, and so has not revoked.
    pub(crate) fn with_unseen(&self, moment: &Policy) -> Policy {
        let (mut later, first) = (
            Policy::clone(&self.newest),
            self.first.as_deref().unwrap_or(moment),
        );
        for Rule { identity, grant } in moment.lines().filter(|it| !first.has(it)) {
            later.rules.entry(identity).or_default().insert(grant);
        }
        let unseen = moment
            .users
            .iter()
            .filter(|it| first.users.get(it.0) != Some(it.1));
        later
            .users
            .extend(unseen.map(|(name, secret)| (name.clone(), *secret)));
        later
    }
}

/// Keeps only the access that `later` has too. Access that only `later` has may be an intruder's. Returns what is withheld, or
/// why the operator must choose.
pub(crate) fn keep_revocations(policy: &mut Policy, later: &Policy) -> Result<Vec<String>, String> {
    let mut withheld = Vec::new();
    policy.users.retain(|name, secret| {
        let stays = later.users.get(name) == Some(&*secret);
        withheld.extend((!stays).then(|| format!("the secret of the user {name}")));
        stays
    });
    for (name, until) in &later.revoked {
        if policy.revoked.get(name) < Some(until) {
            policy.revoked.insert(name.clone(), *until);
            withheld.push(format!("the certificates of {name}"));
        }
    }
    let (old, kept) = (policy.lines().collect(), common_rules(policy, later)?);
    withheld.extend(BTreeSet::difference(&old, &kept).map(|it| format!("the rule '{it}'")));
    let added: Vec<_> = kept.difference(&old).map(|it| format!("'{it}'")).collect();
    if policy.is_open() && !added.is_empty() {
        withheld.push(format!(
            "access without a rule (in its place {})",
            added.join(", ")
        ));
    }
    // A name that has had rules must not count as one of the admins from before an upgrade.
    let names = policy.rules.keys().chain(later.rules.keys());
    policy.rules = names.map(|it| (it.clone(), BTreeSet::new())).collect();
    for Rule { identity, grant } in kept {
        policy.rules.entry(identity).or_default().insert(grant);
    }
    let is_before_upgrade = later.clients_need_rules && !policy.clients_need_rules;
    policy.clients_need_rules = later.clients_need_rules;
    prune(policy);
    if is_before_upgrade && policy.rules.is_empty() {
        // Any name keeps the upgrade from writing its rule again.
        policy.rules.insert("restored".into(), BTreeSet::new());
        withheld.push("access of certificates and users without a rule".into());
    }
    Ok(withheld)
}

/// The rules that both policies allow. They close the cluster if one of the two does.
fn common_rules(old: &Policy, later: &Policy) -> Result<BTreeSet<Rule>, String> {
    let is_allowed_later = |it: &Rule| {
        let needs_rule = is_client(&it.identity) || it.identity == EVERYBODY;
        later.has(it)
            || (is_unrestricted(later, &it.identity) && !(needs_rule && later.clients_need_rules))
    };
    let mut kept: BTreeSet<_> = old.lines().filter(is_allowed_later).collect();
    // Without such rules, every node could join.
    for policy in [later, old] {
        if kept.iter().all(|it| it.grant != Grant::Peer) {
            kept.extend(policy.lines().filter(|it| it.grant == Grant::Peer));
        }
    }
    let has_admin = |rules: &BTreeSet<Rule>| {
        let mut named = rules
            .iter()
            .filter(|it| !it.identity.starts_with(UPGRADE_PREFIX));
        named.any(|it| it.grant == Grant::Admin)
    };
    if old.is_open() {
        kept.extend(later.lines().filter(|it| it.grant == Grant::Admin));
    }
    if !has_admin(&kept) && old.is_open() != later.is_open() {
        let (identity, grant) = (OPERATOR.into(), Grant::Admin);
        kept.insert(Rule { identity, grant });
    }
    if !has_admin(&kept) && !old.is_open() {
        return Err("none of its admins is an admin at a later moment".into());
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::policy::keep_rights;

    const UPGRADE: &str = "before-upgrade:2027-01-01T00:00:00Z admin";

    fn policy(lines: &[&str]) -> Policy {
        let mut policy = Policy::default();
        for line in lines {
            let Rule { identity, grant } = line.parse().unwrap();
            policy.rules.entry(identity).or_default().insert(grant);
        }
        policy
    }

    /// A policy of cluster version 17.
    fn newer(lines: &[&str]) -> Policy {
        Policy {
            clients_need_rules: true,
            ..policy(lines)
        }
    }

    #[test]
    fn only_rules_of_both_moments_stay_and_a_closed_cluster_keeps_an_admin() {
        for (old, later, expected) in [
            (
                &["a admin", "b observe", "c observe"][..],
                &["a admin", "c observe", "intruder admin"][..],
                &["a admin", "c observe"][..],
            ),
            (
                &["a admin", "node-1 peer"],
                &["a admin", "node-2 peer"],
                &["a admin", "node-2 peer"],
            ),
            (&[], &["a admin", "b observe"], &["a admin"]),
            (&[UPGRADE], &[UPGRADE, "a admin"], &[UPGRADE, "a admin"]),
            (
                &["a admin", "* read /", "default observe", "node-1 peer"],
                &["b observe"],
                &["admin admin", "default observe", "node-1 peer"],
            ),
            (&["b observe"], &[], &[]),
        ] {
            let mut restored = newer(old);
            keep_revocations(&mut restored, &newer(later)).unwrap();
            let rules = |it: &Policy| it.lines().collect::<Vec<_>>();
            assert_eq!(rules(&restored), rules(&policy(expected)), "{old:?}");
        }
    }

    #[test]
    fn a_timeline_from_an_earlier_moment_revokes_only_what_it_has_had() {
        let mut restored = newer(&["a admin", "added observe", "revoked observe"]);
        let other = LaterPolicy {
            first: Some(newer(&["a admin", "revoked observe"]).into()),
            newest: newer(&["a admin"]).into(),
        };
        let later = other.with_unseen(&restored);
        keep_revocations(&mut restored, &later).unwrap();
        assert_eq!(restored, newer(&["a admin", "added observe"]));
    }

    #[test]
    fn a_restore_does_not_choose_between_the_admins_of_two_moments() {
        let (mut old, later) = (newer(&[UPGRADE, "a admin"]), newer(&[UPGRADE, "b admin"]));
        assert!(keep_revocations(&mut old, &later).is_err());
    }

    #[test]
    fn the_revoked_rule_of_the_upgrade_is_not_written_again() {
        let mut restored = policy(&[]);
        keep_revocations(&mut restored, &newer(&[])).unwrap();
        keep_rights(&mut restored, 0);
        assert!(restored.is_open() && restored.lines().next().is_none());
    }

    #[test]
    fn an_older_certificate_that_got_rules_later_is_no_admin_again() {
        for old in [&[][..], &[UPGRADE], &[UPGRADE, "metrics observe"]] {
            let mut later = policy(&[UPGRADE]);
            later.rules.insert("metrics".into(), BTreeSet::new());
            later.clients_need_rules = true;
            let mut restored = policy(old);
            keep_revocations(&mut restored, &later).unwrap();
            let admins = ["metrics", "ops"].map(|it| is_unrestricted(&restored, it));
            assert_eq!(admins, [false, true], "{old:?}");
        }
    }

    #[test]
    fn a_secret_that_was_replaced_or_removed_does_not_return() {
        let (mut old, mut later) = (Policy::default(), Policy::default());
        old.users = ["kept", "removed", "replaced"]
            .map(|it| (it.into(), [1; 32]))
            .into();
        later.users = [("kept".into(), [1; 32]), ("replaced".into(), [2; 32])].into();
        old.revoked = [("accepted".into(), 9), ("again".into(), 5)].into();
        later.revoked = [("again".into(), 7)].into();
        assert_eq!(keep_revocations(&mut old, &later).unwrap().len(), 3);
        assert!(old.users.keys().eq(["kept"]));
        assert!(old.is_revoked("accepted", 9) && old.is_revoked("again", 7));
    }
}
