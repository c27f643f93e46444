//! Dry runs of a plugin's next version on a node's own log.

use std::sync::{Arc, Mutex};

use hostd_machine::Plugin;
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{Command, Outcome, Reply};
use hostd_replica::{Formation, Replica};

use crate::support::{cluster::Cluster, engine, soon};

/// The component of a fixture. It is compiled here, once for all tests, so that no call's deadline includes that time.
pub(crate) fn fixture(name: &str) -> Vec<u8> {
    static IN_USE: Mutex<Vec<Arc<Plugin>>> = Mutex::new(Vec::new());
    let directory = format!(
        "{}/../../../tests/fixtures/{name}",
        env!("CARGO_MANIFEST_DIR")
    );
    let built = hostd_plugin_build::build(&directory, &hostd_plugin_build::Options::default());
    let component = Plugin::component_bytes(&built.unwrap().component).unwrap();
    let compiled = engine().compile(&component).unwrap();
    IN_USE.lock().unwrap().push(compiled);
    component
}

pub(crate) async fn call(replica: &Replica, command: &str, arguments: &[&str]) -> Outcome {
    let arguments = arguments.iter().map(|word| word.as_bytes().to_vec().into());
    let command = Command::Call {
        principal: "test".into(),
        plugin: None,
        command: command.into(),
        arguments: arguments.collect(),
        once: None,
    };
    replica.write(command, soon()).await.unwrap()
}

/// The dry run begins at an old checkpoint, before the plugin has any state. The upgrade begins now.
#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_says_how_the_present_state_is_taken_over() {
    let cluster = Cluster::on_threads();
    let replica = cluster.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    replica.bootstrapped().await;
    let install = Command::Install {
        principal: "test".into(),
        component: fixture("tally"),
    };
    replica.write(install, soon()).await.unwrap().unwrap();
    let (next, replays) = (fixture("tally-steps"), hostd_backup::Replays::new(&replica));
    let dry_run = async |next: Vec<u8>| {
        let run = replays.with_history(move |history| {
            let report = hostd_replay::dry_run(history, &next, 100, UpgradeOptions::default())?;
            assert_eq!(report.refusal, None);
            Ok(report.calls)
        });
        run.await.unwrap()
    };
    let run = dry_run(next.clone()).await;
    assert_eq!(run.calls, 0);
    assert_eq!(run.takes_over, "takes over at once");

    let counted = call(&replica, "count", &["a", "5"]).await;
    assert_eq!(counted, Ok(Reply::Integer(5)));
    let run = dry_run(next).await;
    assert_eq!((run.calls, run.differing), (1, 0));
    let expected = "takes over after a migration that cannot be undone, in ";
    assert!(run.takes_over.starts_with(expected), "{}", run.takes_over);
    // Nothing has changed.
    let running = replica.views().latest().catalogue().version("tally");
    assert_eq!(running.unwrap().0, "1.0.0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_leaves_out_the_calls_from_before_duplicates_were_repaired() {
    let cluster = Cluster::on_threads();
    let replica = cluster.start(1).await;
    replica.form(Formation::Alone).await.unwrap();
    replica.bootstrapped().await;
    let install = Command::Install {
        principal: "test".into(),
        component: fixture("orders"),
    };
    replica.write(install, soon()).await.unwrap().unwrap();
    for line in [
        "place ada 1 a@x",
        "place bob 2 a@x",
        "remove-order 2",
        "note later",
    ] {
        let words: Vec<_> = line.split(' ').collect();
        call(&replica, words[0], &words[1..]).await.unwrap();
    }
    let (next, replays) = (fixture("orders-next"), hostd_backup::Replays::new(&replica));
    let trial = replays
        .with_history(move |it| hostd_replay::dry_run(it, &next, 2, UpgradeOptions::default()));
    let trial = trial.await.unwrap();
    let omissions = trial.omissions;
    assert_eq!((&*omissions[0].what, omissions[0].calls), ("calls", 1));
    let run = trial.calls;
    assert_eq!((run.calls, run.available, run.differing), (1, 4, 0));
    assert!(
        run.takes_over.ends_with("leaves out 1 of the calls"),
        "{}",
        run.takes_over
    );
}
