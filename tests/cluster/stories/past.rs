//! `hostctl history`, `log show` and `--at` give the same answers from a node, from its archive, and from both.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Hostctl, HostctlOutput, Mock, MockReply, WAIT_TIMEOUT, wait_for};
use serde_json::{Value, json};

use crate::support::story_with;

const KEY: &str = "AGE-SECRET-KEY-1QQQSYQCYQ5RQWZQFPG9SCRGWPUGPZYSNZS23V9CCRYDPK8QARC0SWRYDWG";
const RECIPIENT: &str = "age13aqvttdk3ujkyjh9kg2w5an6dmy5mq5a84a4uxk3hfhnugfc9p0sy5p2wh";

/// `hostctl`, with options that follow each command line.
struct Shell(Hostctl, Vec<String>);

impl Shell {
    fn new(cluster: &Cluster, options: &[&str]) -> Self {
        let options = options.iter().map(ToString::to_string).collect();
        Self(cluster.hostctl().timeout("2m"), options)
    }

    fn run(&self, line: &str) -> Result<HostctlOutput> {
        self.0
            .run(line.split(' ').chain(self.1.iter().map(String::as_str)))
    }

    fn ok(&self, line: &str) -> Result<String> {
        self.run(line)?.ok()
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.ok(&format!("{line} -o json"))?)?)
    }

    fn versions(&self, row: &str) -> Result<Value> {
        Ok(self.json(&format!("history {row}"))?["versions"].take())
    }

    fn put(&self, number: i64, total: i64) -> Result<()> {
        let order = json!({"shop": "main", "number": number, "customer": "ada", "total": total, "status": "open"});
        ensure!(self.ok(&format!("call put {order}"))? == "done");
        Ok(())
    }
}

/// One field of each item, as text.
fn each(items: &Value, pointer: &str) -> Vec<String> {
    let text = |item: &Value| match item.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        None | Some(Value::Null) => "-".into(),
        Some(other) => other.to_string(),
    };
    items.as_array().into_iter().flatten().map(text).collect()
}

#[track_caller]
fn says(output: &str, part: &str) {
    assert!(output.contains(part), "{part:?} is not in:\n{output}");
}

fn place(cluster: &Cluster, name: &str) -> String {
    cluster.directory().join(name).display().to_string()
}

/// Starts a node with an encrypted archive. Returns the paths of the archive and of its key.
fn start(cluster: &mut Cluster) -> Result<(String, String)> {
    let (archive, key) = (place(cluster, "archive"), place(cluster, "key"));
    std::fs::write(&key, KEY)?;
    let mut launch = cluster.launch(1)?;
    launch.flags = ["--backup-to", &archive, "--backup-recipient", RECIPIENT]
        .map(String::from)
        .into();
    cluster.start(launch)?;
    wait_archived(cluster)?;
    Ok((archive, key))
}

fn wait_archived(cluster: &Cluster) -> Result<()> {
    let (applied, archive) = (cluster.status()?[0].applied, place(cluster, "archive"));
    wait_for("all is archived", WAIT_TIMEOUT, || {
        let status = cluster.hostctl().json(&["backup", "status", &archive]);
        status.is_ok_and(|it| {
            it[0]["coverage"]["restorable"][0]["last"]["index"].as_u64() >= Some(applied)
        })
    })?;
    Ok(())
}

/// After a restart, a node has only its last checkpoint.
fn forget_checkpoints(cluster: &mut Cluster) -> Result<()> {
    cluster.node(1)?.stop(WAIT_TIMEOUT)?;
    cluster.restart(1)
}

