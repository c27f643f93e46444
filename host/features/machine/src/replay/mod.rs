//! Replays logged entries on a copy of the machine, for dry runs and `hostctl log show`. The copy begins at one of the last
//! checkpoints. Nothing that it does changes that machine's state.
//!
//! It must not know: where the entries come from.

mod converted;
mod rebuild;
mod shadow;
mod spill;
mod stepwise;

use std::sync::Arc;

use hostd_kernel::apply::Kernel;
use hostd_kernel::observer::Trail;
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_kernel::sandbox::{CompileError, Engine, Plugin};
use hostd_kernel::state::system::{PARENT, System};
use hostd_kernel::time::Moment;
use hostd_protocol::logins::hide_tokens;
use hostd_protocol::migration::{MigrationReport, UpgradeOptions};
use hostd_protocol::{Entry, Limits, Rejection, RejectionCode, Revision, TimeNs};
use hostd_store::{Layers, SnapshotReader, Store, Table};
use parking_lot::Mutex;

use crate::invariants::reads::Audit;
use crate::machine::{Applied, CallRecord, Input, Machine};
use crate::ownership::OwnershipChecks;
use crate::view::View;
use crate::{Fault, Position, deferred, sites};
use shadow::Conversion;
use spill::Spill;

pub use rebuild::Rebuild;
pub use spill::Scratch;
pub use stepwise::AppliedPart;

/// Steps after which a migration in a replay is given up.
const STEPS_MAX: u32 = 100_000;

/// A migration spills its rows after so many bytes.
const SPILL_BYTES: u64 = 16 << 20;

/// Where replays begin. Cloning is cheap.
#[derive(Clone)]
pub struct ReplaySource {
    pub(crate) engine: Arc<Engine>,
    pub(crate) store: Store,
}

/// A copy of the machine.
pub struct Replay {
    pub(super) machine: Machine,
    pub(super) calls: Arc<Mutex<Vec<CallRecord>>>,
    /// The report of the migration in [`Replay::take_over`], if that has counted all rows.
    pub report: Option<MigrationReport>,
    spill: Spill,
    /// How that migration has converted rows, if it did so one by one.
    pub(super) conversion: Option<Conversion>,
    /// Whether [`Replay::take_over`] has migrated or filled an index.
    has_migrated: bool,
}

impl Machine {
    /// Where replays on this machine's state begin.
    pub fn replay_source(&self) -> ReplaySource {
        ReplaySource {
            engine: Arc::clone(&self.kernel.engine),
            store: self.kernel.store.clone(),
        }
    }
}

impl ReplaySource {
    /// The engine that runs the machine's plugins.
    pub fn engine(&self) -> Arc<Engine> {
        Arc::clone(&self.engine)
    }

    /// Releases checkpoints that are useless, because the log now begins at `first`.
    pub fn forget_before(&self, first: u64) {
        self.store.retained.forget_before(first);
    }

    /// Whether a snapshot is faster than applying the log from its first entry, and no replay begins there any more.
    pub fn has_long_history(&self) -> bool {
        self.store.retained.has_long_history()
    }

    /// A snapshot of the newest checkpoint, with the cluster's time there; `None` before the first.
    pub fn snapshot(&self) -> Result<Option<(SnapshotReader, TimeNs)>, Fault> {
        let (rows, checkpoint) = self.store.retained.newest();
        let time = System::load(&Layers::new(Arc::clone(&rows)))?.running.time;
        let read = |position| (SnapshotReader::new(rows, position, checkpoint.digest), time);
        Ok(checkpoint.position.map(read))
    }

    /// The cluster from which this one was restored, and the log index at which.
    pub fn parent(&self) -> Result<Option<(String, u64)>, Fault> {
        Layers::new(self.store.retained.newest().0).value(&Table::System.key(&[PARENT]))
    }

    /// The retained checkpoints, the oldest first: the index of the first entry after each, and the cluster's time there.
    pub fn checkpoints(&self) -> Result<Vec<(u64, TimeNs)>, Fault> {
        let all = self.store.retained.all().into_iter();
        all.map(|(end, rows)| Ok((end, System::load(&Layers::new(rows))?.running.time)))
            .collect()
    }

    /// The revisions of the rows at these stored keys, if the checkpoint just before the entry at `end` is retained.
    pub fn revisions(
        &self,
        end: u64,
        [one, other]: [&[u8]; 2],
    ) -> Result<Option<[Option<Revision>; 2]>, Fault> {
        let mut all = self.store.retained.all().into_iter();
        let rows = all.find(|it| it.0 == end).map(|it| Layers::new(it.1));
        rows.map(|rows| Ok([rows.revision(one)?, rows.revision(other)?]))
            .transpose()
    }

    /// The plugins, only to describe calls, if the checkpoint just before the entry at `end` is retained.
    pub fn catalogue(&self, end: u64) -> Result<Option<Catalogue>, Fault> {
        let mut all = self.store.retained.all().into_iter();
        let rows = all.find(|it| it.0 == end).map(|it| Layers::new(it.1));
        rows.map(|rows| Catalogue::load(&self.engine, &rows, &Limits::default()))
            .transpose()
    }

