//! A team writes steps on several branches, and deploys them to two clusters in any order. It follows the advice of each refusal.
//! After each deploy the rows equal a model's, and after each refusal nothing has changed.
//! No deploy loses a value, and a rollback does so only with consent, after it has counted the loss.

use std::collections::BTreeMap;

use books::{Change, Kind, Model, PRIMES, Project, Write};
use hostd_protocol::PluginChange;
use hostd_protocol::migration::UpgradeOptions;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::super::accounting::cancel;
use super::super::cluster::change;
use super::{Books, losing, rollback};

const KINDS: [Kind; 14] = [
    Kind::Scale,
    Kind::Scale,
    Kind::ScaleForGood,
    Kind::Fix,
    Kind::RenameField,
    Kind::RenameTable,
    Kind::LookUp,
    Kind::LookUp,
    Kind::Fill,
    Kind::Fill,
    Kind::Seed,
    Kind::Table,
    Kind::Table,
    Kind::Field,
];

pub(super) struct Dice(Xoshiro256PlusPlus);

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        (self.0.next_u64() % limit as u64) as usize
    }
}

struct Site {
    books: Books,
    model: Model,
    /// The commits that a rollback returns to, with the numbers of their versions.
    earlier: Vec<(Project, u32)>,
}

impl Site {
    fn copy(&self) -> Self {
        Self {
            books: self.books.copy(),
            model: self.model.clone(),
            earlier: self.earlier.clone(),
        }
    }

    fn write(&mut self, dice: &mut Dice) {
        self.apply(self.model.choose(dice.0.next_u64()));
    }

    fn apply(&mut self, write: Write) {
        let arguments = self.model.arguments(&self.books.running, write);
        self.books.write(arguments).unwrap();
        self.model.write(write);
    }

    fn compare(&self) {
        for (table, rows) in self.model.rows() {
            assert_eq!(
                self.books.rows(&table),
                rows,
                "{table} after {:?}",
                self.model.project
            );
        }
        for number in 0..2 {
            let [table, value] = self.model.project.names(number);
            let mut rows = self.books.rows(&table);
            rows.sort_by_key(|it| it[&value].as_str().unwrap().parse::<i64>().unwrap());
            assert_eq!(self.books.select(&table, Some("by_value")), rows);
        }
        let ran = self.books.view().plugins().steps("books").unwrap();
        let names = self.model.project.0.iter().map(|it| it.name());
        assert!(ran.into_iter().skip(1).map(|it| it.name).eq(names));
    }

    /// The beginning of each count with which a rollback to a commit must stop.
    fn losses(&self, project: &Project) -> Vec<String> {
        let undone = self
            .model
            .project
            .0
            .iter()
            .enumerate()
            .skip(project.0.len());
        let losses = undone.map(|(at, change)| match change.kind {
            Kind::Field => (self.model.notes(change.id).len(), change),
            Kind::Fill => (self.model.unlike_fill(at), change),
            _ => (0, change),
        });
        let count = |(rows, change): (usize, &Change)| match (change.kind, rows) {
            (Kind::Field, _) => format!("o.c{} in {rows} row", change.id),
            (_, 1) => format!("1 row of l{}", change.id),
            _ => format!("{rows} rows of l{}", change.id),
        };
        losses.filter(|it| it.0 > 0).map(count).collect()
    }

    /// Activates a commit while writes go on, the node restarts, and sometimes somebody cancels.
    fn activate(
        &mut self,
        dice: &mut Dice,
        (project, number): (&Project, u32),
        options: UpgradeOptions,
    ) -> Result<(), String> {
        let version = project.version(number);
        let result = self.books.begin(&version, options).and_then(|()| {
            let cancels = dice.below(8) == 0;
            while self.books.info().migration.is_some() {
                match dice.below(12) {
                    0 if cancels => drop(self.books.cluster.one(cancel("books"))),
                    1 => self.books.restart(),
                    2..6 => self.write(dice),
                    _ => _ = self.books.step(),
                }
            }
            self.books.finish(&version)
        });
        if result.is_ok() {
            let [short, long] = if options.reverts {
                [project, &self.model.project]
            } else {
                [&self.model.project, project]
            };
            assert!(
                long.0.starts_with(&short.0),
                "{project:?} has taken over after {:?}",
                self.model.project
            );
            if options.reverts && !options.allow_data_loss {
                assert_eq!(self.losses(project), [""; 0], "{:?}", self.model.project);
            }
            self.model.switch(project);
        }
        self.compare();
        result
    }
}

