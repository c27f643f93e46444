//! Generated sequences of install, upgrade, rollback, remove, purge and restarts with any version's file, against a model.
//!
//! The plugin `badges` has three versions. The second adds the field `owner`, and the third migrates.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use cluster_tests::{Artifacts, Cluster, HostctlOutput, WAIT_TIMEOUT};

use crate::support::{Dice, story_with};

const VERSIONS: [(&str, &str); 3] = [
    ("badges", "1.0.0"),
    ("badges-next", "2.0.0"),
    ("badges-migrated", "3.0.0"),
];

#[derive(Clone, Copy, Debug)]
enum Step {
    Install(usize),
    Upgrade(usize),
    Rollback,
    Remove,
    Purge,
    Restart(usize),
}

/// Versions are positions in [`VERSIONS`].
#[derive(Debug, Default)]
struct Model {
    /// The versions that have run on the data, in the order in which each was activated last.
    history: Vec<usize>,
    /// The version before the newest installation or upgrade.
    previous: Option<usize>,
    /// Whether the field of version 1 went by a rollback, so that its values come back unasked.
    is_set_aside: bool,
    runs: bool,
    /// Whether the row must have its owner.
    has_owner: bool,
}

/// What the cluster must make of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Accepted,
    NeedsConsent,
    /// It has a field that was removed, and whose values may still be stored.
    NeedsChoice,
    /// Only a plugin that runs is migrated.
    NeedsRunning,
    /// A migration cannot be undone.
    Impossible,
}

impl Model {
    fn verdict(&self, next: usize) -> Verdict {
        match (self.history.last(), next) {
            (Some(2), 0 | 1) => Verdict::Impossible,
            (Some(1), 0) => Verdict::NeedsConsent,
            (Some(0 | 1), 2) if !self.runs => Verdict::NeedsRunning,
            (Some(0), 2) if self.history.contains(&1) && !self.is_set_aside => Verdict::NeedsChoice,
            _ => Verdict::Accepted,
        }
    }

    fn running(&self) -> Option<usize> {
        self.history.last().copied().filter(|_| self.runs)
    }

    fn activate(&mut self, version: usize) {
        if self.running() != Some(version) {
            self.previous = self.history.last().copied();
        }
        self.history.retain(|known| *known != version);
        self.history.push(version);
        self.runs = true;
    }
}

struct Test<'a> {
    cluster: &'a mut Cluster,
    model: Model,
    /// The plugin of `--plugin`, once there is one.
    is_in_flags: bool,
    /// The situations that were reached.
    seen: BTreeSet<String>,
}

fn file(version: usize) -> Result<String> {
    let file = Artifacts::locate()?.plugin(VERSIONS[version].0)?;
    Ok(file.to_string_lossy().into_owned())
}

