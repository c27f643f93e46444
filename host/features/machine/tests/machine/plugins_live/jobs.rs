//! Operators see jobs with their keys, steps and states, and cancel them.

use hostd_protocol::timers::{ListedTimer, TimerQuery};
use hostd_protocol::{Command, Outcome, RejectionCode, Reply, TimerAction, TimerChange};
use serde_bytes::ByteBuf;

use super::cluster::Cluster;
use crate::common::{Log, Rig, code, component, integer};

fn listed(rig: &Rig, failed: bool, names: &[&str]) -> Vec<ListedTimer> {
    let mut query = TimerQuery::new(None, failed);
    query.names = names.iter().map(|name| (*name).to_owned()).collect();
    let page = rig.machine.views().latest().timers().page(&query, 0);
    page.unwrap().unwrap().timers
}

fn cancellation(id: &ByteBuf) -> Command {
    let jobs = hostd_protocol::timers::JobCancellation {
        plugin: "fanout".into(),
        ids: vec![id.clone()],
    };
    let principal = "admin".into();
    Command::CancelJobs { principal, jobs }
}

fn retry(id: &ByteBuf) -> Command {
    let change = TimerChange {
        action: TimerAction::Retry,
        plugin: "fanout".into(),
        ids: Some(vec![id.clone()]),
    };
    let principal = "admin".into();
    Command::Timers { principal, change }
}

fn cancel(cluster: &mut Cluster, id: &ByteBuf) -> Outcome {
    cluster.one(cancellation(id))
}

/// A cluster whose job has delivered to two of three members.
fn delivering() -> Cluster {
    let mut cluster = Cluster::new(vec![component("plugins/recipes/fanout")]);
    cluster.call("join news ada bob cy").unwrap();
    cluster.call("send news hello BATCH 1").unwrap();
    for _ in 0..2 {
        assert_eq!(integer(&cluster.one(Command::Wake)), 1);
    }
    cluster
}

#[test]
fn a_job_is_listed_with_its_steps_and_its_state() {
    let mut cluster = delivering();
    cluster.call("send sport hello").unwrap();
    assert_eq!(listed(&cluster.rig, false, &["job:deliver:*"]).len(), 2);
    let [timer] = &listed(&cluster.rig, false, &["job:deliver:news"])[..] else {
        panic!("one job has this name");
    };
    let job = timer.job.as_ref().unwrap();
    assert_eq!((job.key.as_deref(), job.steps), (Some(r#""news""#), 2));
    let state: serde_json::Value = serde_json::from_str(job.state.as_ref().unwrap()).unwrap();
    let expected = serde_json::json!({"message": "1", "batch": 1, "delivered": "2", "last": "bob"});
    assert_eq!(state, expected);
}

#[test]
fn a_cancelled_job_is_idle_and_its_id_does_not_name_the_next_one() {
    let mut cluster = delivering();
    let id = listed(&cluster.rig, false, &[]).remove(0).id;
    assert_eq!(integer(&cancel(&mut cluster, &id)), 1);
    assert_eq!(cluster.rig.query("sending news"), Ok(Reply::Nil));
    assert_eq!(integer(&cluster.one(Command::Wake)), 0);
    cluster.call("send news again").unwrap();
    assert_eq!(*code(&cancel(&mut cluster, &id)), RejectionCode::NotFound);
    let no_job = cancel(&mut cluster, &b"hold/17".to_vec().into());
    assert_eq!(*code(&no_job), RejectionCode::InvalidArgument);
    assert_eq!(listed(&cluster.rig, false, &[]).len(), 1);
}

#[test]
fn a_failed_job_keeps_its_steps_and_can_be_cancelled() {
    let mut cluster = delivering();
    let full = hostd_protocol::PluginChange::Limit {
        plugin: Some("fanout".into()),
        values: vec![("keys_max".into(), Some(1))],
    };
    cluster.one(super::cluster::change(full)).unwrap();
    for command in [retry, cancellation] {
        while let Some(due) = cluster.rig.machine.views().latest().next_timer() {
            cluster.time = cluster.time.max(due);
            cluster.one(Command::Wake).unwrap();
        }
        let timer = listed(&cluster.rig, true, &[]).remove(0);
        assert_eq!(timer.job.unwrap().steps, 2);
        cluster.one(command(&timer.id)).unwrap();
    }
    assert_eq!(listed(&cluster.rig, true, &[]), []);
    assert_eq!(cluster.rig.query("sending news"), Ok(Reply::Nil));
}

#[test]
fn an_older_cluster_version_cancels_no_job() {
    let mut log =
        Log::bootstrapped(vec![component("plugins/recipes/fanout")]).with_cluster_version(13);
    let mut rig = Rig::new();
    rig.follow(log.calls(2_000_000, &["send news hello"]));
    let id = listed(&rig, false, &[]).remove(0).id;
    let refused = rig.command(3_000_000, cancellation(&id));
    assert_eq!(*code(&refused), RejectionCode::InvalidArgument);
}
