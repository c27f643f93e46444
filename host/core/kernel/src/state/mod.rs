//! The replicated state in memory. After the same entry, every replica has the same.
//!
//! It must not know: how a plugin runs, where the disk is, who reads.

pub mod backoffs;
pub mod context;
mod removals;
pub mod system;

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Weak};

use hostd_protocol::cluster_version::{VERSION_END_USERS, VERSION_SCHEMA};
use hostd_protocol::{Limits, TimeNs};
use hostd_store::{Base, Checkpoint, Layers, Old, Sizes, Table};

use crate::data::kept::KeptRows;
use crate::data::keyspace::usage::Usage;
use crate::data::tables::indexes;
use crate::plugins::catalogue::Catalogue;
use crate::plugins::migrations::{self, Migrations};
use crate::plugins::writers::NotedShapes;
use crate::sandbox::Engine;
use crate::sessions::Sessions;
use crate::time::timers::failed::Groups;
use crate::time::timers::{Front, Timer};
use crate::{Fault, Position};
use backoffs::{Backoffs, Kind};
use system::System;

/// Limit for the time that one command adds to the clock by which sessions and keys expire. If all nodes were off for
/// an hour, the cluster must not forget at once what it remembers for ten minutes, because clients still repeat their
/// calls.
const STEP_NS_MAX: TimeNs = 60_000_000_000;

/// The state after an entry.
pub struct State {
    /// The last entry applied; `None` before the first.
    pub position: Option<Position>,
    /// Log index of the last checkpoint, durable or not.
    pub checkpoint: Option<u64>,
    /// The rows. All other fields are read from them, or saved in them at a checkpoint.
    pub layers: Lendable,
    /// Values of the whole cluster.
    pub system: System,
    /// The outcomes that retries get.
    pub sessions: Sessions,
    /// The plugins.
    pub catalogue: Arc<Catalogue>,
    /// The cluster's limits.
    pub limits: Arc<Limits>,
    /// Migrations that are going on.
    pub migrations: Arc<Migrations>,
    /// The rows that are kept beside tables.
    pub kept: Arc<KeptRows>,
    /// Whether entries of dropped indexes are still to be deleted.
    pub has_sweeps: bool,
    pub(crate) timers: Front,
    /// How many timers have failed.
    pub failed: Groups,
    /// Which background work keeps failing.
    pub backoffs: Backoffs,
    undelayed: Undelayed,
    /// When the first timer is due.
    pub first_timer: Option<TimeNs>,
    /// When the first timer can fire. A backoff makes that later.
    pub next_timer: Option<TimeNs>,
    /// The sizes of tables and indexes. They are this node's own.
    pub sizes: Sizes,
    /// The catalogue whose tables `sizes` tracks.
    sized: Weak<Catalogue>,
    pub(crate) noted_shapes: NotedShapes,
    /// Memory that one commit leaves for the next.
    spare: Option<Box<Counted>>,
    /// What has happened to the versions of plugins, by their names. The caller of the kernel takes
    /// these before the entry ends.
    pub version_changes: Vec<(String, VersionChange)>,
}

/// A change of the versions of a plugin, for features that keep rows for each version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionChange {
    /// The component with this digest has taken over.
    Activated([u8; 32]),
    /// A version is no longer kept for a rollback.
    Forgotten,
    /// The plugin is removed with all its data.
    Purged,
}

/// Where the search for a timer that no backoff delays goes on. It is this node's own, and changes no result.
#[derive(Default)]
struct Undelayed {
    front: Front,
    /// The timers before `front` are due, and were delayed by these backoffs under this catalogue.
    backoffs: Vec<(u32, String)>,
    catalogue: Weak<Catalogue>,
}

/// The rows. A plugin that runs for a command has them, and nobody else may ask for them meanwhile.
pub struct Lendable(Option<Box<Layers>>);

impl Lendable {
    pub(crate) fn lend(&mut self) -> Box<Layers> {
        let mut layers = self.0.take().expect("commands run one at a time");
        layers.forget_reads();
        layers
    }

