//! hostctl replays the archive: to try a new version, and to find the call that broke an invariant.

use anyhow::Result;
use cluster_tests::Cluster;
use serde_json::{Value, json};

use super::{place, says, start, text};
use crate::calls_inspected::exchanged;
use crate::live_plugins::fixture;
use crate::support::{Resp, story_with};

/// The JSON of a command that ends with this exit code.
fn run(cluster: &Cluster, exit: i32, words: &str) -> Result<Value> {
    let words = ["-o", "json"].into_iter().chain(words.split(' '));
    let ran = cluster.hostctl().timeout("1m").run(words)?;
    assert_eq!(ran.code, Some(exit), "{ran:?}");
    Ok(serde_json::from_str(&ran.stdout)?)
}

/// Sends calls together, so that they can share a log entry.
fn pipeline(cluster: &Cluster, calls: &[&str]) -> Result<()> {
    let mut node = Resp::to(cluster, 1)?;
    node.send(calls.join("\r\n") + "\r\n")?;
    node.answers(calls.len()).map(drop)
}

#[test]
fn one_wrong_id_in_a_dry_run_does_not_spread() {
    story_with(&["orders"], 0, |cluster| {
        start(cluster, 1, &["--backup-to", &place(cluster, "archive")])?;
        pipeline(cluster, &["place a 1", "place vip 2", "place b 3", "pay 2"])?;
        cluster.make_checkpoint()?;
        pipeline(cluster, &["place vip 4", "place vip 5", "pay 5", "note hi"])?;
        let file = fixture("orders-sloppy")?;
        let upgrade = format!("plugin upgrade {} --dry-run", file.display());

        let found = run(cluster, 4, &format!("{upgrade} --since 7d"))?;
        let first = &run(cluster, 0, "log show --command place")?[1]["revision"];
        assert_eq!(
            found["groups"],
            json!([
                {"name": "note", "calls": 1, "differing": 0, "first": null},
                {"name": "pay", "calls": 2, "differing": 0, "first": null},
                {"name": "place", "calls": 5, "differing": 3, "first": first},
            ])
        );
        let never = json!(["place-all", "place-many", "remove-order", "set-email"]);
        assert_eq!(found["never_replayed"], never);
        let failure = json!({"verdict": "broken", "key": "3", "message": "it is free"});
        assert_eq!(
            found["invariants"][0]["replayed"],
            json!({"revision": first, "failures": [failure]})
        );
        assert!(!found["differences"].to_string().contains("card"));

        let on_node = run(cluster, 4, &upgrade)?;
        assert_eq!(on_node["never_replayed"], never);
        assert_eq!(on_node["invariants"][0]["verdict"], "broken");

        // On its own rows, this version would fail to place the order after one of `vip`, and to pay that of `vip`.
        pipeline(cluster, &["place-many 20000", "remove-order 3"])?;
        cluster.make_checkpoint()?;
        pipeline(cluster, &["pay 3", "pay 4", "pay 20005", "place c 6"])?;
        let file = fixture("orders-migrated")?;
        let upgrade = format!(
            "plugin upgrade {} --dry-run --allow-breaking",
            file.display()
        );
        for (since, calls) in [("7d", 14), (&*text(first), 13)] {
            let found = run(cluster, 4, &format!("{upgrade} --since {since}"))?;
            // The rows are compared as the migration converts them, so only the three orders of `vip` differ.
            assert_eq!(
                [&found["calls"], &found["differing"]],
                [calls, 3],
                "{found}"
            );
            assert_eq!(found["not_compared"], json!([]));
            let written = &found["differences"][0]["writes"][0];
            assert_eq!(written["present"]["row"]["total"], "2", "{found}");
            assert!(!found["differences"].to_string().contains("4242"));
        }
        Ok(())
    });
}

