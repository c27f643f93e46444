//! `hostctl sql`, and the read snapshots under it.

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Hostctl, WAIT_TIMEOUT, wait_for};
use hostd_client::read::{KeyRange, Open, Scan};
use serde_json::json;

use crate::support::{connect, runtime, story_with};

/// The rows of a query as CSV, on one line.
fn rows(hostctl: &Hostctl, words: &[&str]) -> Result<String> {
    let csv = hostctl.ok([&["sql", "-o", "csv"], words].concat())?;
    Ok(csv.lines().skip(1).collect::<Vec<_>>().join(" "))
}

#[test]
fn an_admin_queries_the_present_and_the_past_of_several_plugins() {
    story_with(&["orders", "posts-own"], 0, |cluster| {
        const TOTALS: &str = "SELECT status, count(*), sum(total) FROM orders GROUP BY 1";
        let archive = cluster.directory().join("archive").display().to_string();
        let mut launch = cluster.launch(1)?;
        launch.flags.push(format!("--backup-to={archive}"));
        cluster.start(launch)?;
        let hostctl = cluster.hostctl();
        hostctl.call(&["place-many", "1000"])?;
        cluster.make_checkpoint()?;
        hostctl.call(&["place-many", "1000"])?;
        hostctl.call(&[
            "posts.put",
            r#"{"id":1,"slug":"c7","score":-0.0,"labels":[]}"#,
        ])?;
        let first = hostctl.json(&["sql", "SELECT count(*) AS n FROM orders.orders"])?;
        assert_eq!(first["rows"], json!([{"n": 2000}]));
        let then = first["revision"].as_str().context("no revision")?;
        hostctl.call(&["pay", "3"])?;
        hostctl.call(&["remove-order", "8"])?;

        assert_eq!(rows(&hostctl, &[TOTALS])?, "open,1998,998991 paid,1,2");
        assert_eq!(rows(&hostctl, &[TOTALS, "--at", then])?, "open,2000,999000");
        let backwards = "SELECT count(*), sum(id) FROM (SELECT id FROM orders WHERE +total < 9 ORDER BY id DESC LIMIT 99)";
        assert_eq!(rows(&hostctl, &[backwards])?, "17,9082");
        let join =
            "SELECT count(*) FROM posts.posts JOIN orders ON customer = slug WHERE score = 0";
        let told = hostctl.run(["sql", "--stats", join])?.stderr;
        ensure!(
            told.contains("by_customer: rows fetched 19,")
                && told.contains("by_score: rows fetched 1,"),
            "{told}"
        );

        let card = "SELECT card FROM orders WHERE customer = 'c99' LIMIT 1";
        ensure!(
            hostctl
                .run(["sql", card])?
                .refused(3, "invalid_argument")?
                .contains("--secrets")
        );
        assert_eq!(rows(&hostctl, &[card, "--secrets"])?, "4242");
        let node = cluster.node(1)?;
        wait_for("the audit log", WAIT_TIMEOUT, || {
            node.log_since_start()
                .contains("--secrets: sql SELECT card FROM orders WHERE customer = ?")
        })?;
        hostctl.ok(["pki", "issue", "ada"])?;
        hostctl.ok(["policy", "allow", "ada", "observe"])?;
        hostctl
            .run(["--identity", "ada", "sql", TOTALS])?
            .refused(5, "permission_denied")?;

        let archived = || rows(&hostctl, &[TOTALS, "--at", then, "--archive", &archive]);
        let mut answer = None;
        wait_for("that moment in the archive", WAIT_TIMEOUT, || {
            answer.insert(archived()).is_ok()
        })?;
        assert_eq!(answer.context("no answer")??, "open,2000,999000");
        Ok(())
    });
}

#[test]
fn read_snapshots_stay_as_they_are_and_keep_few_intervals() {
    story_with(&["orders"], 1, |cluster| {
        let (hostctl, runtime) = (cluster.hostctl(), runtime()?);
        let client = runtime.block_on(connect(cluster))?;
        let mut snapshots = Vec::new();
        for _ in 0..4 {
            hostctl.call(&["place-many", "10"])?;
            let open = Open {
                at: None,
                secrets: false,
                purpose: "a test".into(),
            };
            snapshots.push(
                runtime
                    .block_on(client.read_snapshot(open))?
                    .ok()
                    .context("out of reach")?
                    .0,
            );
            cluster.make_checkpoint()?;
        }
        cluster
            .hostctl()
            .timeout("2s")
            .run(["sql", "SELECT 1"])?
            .refused(7, "overloaded")?;
        for (snapshot, count) in snapshots.iter().zip([10, 20, 30, 40]) {
            let batch = runtime.block_on(snapshot.batch(Scan {
                plugin: "orders".into(),
                table: "orders".into(),
                ranges: vec![KeyRange::prefix(&[])],
                batch_rows: 100,
                ..Scan::default()
            }))?;
            assert_eq!(batch.rows().count(), count);
            ensure!(
                !batch.bytes().windows(5).any(|it| it == b"\x044242"),
                "a secret has left the node"
            );
            runtime.block_on(snapshot.close());
        }
        assert_eq!(rows(&hostctl, &["SELECT count(*) FROM orders"])?, "40");
        Ok(())
    });
}
