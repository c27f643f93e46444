//! An admin writes rows, and undoes calls.

use anyhow::{Context as _, Result};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use hostd_client::write::{Expect, Part, Purpose, Step, refused_row};
use hostd_client::{Consistency, Schema};
use serde_json::{Value, json};

use crate::live_plugins::fixture;
use crate::support::{Resp, connect, runtime, story_with};

/// The JSON of a command that ends with this exit code.
fn run(cluster: &Cluster, exit: i32, words: &str) -> Result<Value> {
    let ran = cluster
        .hostctl()
        .timeout("1m")
        .run(["-o", "json"].into_iter().chain(words.split(' ')))?;
    assert_eq!(ran.code, Some(exit), "{words}: {}", ran.stderr);
    Ok(serde_json::from_str(&ran.stdout)?)
}

fn refusal(cluster: &Cluster, words: &str) -> Result<String> {
    let ran = cluster.hostctl().run(words.split(' '))?;
    assert_ne!(ran.code, Some(0), "{words}");
    Ok(ran.stderr)
}

fn undo(cluster: &Cluster, exit: i32, revision: &Value) -> Result<Value> {
    run(
        cluster,
        exit,
        &format!("table undo {}", revision.as_str().context("no revision")?),
    )
}

fn undo_partly(cluster: &Cluster, exit: i32, revision: &Value) -> Result<Value> {
    let revision = revision.as_str().context("no revision")?;
    run(cluster, exit, &format!("table undo {revision} --partial"))
}

/// Runs one call, or several as a transaction. Returns the revision of the last.
fn write(cluster: &Cluster, calls: &[impl AsRef<str>]) -> Result<Value> {
    let mut lines: Vec<_> = calls.iter().map(AsRef::as_ref).collect();
    let last = lines[lines.len() - 1].split(' ').next().unwrap_or_default();
    if lines.len() > 1 {
        lines.insert(0, "MULTI");
        lines.push("EXEC");
    }
    let mut node = Resp::to(cluster, 1)?;
    for line in lines {
        let reply = node.ask(&line.split(' ').collect::<Vec<_>>())?;
        assert!(!reply.contains("ERR"), "{line}: {reply}");
    }
    let listed = run(cluster, 0, &format!("log show --command {last}"))?;
    let newest = listed.as_array().and_then(|it| it.last());
    Ok(newest.context("no call")?["revision"].clone())
}

fn balances(cluster: &Cluster) -> Result<String> {
    let page = run(cluster, 0, "data bank accounts")?;
    let rows = page["rows"].as_array().context("no rows")?.iter();
    let balances: Vec<_> = rows.filter_map(|it| it["balance"].as_str()).collect();
    Ok(balances.join(" "))
}

fn upgrade(cluster: &Cluster, to: &str) -> Result<String> {
    cluster.hostctl().timeout("2m").ok([
        "plugin",
        "upgrade",
        "--allow-breaking",
        &fixture(to)?.to_string_lossy(),
    ])
}

#[expect(
    clippy::default_trait_access,
    reason = "the client does not export `Dates`"
)]
fn posts(schema: &Schema, expect: Expect, posts: &[(u64, &str)]) -> Result<Vec<Part>> {
    let table = schema.table("posts").context("no table")?;
    let mut part = Part {
        plugin: "posts".into(),
        table: "posts".into(),
        row_type: schema.row_type(table),
        ..Part::default()
    };
    for (id, slug) in posts {
        let row = json!({"id": id, "slug": slug, "labels": []});
        part.rows.put(
            &schema.encode_json(&table.row, &row, Default::default())?,
            expect,
        );
    }
    Ok(vec![part])
}

/// The ids of the posts, in the order of their slugs.
fn by_slug(cluster: &Cluster) -> Result<String> {
    let page = run(cluster, 0, "data posts posts --index by_slug")?;
    Ok(page["rows"]
        .as_array()
        .context("no rows")?
        .iter()
        .filter_map(|it| it["id"].as_str())
        .collect())
}

