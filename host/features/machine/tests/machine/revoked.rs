//! Clients' certificates are revoked by a log entry, on every node alike.

use crate::common::{Disk, Log, Rig, code, engine};
use hostd_protocol::{Command, PolicyChange, RejectionCode, Rule};

const S: u64 = 1_000_000_000;

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(Vec::new()));
    rig
}

fn change(principal: &str, change: PolicyChange) -> Command {
    Command::Policy {
        principal: principal.into(),
        change,
    }
}

fn revoke(principal: &str, name: &str) -> Command {
    let name = name.into();
    change(principal, PolicyChange::RevokeCertificates { name })
}

/// Whether a certificate of alice's is refused that was issued in this second.
fn refuses(rig: &Rig, issued: u64) -> bool {
    let view = rig.machine.views().latest();
    view.policy().is_revoked("alice", issued)
}

#[test]
fn revocations_survive_restarts_and_are_in_snapshots() {
    let mut rig = rig();
    rig.command(100 * S, revoke("root", "alice")).unwrap();
    assert!(refuses(&rig, 101) && !refuses(&rig, 102));
    rig.checkpoint(101 * S);
    let copy = rig.clone_by_snapshot();
    assert!(refuses(&copy, 101) && !refuses(&copy, 102));
    let mut rig = rig.restart();
    assert!(refuses(&rig, 101) && !refuses(&rig, 102));
    // A change of the rules leaves them alone.
    let rule: Rule = "root admin".parse().unwrap();
    let allow = change("root", PolicyChange::Allow(vec![rule]));
    rig.command(103 * S, allow).unwrap();
    assert!(refuses(&rig, 101));
    let name = "alice".to_owned();
    let accept = change("root", PolicyChange::AcceptCertificates { name });
    rig.command(104 * S, accept).unwrap();
    assert!(!refuses(&rig, 0));
}

#[test]
fn the_date_of_a_revocation_is_utc_if_the_clock_differs() {
    let mut rig = rig();
    let correction = -30 * S as i64;
    rig.command(200 * S, Command::Dates { correction }).unwrap();
    rig.command(300 * S, revoke("root", "alice")).unwrap();
    assert!(refuses(&rig, 271) && !refuses(&rig, 272));
}

#[test]
fn only_an_admin_revokes() {
    let mut rig = rig();
    let rule: Rule = "root admin".parse().unwrap();
    let allow = change("root", PolicyChange::Allow(vec![rule]));
    rig.command(10 * S, allow).unwrap();
    let denied = rig.command(11 * S, revoke("mallory", "alice"));
    assert_eq!(*code(&denied), RejectionCode::PermissionDenied);
    let own = rig.command(12 * S, revoke("root", "root"));
    assert_eq!(*code(&own), RejectionCode::Rejected("lockout".into()));
    assert!(!refuses(&rig, 0));
}

/// A node of an older hostd would not refuse the certificate.
#[test]
fn older_cluster_versions_revoke_nothing() {
    let older = std::sync::Arc::new(engine().up_to_cluster_version(9));
    let mut rig = Rig::with_engine(older, Disk::default());
    rig.follow(&Log::bootstrapped(Vec::new()).with_cluster_version(9));
    let outcome = rig.command(10 * S, revoke("root", "alice"));
    assert_eq!(*code(&outcome), RejectionCode::InvalidArgument);
    assert!(!refuses(&rig, 0));
}
