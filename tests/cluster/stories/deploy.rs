//! `hostctl deploy` brings a cluster to what `app.toml` declares. `plugins_live::deploys` of the machine has the other cases.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Cluster, Signal, WAIT_TIMEOUT, wait_for};

use crate::support::story_with;

const SECRET: &str = "hunter2-hunter2-hunter2-hunter2-hunter2";

/// A directory with `app.toml`, and with [`SECRET`] in the file `secret`.
struct Project(PathBuf);

impl Project {
    /// `plugins` has the name of each plugin, its fixture, and further lines of its table.
    fn new(cluster: &Cluster, name: &str, start: &str, plugins: &[[&str; 3]]) -> Result<Self> {
        let directory = cluster.directory().join(name);
        std::fs::create_dir_all(&directory)?;
        let mut file = format!("name = 'shop'\n{start}\n");
        for [name, fixture, lines] in plugins {
            let path = Artifacts::locate()?.plugin(fixture)?;
            writeln!(
                file,
                "[plugins.{name}]\npath = '{}'\n{lines}",
                path.display()
            )?;
        }
        std::fs::write(directory.join("app.toml"), file)?;
        std::fs::write(directory.join("secret"), SECRET)?;
        Ok(Self(directory))
    }

    fn words(&self, flags: &str) -> Vec<String> {
        let words = ["deploy".to_owned(), self.0.display().to_string()].into_iter();
        words
            .chain(flags.split_whitespace().map(str::to_owned))
            .collect()
    }
}

fn logged_deploys(cluster: &Cluster) -> Result<usize> {
    let log = cluster.hostctl().ok(["log", "show"])?;
    Ok(log
        .lines()
        .filter(|it| it.contains("deploy") || it.contains("upload"))
        .count())
}

#[test]
fn a_deploy_shows_its_plan_and_a_second_one_writes_nothing() {
    story_with(&["ticket"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let start = "rules = ['backend call tariff.*']\nusers.backend.secret.file = 'secret'\n\
                     endpoints.hooks = { url = 'https://example.org', plugin = 'tariff' }";
        let values = "settings = { fee = 300, api_key.file = 'secret' }\nlimits.keys_max = 100";
        let first = Project::new(cluster, "first", start, &[["tariff", "tariff", values]])?;
        let plan = hostctl.ok(first.words("--dry-run"))?;
        for line in [
            "+ plugin tariff: 1.0.0 (",
            "+ setting tariff.api_key: (secret)\n+ setting tariff.fee: 300\n+ limit tariff.keys_max: 100\n",
            "+ endpoint hooks\n    url: https://example.org\n    plugin: tariff\n+ user backend: (secret)\n",
            "+ rule admin admin  (so that admin is not locked out",
            "shop: 8 to add, 0 to change, 0 to remove",
        ] {
            ensure!(plan.contains(line), "{plan}");
        }
        ensure!(
            hostctl
                .run(first.words(""))?
                .refused(2, "usage")?
                .contains("--yes")
        );
        ensure!(logged_deploys(cluster)? == 0);

        let deployed = hostctl.run(first.words("--yes -o json"))?;
        ensure!(
            deployed.stdout.contains(r#""result":"deployed""#),
            "{}",
            deployed.stderr
        );
        let mut backend = cluster_tests::resp::Resp::to(cluster, 1)?;
        backend.ask(&["AUTH", "backend", SECRET])?;
        ensure!(backend.ask(&["charge"])?.contains("300"));
        let logged = logged_deploys(cluster)?;
        ensure!(hostctl.ok(first.words(""))?.trim() == "shop is up to date");
        ensure!(logged_deploys(cluster)? == logged);

        hostctl.ok(["policy", "allow", "ann", "read", "/"])?;
        let less = Project::new(
            cluster,
            "less",
            "",
            &[["tariff", "tariff", "settings.fee = 400"]],
        )?;
        let plan = hostctl.ok(less.words("--yes"))?;
        ensure!(
            plan.contains("- setting tariff.api_key\n~ setting tariff.fee: 300 -> 400\n"),
            "{plan}"
        );
        ensure!(hostctl.ok(["policy", "show"])?.trim() == "admin admin\nann read /");
        let log = hostctl.ok(["log", "show"])?;
        let all = [
            plan,
            deployed.stdout,
            deployed.stderr,
            log,
            cluster.tails(1_000),
        ]
        .concat();
        ensure!(
            all.contains("deploy shop: add plugin tariff") && !all.contains("hunter2"),
            "{all}"
        );

        hostctl.ok(Project::new(cluster, "none", "", &[])?.words("--yes"))?;
        hostctl
            .run(["call", "quote"])?
            .refused(3, "unknown_command")?;
        hostctl.call(&["ticket"])?;
        hostctl.ok(less.words("--yes"))?;
        ensure!(hostctl.call(&["total"])? == "300");
        Ok(())
    });
}

#[test]
fn an_upgrade_that_loses_data_is_refused_before_anything_changes() {
    story_with(&["orders"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["place", "ada", "5", "lost@example.org"])?;
        let start = "rules = ['ann read /']";
        let broken = Project::new(cluster, "broken", start, &[["orders", "orders-broken", ""]])?;
        let refusal = hostctl
            .run(broken.words("--yes --allow-breaking"))?
            .refused(4, "rejected")?;
        ensure!(refusal.contains("would misread stored data"), "{refusal}");
        let lossy = Project::new(
            cluster,
            "lossy",
            start,
            &[["orders", "orders-migrated", ""]],
        )?;
        let refusal = hostctl.run(lossy.words("--yes --allow-breaking"))?;
        ensure!(
            refusal.code == Some(4) && refusal.stderr.contains("--allow-data-loss"),
            "{refusal:?}"
        );
        ensure!(logged_deploys(cluster)? == 0);
        hostctl.ok(lossy.words("--yes --allow-breaking --allow-data-loss"))?;
        Ok(())
    });
}