#[test]
fn a_put_is_typed_logged_and_seen_by_indexes_and_live_queries() {
    story_with(&["orders"], 1, |cluster| {
        let (hostctl, runtime) = (cluster.hostctl(), runtime()?);
        hostctl.call(&["place", "acme", "250"])?;
        let client = runtime.block_on(connect(cluster))?;
        let _inside = runtime.enter();
        let mut live = client.live("order", ["1"]);
        runtime.block_on(live.next())??;

        let tried = run(
            cluster,
            0,
            "table put orders orders 1 customer=zeta --dry-run",
        )?;
        let seen = tried["previous_revision"].as_str().context("no revision")?;
        let put = format!("table put orders orders 1 customer=zeta --if-revision {seen}");
        let done = run(cluster, 0, &put)?;
        assert_eq!(
            done["fields"],
            json!([{"name": "customer", "old": "acme", "new": "zeta"}])
        );
        assert!(format!("{:?}", runtime.block_on(live.next())??).contains("zeta"));
        assert_eq!(
            run(
                cluster,
                0,
                "data orders orders --index by_customer --key zeta"
            )?["rows"],
            json!([done["row"]])
        );
        assert_eq!(
            run(cluster, 0, "table put orders orders 1 card=4242")?["change"],
            "unchanged"
        );
        for (words, said) in [
            (&*put, "row_changed"),
            ("table put orders orders 1 total=-1", "`total` must be"),
            (
                "table put orders orders 1 totl=1",
                "`totl` is not a known field",
            ),
            (
                "table put orders orders 1 --unset customer",
                "`customer` must have a value",
            ),
            ("table put orders orders 1 id=2", "cannot change"),
            ("table put orders orders 1 total=1 --if-absent", "duplicate"),
            ("table put orders orders 2 total=1", "`customer` is missing"),
            ("table delete orders orders 2", "does not exist"),
        ] {
            let message = refusal(cluster, words)?;
            assert!(message.contains(said), "{words}: {message}");
        }

        let mut row = done["row"].clone();
        (row["id"], row["card"]) = (json!(70), json!("hush"));
        let mut shown = hostctl.ok(["table", "put", "orders", "orders", &row.to_string()])?;
        assert_eq!(hostctl.call(&["place", "acme", "1"])?.trim(), "71");
        shown += &hostctl.ok(["history", "orders", "orders", "70"])?;
        shown += &hostctl.ok(["log", "show", "--plugin", "orders"])?;
        assert!(
            shown.contains("inserted by admin")
                && shown.contains("[table-put] orders orders: 1 row"),
            "{shown}"
        );
        let audit =
            || std::fs::read_to_string(cluster.data().join("node-1/audit.log")).unwrap_or_default();
        wait_for("the audit line", WAIT_TIMEOUT, || {
            audit().contains("table put orders orders 70\"")
        })?;
        assert!(audit().contains("table delete orders orders 2 (check)"));
        assert!(!(shown + &audit()).contains("hush"));

        hostctl.ok(["plugin", "limits", "data_bytes_max=1"])?;
        assert!(refusal(cluster, "table put orders orders 1 email=a@b")?.starts_with("no_space"));
        run(cluster, 0, "table delete orders orders 1")?;
        hostctl.call(&["check-indexes"]).map(drop)
    });
}

#[test]
fn an_undo_puts_back_secrets_and_leaves_rows_that_were_changed_or_migrated() {
    story_with(&["orders-faulty"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        for total in ["10", "20", "30"] {
            hostctl.call(&["place", "acme", total])?;
        }
        let before = run(cluster, 0, "data orders orders")?["rows"].take();
        hostctl.call(&["discount", "acme", "10"])?;
        let discount = run(cluster, 0, "log show --command discount")?[0]["revision"].take();
        let put = run(cluster, 0, "table put orders orders 2 card=other")?["revision"].take();
        let delete = run(cluster, 0, "table delete orders orders 3")?["revision"].take();

        let first = undo_partly(cluster, 4, &discount)?;
        assert_eq!(
            first["rows"][0]["fields"],
            json!([{"name": "total", "old": 0, "new": 10}])
        );
        assert_eq!(
            first["left"][0]["reason"],
            format!("changed again at {}", put.as_str().unwrap_or_default())
        );
        assert_eq!(first["left"][1]["reason"], "deleted since");
        for revision in [&delete, &put, &discount] {
            assert!(!undo(cluster, 0, revision)?.to_string().contains("\"4242\""));
        }
        assert_eq!(run(cluster, 0, "data orders orders")?["rows"], before);
        assert_eq!(
            run(cluster, 0, "table put orders orders 3 card=4242")?["change"],
            "unchanged"
        );
        let again = undo(cluster, 0, &discount)?;
        assert_eq!(
            [&again["already"], &again["revisions"]],
            [&json!(3), &json!([])]
        );
        assert_eq!(
            undo(cluster, 0, &first["revisions"][0])?["rows"][0]["fields"][0]["new"],
            0
        );

        // Later writes happen to give the row its old value, and then that of the mistake.
        let mistake = run(cluster, 0, "table put orders orders 2 total=9")?["revision"].take();
        for total in [20, 9] {
            run(
                cluster,
                0,
                &format!("table put orders orders 2 total={total}"),
            )?;
            assert_eq!(undo(cluster, 4, &mistake)?["revisions"], json!([]));
        }

        let delete = run(cluster, 0, "table delete orders orders 3")?["revision"].take();
        upgrade(cluster, "orders-migrated")?;
        assert_eq!(
            undo(cluster, 4, &delete)?["left"][0]["reason"],
            "its table was migrated since"
        );
        hostctl.call(&["check-indexes"]).map(drop)
    });
}