#[test]
fn node_and_archive_tell_the_same_history() {
    story_with(&["tables"], 0, |cluster| {
        let (archive, key) = start(cluster)?;
        let plain = Shell::new(cluster, &[]);
        plain.ok("pki issue ada")?;
        plain.ok("policy allow ada call tables.*")?;
        plain.put(-1, 10)?;
        plain.ok("call note soon-gone")?;
        cluster.make_checkpoint()?;
        Shell::new(cluster, &["--identity", "ada"]).put(-1, 20)?;
        plain.ok("call fill 1 4")?;
        plain.ok("call delete main -1")?;
        plain.ok("call delete main 3")?;
        plain.ok("call expire 1 1ms")?;
        wait_for("the timer", WAIT_TIMEOUT, || {
            plain.ok("call text 1").is_ok_and(|text| text.is_empty())
        })?;
        plain.put(-1, 30)?;
        let of_node = the_past_is_read(&plain)?;
        wrong_questions_are_refused(&plain)?;

        cluster.make_checkpoint()?;
        wait_archived(cluster)?;
        let archived = Shell::new(cluster, &["--archive", &archive, "--backup-identity", &key]);
        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        assert_eq!(the_past_is_read(&archived)?, of_node);
        wrong_questions_are_refused(&archived)?;

        // The node now has only its last checkpoint.
        cluster.restart(1)?;
        plain.put(-1, 40)?;
        let both = Shell::new(cluster, &["--backup-identity", &key]);
        let totals = |options| {
            anyhow::Ok(each(
                &both.versions(&format!("tables orders main -1{options}"))?,
                "/row/total",
            ))
        };
        assert_eq!(totals("")?, ["10", "20", "-", "30", "40"]);
        assert_eq!(totals(" --count 2")?, ["30", "40"]);
        let newest = both.json("history tables orders main -1 --count 1")?;
        assert_eq!(each(&newest["versions"], "/row/total"), ["40"]);
        assert_eq!(newest["has_older"], true);
        let puts = |options| {
            anyhow::Ok(each(
                &both.json(&format!("log show --command put --rows{options}"))?,
                "/rows/0/change",
            ))
        };
        assert_eq!(puts("")?, ["inserted", "updated", "inserted", "updated"]);
        assert_eq!(puts(" --count 2")?, ["inserted", "updated"]);
        assert_eq!(puts(" --from 0 --count 1")?, ["inserted"]);
        let first = format!("data tables orders --at {}", each(&of_node, "/revision")[0]);
        assert_eq!(each(&both.json(&first)?["rows"], "/total"), ["10"]);

        only_the_node_answers(&plain, &first, "--backup-identity")
    });
}

/// Returns the versions of the row `main -1`.
fn the_past_is_read(shell: &Shell) -> Result<Value> {
    let versions = shell.versions("tables orders main -1")?;
    assert_eq!(
        each(&versions, "/change"),
        ["inserted", "updated", "deleted", "inserted"]
    );
    assert_eq!(each(&versions, "/row/total"), ["10", "20", "-", "30"]);
    assert_eq!(each(&versions, "/command"), ["put", "put", "delete", "put"]);
    assert_eq!(
        each(&versions, "/principal"),
        ["admin", "ada", "admin", "admin"]
    );
    assert_eq!(each(&versions[1]["fields"], "/name"), ["total"]);
    let (revisions, times) = (each(&versions, "/revision"), each(&versions, "/time"));
    for bounds in [&revisions, &times] {
        let period = format!("--since {} --until {}", bounds[1], bounds[2]);
        let some = shell.versions(&format!("tables orders main -1 {period}"))?;
        assert_eq!(each(&some, "/revision"), revisions[1..3]);
        let calls = shell.json(&format!("log show --plugin tables {period}"))?;
        assert_eq!(each(&calls, "/command"), ["put", "fill", "delete"]);
    }
    let brief = shell.versions("tables orders main 3 --exhaustive")?;
    assert_eq!(each(&brief, "/command"), ["fill", "delete"]);
    assert_eq!(
        each(&shell.versions("tables note 1")?, "/kind"),
        ["call", "timer"]
    );

    assert_eq!(
        each(
            &shell.json("log show --caller ada --command put")?,
            "/revision"
        ),
        revisions[1..2]
    );
    let fill = shell.json(&format!("log show {}", each(&brief, "/revision")[0]))?;
    assert_eq!(each(&fill[0]["rows"], "/key/1"), ["1", "2", "3"]);

    let rows = |options: String| shell.json(&format!("data tables orders {options}"));
    assert_eq!(
        rows(format!("--at {}", times[1]))?["rows"],
        json!([versions[1]["row"]])
    );
    let open = "--index by_status --key open --reverse --limit 3";
    let page = rows(format!("{open} --before {}", revisions[2]))?;
    assert_eq!(each(&page["rows"], "/number"), ["3", "2", "1"]);
    let (at, next) = page["at"]["revision"]
        .as_str()
        .zip(page["next"].as_str())
        .context("no cursor")?;
    assert_eq!(
        each(
            &rows(format!("{open} --at {at} --after {next}"))?["rows"],
            "/number"
        ),
        ["-1"]
    );
    assert_eq!(
        shell.json(&format!("call get main -1 --typed --at {}", revisions[0]))?,
        versions[0]["row"]
    );
    Ok(versions)
}

fn wrong_questions_are_refused(shell: &Shell) -> Result<()> {
    shell
        .run("call delete main 1 --at latest")?
        .refused(6, "read_only")?;
    for (line, exit, hint) in [
        ("history tables nothing 1", 4, "hostctl data tables"),
        ("history tables orders main", 3, "number"),
        ("history tables orders main x", 3, "number"),
        ("data nothing --at latest", 3, "tables"),
        ("data tables orders --at 999999", 3, "revision"),
        ("log show 999999", 3, "revision"),
        ("log show --since 9 --until 8", 2, "later"),
        ("data tables orders --at 2026-01-01T10:00:00", 2, "zone"),
        ("call count --at latest --live", 2, "--live"),
    ] {
        let told = shell.run(line)?;
        ensure!(
            told.code == Some(exit) && told.stdout.is_empty() && told.stderr.contains(hint),
            "{told:?}"
        );
    }
    Ok(())
}

