//! `hostctl data`, `hostctl plugin schema`, typed replies, and watches of tables.

use std::io::{BufRead as _, BufReader};
use std::sync::mpsc::channel;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Hostctl, WAIT_TIMEOUT};
use serde_json::{Value, json};

use crate::support::story_with;

/// Places five orders with the totals 10 to 50, for ada and bob in turn. Returns their ids.
fn place_orders(hostctl: &Hostctl) -> Result<Vec<String>> {
    let orders = ["ada", "bob"]
        .into_iter()
        .cycle()
        .zip(["10", "20", "30", "40", "50"]);
    let place = |(customer, total)| hostctl.call(&["place", customer, total]);
    orders.map(place).collect()
}

/// The totals of the orders that these options select, and the cursor after them.
fn totals(hostctl: &Hostctl, options: &[&str]) -> Result<(Vec<u64>, Option<String>)> {
    let page = hostctl.json(&[&["data", "orders", "orders"], options].concat())?;
    let rows = page["rows"].as_array().context("no rows")?;
    let totals = rows.iter().filter_map(|row| row["total"].as_u64());
    Ok((totals.collect(), page["next"].as_str().map(str::to_owned)))
}

/// The first line of a watch that begins with the present rows.
fn first_watched(hostctl: &Hostctl, format: &str) -> Result<String> {
    let words = [
        "-o",
        format,
        "watch",
        "--plugin",
        "orders",
        "--present",
        "orders/",
    ];
    first_line(hostctl, &words)
}

/// The first line of a command that runs until it is stopped.
fn first_line(hostctl: &Hostctl, words: &[&str]) -> Result<String> {
    let mut watch = hostctl.command(words).spawn()?;
    let output = BufReader::new(watch.stdout.take().context("no output")?);
    let (sender, first) = channel();
    std::thread::spawn(move || sender.send(output.lines().next()));
    let first = first.recv_timeout(WAIT_TIMEOUT);
    watch.kill()?;
    watch.wait()?;
    Ok(first?.context("the watch ended")??)
}

#[test]
fn rows_are_selected_by_key_index_and_cursor() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let ids = place_orders(&hostctl)?;
        let selects = |options: &[&str], expected: &[u64]| {
            let found = totals(&hostctl, options)?;
            ensure!(found == (expected.to_vec(), None), "{options:?}: {found:?}");
            Ok(())
        };
        selects(&[], &[10, 20, 30, 40, 50])?;
        selects(&["--read", "stale", "--limit", "5"], &[10, 20, 30, 40, 50])?;
        selects(&["--key", &ids[1]], &[20])?;
        selects(&["--from", &ids[1], "--to", &ids[3]], &[20, 30])?;
        selects(&["--from", &ids[3], "--to", &ids[1]], &[])?;
        selects(&["--from", &ids[3], "--reverse"], &[50, 40])?;
        selects(&["--index", "by_customer"], &[10, 30, 50, 20, 40])?;
        let of = |customer| ["--index", "by_customer", "--key", customer];
        selects(&of("ad"), &[])?;
        selects(&[&of("bob")[..], &["--from", "-1h"]].concat(), &[20, 40])?;
        selects(&[&of("bob")[..], &["--to", "-1h"]].concat(), &[])?;

        let (first, next) = totals(&hostctl, &["--limit", "2"])?;
        let next = next.context("no cursor")?;
        ensure!(first == [10, 20]);
        selects(&["--after", &next], &[30, 40, 50])?;
        let told = hostctl.run(["data", "orders", "orders", "--limit", "2"])?;
        ensure!(
            told.stderr.ends_with(&format!("--after {next}")),
            "{told:?}"
        );
        let backwards = [&of("ada")[..], &["--reverse", "--limit", "2"]].concat();
        let (first, last) = totals(&hostctl, &backwards)?;
        ensure!(first == [50, 30]);
        let last = last.context("no cursor")?;
        selects(&[&backwards[..], &["--after", &last]].concat(), &[10])?;

        for (words, exit, code) in [
            (&["nothing"][..], 4, "not_found"),
            (&["orders", "nothing"], 4, "not_found"),
            (&["orders@1", "orders"], 4, "not_found"),
            (&["orders", "orders", "--index", "nothing"], 4, "not_found"),
            (&["orders", "orders", "--key", "one"], 3, "invalid_argument"),
            (
                &["orders", "orders", "--key", "1", "--from", "2"],
                3,
                "invalid_argument",
            ),
        ] {
            let told = hostctl
                .run([&["data"], words].concat())?
                .refused(exit, code)?;
            ensure!(told.contains("`hostctl "), "{told}");
        }
        let foreign = hostctl.run(["data", "orders", "orders", "--after", &last])?;
        foreign.refused(3, "invalid_argument")?;
        Ok(())
    });
}