/// Starts a deploy of `tally` with a slow migration, and returns after its first steps.
fn begin_migration(cluster: &Cluster, rule: &str) -> Result<(Project, Child)> {
    let hostctl = cluster.hostctl();
    hostctl.call(&["fill", "slow", "0", "300"])?;
    let project = Project::new(
        cluster,
        "next",
        &format!("rules = ['{rule}']"),
        &[["tally", "tally-keys", ""]],
    )?;
    let mut command = hostctl.command(project.words("--yes"));
    let deploy = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let has_begun = || {
        hostctl
            .ok(["policy", "show"])
            .is_ok_and(|it| it.contains("admin admin"))
    };
    wait_for("the first steps", WAIT_TIMEOUT, has_begun)?;
    Ok((project, deploy))
}

#[test]
fn a_deploy_outlasts_the_leader() {
    story_with(&["tally"], 3, |cluster| {
        let leader = cluster.wait_leader()?;
        let (project, deploy) = begin_migration(cluster, "ann call tally.*")?;
        cluster.node(leader)?.kill()?;
        let ended = deploy.wait_with_output()?;
        ensure!(ended.status.success(), "{ended:?}");
        ensure!(
            cluster
                .hostctl()
                .ok(project.words(""))?
                .contains("up to date")
        );
        Ok(())
    });
}

#[test]
fn the_next_deploy_finishes_a_frozen_one_which_then_changes_nothing() {
    story_with(&["tally"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let (_, frozen) = begin_migration(cluster, "ann call tally.*")?;
        Signal::Stop.send(frozen.id())?;
        let had_ended = hostctl.ok(["policy", "show"]).map(|it| it.contains("ann"));
        let other = Project::new(
            cluster,
            "other",
            "rules = ['bob call tally.*']",
            &[["tally", "tally-keys", ""]],
        );
        let deployed = other.and_then(|it| hostctl.ok(it.words("--yes")));
        Signal::Continue.send(frozen.id())?;
        let ended = frozen.wait_with_output()?;
        deployed?;
        let is_overtaken = String::from_utf8_lossy(&ended.stderr)
            .contains("another deploy of shop has taken over");
        ensure!(
            had_ended? || (ended.status.code() == Some(4) && is_overtaken),
            "{ended:?}"
        );
        ensure!(hostctl.call(&["version"])? == "2.0.0");
        ensure!(hostctl.ok(["policy", "show"])? == "admin admin\nbob call tally.* /");
        Ok(())
    });
}
