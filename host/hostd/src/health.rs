//! The checks of `/readyz`. Anybody who can connect sees them, so they tell nothing about data. It must not know HTTP.

use hostd_gateway::Check;
use hostd_jwt::KeyStatus;
use hostd_pki::CurrentCredentials;
use hostd_protocol::Health;
use hostd_replica::Replica;

use crate::certificates;

/// All checks, each with its problem. Asks no other node and never waits.
pub(crate) fn checks(replica: &Replica, credentials: &CurrentCredentials) -> Vec<Check> {
    let health = replica.health();
    let unless = |bad: Health, problem: &str| (health == bad).then(|| problem.to_owned());
    let check = |name, problem| Check { name, problem };
    let founded = replica.cluster().is_some();
    vec![
        check(
            "member",
            (!founded)
                .then(|| "this node is not a member of a cluster yet".to_owned())
                .or_else(|| replica.old_version()),
        ),
        check("raft", replica.indecision().map(|failure| failure.message)),
        check(
            "applied",
            unless(
                Health::Lagging,
                "this node is behind the leader and is catching up",
            ),
        ),
        check(
            "state",
            unless(
                Health::Quarantined,
                "this node's state differs from that of the majority; start it again with --recover",
            ),
        ),
        check(
            "disk",
            unless(
                Health::NoSpace,
                "the disk is almost full: reads work, and only writes that free space; make room",
            )
            .or_else(|| replica.hung_disk()),
        ),
        check("certificate", certificates::problem(credentials)),
    ]
}

/// The check of a node that has identity providers.
pub(crate) fn jwt_keys(providers: &[KeyStatus]) -> Option<Check> {
    let problem =
        "the keys of an issuer are missing, so its users cannot log in; `hostctl status` says why";
    let are_missing = providers.iter().any(|provider| provider.keys == 0);
    (!providers.is_empty()).then(|| Check {
        name: "jwt-keys",
        problem: are_missing.then(|| problem.to_owned()),
    })
}