/// The node has only the total 40, and hostctl names the option that gets the rest.
fn only_the_node_answers(shell: &Shell, too_old: &str, option: &str) -> Result<()> {
    let told = shell.run("history tables orders main -1 -o json")?;
    let logged = shell.run("log show --command put --rows")?;
    let refused = shell.run(too_old)?.refused(8, "compacted")?;
    for message in [&told.stderr, &logged.stderr, &refused] {
        says(message, "the node reaches back only to revision ");
        says(message, option);
    }
    says(&logged.ok()?, "updated tables orders main -1  total: ");
    let history: Value = serde_json::from_str(&told.ok()?)?;
    assert_eq!(each(&history["versions"], "/row/total"), ["40"]);
    assert_eq!(history["reach"]["complete"], false);
    Ok(())
}

#[test]
fn without_an_archive_admins_get_what_the_node_has() {
    story_with(&["tables"], 1, |cluster| {
        let shell = Shell::new(cluster, &[]);
        shell.put(-1, 10)?;
        let first = each(&shell.versions("tables orders main -1")?, "/revision").concat();
        shell.put(-1, 20)?;
        cluster.make_checkpoint()?;
        forget_checkpoints(cluster)?;
        shell.put(-1, 40)?;
        only_the_node_answers(&shell, &format!("call count --at {first}"), "--backup-to")?;

        shell.ok("pki issue ada")?;
        shell.ok("policy allow ada call tables.count")?;
        shell.ok("policy allow ada observe")?;
        let ada = Shell::new(cluster, &["--identity", "ada"]);
        ada.ok("call count")?;
        for line in [
            "history tables orders main -1",
            "log show --rows",
            "data tables --at latest",
            "call count --at latest",
        ] {
            ada.run(line)?.refused(5, "permission_denied")?;
        }
        Ok(())
    });
}