impl Test<'_> {
    fn plugin(&self, words: &[&str]) -> Result<HostctlOutput> {
        self.cluster.hostctl().run([&["plugin"], words].concat())
    }

    fn take(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Install(version) if self.model.running().is_some_and(|it| it != version) => {
                let refusal = self
                    .plugin(&["install", &file(version)?])?
                    .refused(4, "rejected")?;
                ensure!(refusal.contains("hostctl plugin upgrade"), "{refusal}");
                self.take(Step::Upgrade(version))
            }
            Step::Upgrade(version) if !self.model.runs => {
                let refusal = self.plugin(&["upgrade", &file(version)?])?;
                let refusal = refusal.refused(3, "invalid_argument")?;
                ensure!(refusal.contains("hostctl plugin install"), "{refusal}");
                self.take(Step::Install(version))
            }
            Step::Install(version) => self.activate(&["install", &file(version)?], version),
            Step::Upgrade(version) => self.activate(&["upgrade", &file(version)?], version),
            Step::Rollback => {
                let last = self.model.history.last().copied();
                let target = if self.model.runs {
                    self.model.previous
                } else {
                    last
                };
                match target {
                    Some(version) => {
                        self.activate(&["rollback", "badges"], version)?;
                        self.model.previous = target;
                        Ok(())
                    }
                    None => self
                        .plugin(&["rollback", "badges"])?
                        .refused(4, "not_found")
                        .map(drop),
                }
            }
            Step::Remove => {
                self.model.runs = false;
                self.plugin(&["remove", "badges"])?.ok().map(drop)
            }
            Step::Purge => {
                self.model = Model::default();
                self.plugin(&["remove", "badges", "--purge"])?
                    .ok()
                    .map(drop)
            }
            Step::Restart(version) => self.restart(version),
        }
    }

    /// Runs a command that activates a version, and follows the advice of a refusal.
    fn activate(&mut self, words: &[&str], version: usize) -> Result<()> {
        let (verdict, told) = (self.model.verdict(version), self.plugin(words)?);
        self.seen
            .insert(format!("{verdict:?}, runs {}", self.model.runs));
        let advises = |text: &str| told.stderr.contains(text);
        if verdict == Verdict::NeedsConsent {
            self.model.is_set_aside = words[0] == "rollback";
        }
        let is_rollback = verdict == Verdict::NeedsConsent && self.model.is_set_aside;
        let passes = verdict == Verdict::Accepted || (is_rollback && !self.model.has_owner);
        let expected = if passes { 0 } else { 4 };
        ensure!(told.code == Some(expected), "{verdict:?}: {told:?}");
        match verdict {
            _ if passes => {}
            Verdict::NeedsConsent if is_rollback => {
                ensure!(
                    advises("in 1 row") && advises("--allow-data-loss"),
                    "{told:?}"
                );
                self.check()?;
                self.plugin(&[words, &["--allow-data-loss"]].concat())?
                    .ok()?;
                self.model.has_owner = false;
            }
            Verdict::Accepted => unreachable!("it passes"),
            Verdict::NeedsConsent => {
                ensure!(
                    advises("repeat the command with --allow-breaking"),
                    "{told:?}"
                );
                self.check()?;
                self.plugin(&[words, &["--allow-breaking"]].concat())?
                    .ok()?;
                self.model.has_owner = false;
            }
            Verdict::NeedsChoice => {
                ensure!(advises("--keep-old-values"), "{told:?}");
                self.plugin(&[words, &["--keep-old-values"]].concat())?
                    .ok()?;
            }
            Verdict::NeedsRunning => {
                ensure!(advises("`hostctl plugin rollback badges`"), "{told:?}");
                self.take(Step::Rollback)?;
                return self.take(Step::Upgrade(version));
            }
            Verdict::Impossible => {
                let is_right = told.stdout.contains("step 202701") || advises("snapshot");
                ensure!(is_right && !advises("repeat the command"), "{told:?}");
                return Ok(());
            }
        }
        self.model.activate(version);
        Ok(())
    }

    fn restart(&mut self, version: usize) -> Result<()> {
        let mut launch = self.cluster.node(1)?.launch.clone();
        launch.plugins = vec![file(version)?.into()];
        self.cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        self.cluster.start(launch)?;
        self.is_in_flags = true;
        if self.model.history.is_empty() {
            self.model.activate(version);
        }
        let log = self.cluster.node(1)?.log_since_start();
        let (situation, is_true) = match self.model.running() {
            None => ("removed", log.contains("was removed and does not run")),
            Some(running) if running == version => ("same", !log.contains("another version")),
            Some(running) => {
                let names =
                    log.contains(&format!("version of this plugin ({})", VERSIONS[running].1));
                let is_new = !self.model.history.contains(&version);
                (
                    "other",
                    names && log.contains("hostctl plugin upgrade") == is_new,
                )
            }
        };
        self.seen.insert(format!("restart, {situation}"));
        ensure!(is_true, "{situation}: {log}");
        Ok(())
    }

    /// Checks what runs and what it has kept, and lets it write.
    fn check(&mut self) -> Result<()> {
        let hostctl = self.cluster.hostctl();
        let warns = hostctl.ok(["ready"])?.contains("not running: badges");
        ensure!(warns == (self.is_in_flags && !self.model.runs));
        let scanned = hostctl.run(["call", "scan"])?;
        let Some(running) = self.model.running() else {
            let names_it = scanned.refused(3, "unknown_command")?.ends_with(": badges");
            ensure!(names_it != self.model.history.is_empty());
            return Ok(());
        };
        ensure!(scanned.ok()? == VERSIONS[running].1);
        if self.model.has_owner {
            ensure!(hostctl.ok(["data", "badges", "badges"])?.contains("Ada"));
        }
        self.model.has_owner = running > 0;
        let put = [
            "table",
            "put",
            "badges",
            "badges",
            "1",
            "scans=1",
            "owner=Ada",
        ];
        hostctl.ok(&put[..6 + usize::from(running > 0)])?;
        Ok(())
    }
}

#[test]
fn generated_sequences_agree_with_the_model_and_each_advice_works() {
    story_with(&[], 1, |cluster| {
        let mut test = Test {
            cluster,
            model: Model::default(),
            is_in_flags: false,
            seen: BTreeSet::new(),
        };
        let mut dice = Dice::new(1);
        // Four verdicts while it is removed, four while it runs, and three kinds of restarts.
        for number in 0..400 {
            if number >= 60 && test.seen.len() == 11 {
                return Ok(());
            }
            let version = [0, 0, 1, 1, 2][dice.below(5)];
            let step = match dice.below(11) {
                0..=1 => Step::Install(version),
                2..=3 => Step::Upgrade(version),
                4 => Step::Rollback,
                5..=7 => Step::Remove,
                8 => Step::Purge,
                _ => Step::Restart(version),
            };
            println!("{step:?} after {:?}", test.model);
            test.take(step)?;
            test.check()?;
        }
        bail!("only these situations were reached: {:?}", test.seen)
    });
}

#[test]
fn a_node_whose_plugin_file_is_gone_says_that_it_needs_none() {
    story_with(&["ticket"], 1, |cluster| {
        let mut launch = cluster.node(1)?.launch.clone();
        cluster.stop()?;
        launch.plugins = vec![cluster.directory().join("gone.wasm")];
        let node = cluster.spawn(launch.clone())?;
        ensure!(node.wait_exit(WAIT_TIMEOUT)? == Some(2));
        ensure!(node.log_since_start().contains("start without this flag"));
        launch.plugins.clear();
        cluster.start(launch)?;
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        Ok(())
    });
}
