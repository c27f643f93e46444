//! Tests of the effect of a single fault on clients. Time is simulated, so a call takes equally long on every machine.

mod archive;
mod clocks;
mod copies;
mod full_disk;
mod links;
mod members;
mod partitions;
mod sessions;
mod slow_disks;

use std::ops::Range;
use std::path::PathBuf;

use clap::ValueEnum as _;

use crate::fixtures::Fixtures;
use crate::plan::Plan;
use crate::run;
use crate::scene::{CALLERS, NODES, Scene, Script, Seen, quiet};
use crate::workloads::PLUGINS;
use crate::world::World;

#[test]
fn each_script_passes_without_a_planted_bug() {
    for &script in Script::value_variants() {
        println!("{script:?}");
        scene_of(script.plan(1), move |scene| script.play(scene).unwrap());
    }
}

/// Runs a test in a simulated cluster. If the variable `LOUD` is set, it prints all events.
fn scene(seed: u64, story: impl FnOnce(&mut Scene) + Send + 'static) {
    scene_of(quiet(seed), story);
}

/// The same with another plan, whose events are ignored.
fn scene_of(plan: Plan, story: impl FnOnce(&mut Scene) + Send + 'static) {
    let directory = tempfile::tempdir().unwrap();
    let fixtures = Fixtures::prepare(&plugins(), &PLUGINS, directory.path()).unwrap();
    let loud = std::env::var_os("LOUD").is_some();
    let told = run::simulating(plan.seed, loud, move |trace| {
        story(&mut Scene::begin(&plan, fixtures, trace));
    });
    if let Err(panic) = told {
        std::panic::resume_unwind(panic);
    }
}

pub(crate) fn plugins() -> PathBuf {
    cluster_tests::target_directory().join("plugins")
}

impl Scene {
    /// How often something has happened.
    fn count(&self, what: &str) -> u64 {
        self.world.counters.all().get(what).copied().unwrap_or(0)
    }

    /// Lets time pass until a condition is true. The test fails if that takes a minute.
    #[track_caller]
    fn wait_for(&mut self, condition: impl FnMut(&mut World) -> bool) {
        assert!(self.world.run_until(60_000, condition).unwrap());
    }

    /// Calls that began in a span of time.
    fn during(&self, time: &Range<u64>) -> Vec<Seen> {
        let seen = self.seen.lock().unwrap();
        let within = seen.iter().filter(|seen| time.contains(&seen.at_ms));
        within.cloned().collect()
    }

    /// The duration of the slowest call that began in a span of time. All of them must have succeeded.
    fn slowest_ms(&self, time: &Range<u64>) -> u64 {
        let seen = self.during(time);
        assert!(seen.len() > 100, "only {} calls were made", seen.len());
        let bad = seen.iter().find(|seen| seen.answer.is_err());
        assert!(bad.is_none(), "{bad:?}");
        seen.iter().map(|seen| seen.took_ms).max().unwrap()
    }
}