    pub(crate) fn machine(&self, from: u64) -> Result<Machine, Fault> {
        let mut kernel = Kernel::open(Arc::clone(&self.engine), self.store.clone(), from)?;
        kernel.observer.is_replay = true;
        Machine::new(kernel)
    }

    /// Begins at the newest checkpoint that is before the entry at `from`, or at the oldest that is
    /// retained. One at a time: the pool of instances has room for one.
    pub fn begin(&self, from: u64) -> Result<Replay, Fault> {
        let mut machine = self.machine(from)?;
        let calls = Arc::<Mutex<Vec<CallRecord>>>::default();
        let taken = Arc::clone(&calls);
        machine.record(Box::new(move |call| taken.lock().push(call)));
        Ok(Replay {
            machine,
            calls,
            report: None,
            spill: Spill::Never,
            conversion: None,
            has_migrated: false,
        })
    }
}

impl Replay {
    /// The last entry applied; `None` before the first.
    pub fn position(&self) -> Option<Position> {
        self.machine.position()
    }

    /// Whether the cluster ran on another target, where the same entries can have other results.
    pub fn is_of_other_target(&self) -> bool {
        self.machine.is_of_other_target()
    }

    /// As [`Machine::check_ownership`].
    pub fn check_ownership(&mut self, checks: Option<OwnershipChecks>) {
        self.machine.check_ownership(checks);
    }

    /// Applies the next entry, and returns what its calls did.
    pub fn apply(
        &mut self,
        position: Position,
        input: Input<'_>,
    ) -> Result<(Applied, Vec<CallRecord>), Fault> {
        if matches!(input, Input::Entry(Entry::Checkpoint { .. })) {
            self.machine.kernel.state.layers.unfreeze();
        }
        self.machine.kernel.observer.trail = Some(Trail {
            tables: deferred::TABLES,
            merged: Vec::new(),
        });
        let mut applied = self.machine.apply(position, input)?;
        if let Some(trail) = self.machine.kernel.observer.trail.take() {
            applied.deferred = deferred::changes_in(&trail.merged)?;
        }
        applied.flush = None;
        if crate::logins::issuers::any(&self.machine.kernel.state.catalogue) {
            applied.outcomes.iter_mut().flatten().for_each(hide_tokens);
        }
        Ok((applied, std::mem::take(&mut *self.calls.lock())))
    }

    /// Resets the settings that a version could not read, as an operator must before it takes over.
    pub fn reset_misread_settings(&mut self, component: &[u8]) -> Result<(), Fault> {
        let Ok(plugin) = self.compile(component)? else {
            return Ok(());
        };
        let state = &mut self.machine.kernel.state;
        let (name, next) = (&plugin.description().name, &plugin.settings);
        let writes = hostd_kernel::data::settings::forget_misread(&state.layers, name, next)?;
        let index = state.position.map_or(0, |position| position.index);
        state.layers.merge(writes, Revision::start_of(index))
    }

