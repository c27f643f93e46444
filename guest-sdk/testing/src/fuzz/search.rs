//! Runs one sequence after another. Each begins like one that has shown something new, and goes on at random.

use std::collections::HashMap;
use std::rc::Rc;

use hostd_machine::is_name;

use super::generate::Generator;
use super::random::Random;
use super::run::{Fault, Run};
use super::step::{Act, Step};
use crate::script::story::missing_endpoint;

/// No longer sequence is kept.
const LENGTH_MAX: usize = 40;

/// Bounds the memory of a long campaign.
const CORPUS_MAX: usize = 20_000;

/// Why a run has ended early.
pub(super) enum Stop {
    Found(Fault),
    /// The plugin needs this line of setup, which no script has.
    Needs(String),
}

/// A short way to some feature.
struct Entry {
    steps: Rc<[Step]>,
    /// The fewest steps that have ever led there.
    shortest: usize,
    /// How many runs have begun with them, and how often the feature was seen.
    uses: usize,
    seen: usize,
}

pub(super) struct Search {
    pub(super) run: Run,
    random: Random,
    /// For the version under test, and for the old one if there is one.
    generators: Vec<Generator>,
    corpus: Vec<Entry>,
    /// Positions in the corpus.
    features: HashMap<u64, usize>,
    last_id: u64,
    pub(super) runs: u64,
    pub(super) steps: u64,
}

impl Search {
    pub(super) fn new(run: Run, generators: Vec<Generator>, seed: u64, last_id: u64) -> Self {
        Self {
            run,
            random: Random::new(seed),
            generators,
            corpus: Vec::new(),
            features: HashMap::new(),
            last_id,
            runs: 0,
            steps: 0,
        }
    }

    pub(super) fn behaviours(&self) -> usize {
        self.corpus.len()
    }

    pub(super) fn run_once(&mut self) -> Result<(), Stop> {
        self.run.rewind();
        let version = usize::from(self.run.is_old());
        let script = self.generators[version]
            .model
            .scripts
            .get(self.runs as usize)
            .cloned();
        self.runs += 1;
        let (start, mut rest) = script.map_or_else(|| self.plan(version), |all| (all, Vec::new()));
        start
            .into_iter()
            .try_for_each(|step| self.take(step).map(drop))?;
        if let Some(next) = rest.first_mut() {
            if matches!(next.act, Act::Call(_)) && self.random.percent(40) {
                let (generator, act) = (&mut self.generators[version], next.act.clone());
                if let Some(other) = generator.fill(&self.run, &mut self.random, act, 50) {
                    next.act = other;
                }
            } else {
                let count = self.random.below(4);
                self.improvise(count)?;
            }
            rest.into_iter()
                .try_for_each(|step| self.take(step).map(drop))?;
        }
        let count = self.random.one_of([6, 12, 12, 24]);
        self.improvise(count)?;
        // An upgrade takes as long as hundreds of steps.
        if self.run.is_old() && (self.runs == 1 || self.random.percent(30)) {
            self.take_new(Act::Upgrade)?;
            self.improvise(2 * count)?;
        }
        Ok(())
    }

    /// The steps to begin with, and those that follow after a few others, or with other values in the first.
    fn plan(&mut self, version: usize) -> (Vec<Step>, Vec<Step>) {
        let random = &mut self.random;
        let script = random.pick(&self.generators[version].model.scripts);
        let is_script = self.corpus.is_empty() || random.percent(20);
        let mut steps = if is_script {
            script.cloned().unwrap_or_default()
        } else {
            // Short ways to rare features get the most runs.
            let cost =
                |it: &Entry| (it.uses + 2) * (it.steps.len() + 4) * (it.seen.ilog2() as usize + 2);
            let drawn = [(); 4].map(|()| random.below(self.corpus.len()));
            let best = drawn.into_iter().min_by_key(|it| cost(&self.corpus[*it]));
            let entry = &mut self.corpus[best.unwrap_or(0)];
            entry.uses += 1;
            entry.steps.to_vec()
        };
        if random.percent(15) {
            unround(&mut steps, random);
        }
        if !is_script && random.percent(60) {
            return (steps, Vec::new());
        }
        // The settings at the top of a script are what the application runs with.
        let fixed = steps
            .iter()
            .take_while(|it| matches!(it.act, Act::Line(_)))
            .count();
        let mut rest = steps.split_off(fixed + random.below(steps.len() + 1 - fixed));
        rest.truncate(LENGTH_MAX);
        let late = random.below(rest.len()) + 1;
        match random.below(6) {
            _ if rest.is_empty() => {}
            0 => rest.clear(),
            1 => drop(rest.remove(0)),
            2 => rest[..late].rotate_left(1),
            _ => {}
        }
        (steps, rest)
    }