    pub(crate) fn take_back(&mut self, layers: Box<Layers>) {
        self.0 = Some(layers);
    }
}

impl Deref for Lendable {
    type Target = Layers;

    fn deref(&self) -> &Layers {
        self.0.as_ref().expect("no command is running")
    }
}

impl DerefMut for Lendable {
    fn deref_mut(&mut self) -> &mut Layers {
        self.0.as_mut().expect("no command is running")
    }
}

/// What some writes change, before they are part of the state.
#[derive(Default)]
pub(crate) struct Counted {
    old: Vec<Old>,
    usage: Vec<(u32, Usage)>,
    /// Whether the writes only replace plugins' rows by rows of the same size. Then `usage` is empty, and no quota applies.
    pub(crate) keeps_sizes: bool,
}

impl Counted {
    /// The same for some key spaces and timers only, to compare them with a quota.
    pub(crate) fn usage_of(&self, is_wanted: impl Fn(u32) -> bool) -> Self {
        let usage = self.usage.iter().filter(|(number, _)| is_wanted(*number));
        Self {
            old: Vec::new(),
            usage: usage.copied().collect(),
            keeps_sizes: self.keeps_sizes,
        }
    }
}

impl State {
    /// The state of a checkpoint.
    ///
    /// # Errors
    /// [`Fault::Engine`] if this build may not apply entries to it.
    pub(crate) fn load(
        engine: &Engine,
        rows: Arc<Base>,
        checkpoint: &Checkpoint,
    ) -> Result<Self, Fault> {
        Self::load_with(engine, Layers::new(rows), checkpoint, None)
    }

    /// As [`State::load`]. Reading the plugins takes most of its time, so a caller that has them can give them.
    #[hostd_planted::site("forget-declared-limits")]
    pub(crate) fn load_with(
        engine: &Engine,
        layers: Layers,
        checkpoint: &Checkpoint,
        plugins: Option<Arc<Catalogue>>,
    ) -> Result<Self, Fault> {
        let system = System::load(&layers)?;
        let limits = system.limits();
        if let Some(asked) = system.engine() {
            engine.check_supported(asked)?;
            Engine::check_limits(&limits)?;
        }
        let catalogue = match plugins {
            Some(plugins) => plugins,
            None => Arc::new(Catalogue::load(engine, &layers, &limits)?),
        };
        let mut state = Self {
            position: checkpoint.position,
            checkpoint: checkpoint.position.map(|position| position.index),
            sessions: Sessions::load(&layers)?,
            migrations: Arc::new(migrations::load(engine, &layers, &catalogue)?),
            catalogue,
            kept: Arc::new(KeptRows::load(&layers)?),
            limits: Arc::new(limits),
            has_sweeps: indexes::has_sweeps(&layers)?,
            timers: Front::default(),
            failed: Groups::load(&layers)?,
            backoffs: Backoffs::load(&layers)?,
            undelayed: Undelayed::default(),
            first_timer: None,
            next_timer: None,
            sizes: Sizes::default(),
            sized: Weak::new(),
            noted_shapes: NotedShapes::default(),
            spare: None,
            version_changes: Vec::new(),
            layers: Lendable(Some(Box::new(layers))),
            system,
        };
        engine.check_plugins(state.running_versions())?;
        state.settle_timers()?;
        state.track_sizes();
        state.follow_cluster_version();
        Ok(state)
    }

    /// Tells the sessions and the catalogue what the cluster version in force has.
    pub(crate) fn follow_cluster_version(&mut self) {
        let version = self.system.cluster_version();
        self.sessions.has_end_users = version >= VERSION_END_USERS;
        let has_declared_limits = version >= VERSION_SCHEMA;
        if self.catalogue.has_declared_limits != has_declared_limits {
            Arc::make_mut(&mut self.catalogue).has_declared_limits = has_declared_limits;
            self.catalogue = Arc::new(self.catalogue.with_limits(&self.limits));
        }
    }