#[test]
fn a_limit_beyond_one_page_is_read_in_several() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        // A page has 1 MiB.
        let text = "x".repeat(100_000);
        for _ in 0..13 {
            hostctl.call(&["note", &text])?;
        }
        let page = hostctl.json(&["data", "orders", "notes", "--limit", "12"])?;
        let rows = page["rows"].as_array().context("no rows")?;
        ensure!(rows.len() == 12 && rows.windows(2).all(|pair| pair[0]["id"] != pair[1]["id"]));
        let next = page["next"].as_str().context("no cursor")?;
        let rest = hostctl.json(&["data", "orders", "notes", "--after", next])?;
        ensure!(rest["rows"].as_array().map(Vec::len) == Some(1) && rest["next"].is_null());
        Ok(())
    });
}

#[test]
fn tables_for_people_shorten_large_values_and_say_how_to_get_them() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let text = "ä".repeat(50_000);
        hostctl.call(&["note", &text])?;
        let id = hostctl.json(&["data", "orders", "notes"])?["rows"][0]["id"].to_string();
        let data = ["data", "orders", "notes"];
        let sql = ["sql", "SELECT * FROM orders.notes"];
        let history = ["history", "orders", "notes", id.trim_matches('"')];
        for words in [&data[..], &sql, &history] {
            let short = hostctl.run(words)?;
            ensure!(
                short.stdout.len() < 1_000 && short.stdout.contains("ä…"),
                "{words:?}"
            );
            ensure!(
                short.stderr.contains("-o json prints whole"),
                "{}",
                short.stderr
            );
            ensure!(
                hostctl.json(words)?.to_string().contains(&text),
                "{words:?}"
            );
        }
        for words in [&data[..], &sql] {
            let table = hostctl.ok(words)?;
            ensure!(table.contains("ä… (97.7 KiB of text)"), "{words:?}");
            let whole = hostctl.run([words, &["--full"]].concat())?;
            ensure!(whole.stdout.contains(&text) && !whole.stderr.contains("shortened"));
        }
        Ok(())
    });
}

#[test]
fn rows_are_shown_without_secrets_and_control_characters() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let id = hostctl.call(&["place", "eve\n\u{1b}[31m", "7"])?;
        let text = hostctl.ok(["data", "orders", "orders"])?;
        ensure!(
            text.lines().count() == 2 && text.contains(r"eve\n\u{1b}[31m"),
            "{text}"
        );
        ensure!(text.starts_with("ID") && !text.contains("CARD"), "{text}");
        let page = hostctl.json(&["data", "orders", "orders"])?;
        let row = &page["rows"][0];
        ensure!(
            row["id"] == id && row["status"] == "open" && row.get("card").is_none(),
            "{row}"
        );

        let line: Value = serde_json::from_str(&first_watched(&hostctl, "json")?)?;
        ensure!(
            line["table"] == "orders" && line["row"]["total"] == 7,
            "{line}"
        );
        ensure!(line["row"].get("card").is_none(), "{line}");
        let line = first_watched(&hostctl, "text")?;
        ensure!(
            line.contains(&format!("present orders/{id} {{\"")),
            "{line}"
        );
        Ok(())
    });
}

#[test]
fn only_watchable_tables_are_for_others_than_admins() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        place_orders(&hostctl)?;
        for (name, path) in [("alice", "orders/"), ("alice", "notes/"), ("bob", "other/")] {
            hostctl.ok(["policy", "allow", name, "read", path])?;
        }
        for name in ["alice", "bob"] {
            hostctl.ok(["pki", "issue", name])?;
        }
        for how in ["linearizable", "stale"] {
            let read = |who, table| {
                hostctl.run(["--identity", who, "data", "orders", table, "--read", how])
            };
            ensure!(read("alice", "orders")?.ok()?.lines().count() == 6);
            let told = read("alice", "notes")?.refused(5, "permission_denied")?;
            ensure!(told.contains("not watchable"), "{told}");
            read("bob", "orders")?.refused(5, "permission_denied")?;
            read("admin", "notes")?.ok()?;
        }
        Ok(())
    });
}