#[test]
fn blame_names_the_first_call_also_if_the_invariant_has_healed() {
    story_with(&["audited"], 0, |cluster| {
        start(cluster, 1, &["--backup-to", &place(cluster, "archive")])?;
        // Nobody sees the state inside a transaction.
        pipeline(
            cluster,
            &["open-many 1 50", "MULTI", "mint 1 5", "mint 2 -5", "EXEC"],
        )?;
        cluster.make_checkpoint()?;
        pipeline(
            cluster,
            &["transfer 7 8 60", "transfer 7 9 41", "transfer 8 7 1"],
        )?;
        let blame =
            |exit, words: &str| run(cluster, exit, &format!("plugin blame audited {words}"));
        assert_eq!(blame(0, "balanced")?["result"], "holds");

        let transfers = run(cluster, 0, "log show --command transfer")?;
        let found = blame(4, "solvent")?;
        assert_eq!(found["calls"][0]["revision"], transfers[1]["revision"]);
        assert_eq!(
            found["calls"][0]["rows"][0]["fields"],
            json!([{"name": "balance", "old": "40", "new": "-1"}])
        );
        assert_eq!(found["next"], json!(["hostctl history audited accounts 7"]));
        let late = format!("solvent --since {}", text(&transfers[2]["revision"]));
        assert_eq!(blame(4, &late)?["result"], "broken_before");

        let put = run(cluster, 0, "table put audited accounts 3 balance=1")?;
        let undo = format!("hostctl table undo {} --dry-run", text(&put["revision"]));
        assert_eq!(blame(4, "balanced")?["next"][1], undo);

        pipeline(cluster, &["transfer 20 21 101"])?;
        assert_eq!(
            blame(4, "solvent")?["next"],
            json!(["hostctl plugin blame audited solvent --row 20"])
        );
        assert_eq!(
            blame(4, "solvent --row 20")?["next"][0],
            "hostctl history audited accounts 20"
        );
        assert_eq!(blame(0, "solvent --row 21")?["result"], "holds");
        assert_eq!(blame(4, "solvent --row 99")?["result"], "incomplete");
        let unfit = format!(
            "solvent --row 21 --with {}",
            fixture("audited-next")?.display()
        );
        assert_eq!(blame(4, &unfit)?["result"], "incomplete");

        // The loan is due after a millisecond, and no call follows.
        pipeline(cluster, &["lend"])?;
        let found = blame(4, "timely")?;
        assert_eq!(found["failure"]["broken"], 1, "{found}");

        let wrong = cluster
            .hostctl()
            .run(["plugin", "blame", "audited", "rich"])?;
        says(&wrong.stderr, &["no invariant 'rich'", "solvent"]);
        Ok(())
    });
}

#[test]
fn a_dry_run_fails_for_rows_that_it_cannot_compare() {
    story_with(&["tally"], 0, |cluster| {
        start(cluster, 1, &["--backup-to", &place(cluster, "archive")])?;
        pipeline(cluster, &["count a 5", "count a 1", "drop-name b"])?;
        let dry_run = |name| -> Result<_> {
            Ok(format!(
                "plugin upgrade {} --dry-run",
                fixture(name)?.display()
            ))
        };
        for since in ["", " --since 7d"] {
            let by_key = run(cluster, 0, &(dry_run("tally-keys")? + since))?;
            assert_eq!(
                [&by_key["calls"], &by_key["not_compared"]],
                [&json!(3), &json!([])]
            );

            let as_a_whole = dry_run("tally-steps")? + since;
            let found = run(cluster, 4, &as_a_whole)?;
            let omission = &found["not_compared"][0];
            assert_eq!(
                [&omission["what"], &omission["calls"]],
                [&json!("rows"), &json!(2)]
            );
            let told = cluster.hostctl().run(as_a_whole.split(' '))?.stdout;
            says(&told, &["not compared: the rows of 2 calls", "as a whole"]);
            assert!(!told.contains("no differences"), "{told}");
        }
        Ok(())
    });
}

#[test]
fn a_dry_run_compares_events_also_after_an_upgrade_in_the_log() {
    story_with(&["hostile"], 1, |cluster| {
        let publish = || pipeline(cluster, &["hostile.publish 1 2"]);
        let with_topic = |topic| exchanged(cluster, "hostile", &[("hostile/", topic)]);
        publish()?;
        run(
            cluster,
            0,
            &format!("plugin upgrade {}", with_topic("hostile+")?),
        )?;
        let none = run(
            cluster,
            4,
            &format!("plugin upgrade {} --dry-run", with_topic("hostile=")?),
        )?;
        assert_eq!([&none["calls"], &none["not_compared"][0]["calls"]], [0, 1]);
        publish()?;
        let found = run(
            cluster,
            4,
            &format!("plugin upgrade {} --dry-run", with_topic("hostile=")?),
        )?;
        assert_eq!([&found["calls"], &found["available"]], [1, 2]);
        assert_eq!(
            found["differences"][0]["events"],
            json!([{"number": 1, "present": "hostile+0 of hostile: ee", "candidate": "hostile=0 of hostile: ee"}])
        );
        Ok(())
    });
}