    fn improvise(&mut self, count: usize) -> Result<(), Stop> {
        let version = usize::from(self.run.is_old());
        self.generators[version].note_columns(&self.run);
        self.generators[version].shuffle(&self.run, &mut self.random);
        for _ in 0..count {
            let generator = &mut self.generators[version];
            if let Some(act) = (0..8).find_map(|_| generator.next(&self.run, &mut self.random)) {
                let has_succeeded = self.take_new(act)?;
                self.generators[version].reward(has_succeeded);
            }
        }
        Ok(())
    }

    fn take_new(&mut self, act: Act) -> Result<bool, Stop> {
        self.last_id += 1;
        self.take(Step {
            id: self.last_id,
            act,
        })
    }

    /// Returns whether the step has done what it is for.
    fn take(&mut self, step: Step) -> Result<bool, Stop> {
        let is_read = matches!(&step.act, Act::Call(call) if self.run.schema.command(&call.command).is_some_and(|it| !it.writes));
        let Some(done) = self.run.take(step) else {
            return Ok(false);
        };
        self.steps += done.calls.max(1);
        // A name that is no constant comes from a caller, and may be anything.
        let dictionary = &self.run.known.dictionary;
        if let Some(name) = done
            .rejections
            .iter()
            .find_map(|it| missing_endpoint(&it.1))
            && is_name(name)
            && (dictionary.has(name) || dictionary.words.is_empty())
        {
            return Err(Stop::Needs(format!("endpoint {name}")));
        }
        if let Some(fault) = done.fault {
            return Err(Stop::Found(fault));
        }
        self.keep(&done.features);
        Ok(done.has_effect || is_read && done.rejections.is_empty())
    }

    fn keep(&mut self, features: &[u64]) {
        let effective = self
            .run
            .taken
            .iter()
            .filter(|it| it.1 && it.0.act != Act::Restart);
        let (length, mut kept) = (effective.clone().count(), None);
        let mut steps = || {
            Rc::clone(
                kept.get_or_insert_with(|| effective.clone().map(|it| it.0.clone()).collect()),
            )
        };
        for feature in features {
            if let Some(entry) = self.features.get(feature).map(|it| &mut self.corpus[*it]) {
                entry.seen += 1;
                // Now and then another way takes over, so that later runs begin with other values.
                let is_near = length <= entry.shortest + 2;
                if length < entry.shortest || is_near && self.random.percent(10) {
                    entry.shortest = entry.shortest.min(length);
                    entry.steps = steps();
                }
            } else if length <= LENGTH_MAX && self.corpus.len() < CORPUS_MAX {
                self.features.insert(*feature, self.corpus.len());
                self.corpus.push(Entry {
                    steps: steps(),
                    shortest: length,
                    uses: 0,
                    seen: 1,
                });
            }
        }
    }
}

/// Raises some amounts of calls a little. Those in scripts are round, which hides mistakes in rounding.
fn unround(steps: &mut [Step], random: &mut Random) {
    let calls = steps
        .iter_mut()
        .filter(|it| matches!(&it.act, Act::Call(call) if call.caller.is_some()));
    for leaf in calls.flat_map(|it| it.act.leaves()) {
        if let Ok(amount @ 10..) = leaf.text().parse::<i128>()
            && amount % 5 == 0
            && random.percent(50)
        {
            leaf.link = None;
            leaf.set(
                &amount
                    .saturating_add(random.one_of([1, 1, 3, 7]))
                    .to_string(),
            );
        }
    }
}
