//! Dry runs and blame find the calls of end users that broke ownership checks.

use anyhow::Result;
use cluster_tests::Cluster;
use serde_json::{Value, json};

use super::issuers::Issuer;
use super::settled;
use crate::calls_inspected::exchanged;
use crate::live_plugins::fixture;
use crate::support::http::ask;
use crate::support::story_with;

/// The JSON of a command that ends with this exit code.
fn run(cluster: &Cluster, exit: i32, words: &str) -> Result<Value> {
    let words = ["-o", "json"].into_iter().chain(words.split(' '));
    let ran = cluster.hostctl().timeout("1m").run(words)?;
    assert_eq!(ran.code, Some(exit), "{ran:?}");
    Ok(serde_json::from_str(&ran.stdout)?)
}

/// Some members of each item of a list.
fn columns(list: &Value, names: &[&str]) -> Value {
    let row = |item: &Value| names.iter().map(|it| item[it].clone()).collect::<Value>();
    list.as_array().into_iter().flatten().map(row).collect()
}

#[test]
fn replays_find_the_writes_that_reached_another_users_rows() {
    story_with(&[], 0, |cluster| {
        let (issuer, mut launch) = (Issuer::new(cluster, b'a')?, cluster.launch(1)?);
        let archive = format!(
            "--backup-to={}",
            cluster.directory().join("archive").display()
        );
        launch.flags = vec![issuer.flag("audience=app"), archive];
        cluster.start(launch)?;
        let (node, hostctl) = (cluster.address(1)?, cluster.hostctl());
        // The version that runs first has no checks, because hostd ignores an unknown member of a schema.
        let unchecked = exchanged(cluster, "owned", &[("ownership", "ownershiq")])?;
        let checked = fixture("owned")?.display().to_string();
        hostctl.ok(["plugin", "install", &unchecked])?;
        hostctl.ok(["policy", "allow", "jwt:*", "call", "owned.*"])?;
        let token = |user| issuer.token(json!({"sub": user, "aud": "app"}));
        settled(&node, &token("ann"), "/v1/call/owned/names")?;
        let call = |user, words: &str| -> Result<()> {
            let path = format!(
                "/v1/call/owned/{}",
                words.replacen(' ', "?arg=", 1).replace(' ', "&arg=")
            );
            let bearer = format!("Bearer {}", token(user));
            let answer = ask(&node, "POST", &path, &[("Authorization", &bearer)], b"")?;
            assert_eq!(answer.status, 200, "{words}: {}", answer.text());
            Ok(())
        };
        for words in [
            "create acme",
            "invite 1 bob",
            "invite 1 cy",
            "invite 1 di",
            "bill 1 hosting 120",
        ] {
            call("ann", words)?;
        }
        call("eve", "revoke 1 bob")?;
        cluster.make_checkpoint()?;
        call("eve", "revoke 1 cy")?;
        call("eve", "announce 1")?;
        // Admins are not checked.
        hostctl.call(&["revoke", "1", "di"])?;

        let groups = json!([["announce", "invoices", 1], ["revoke", "invitations", 2]]);
        let groups_of = |found: &Value| {
            columns(
                &found["ownership"]["groups"],
                &["command", "table", "broken"],
            )
        };
        for since in ["", " --since 1d"] {
            let found = run(
                cluster,
                4,
                &format!("plugin upgrade {checked} --dry-run{since}"),
            )?;
            assert_eq!(groups_of(&found), groups, "{found}");
            assert_eq!([&found["differing"], &found["ownership"]["calls"]], [0, 8]);
            assert_eq!(found["invariants"], json!([]));
            assert_eq!(
                [&found["ownership"]["broken"], &found["ownership"]["shared"]],
                [3, 3]
            );
        }
        let total = "3 calls broke the ownership checks of invitations, invoices";
        let told = hostctl.run(["plugin", "upgrade", &checked, "--dry-run"])?;
        assert!(
            told.stderr.contains(&format!("{total} (this is not new")),
            "{told:?}"
        );

        let blame = |exit, words: &str| {
            run(
                cluster,
                exit,
                format!("plugin blame owned --ownership {words}").trim_end(),
            )
        };
        let found = blame(4, &format!("--with {checked}"))?;
        assert_eq!(groups_of(&found), groups, "{found}");
        assert_eq!(
            columns(&found["breaches"], &["caller", "command", "kind", "key"]),
            json!([
                ["jwt:eve", "revoke", "deleted", "1/bob"],
                ["jwt:eve", "revoke", "deleted", "1/cy"],
                ["jwt:eve", "announce", "shown", "1"],
            ])
        );
        let last = found["breaches"][2]["revision"]
            .as_str()
            .unwrap_or_default();
        let later = blame(0, &format!("invitations --with {checked} --since {last}"))?;
        assert_eq!(
            [&later["result"], &later["breaches"]],
            [&json!("holds"), &json!([])]
        );

        let refused = hostctl.run(["plugin", "blame", "owned", "--ownership"])?;
        assert!(refused.stderr.contains("--with FILE"), "{refused:?}");
        hostctl.ok(["plugin", "upgrade", &checked])?;
        call("eve", "like 1")?;
        let found = blame(4, "")?;
        assert_eq!(found["result"], "incomplete");
        assert_eq!([&found["left_out"], &found["ownership"]["calls"]], [8, 1]);
        Ok(())
    });
}
