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
        let mut refusal = hostctl.run(broken.words("--yes --allow-breaking"))?;
        let error = refusal.stderr.rfind("\nrejected: ").map_or(0, |at| at + 1);
        refusal.stderr.drain(..error);
        let refusal = refusal.refused(4, "rejected")?;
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

#[test]
fn another_environment_needs_a_flag_and_sees_no_old_url() {
    story_with(&["ticket"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let start = "endpoints.sms.plugin = 'ticket'\nenv.production.endpoints.sms.url.file = 'secret'\n\
                     env.staging.endpoints.sms.url = 'http://127.0.0.1:1/staging'";
        let project = Project::new(cluster, "both", start, &[])?;
        std::fs::write(project.0.join("secret"), "http://127.0.0.1:1/hunter2")?;
        let mut shown = hostctl.ok(project.words("--env production --yes"))?;
        let refused = hostctl.run(project.words("--env staging --yes -o json"))?;
        shown += &refused.stdout;
        ensure!(
            refused
                .refused(4, "rejected")?
                .contains("has the environment production")
        );
        std::fs::write(project.0.join("secret"), "http://127.0.0.1:1/hunter2-next")?;
        shown += &hostctl.ok(project.words("--env production --yes"))?;
        let none = Project::new(cluster, "none", "", &[])?;
        for flags in ["--switch-env --dry-run", "--switch-env --dry-run -o json"] {
            shown += &hostctl.ok(none.words(flags))?;
        }
        shown += &hostctl.ok(project.words("--env staging --yes --switch-env"))?;
        let has_new = shown.contains("    url: (not shown) -> http://127.0.0.1:1/staging");
        ensure!(has_new && !shown.contains("hunter2"), "{shown}");
        ensure!(
            hostctl
                .ok(project.words("--env staging"))?
                .contains("up to date")
        );

        let by_hand =
            "endpoint add sms http://127.0.0.1:1/staging --plugin ticket --replace --rate 5/s";
        hostctl.ok(by_hand.split(' '))?;
        let refused = hostctl.run(project.words("--env staging --yes"))?;
        ensure!(
            refused
                .refused(4, "rejected")?
                .contains("would lose its rate")
        );
        hostctl.ok(project.words("--env staging --yes --allow-breaking"))?;
        Ok(())
    });
}

#[test]
fn mistakes_in_any_environment_are_refused_with_advice() {
    story_with(&["tally"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let run = |staging: &str, values| {
            let start = format!("[env.production]\n[env.staging]\n{staging}");
            let project = Project::new(cluster, "typos", &start, &[["tariff", "tariff", values]])?;
            hostctl.run(project.words("--env production --dry-run"))
        };
        for (staging, why) in [
            ("plugins.tariff.settings.fees = 1", "unknown setting `fees`"),
            (
                "plugins.tariff.settings.fees.file = 'none'",
                "unknown setting `fees`",
            ),
            ("plugins.tarif.settings.fee = 1", "`tarif` has no `path`"),
            (
                "rules = ['default call tariff.chrage']",
                "unknown command of tariff: `chrage`",
            ),
        ] {
            let refusal = run(staging, "")?.refused(3, "invalid_argument")?;
            ensure!(refusal.contains(&format!("app.toml:4: {why}")), "{refusal}");
        }
        run(
            "plugins.tariff.settings.api_key.file = 'none'\nrules = ['ann call other.get']",
            "",
        )?
        .ok()?;
        let unset = "settings.api_key.env = 'UNSET_A'\n[users.ann]\nsecret.env = 'UNSET_B'\n\
                     [endpoints.sms]\nplugin = 'tariff'\nurl.env = 'UNSET_C'";
        let refusal = run("", unset)?.refused(3, "invalid_argument")?;
        ensure!(refusal.matches("is not set").count() == 3, "{refusal}");

        let caller = |rules| Project::new(cluster, "caller", rules, &[["relay-x", "caller", ""]]);
        hostctl
            .ok(caller("rules = ['plugin:relay-x call tally.*', 'ci read /']")?.words("--yes"))?;
        let project = caller("")?;
        let plan = hostctl.run(project.words("--dry-run"))?.stdout;
        ensure!(
            plan.contains("to do: add \"plugin:relay-x call tally.")
                && !plan.contains("policy allow"),
            "{plan}"
        );
        hostctl.ok(["pki", "issue", "ci"])?;
        let refusal = hostctl
            .run(project.words("--identity ci"))?
            .refused(5, "permission_denied")?;
        ensure!(refusal.contains("policy allow ci admin"), "{refusal}");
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