#[test]
fn an_undo_after_a_step_puts_back_the_rows_of_other_tables() {
    story_with(&["sales"], 1, |cluster| {
        let put = |row: &str| -> Result<Value> {
            Ok(run(cluster, 0, &format!("table put sales {row}"))?["revision"].take())
        };
        put("customers 1 name=ada tier=silver")?;
        put("orders 1 customer=1 total=5.00")?;
        let (order, line) = (put("orders 1 total=6.00")?, put("lines 1 1 quantity=3")?);
        upgrade(cluster, "sales-next")?;
        assert_eq!(undo(cluster, 0, &line)?["left"], json!([]));
        assert_eq!(
            undo(cluster, 4, &order)?["left"][0]["reason"],
            "its table was migrated since"
        );
        Ok(())
    });
}

#[test]
fn an_undo_of_a_call_or_a_transaction_is_whole_or_nothing() {
    story_with(&["bank"], 1, |cluster| {
        write(cluster, &["open ada 100", "open bob 100", "open cy 100"])?;
        for calls in [
            &["transfer ada bob 70"][..],
            &["transfer ada bob 30", "transfer ada bob 40"],
        ] {
            let mistake = write(cluster, calls)?;
            let later = write(cluster, &["transfer bob cy 1"])?;
            undo(cluster, 4, &mistake)?;
            assert_eq!(balances(cluster)?, "30 169 101");
            for revision in [&later, &mistake, &mistake] {
                undo(cluster, 0, revision)?;
            }
            assert_eq!(balances(cluster)?, "100 100 100");
        }
        let second = write(cluster, &["open ada 1", "open bob 2"])?;
        undo_partly(cluster, 0, &second)?;
        assert_eq!(balances(cluster)?, "1 100 100");
        assert_eq!(undo(cluster, 0, &second)?["already"], 1);

        // The account that got the money is closed, which does not give it back.
        let gift = write(cluster, &["open dee 0", "transfer ada dee 70"])?;
        run(cluster, 0, "table delete bank accounts dee")?;
        assert_eq!(
            undo(cluster, 4, &gift)?["left"][0]["reason"],
            "deleted since"
        );
        assert_eq!(balances(cluster)?, "30 100 100");
        Ok(())
    });
}

#[test]
fn an_undo_does_not_pass_over_a_write_that_still_stands() {
    story_with(&["bank"], 1, |cluster| {
        let set = |balance: u32| write(cluster, &[format!("open ada {balance}")]);
        let [_, first, between] = [set(0)?, set(1)?, set(1)?];
        let reason = format!("changed again at {}", between.as_str().unwrap_or_default());
        for balance in [2, 3] {
            undo(cluster, 0, &set(balance)?)?;
            assert_eq!(undo(cluster, 4, &first)?["left"][0]["reason"], reason);
        }
        // The undo of the earlier call happens to restore the value that the later one wrote.
        let [earlier, later] = [set(5)?, set(1)?];
        for (revision, exit) in [(&later, 0), (&earlier, 0), (&later, 4)] {
            undo(cluster, exit, revision)?;
        }
        let first = set(7)?;
        undo_partly(cluster, 0, &write(cluster, &["open ada 7", "open ada 8"])?)?;
        undo(cluster, 4, &first)?;
        assert_eq!(balances(cluster)?, "7");
        Ok(())
    });
}