    /// How many versions of plugins can have an instance for the log.
    pub(crate) fn running_versions(&self) -> usize {
        self.catalogue.installed().count() + self.migrations.len()
    }

    /// The next command's time: the time of its entry, or later, so that time always rises.
    #[hostd_planted::site("time-falls")]
    pub fn advance(&mut self, leader_clock: TimeNs) -> TimeNs {
        let running = &mut self.system.running;
        let now = leader_clock.max(running.time + 1);
        running.steady += now.saturating_sub(running.time).min(STEP_NS_MAX);
        running.time = now;
        now
    }

    /// Whether calls that write to this plugin wait for a migration.
    pub fn writes_wait(&self, plugin: u32) -> bool {
        migrations::writes_wait(&self.migrations, plugin)
    }

    /// Tracks the sizes of other tables and indexes, if an entry has changed the catalogue.
    pub(crate) fn track_sizes(&mut self) {
        if std::ptr::eq(self.sized.as_ptr(), Arc::as_ptr(&self.catalogue)) {
            return;
        }
        self.sized = Arc::downgrade(&self.catalogue);
        let mut prefixes = Vec::new();
        for installed in self.catalogue.installed() {
            let tables = installed.plugin.schema().tables.iter();
            let layouts = tables.filter_map(|table| installed.plugin.layouts().named(&table.name));
            for (layout, order) in layouts.flat_map(|it| std::iter::repeat(it).zip(&it.orders)) {
                let spaces = installed
                    .databases
                    .iter()
                    .map(|it| it.space_of(layout.prefix()).to_be_bytes());
                prefixes.extend(spaces.map(|space| Table::Data.key(&[&space, &order.prefix])));
            }
        }
        self.sizes.track(prefixes);
    }

    /// The first timer, apart from those that are due and wait for the end of a backoff.
    #[hostd_planted::site("backoff-delays-all")]
    pub fn timer_to_fire(&mut self) -> Result<Option<Timer>, Fault> {
        let (catalogue, backoffs, now) =
            (&self.catalogue, &self.backoffs, self.system.running.time);
        let first = self.timers.first(&self.layers)?;
        let is_delayed = |timer: &Timer| {
            let owner = (timer.due <= now).then(|| catalogue.by_timers(timer.plugin));
            owner.flatten().is_some_and(|(installed, _)| {
                let kind = Kind::of_timer(installed.plugin.schema(), &timer.id);
                backoffs.until(installed.id, kind, now).is_some()
            })
        };
        if backoffs.in_force(now).next().is_none() || !first.as_ref().is_some_and(is_delayed) {
            return Ok(first);
        }
        let in_force = backoffs.in_force(now).map(|(id, it)| (id, it.steps()));
        let in_force: Vec<_> = in_force.collect();
        let undelayed = &mut self.undelayed;
        let is_valid = std::ptr::eq(undelayed.catalogue.as_ptr(), Arc::as_ptr(catalogue))
            && undelayed.backoffs.iter().all(|it| in_force.contains(it));
        if !is_valid {
            undelayed.front = self.timers.clone();
            undelayed.catalogue = Arc::downgrade(catalogue);
        }
        undelayed.backoffs = in_force;
        undelayed.front.first_except(&self.layers, is_delayed)
    }

    /// Finds the first timer again, if an entry has changed it.
    pub(crate) fn settle_timers(&mut self) -> Result<(), Fault> {
        self.first_timer = self.timers.first(&self.layers)?.map(|timer| timer.due);
        self.next_timer = self.first_timer;
        let now = self.system.running.time;
        let end = self.backoffs.in_force(now).map(|(_, it)| it.until).min();
        if let Some(end) = end {
            let due = self.timer_to_fire()?.map(|timer| timer.due);
            if due != self.first_timer {
                self.next_timer = Some(due.map_or(end, |due| due.min(end)));
            }
        }
        Ok(())
    }
}
