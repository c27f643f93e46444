//! Types the commands of docs/reference/backup.md, and compares their output with the page, by the rules of the conformance tests'
//! `pages`. `HOSTD_STORY_ROWS` sets the number of rows among which the mistake is found.

#[path = "../../conformance/tests/pages/script.rs"]
mod script;
#[path = "../../conformance/tests/pages/shell.rs"]
mod shell;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, free_address, wait_for, workspace_root};
use hostd_protocol::Revision;
use hostd_protocol::backup::{MemberBackup, Target};
use hostd_protocol::past::{Answer, Question};
use serde_json::Value;

use self::script::{Step, steps};
use self::shell::Shell;
use crate::live_plugins::fixture;
use crate::support::{Resp, connect, runtime, story_with};

const ROWS: u64 = 1_000_000;

/// More than a node retains.
const CHECKPOINTS: usize = 20;

/// What the page has in place of the damaging call's revision.
const REVISION: &str = "2107-0";

/// A cluster in which a call has damaged the orders of `acme`, long ago.
struct Mistake {
    revision: Revision,
    /// These orders before the call.
    rows: Vec<Value>,
}

impl Mistake {
    /// The damaged rows are spread evenly over the table, and the first has the id 1. They are placed ten at a time.
    fn make(cluster: &mut Cluster, rows: u64, damaged: u64) -> Result<Self> {
        let mut launch = cluster.launch(1)?;
        let archive = cluster.directory().join("archive");
        launch
            .flags
            .push(format!("--backup-to={}", archive.display()));
        cluster.start(launch)?;
        let (hostctl, runtime) = (cluster.hostctl().timeout("2m"), runtime()?);
        let client = runtime.block_on(connect(cluster))?;
        let others = (rows / damaged).saturating_sub(1);
        let mut pipeline = Resp::with_timeout(&cluster.address(1)?, Duration::from_mins(2))?;
        for total in 250..250 + damaged {
            pipeline.send(format!("place acme {total}\r\nplace-many {others}\r\n"))?;
            if total % 10 == 9 {
                for answer in pipeline.answers(20)? {
                    ensure!(!answer.starts_with('-'), "{answer}");
                }
            }
        }
        let rows = orders_of_acme(cluster)?;
        assert_eq!(rows.len() as u64, damaged);

        hostctl.ok([
            "plugin",
            "upgrade",
            &fixture("orders-faulty")?.to_string_lossy(),
        ])?;
        hostctl.call(&["discount", "acme", "10"])?;
        ensure!(orders_of_acme(cluster)?.iter().all(|row| row["total"] == 0));
        let logged = hostctl.json(&["log", "show", "--command", "discount", "--count", "1"])?;
        let revision = Revision::start_of(logged[0]["index"].as_u64().context("no call")?);

        // A snapshot would read all rows. With this limit, each note makes a checkpoint due.
        for round in 0..CHECKPOINTS {
            let before = cluster.status()?[0].applied;
            runtime.block_on(client.call("note", ["x".repeat(150_000)]))?;
            if round == 0 {
                hostctl.ok(["plugin", "limits", "overlay_bytes_max=1MiB"])?;
            }
            cluster.wait_status("a checkpoint", |rows| rows[0].checkpoint > before)?;
        }
        hostctl.ok(["plugin", "limits", "overlay_bytes_max=default"])?;
        let answer = runtime.block_on(client.past(Question::Moment(Target::Before(revision))))?;
        ensure!(
            matches!(answer, Answer::OutOfReach(_)),
            "the node still has that moment"
        );

        let applied = cluster.status()?[0].applied;
        wait_for("a backup of all entries and rows", WAIT_TIMEOUT, || {
            let members = runtime.block_on(client.backup_status());
            let Some((_, MemberBackup::On(status))) = members.unwrap_or_default().pop() else {
                return false;
            };
            let newest = status.coverage.unwrap_or_default().restorable.pop();
            status.backlog_bytes == 0 && newest.is_some_and(|it| it.last.index >= applied)
        })?;
        Ok(Self { revision, rows })
    }

    /// Types the commands between each of these headings and the next.
    fn follow(&self, cluster: &Cluster, headings: &[&str]) -> Result<()> {
        let place = cluster.directory();
        let page = fs::read_to_string(workspace_root().join("docs/reference/backup.md"))?
            .replace(REVISION, &self.revision.to_string())
            .replace("127.0.0.1:11008", &free_address()?.to_string())
            .replace("127.0.0.1:11009", &free_address()?.to_string())
            .replace(
                "/var/backups/hostd",
                &place.join("archive").to_string_lossy(),
            );
        let mut shell = Shell::start(place, &cluster.address(1)?)?;
        for heading in headings {
            let title = format!(" {heading}\n");
            let mut sections = page.split("\n##");
            let section = sections.find(|it| it.trim_start_matches('#').starts_with(&title));
            let steps = steps(section.unwrap_or_default());
            ensure!(
                !steps.is_empty(),
                "the page has no commands under {heading}"
            );
            for (_, step) in steps {
                match step {
                    Step::Type { command, shown } => shell.type_in(&command, &shown)?,
                    Step::Write { file, text } => shell.write(&file, &text)?,
                    Step::Change { file, diff } => shell.change(&file, &diff)?,
                }
            }
        }
        Ok(())
    }
}

fn orders_of_acme(cluster: &Cluster) -> Result<Vec<Value>> {
    let words = "data orders orders --index by_customer --key acme --limit 10000";
    let hostctl = cluster.hostctl().timeout("2m");
    let mut page = hostctl.json(&words.split(' ').collect::<Vec<_>>())?;
    Ok(serde_json::from_value(page["rows"].take())?)
}

#[test]
fn the_operator_finds_the_call_and_undoes_it_from_the_archive() {
    story_with(&["orders"], 0, |cluster| {
        let rows = std::env::var("HOSTD_STORY_ROWS").map_or(Ok(ROWS), |rows| rows.parse())?;
        let mistake = Mistake::make(cluster, rows, 1_000)?;
        mistake.follow(cluster, &["Find and undo a mistake"])?;
        assert_eq!(orders_of_acme(cluster)?, mistake.rows);
        Ok(())
    });
}

#[test]
fn the_other_commands_print_what_the_page_shows() {
    story_with(&["orders"], 0, |cluster| {
        let headings = [
            "Watch it",
            "Verify",
            "Try a fix",
            "Restore",
            "Take a backup",
        ];
        Mistake::make(cluster, 100, 10)?.follow(cluster, &headings)
    });
}