#[test]
fn an_undo_does_not_revive_a_row_that_was_deleted_again() {
    story_with(&["bank"], 1, |cluster| {
        let delete = |name: &str| {
            let deleted = run(cluster, 0, &format!("table delete bank accounts {name}"));
            anyhow::Ok(deleted?["revision"].take())
        };
        write(cluster, &["open ada 1", "open bob 2"])?;
        let first = delete("ada")?;
        let opened = write(cluster, &["open ada 3"])?;
        let second = delete("ada")?;
        delete("bob")?;
        let reason = format!("deleted again at {}", second.as_str().unwrap_or_default());
        assert_eq!(undo(cluster, 4, &first)?["left"][0]["reason"], reason);
        for revision in [&second, &opened, &first] {
            undo(cluster, 0, revision)?;
        }
        assert_eq!(balances(cluster)?, "1");

        // Nor does an undo that is repeated.
        delete("ada")?;
        undo(cluster, 4, &first)?;
        assert_eq!(balances(cluster)?, "");
        Ok(())
    });
}

#[test]
fn an_undone_command_does_not_hold_a_row_that_it_wrote_with_the_same_values() {
    story_with(&["bank"], 1, |cluster| {
        write(cluster, &["open ada 100", "open bob 100", "open cy 100"])?;
        let first = write(cluster, &["transfer ada bob 70"])?;
        write(cluster, &["open dee 100"])?;
        let through_bob = write(cluster, &["transfer cy bob 5", "transfer bob dee 5"])?;
        undo(cluster, 4, &first)?;
        // After the undo of its undo, the transaction stands again.
        undo(cluster, 0, &undo(cluster, 0, &through_bob)?["revisions"][0])?;
        undo(cluster, 4, &first)?;
        undo(cluster, 0, &through_bob)?;
        undo(cluster, 0, &first)?;
        assert_eq!(balances(cluster)?, "100 100 100 100");
        Ok(())
    });
}

#[test]
fn an_undo_that_needs_several_commands_is_refused() {
    story_with(&["posts"], 1, |cluster| {
        let mut node = Resp::to(cluster, 1)?;
        for name in 0..18 {
            node.ask(&["inflate", &name.to_string(), "photo", "1000000"])?;
        }
        let calls: Vec<_> = (0..18)
            .map(|name| format!("inflate {name} photo 0"))
            .collect();
        let refused = undo(cluster, 4, &write(cluster, &calls)?)?;
        assert_eq!(
            [&refused["withheld"], &refused["revisions"]],
            [&json!(18), &json!([])]
        );
        Ok(())
    });
}

#[test]
fn an_undo_reaches_nested_calls_and_counts_what_is_no_row() {
    story_with(&["orders"], 1, |cluster| {
        // The caller declares this call in place of another.
        let mut component = std::fs::read(fixture("caller")?)?;
        while let Some(at) = component.windows(12).position(|it| it == b"tenants.fill") {
            component[at..at + 12].copy_from_slice(b"orders.place");
        }
        let (hostctl, file) = (
            cluster.hostctl().timeout("2m"),
            cluster.directory().join("caller.wasm"),
        );
        std::fs::write(&file, component)?;
        hostctl.ok(["plugin", "install", &file.to_string_lossy()])?;
        run(
            cluster,
            0,
            "call run put key value repeat 2 [ call orders.place [ acme 1 ] ]",
        )?;
        let revision = run(cluster, 0, "log show --command run")?[0]["revision"].take();
        assert_eq!(undo(cluster, 4, &revision)?["withheld"], 2);
        let undone = undo_partly(cluster, 0, &revision)?;
        assert_eq!(undone["rows"][1]["key"], json!(["2"]));
        assert_eq!(
            undone["not_undone"],
            json!({"keys of relay-x outside of tables": 1})
        );
        assert_eq!(run(cluster, 0, "data orders orders")?["rows"], json!([]));
        Ok(())
    });
}

#[test]
fn an_undo_names_the_job_that_stays_cancelled() {
    story_with(&["poll"], 1, |cluster| {
        // A job whose step has failed stays until it is cancelled.
        run(cluster, 0, "call fail reject")?;
        run(cluster, 0, "call start a 4")?;
        let undone = undo_partly(cluster, 4, &write(cluster, &["cancel a"])?)?;
        let job = "the cancelled or finished job:add:a of poll";
        assert_eq!(undone["not_undone"][job], 1, "{undone}");
        Ok(())
    });
}