struct Team {
    dice: Dice,
    branches: [Project; 3],
    sites: [Site; 2],
    /// A site's number, and its state at an earlier time.
    backup: Option<(usize, Site)>,
    steps: usize,
    builds: u32,
}

type Counts = BTreeMap<&'static str, usize>;

impl Team {
    fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let mut site = Site {
            books: Books::new(&Project::default().version(1)),
            model: Model::default(),
            earlier: Vec::new(),
        };
        (0..30).for_each(|_| site.write(&mut dice));
        Self {
            dice,
            branches: Default::default(),
            sites: [site.copy(), site],
            backup: None,
            steps: 0,
            builds: 1,
        }
    }

    fn act(&mut self, counts: &mut Counts) {
        let (branch, site) = (self.dice.below(4).saturating_sub(1), self.dice.below(3) / 2);
        match self.dice.below(16) {
            0..5 if self.steps < PRIMES.len() => {
                let (table, kind) = (self.dice.below(2), KINDS[self.dice.below(KINDS.len())]);
                self.branches[branch].0.push(Change {
                    id: self.steps,
                    table,
                    kind,
                });
                self.steps += 1;
            }
            5 => self.branches[branch] = self.branches[0].clone(),
            6 => {
                let other = self.branches[self.dice.below(3)].clone();
                self.merge(branch, &other);
            }
            7 => _ = self.branches[branch].0.pop(),
            8 => self.backup = Some((site, self.sites[site].copy())),
            9 => {
                if let Some((site, saved)) = self.backup.take() {
                    self.sites[site] = saved;
                    *counts.entry("restore").or_default() += 1;
                }
            }
            10 => _ = self.roll_back(site, counts),
            _ => self.deploy(site, branch, counts),
        }
        let site = &mut self.sites[site];
        site.write(&mut self.dice);
        if let Some(write) = site.model.choose_new(self.dice.0.next_u64()) {
            site.apply(write);
        }
    }

    /// Files sort by the time at which they were written.
    fn merge(&mut self, branch: usize, other: &Project) {
        let own = &mut self.branches[branch].0;
        for change in &other.0 {
            if !own.contains(change) {
                let at = own.iter().position(|it| it.id > change.id);
                own.insert(at.unwrap_or(own.len()), *change);
            }
        }
    }

    fn deploy(&mut self, site: usize, branch: usize, counts: &mut Counts) {
        let (options, mut count) = (UpgradeOptions::default(), self.branches[branch].0.len());
        for _ in 0..60 {
            let project = Project(self.branches[branch].0[..count].to_vec());
            let at = &mut self.sites[site];
            let before = (at.model.project.clone(), at.books.running.number);
            self.builds += 1;
            let Err(refusal) = at.activate(&mut self.dice, (&project, self.builds), options) else {
                at.earlier.push(before.clone());
                let kind = if project.0.len() > before.0.0.len() + 2 {
                    "catch up"
                } else {
                    "deploy"
                };
                *counts.entry(kind).or_default() += 1;
                if count == self.branches[branch].0.len() {
                    return;
                }
                count = self.branches[branch].0.len();
                continue;
            };
            let named = |before: &str| {
                let (_, rest) = refusal.split_once(before)?;
                project.0.iter().position(|it| rest.starts_with(&it.name()))
            };
            let advice = if refusal.contains("cancelled by") {
                "again"
            } else if refusal.contains("raise fuel_per_command") {
                let (plugin, values) = (
                    Some("books".into()),
                    vec![("fuel_per_command".into(), Some(4_000_000))],
                );
                at.books
                    .cluster
                    .one(change(PluginChange::Limit { plugin, values }))
                    .unwrap();
                "more fuel"
            } else if refusal.contains("and the project lacks it") {
                if self.dice.below(2) == 0 && self.roll_back(site, counts) {
                    continue;
                }
                self.merge(branch, &before.0);
                count = self.branches[branch].0.len();
                "merge"
            } else if refusal.contains("rename its files") {
                let own = &mut self.branches[branch].0;
                let early = own.remove(named("step ").unwrap());
                let last = own.iter().rposition(|it| before.0.0.contains(it)).unwrap();
                own.insert(last + 1, early);
                if before.0.0.contains(&early) {
                    // Two clusters have run them in different orders, so this one gets a branch of its own.
                    self.branches[branch] = before.0;
                    count = self.branches[branch].0.len();
                }
                "renumber"
            } else if let Some(last) = named("whose last step is ") {
                count = last + 1;
                "earlier commit"
            } else {
                panic!("no advice in: {refusal}\n{:?}\n{project:?}", before.0);
            };
            *counts.entry(advice).or_default() += 1;
        }
        panic!("the advice leads nowhere");
    }

    fn roll_back(&mut self, site: usize, counts: &mut Counts) -> bool {
        let site = &mut self.sites[site];
        let Some((project, number)) = site.earlier.last().cloned() else {
            return false;
        };
        let undone = site.model.project.0[project.0.len()..].to_vec();
        let mut result = site.activate(&mut self.dice, (&project, number), rollback());
        if let Some(reason) = result.as_ref().err().filter(|it| it.contains("would lose")) {
            let losses = site.losses(&project);
            assert!(
                !losses.is_empty() || undone.iter().any(|it| it.kind == Kind::LookUp),
                "{reason}"
            );
            assert!(
                losses.iter().all(|it| reason.contains(it)),
                "{reason}\n{losses:?}"
            );
            *counts.entry("loss").or_default() += usize::from(!losses.is_empty());
            // Which values of a field outlast a rollback depends on the rows that are written again.
            for change in undone.iter().filter(|it| it.kind == Kind::Field) {
                for (id, of) in site.model.notes(change.id) {
                    site.apply(Write::Order(id, of));
                }
            }
            result = site.activate(&mut self.dice, (&project, number), losing(rollback()));
        }
        let is_final = undone.iter().any(|it| it.kind == Kind::ScaleForGood);
        match &result {
            Ok(()) => assert!(!is_final && site.earlier.pop().is_some()),
            Err(reason) if is_final => {
                assert!(reason.contains("has no function `down`"), "{reason}");
            }
            Err(reason) => assert!(reason.contains("cancelled by"), "{reason}\n{undone:?}"),
        }
        let kind = if result.is_ok() {
            "rollback"
        } else {
            "no way back"
        };
        *counts.entry(kind).or_default() += usize::from(!undone.is_empty());
        result.is_ok()
    }
}

#[test]
fn each_step_of_a_team_runs_exactly_once() {
    let mut counts = Counts::new();
    let seeds = std::env::var("HOSTD_TEAMS").map_or(12, |it| it.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut team = Team::new(seed);
        (0..40).for_each(|_| team.act(&mut counts));
        let site = &mut team.sites[0];
        site.books.cluster.checkpoint();
        assert_eq!(
            site.books.copy().cluster.rig.digest(),
            site.books.cluster.rig.digest()
        );
    }
    for kind in [
        "deploy",
        "catch up",
        "again",
        "merge",
        "renumber",
        "rollback",
        "no way back",
        "loss",
        "restore",
    ] {
        assert!(counts.get(kind) > Some(&0), "{kind}: {counts:?}");
    }
    println!("{counts:?}");
}