#[test]
fn history_follows_nested_calls_and_migrations_without_secrets() {
    story_with(&["orders", "caller"], 0, |cluster| {
        let (archive, key) = start(cluster)?;
        let plain = Shell::new(cluster, &[]);
        plain.ok(r#"call relay-x.run call orders.place-all [ [{"customer":"ada","total":5}] ]"#)?;
        plain.ok("call set-email 1 a\u{1b}[2J\u{9b}\nforged")?;
        let next = cluster.artifacts.plugin("orders-migrated")?;
        plain.0.ok([
            "plugin",
            "upgrade",
            &next.to_string_lossy(),
            "--allow-breaking",
        ])?;
        plain.ok("call pay 1")?;
        wait_archived(cluster)?;

        let archived = Shell::new(cluster, &["--archive", &archive, "--backup-identity", &key]);
        for shell in [plain, archived] {
            let versions = shell.versions("orders orders 1")?;
            assert_eq!(
                each(&versions, "/kind"),
                ["call", "call", "migration", "call"]
            );
            assert_eq!(
                each(&versions, "/plugin_version"),
                ["1.0.0", "1.0.0", "2.0.0", "2.0.0"]
            );
            assert_eq!(versions[0]["nested"]["command"], "place-all");
            assert_eq!(
                versions[2]["fields"],
                json!([{"name": "total", "old": 5, "new": "5"}])
            );
            ensure!(!versions.to_string().contains("\"4242\""), "{versions}");
            let at = &each(&versions, "/revision")[1];
            let order = shell
                .json(&format!("data orders orders --at {at}"))?
                .to_string();
            says(&order, "\"total\":5");
            ensure!(!order.contains("\"4242\""), "{order}");
            for line in ["history orders orders 1", "log show --rows"] {
                let text = shell.ok(line)?;
                says(&text, "\"open\" -> \"paid\"");
                for hidden in ["\"4242\"", "\u{1b}", "\u{9b}", "\nforged"] {
                    ensure!(!text.contains(hidden), "{text:?}");
                }
            }
        }
        Ok(())
    });
}

/// The revision of the newest call of a command.
fn revision_of(shell: &Shell, command: &str) -> Result<String> {
    let found = shell.json(&format!("log show --count 1 --command {command}"))?;
    each(&found, "/revision").pop().context("it is not logged")
}

/// The kinds of the lines that `--caused-by` lists, with the codes of failures. Each cause must be the command that was
/// listed with this timer or request before, and each line must also be shown for its own revision.
fn caused(shell: &Shell, write: &str) -> Result<String> {
    let commands = shell.json(&format!("log show --caused-by {write}"))?;
    let (mut words, mut last) = (Vec::new(), std::collections::BTreeMap::new());
    for command in commands.as_array().context("it is no list")? {
        let revision = command["revision"].as_str().context("it has no revision")?;
        let alone = shell.json(&format!("log show {revision}"))?;
        for line in command["inner"].as_array().into_iter().flatten() {
            let [kind, detail] = ["kind", "detail"].map(|it| line[it].as_str().unwrap_or_default());
            let name: Vec<_> = detail.split(' ').take(2).collect();
            let before = last.insert(name, revision).filter(|it| *it != revision);
            ensure!(line["caused_by"].as_str() == before, "{line} in {commands}");
            ensure!(
                each(&alone[0]["inner"], "/detail").contains(&detail.into()),
                "{alone}"
            );
            words.push(kind);
            words.extend(line["outcome"]["error"].as_str());
        }
    }
    Ok(words.join(" "))
}

fn wait_caused(shell: &Shell, write: &str, wanted: &str) -> Result<()> {
    let mut last = None;
    let waited = wait_for(
        wanted,
        WAIT_TIMEOUT,
        || matches!(last.insert(caused(shell, write)), Ok(found) if found == wanted),
    );
    waited.map(drop).with_context(|| format!("it was {last:?}"))
}

#[test]
fn a_write_leads_to_its_timers_and_requests_and_back() {
    story_with(&["checkout", "poll", "sender", "tariff"], 0, |cluster| {
        let (archive, key) = start(cluster)?;
        let shell = Shell::new(cluster, &[]);
        // The first charge fails in its handler. The others are declined, which cancels the timer of their order.
        let has_failed = AtomicBool::new(false);
        let payments = Mock::start(move |_| {
            MockReply::Status(if has_failed.swap(true, Ordering::Relaxed) {
                402
            } else {
                400
            })
        })?;
        let api = Mock::start(|_| MockReply::Status(404))?;
        shell.ok(&format!(
            "endpoint add payments {} --plugin checkout",
            payments.url()
        ))?;
        shell.ok(&format!("endpoint add api {} --plugin mails", api.url()))?;
        shell.ok("outbox pause")?;
        shell.ok("call restock lamp 5")?;
        shell.ok("call order lamp 1")?;
        let order = revision_of(&shell, "order")?;
        assert_eq!(caused(&shell, &order)?, "timer-pending request-pending");
        shell.ok("outbox resume")?;
        wait_caused(
            &shell,
            &order,
            "timer-pending request-queued request-failed rejected",
        )?;

        // Only the rows of a checkpoint link what follows to the order. The other order is no part of the answer.
        cluster.make_checkpoint()?;
        shell.ok("call order lamp 2")?;
        shell.ok("outbox retry payments --failed")?;
        let declined = "timer-set request-queued request-failed rejected request-retried timer-cancelled request-ended";
        wait_caused(&shell, &order, declined)?;
        says(
            &shell.ok("log show")?,
            &format!("to payments, caused by {order}"),
        );

        shell.ok("call post api - -")?;
        let post = revision_of(&shell, "post")?;
        wait_caused(&shell, &post, "request-queued request-failed")?;
        says(
            &shell.ok(&format!("log show {post}"))?,
            "to api, without a handler",
        );

        shell.ok("call remind soon")?;
        wait_caused(
            &shell,
            &revision_of(&shell, "remind")?,
            "timer-set timer-ran",
        )?;

        shell.ok("call poll.fail reject")?;
        shell.ok("call poll.start sum 2")?;
        let job = revision_of(&shell, "start")?;
        wait_caused(&shell, &job, "timer-set timer-failed rejected")?;
        shell.ok("call poll.fail no")?;
        shell.ok("timer retry poll --all")?;
        let finished =
            "timer-set timer-failed rejected timer-retried timer-ran timer-set timer-ran";
        wait_caused(&shell, &job, finished)?;

        // This plugin has a secret, of which it could make a timer's id.
        shell.ok("call charge-later")?;
        let later = revision_of(&shell, "charge-later")?;
        let shown = shell.ok(&format!("log show --caused-by {later}"))?;
        says(&shown, "[timer-pending] (secret) of tariff, due 20");

        cluster.make_checkpoint()?;
        wait_archived(cluster)?;
        forget_checkpoints(cluster)?;
        for options in [&["--archive", &archive][..], &[]] {
            let shell = Shell::new(cluster, &[options, &["--backup-identity", &key]].concat());
            assert_eq!(caused(&shell, &order)?, declined);
            assert_eq!(caused(&shell, &job)?, finished);
        }
        Ok(())
    });
}