#[test]
fn unique_values_are_exchanged_in_a_plugin_that_keeps_its_own_indexes() {
    story_with(&["posts-own"], 1, |cluster| {
        let runtime = runtime()?;
        let client = runtime.block_on(connect(cluster))?;
        let schema = runtime.block_on(client.schema("posts", Consistency::Linearizable))?;
        let write = |rows: &[(u64, &str)]| -> Result<Value> {
            let written = runtime
                .block_on(client.write_rows(Purpose::Put, posts(&schema, Expect::Any, rows)?))?;
            Ok(written.revision.to_string().into())
        };
        write(&[(1, "a"), (2, "b")])?;
        let swap = write(&[(1, "b"), (2, "a"), (3, "c")])?;
        assert!(write(&[(4, "d"), (1, "a")]).is_err());
        assert_eq!(by_slug(cluster)?, "213");
        undo(cluster, 0, &swap)?;
        assert_eq!(by_slug(cluster)?, "12");

        // Post 1 cannot get `a` back, so it keeps `b` from post 2.
        let shift = write(&[(1, "b"), (2, "c")])?;
        write(&[(5, "a")])?;
        assert_eq!(undo(cluster, 4, &shift)?["withheld"], 1);
        assert_eq!(undo_partly(cluster, 4, &shift)?["rows"], json!([]));
        cluster
            .hostctl()
            .call(&["put", r#"{"id":5,"slug":"~a","labels":[]}"#])?;
        for words in [
            "table put posts posts 5 slug=e",
            "table delete posts posts 5",
        ] {
            assert!(refusal(cluster, words)?.contains("'by_slug' with its own code"));
        }
        cluster.hostctl().call(&["delete", "5"])?;
        assert_eq!(cluster.hostctl().call(&["entries"])?.trim(), "4");
        upgrade(cluster, "posts")?;
        undo(cluster, 0, &shift)?;
        assert_eq!(
            run(cluster, 0, "data posts posts --index by_slug --key b")?["rows"][0]["id"],
            "2"
        );
        Ok(())
    });
}

#[test]
fn batches_of_an_import_take_effect_once_and_in_their_order() {
    story_with(&["posts"], 1, |cluster| {
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            let schema = client.schema("posts", Consistency::Linearizable).await?;
            let first = Step {
                total: 4,
                ..Step::default()
            };
            let import = async |step: Step| {
                let mut importer = client.importer(step);
                for row in &[(1, "a"), (2, "b"), (3, "c"), (4, "d")][step.from as usize..] {
                    importer
                        .send(posts(&schema, Expect::Absent, &[*row])?)
                        .await?;
                }
                anyhow::Ok(importer.finish().await)
            };
            run(cluster, 0, "table put posts posts 9 slug=c labels=[]")?;
            let refused = import(first)
                .await?
                .err()
                .context("a duplicate is written")?;
            assert_eq!(refused_row(refused.message()).map(|it| it.0), Some(2));
            assert_eq!(by_slug(cluster)?, "129");
            let mark = client
                .import_mark("posts", first.id)
                .await?
                .context("no mark")?;
            assert_eq!(mark.next.from, 2);

            run(cluster, 0, "table delete posts posts 9")?;
            run(cluster, 0, "table delete posts posts 1")?;
            for step in [mark.next, first] {
                assert_eq!(import(step).await??.counts.inserted, 4);
                assert_eq!(by_slug(cluster)?, "234");
            }
            Ok(())
        })
    });
}

#[test]
fn an_admin_cannot_store_nan_in_a_strict_plugin() {
    story_with(&["forms"], 1, |cluster| {
        let file = cluster.directory().join("scores.csv");
        std::fs::write(&file, "id,value\n1,2\n2,NaN\n")?;
        let import = format!("table import forms scores {}", file.display());
        for (words, place) in [
            ("table put forms scores 1 value=NaN", "scores"),
            (&import, "line 3"),
            (&format!("{import} --replace"), "line 3"),
        ] {
            let said = refusal(cluster, words)?;
            assert!(
                said.contains("`value` is NaN") && said.contains(place),
                "{said}"
            );
        }
        run(cluster, 0, "table put forms scores 1 value=2 --if-absent").map(drop)
    });
}
