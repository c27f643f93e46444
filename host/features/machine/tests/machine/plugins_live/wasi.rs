//! Plugins that import WASI, as toolchains of other languages make them.

use hostd_protocol::cluster_version::VERSION_SECRET_BYTES;
use hostd_protocol::{Outcome, RejectionCode, Reply};

use super::cluster::{Cluster, tally};
use crate::common::{Log, Rig, code, component};

fn wasi() -> Vec<u8> {
    component("tests/fixtures/wasi")
}

fn items(outcome: Outcome) -> Vec<Reply> {
    match outcome {
        Ok(Reply::Array(items)) => items,
        other => panic!("expected an array, got {other:?}"),
    }
}

#[test]
fn time_and_random_numbers_are_the_commands_own() {
    let mut cluster = Cluster::new(vec![tally(), wasi()]);
    let times = items(cluster.call("times"));
    assert!(times.iter().all(|time| *time == times[0]), "{times:?}");
    let drawn = [cluster.call("draw"), cluster.call("draw")];
    let [first, second] = drawn.clone().map(items);
    assert_eq!(first.len(), 3);
    for (one, other) in first.iter().zip(&second) {
        assert_ne!(one, other);
    }
    let again = Rig::new().follow(&cluster.log);
    let again = again.into_iter().rev().take(2).rev();
    assert!(again.flat_map(|(outcomes, _)| outcomes).eq(drawn));
    cluster.others_agree();
}

#[test]
fn cryptographic_bytes_leave_the_ordinary_generator_from_version_15_on() {
    let [old, new] = [VERSION_SECRET_BYTES - 1, VERSION_SECRET_BYTES].map(|version| {
        let mut log = Log::bootstrapped(vec![wasi()]).with_cluster_version(version);
        let (mut outcomes, _) = Rig::new()
            .follow(log.calls(2_000_000, &["draw"]))
            .pop()
            .unwrap();
        items(outcomes.remove(0))
    });
    assert_eq!(old[0], new[0], "the insecure seed");
    assert!(old[1] != new[1] && old[2] != new[2]);
}

#[test]
fn a_plugin_has_no_environment_and_can_print() {
    let mut cluster = Cluster::new(vec![wasi()]);
    let nothing = Reply::Text("[] [] None 0 false".into());
    assert_eq!(cluster.call("surroundings"), Ok(nothing));
    assert_eq!(cluster.call("print hello"), Ok(Reply::Integer(1)));
}

#[test]
fn a_refused_function_ends_only_its_command() {
    let mut cluster = Cluster::new(vec![tally(), wasi()]);
    let refused = cluster.call("exit").unwrap_err();
    assert_eq!(refused.code, RejectionCode::Trapped);
    assert_eq!(
        refused.message,
        "the plugin called `exit` of wasi:cli/exit@0.2.9, which hostd refuses"
    );
    assert_eq!(cluster.rig.query("written"), Ok(Reply::Nil));
    assert_eq!(
        *code(&cluster.call("draw-bytes 65537")),
        RejectionCode::TooLarge
    );
    assert_eq!(cluster.call("draw-bytes 65536"), Ok(Reply::Integer(65_536)));
    // A call's streams are limited, and the next call does not inherit them.
    assert_eq!(*code(&cluster.call("hold 120000")), RejectionCode::Trapped);
    cluster.call("hold 60000").unwrap();
    cluster.call("hold 60000").unwrap();
    cluster.others_agree();
}