    /// Replaces the running version by this component, and runs its migration to the end if it has one. Returns a text
    /// that says what was done. A migration fails as in an upgrade, also for the invariants.
    ///
    /// # Errors
    /// Why the component cannot take over, as an upgrade would say it.
    pub fn take_over(
        &mut self,
        component: &[u8],
        options: UpgradeOptions,
    ) -> Result<Result<String, Rejection>, Fault> {
        let plugin = match self.compile(component)? {
            Ok(plugin) => plugin,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let name = plugin.description().name.clone();
        let before = self.machine.kernel.state.catalogue.get(&name).cloned();
        let running = &self.machine.kernel.state.system.running;
        let (time, position) = (running.time, self.machine.kernel.state.position);
        let moment = Moment {
            revision: Revision {
                index: position.map_or(0, |position| position.index),
                position: u32::MAX,
            },
            now: time,
            seed: &[0; 16],
        };
        if plugin.needs_zones {
            let zones = hostd_schema::bundled_zones();
            if let Err(rejection) = self
                .machine
                .kernel
                .schedules(&moment)
                .set_zones(&zones, false)?
            {
                return Ok(Err(rejection));
            }
        }
        let outcome = self.machine.kernel.activate_plugin(
            &moment,
            "rehearsal".into(),
            &plugin,
            true,
            options,
        )?;
        if let Err(rejection) = outcome {
            return Ok(Err(rejection));
        }
        let (mut steps, mut bytes) = (0, 0);
        let id = self
            .machine
            .kernel
            .state
            .catalogue
            .record(&name)
            .map(|record| record.id);
        if let Some(id) = id {
            self.machine.kernel.migrator(&moment).prepare_dry_run(id)?;
        }
        self.conversion = id.and_then(|id| Conversion::of(&self.machine.kernel.state, id));
        // Each step stands for a log entry, and so has a turn of its own.
        let turns = std::mem::take(&mut self.machine.kernel.turns);
        while id.is_some_and(|id| self.machine.kernel.state.migrations.contains_key(&id)) {
            if steps == STEPS_MAX {
                return Ok(Err(failed(format!(
                    "the migration has no end after {STEPS_MAX} steps"
                ))));
            }
            steps += 1;
            bytes += self.machine.overlay_bytes();
            if bytes >= SPILL_BYTES {
                bytes = 0;
                self.spill()?;
            }
            self.make_room();
            self.machine.kernel.turns.clear();
            self.machine.kernel.work(&moment, sites::follow_versions)?;
            while (self.machine.kernel.state.migrations.values()).any(|it| it.row.awaits_verdict())
                && let Some(check) = self.view().audits().check_migration()
            {
                let verdict = check.finish()?;
                drop(
                    self.machine
                        .kernel
                        .migrator(&moment)
                        .apply_verdict(&verdict)?,
                );
            }
        }
        self.machine.kernel.turns = turns;
        sites::follow_versions(&mut self.machine.kernel.state, &moment)?;
        self.machine
            .bulk(&moment)
            .review_kept(&Catalogue::default())?;
        if steps > 0 {
            self.has_migrated = true;
            self.report = self.view().plugins().migration_report(&name)?;
        }
        let record = self.machine.kernel.state.catalogue.record(&name);
        if let Some(record) = record.filter(|record| record.active != Some(plugin.digest())) {
            let reason = record.failed.as_ref().map(|failed| failed.reason.clone());
            return Ok(Err(failed(reason.unwrap_or_default())));
        }
        let keeps_space = before
            .as_ref()
            .zip(record)
            .is_some_and(|(before, now)| before.record.space == now.space);
        let unit = if steps == 1 { "step" } else { "steps" };
        Ok(Ok(match steps {
            0 => "takes over at once".into(),
            steps if keeps_space && self.conversion.is_none() => {
                format!("takes over after its new indexes are filled in {steps} {unit}")
            }
            steps => {
                let schema_version = plugin.description().state_version;
                let reads = |before: &Installed| {
                    let before = before.plugin.description();
                    before.reads_state_versions.contains(&schema_version)
                };
                let chain = self
                    .conversion
                    .as_ref()
                    .and_then(|it| it.moving.chain.as_ref());
                let mut pending = plugin
                    .steps
                    .all()
                    .iter()
                    .filter(|it| chain.is_some_and(|chain| chain.steps.contains(&it.name)));
                let is_reversible =
                    chain.is_some() && pending.all(|it| plugin.steps.why_final(it).is_none());
                let way = if is_reversible || before.is_some_and(|before| reads(&before)) {
                    "a migration"
                } else {
                    "a migration that cannot be undone,"
                };
                format!("takes over after {way} in {steps} {unit}")
            }
        }))
    }

    /// Begins to check a plugin's invariants, as far as the migration in [`Self::take_over`] does.
    pub fn audit_converted(&self, plugin: &str) -> Result<Audit, Rejection> {
        let audit = self.view().audits().audit(plugin)?;
        Ok(match &self.conversion {
            Some(it) => audit.sampling_unconverted(&it.old.plugin, &it.moving.row),
            None => audit,
        })
    }

    /// Allows [`Self::spill`], which a large migration then calls by itself.
    #[must_use]
    pub fn with_scratch(mut self, scratch: Scratch) -> Self {
        self.spill = Spill::Allowed(scratch);
        self
    }

    /// Moves the changes out of memory, if that is allowed. The first call copies the checkpoint at which the replay has
    /// begun, and releases it.
    pub fn spill(&mut self) -> Result<(), Fault> {
        self.spill.run(&mut self.machine)
    }

    /// Lets the changes so far not count towards the limit that waits for a checkpoint.
    pub(super) fn make_room(&mut self) {
        self.machine.kernel.state.layers.unfreeze();
        self.machine.kernel.state.layers.freeze();
    }

    /// Whether [`Self::take_over`] has passed over the rows, for a migration or a new index.
    pub fn has_migrated(&self) -> bool {
        self.has_migrated
    }

    /// Compiles a component, or says what is wrong with it.
    ///
    /// Ignores the checkpoint's cluster version, because the component is to run under the newest.
    pub fn compile(&self, component: &[u8]) -> Result<Result<Arc<Plugin>, Rejection>, Fault> {
        match self.machine.kernel.engine.try_compile(component) {
            Ok(plugin) => Ok(Ok(plugin)),
            Err(CompileError::Plugin(error)) => Ok(Err(Rejection::new(
                RejectionCode::InvalidArgument,
                error.to_string(),
            ))),
            Err(CompileError::Fault(fault)) => Err(fault),
        }
    }

    /// The plugins as they are now.
    pub fn catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.machine.kernel.state.catalogue)
    }

    /// The state as it is now.
    pub fn view(&self) -> Arc<View> {
        self.machine.publish();
        self.machine.views().latest()
    }
}

/// The rejection of a version whose migration failed.
fn failed(reason: String) -> Rejection {
    Rejection::new(RejectionCode::Rejected("migration_failed".into()), reason)
}