#[test]
fn a_rule_for_some_rows_opens_only_these() {
    story_with(&["orders", "zoo"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["place-many", "25"])?;
        hostctl.call(&["remove-order", "2"])?;
        for house in ["al", "al/5", "alice"] {
            let keeper = json!({"name": "", "phone": ""});
            let animal =
                json!({"house": house, "id": "1", "diet": "plants", "keeper": keeper, "chip": ""});
            hostctl.call(&["admit", &animal.to_string()])?;
        }
        hostctl.ok(["pki", "issue", "al"])?;
        for rule in [
            "exact read orders/1",
            "exact read orders/2",
            "read animals/al",
        ] {
            hostctl.ok(format!("policy allow al {rule}").split(' '))?;
        }
        let read = |what: &str| hostctl.run(format!("--identity al data {what}").split(' '));
        for own in [
            "orders orders --key 1",
            "zoo animals --key al",
            "zoo animals --key al --key 1",
        ] {
            let rows = read(own)?.ok()?;
            ensure!(rows.lines().count() == 2, "{own}: {rows}");
        }
        for foreign in [
            "orders orders",
            "orders orders --key 10",
            "orders orders --from 1",
            "orders orders --index by_customer --key 1",
            "zoo animals --key alice",
            "zoo animals --key al/5",
        ] {
            read(foreign)?.refused(5, "permission_denied")?;
        }
        let told = read("orders orders --key x")?.refused(5, "permission_denied")?;
        ensure!(told.contains("exact read orders/x"), "{told}");
        // The rows 20 to 25 have the same prefix as the removed row 2.
        for (key, first) in [("orders/1", "orders/1"), ("orders/2", "synced")] {
            let words = format!("-o json --identity al watch --plugin orders --present {key}");
            let line = first_line(&hostctl, &words.split(' ').collect::<Vec<_>>())?;
            ensure!(line.contains(first), "{line}");
        }
        Ok(())
    });
}

#[test]
fn a_running_plugin_has_the_schema_of_its_file() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let running = hostctl.ok(["plugin", "schema", "orders"])?;
        let file = Artifacts::locate()?.plugin("orders")?;
        ensure!(running == hostctl.ok(["plugin", "schema", &file.to_string_lossy()])?);
        ensure!(running.lines().count() > 10, "{running}");
        let schema: Value = serde_json::from_str(&running)?;
        ensure!(
            schema["name"] == "orders" && schema["declared"] == true,
            "{schema}"
        );
        hostctl
            .run(["plugin", "schema", "nothing"])?
            .refused(4, "not_found")?;

        let tables = hostctl.json(&["data", "orders"])?;
        let index =
            json!({"name": "by_customer", "fields": ["customer", "created"], "unique": false});
        let orders = json!({
            "name": "orders", "key": ["id"], "indexes": [index], "watchable": true,
            "rows": 0, "bytes": 0, "index_bytes": 0,
        });
        ensure!(
            tables
                .as_array()
                .is_some_and(|tables| tables.contains(&orders)),
            "{tables}"
        );
        let text = hostctl.ok(["data", "orders"])?;
        ensure!(
            text.contains("by_customer(customer, created)") && text.contains("notes"),
            "{text}"
        );
        Ok(())
    });
}

#[test]
fn check_and_install_warn_of_a_stored_time() {
    story_with(&["ticket"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let file = Artifacts::locate()?.plugin("orders")?;
        let file = file.to_string_lossy();
        let warning = "warning: table orders stores a time in `created`";
        ensure!(hostctl.ok(["plugin", "check", &file])?.contains(warning));
        let told = hostctl.run(["plugin", "install", &file])?;
        ensure!(told.stderr.contains(warning), "{told:?}");
        told.ok().map(drop)
    });
}

#[test]
fn a_call_prints_its_reply_by_type_only_on_request() {
    story_with(&["zoo"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let (day, at) = ("2030-01-02", "2030-01-02T03:04:05Z");
        let visit = json!({ "day": day, "at": at, "booked": at, "stay": "1h", "earlier": [] });
        // JSON loses a byte order mark, and bytes keep it.
        ensure!(hostctl.call(&["book", &format!("\u{feff}{visit}"), "--typed"])? == "OK");
        let scalars = [
            "echo-scalars",
            "7",
            "1.5",
            "true",
            "\u{feff}a",
            at,
            "1h",
            "plants",
            "--typed",
        ];
        let text = hostctl.call(&scalars)?;
        ensure!(
            text == format!("7\n1.5\ntrue\n\u{feff}a\n{at}\n1h\nplants"),
            "{text}"
        );

        let typed = ["call", "zoo.VISIT", day, at, at, "--typed"];
        for (words, booked) in [(&typed[..], at), (&typed[..5], "1893553445000000000")] {
            let text = hostctl.ok(words)?;
            let expected = format!("day: {day}\nat: {at}\nbooked: {booked}\nstay: 1h\nearlier:");
            ensure!(text == expected, "{text}");
        }
        ensure!(hostctl.json(&typed)? == visit);
        let line = first_line(&hostctl, &[&typed[..], &["--live", "-o", "json"]].concat())?;
        ensure!(
            serde_json::from_str::<Value>(&line)?["reply"] == visit,
            "{line}"
        );
        hostctl
            .run(["call", "visti", "--typed"])?
            .refused(3, "unknown_command")?;
        Ok(())
    });
}
