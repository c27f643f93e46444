//! `--open-reads`: a node answers reads from its own data, even without the others, after it has caught up once.

use anyhow::{Result, ensure};
use cluster_tests::{WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, story};

#[test]
fn a_follower_answers_alone_once_it_has_caught_up() {
    story(0, |cluster| {
        for id in 1..=3 {
            let mut launch = cluster.launch(id)?;
            launch.join = cluster.addresses();
            launch.flags = vec!["--open-reads".into()];
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        cluster.hostctl().call(&["set", "greeting", "hello"])?;
        let third = cluster.hostctl_directly_at(3)?.timeout("3s");
        // Its first answer means that it has caught up.
        ensure!(third.call(&["get", "greeting"])? == "hello");
        // A Redis client that writes through a follower sees its write at once.
        let mut writer = Resp::to(cluster, 3)?;
        for number in 0..100 {
            let number = number.to_string();
            ensure!(writer.ask(&["SET", "own", &number])? == "+OK");
            ensure!(writer.ask(&["GET", "own"])? == format!("\"{number}\""));
        }
        for id in [1, 2] {
            cluster.node(id)?.kill()?;
        }
        wait_for("writes find no leader", WAIT_TIMEOUT, || {
            let answer = third.run(["call", "set", "greeting", "lost"]);
            answer.is_ok_and(|answer| answer.code == Some(7))
        })?;
        ensure!(third.call(&["get", "greeting"])? == "hello");

        // Started alone, it cannot know whether there were writes meanwhile.
        cluster.node(3)?.kill()?;
        cluster.node(3)?.spawn()?;
        let refused = wait_for_refusal(cluster)?;
        ensure!(refused.contains("leader"), "{refused}");
        for id in [1, 2] {
            cluster.restart(id)?;
        }
        cluster.node(3)?.wait_ready(WAIT_TIMEOUT)?;
        wait_for("the read is answered again", WAIT_TIMEOUT, || {
            third
                .call(&["get", "greeting"])
                .is_ok_and(|value| value == "hello")
        })?;
        Ok(())
    });
}

/// The error of a node that is started without the others.
fn wait_for_refusal(cluster: &cluster_tests::Cluster) -> Result<String> {
    let third = cluster.hostctl_directly_at(3)?.timeout("3s");
    let mut said = String::new();
    wait_for(
        "a read is refused because there is no leader",
        WAIT_TIMEOUT,
        || {
            let Ok(answer) = third.run(["call", "get", "greeting"]) else {
                return false;
            };
            said = answer.stderr;
            // It may still know the last leader, which does not answer.
            let codes = ["no_leader", "no_quorum"];
            answer.code == Some(7) && codes.iter().any(|code| said.starts_with(code))
        },
    )?;
    Ok(said)
}
