//! Revoked certificates of clients.
//!
//! It must not know certificates: a revocation is a client's name and a date. It refuses all certificates of that name that
//! were issued until then, so nobody needs a copy of one to revoke it, and a later one is accepted.

use hostd_protocol::policy::REVOKED_MAX;
use hostd_protocol::{EVERYBODY, NodeId, Policy, Rejection, RejectionCode, TimeNs, check_identity};

/// A certificate is also revoked if it was issued this much later by its own date: the clock of the machine that issued it
/// may have been ahead of the cluster's dates. Fixed by the cluster version.
const AHEAD_S: u64 = 1;

const NS_PER_S: TimeNs = 1_000_000_000;

/// Revokes all certificates of a client that were issued until this date.
pub(crate) fn revoke(
    policy: &mut Policy,
    principal: &str,
    name: String,
    date: TimeNs,
) -> Result<(), Rejection> {
    let invalid = |message: String| Err(Rejection::new(RejectionCode::InvalidArgument, message));
    let refuse = |code: &str, message: String| {
        let code = RejectionCode::Rejected(code.to_owned());
        Err(Rejection::new(code, message))
    };
    if let Err(reason) = check_identity(&name) {
        return invalid(reason);
    }
    if name == EVERYBODY {
        return invalid(
            "name one client; to refuse the certificates of all, replace the cluster's authority: hostctl pki rotate"
                .to_owned(),
        );
    }
    if let Some(node) = node_of(&name) {
        return invalid(format!(
            "the certificate of a node cannot be revoked; if somebody else has the key of node {node}, replace the cluster's \
             authority: hostctl pki rotate"
        ));
    }
    if name == principal {
        return refuse(
            "lockout",
            format!(
                "'{name}' cannot revoke its own certificates; another admin can: hostctl --identity OTHER pki revoke {name}"
            ),
        );
    }
    if policy.revoked.len() >= REVOKED_MAX && !policy.revoked.contains_key(&name) {
        return refuse(
            "too_many",
            format!(
                "the certificates of {REVOKED_MAX} clients are revoked, and no more can be; accept some that have expired: \
                 hostctl pki revoke --undo NAME"
            ),
        );
    }
    let until = policy.revoked.entry(name).or_default();
    *until = (date / NS_PER_S + AHEAD_S).max(*until);
    Ok(())
}

/// Accepts the revoked certificates of a client again.
pub(crate) fn accept(policy: &mut Policy, name: &str) -> Result<(), Rejection> {
    match policy.revoked.remove(name) {
        Some(_) => Ok(()),
        None => Err(Rejection::new(
            RejectionCode::NotFound,
            format!("no certificate of '{name}' is revoked; hostctl pki revoked lists all"),
        )),
    }
}

/// The node whose identity this is.
fn node_of(name: &str) -> Option<NodeId> {
    name.strip_prefix("node-")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATE: TimeNs = 1_795_323_597 * NS_PER_S + 999;

    #[test]
    fn certificates_that_were_issued_until_the_revocation_are_refused_and_later_ones_are_not() {
        let mut policy = Policy::default();
        revoke(&mut policy, "admin", "alice".into(), DATE).unwrap();
        assert!(policy.is_revoked("alice", 0));
        assert!(policy.is_revoked("alice", 1_795_323_597));
        // By a clock that is a second ahead.
        assert!(policy.is_revoked("alice", 1_795_323_598));
        assert!(!policy.is_revoked("alice", 1_795_323_599));
        assert!(!policy.is_revoked("bob", 0));
        // A later revocation reaches further, and never less far.
        revoke(&mut policy, "admin", "alice".into(), DATE + NS_PER_S).unwrap();
        revoke(&mut policy, "admin", "alice".into(), DATE).unwrap();
        assert!(policy.is_revoked("alice", 1_795_323_599));
        accept(&mut policy, "alice").unwrap();
        assert!(!policy.is_revoked("alice", 0));
        let again = accept(&mut policy, "alice").unwrap_err();
        assert_eq!(again.code, RejectionCode::NotFound);
    }

    #[test]
    fn what_cannot_be_revoked_is_refused_with_the_next_step() {
        let refused = |name: &str| {
            let mut policy = Policy::default();
            let refused = revoke(&mut policy, "admin", name.into(), DATE).unwrap_err();
            assert_eq!(policy, Policy::default());
            (refused.code, refused.message)
        };
        let (code, told) = refused("admin");
        assert_eq!(code, RejectionCode::Rejected("lockout".into()));
        assert!(
            told.ends_with("hostctl --identity OTHER pki revoke admin"),
            "{told}"
        );
        for name in ["node-4", "*"] {
            let (code, told) = refused(name);
            assert_eq!(code, RejectionCode::InvalidArgument);
            assert!(told.ends_with("hostctl pki rotate"), "{told}");
        }
        assert_eq!(refused("").0, RejectionCode::InvalidArgument);
        assert_eq!(refused("a b").0, RejectionCode::InvalidArgument);
    }

    #[test]
    fn there_is_room_for_a_bounded_number_of_revocations() {
        let mut policy = Policy::default();
        for number in 0..REVOKED_MAX {
            revoke(&mut policy, "admin", format!("client{number}"), DATE).unwrap();
        }
        let refused = revoke(&mut policy, "admin", "alice".into(), DATE).unwrap_err();
        assert_eq!(refused.code, RejectionCode::Rejected("too_many".into()));
        revoke(&mut policy, "admin", "client0".into(), DATE).unwrap();
    }
}
