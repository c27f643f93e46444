//! The steps by which a log entry changes the state. The crate's first page says in which order
//! they are taken.
//!
//! It must not know: consensus, clients, what reads the state.

mod checkpoint;
mod commit;
mod cursor;
mod entry;
mod retry;
mod run;
mod turns;
mod upgrade;

use std::sync::Arc;

use hostd_protocol::Revision;
use hostd_store::{Store, Writes};

pub use checkpoint::{Durable, Savepoint};
pub use commit::{Changes, Part, overlay_is_full};
pub(crate) use cursor::Cursor;
pub use retry::Request;
pub(crate) use run::{NewVersion, Runner};
pub use run::{Ran, Run};
pub use turns::TurnEnds;
pub(crate) use turns::Turns;
pub use turns::Work;

use crate::observer::Observer;
use crate::plugins::catalogue::commands::Plugins;
use crate::plugins::migrations::commands::Migrator;
use crate::sandbox::{Engine, LogInstances};
use crate::state::State;
use crate::state::context::{Context, Parts};
use crate::time::Moment;
use crate::time::timers::failed::commands::FailedTimers;
use crate::time::timers::schedules::commands::Schedules;
use crate::{Fault, Position};
use run::Allowance;

/// The replicated state of one node, and what it takes to apply entries to it. One thread owns it.
pub struct Kernel {
    /// Compiles and runs plugins.
    pub engine: Arc<Engine>,
    /// The checkpoints on disk.
    pub store: Store,
    /// The state after the last command.
    pub state: State,
    /// The command that is being applied.
    pub cursor: Cursor,
    /// What background work has used of the entry that is being applied.
    pub turns: Turns,
    /// Sees what commands do. No result depends on it.
    pub observer: Observer,
    /// Instances for log commands, by key space. Dropped at every checkpoint.
    instances: LogInstances,
    /// The entry that has begun, and not ended yet.
    entry: Option<Position>,
    allowance: Allowance,
    durable: Durable,
    /// Members at the checkpoint that is being written.
    frozen_membership: Option<Vec<u8>>,
}

impl Kernel {
    /// Begins at the newest checkpoint before the entry at `index`, or at the oldest that the store
    /// retains.
    pub fn open(engine: Arc<Engine>, store: Store, index: u64) -> Result<Self, Fault> {
        let (rows, checkpoint) = store.retained.before(index);
        let state = State::load(&engine, rows, &checkpoint)?;
        Ok(Self {
            durable: Durable::new(&checkpoint, state.system.membership.clone()),
            engine,
            store,
            state,
            cursor: Cursor::default(),
            turns: Turns::default(),
            observer: Observer::default(),
            instances: LogInstances::new(),
            entry: None,
            allowance: Allowance::default(),
            frozen_membership: None,
        })
    }

    /// The cluster version in force; 0 before the bootstrap.
    #[inline]
    #[hostd_planted::site("own-rules")]
    pub fn cluster_version(&self) -> u32 {
        self.state.system.cluster_version()
    }

    /// Fuel of all commands so far.
    #[inline]
    pub fn fuel(&self) -> u64 {
        self.state.system.running.fuel
    }

    /// How times are shown to the callers of a command.
    #[inline]
    pub fn schema_dates(&self, moment: &Moment<'_>) -> hostd_schema::Dates {
        hostd_schema::Dates(self.state.system.dates.correction_at(moment.now))
    }

    /// Makes writes of the host itself part of the state. No quota applies to them.
    pub fn write(&mut self, writes: Writes, revision: Revision) -> Result<(), Fault> {
        let moment = Moment {
            revision,
            now: self.state.system.running.time,
            seed: &[0; 16],
        };
        self.lend(&moment).0.write(writes)
    }

    /// Lends the state to one command, in parts that can be borrowed separately.
    #[inline]
    pub fn lend<'a>(&'a mut self, moment: &Moment<'a>) -> (Context<'a>, Parts<'a>) {
        let (_, cx, parts) = self.split(moment);
        (cx, parts)
    }

    #[inline]
    fn split<'a>(&'a mut self, moment: &Moment<'a>) -> (Runner<'a>, Context<'a>, Parts<'a>) {
        let version = self.cluster_version();
        let (cx, parts) = self.state.split(*moment, version, &mut self.observer);
        let runner = Runner {
            engine: &self.engine,
            instances: &mut self.instances,
            allowance: &mut self.allowance,
        };
        (runner, cx, parts)
    }

    fn plugins<'a>(&'a mut self, moment: &Moment<'a>) -> Plugins<'a> {
        let (runner, cx, parts) = self.split(moment);
        Plugins::new(
            cx,
            parts.catalogue,
            parts.backoffs,
            runner.instances,
            parts.migrations,
            runner.engine,
        )
    }

    /// Changes the migrations for one command.
    pub fn migrator<'a>(&'a mut self, moment: &Moment<'a>) -> Migrator<'a> {
        let (runner, cx, parts) = self.split(moment);
        Migrator::new(cx, runner, parts)
    }

    /// Changes the failed timers for one command.
    pub fn failed_timers<'a>(&'a mut self, moment: &Moment<'a>) -> FailedTimers<'a> {
        let (cx, parts) = self.lend(moment);
        FailedTimers::new(cx, parts.backoffs, parts.catalogue)
    }

    /// Changes the schedules for one command.
    pub fn schedules<'a>(&'a mut self, moment: &Moment<'a>) -> Schedules<'a> {
        let (cx, parts) = self.lend(moment);
        Schedules::new(cx, parts.catalogue)
    }
}
