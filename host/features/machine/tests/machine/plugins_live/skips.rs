//! A command that an operator has skipped is rejected, and does not come back.

use hostd_protocol::{Command, Outcome, RejectionCode, Reply, Skipped};

use super::cluster::{Cluster, result, tally, tally_steps};
use crate::common::{call, call_once, integer};

fn skip(position: u32) -> Command {
    let part = Skipped::Work;
    Command::Skip { position, part }
}

fn is_skipped(outcome: &Outcome) -> bool {
    let code = RejectionCode::Rejected("skipped".into());
    outcome.as_ref().is_err_and(|it| it.code == code)
}

#[test]
fn skipped_call_of_a_transaction_and_its_retry_are_rejected() {
    let mut cluster = Cluster::new(vec![tally()]);
    let principal = String::from("test");
    let begin = Command::transaction(principal.clone(), 2, Vec::new());
    let session = integer(&cluster.one(Command::OpenSession { principal })).cast_unsigned();
    let bad = call_once("count apples 10", session, 1);
    let outcomes = cluster.batch(vec![begin, bad.clone(), call("count apples 1"), skip(1)]);
    assert!(is_skipped(&outcomes[1]), "{outcomes:?}");
    assert!(is_skipped(&cluster.one(bad)));
    assert_eq!(integer(&cluster.total("apples")), 1);
    cluster.others_agree();
}

#[test]
fn skipped_step_ends_its_migration_and_the_old_version_stays() {
    let mut cluster = Cluster::new(vec![tally()]);
    cluster.call("fill a 0 100").unwrap();
    assert_eq!(result(&cluster.upgrade(&tally_steps())), "migrating");
    assert!(is_skipped(&cluster.batch(vec![Command::Work, skip(0)])[0]));
    cluster.work();
    assert_eq!(cluster.version(), Ok(Reply::Text("1.0.0".into())));
    assert_eq!(integer(&cluster.call("count a7 1")), 2);
    cluster.others_agree();
}
