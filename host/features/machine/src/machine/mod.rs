//! The state machine: one log entry in, its outcomes out. It takes the kernel's steps in order, and
//! lets the features have their say in between.
//!
//! | file | what happens there |
//! |---|---|
//! | `apply` | the commands of an entry run in order, and each goes to the kernel or to its feature |
//! | `call` | a call of a plugin: `prepare` → `run` → `settle` → `commit` |
//! | `commit` | watchers and other features learn of a commit |
//! | `transaction` | decides whether a group of calls runs |
//! | `withheld` | which replies a retry does not get |
//! | `checkpoint`, `restore` | the features' part of checkpoints, snapshots and new clusters |
//! | `skip` | rejects the commands that an operator has skipped |
//! | `record`, `effects` | turn what the kernel's observer sees into a record of each call |
//!
//! It must not know: consensus, clients, what reads the state.

mod apply;
pub(crate) mod call;
mod checkpoint;
mod commit;
pub(crate) mod effects;
pub(crate) mod record;
mod restore;
mod skip;
mod transaction;
mod withheld;

use std::sync::Arc;

use hostd_protocol::{Batch, Entry, Outcome, Policy, Revision, TimeNs};
use hostd_store::{FlushJob, KeptChanges, Maintenance, Store, StoreOptions, Writes};
use redb::StorageBackend;

pub use effects::{Changed, ChangedKind, Effects};
pub use record::{CallRecord, Called, Change, NestedCall, Sink, Subject};
pub use restore::{SnapshotSum, check_snapshot, restore};

use crate::bulk::commands::Bulk;
use crate::features::Features;
use crate::settings::commands::Settings;
use crate::verification::Verifier;
use crate::view::{View, Views};
use crate::watch::{self, Collector, LazyChanged, Past};
use crate::{Fault, OpenError, Position};
use hostd_kernel::apply::{Durable, Kernel};
use hostd_kernel::plugins::logs::PluginLogs;
use hostd_kernel::sandbox::{Engine, Event};
use hostd_kernel::time::Moment;
use record::Recorder;

/// The content of a log entry, as the machine sees it.
#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// An entry of hostd's own.
    Entry(Entry),
    /// A batch that this node proposed, with the numbers of commands after which it wants a mid-batch snapshot, in
    /// rising order. The batch has the same effect as without them.
    WithSnapshots(&'a Batch, &'a [u32]),
    /// The cluster's members, opaque to the machine. They are part of the state, so that snapshots contain them.
    Membership(&'a [u8]),
    /// An empty entry: the first one of a new leader.
    Blank,
}

/// The result of applying one entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// One for each command of a batch; empty for other entries.
    pub outcomes: Vec<Outcome>,
    /// Fuel of each command.
    pub fuel: Vec<u64>,
    /// Events of the commands that took effect, in order.
    pub events: Vec<Event>,
    /// Changes that clients may watch, and published events, in order.
    pub changed: Vec<LazyChanged>,
    /// The write to disk that a checkpoint needs.
    pub flush: Option<FlushJob>,
    /// This node's state at the previous checkpoint differs from the leader's.
    pub diverged: bool,
    /// The mid-batch snapshots that [`Input::WithSnapshots`] asks for. The last ones are missing if views
    /// already keep too many replaced values in memory.
    pub views: Vec<Arc<View>>,
    /// Only in a replay: each command that changed the plugins or their databases, by its position, with the state after it.
    pub switches: Vec<(u32, Arc<View>)>,
    /// Only in a replay: what the commands did to timers and to requests of the outbox, in order.
    pub deferred: Vec<crate::deferred::DeferredChange>,
}

/// The replicated state machine of one node. One thread owns it; readers use [`Views`].
pub struct Machine {
    pub(crate) kernel: Kernel,
    pub(crate) features: Features,
    views: Views,
    /// Receives a record of each call, for `hostd dev` and `hostctl log show`.
    pub(crate) recorder: Option<Recorder>,
    /// What commands change, for watchers.
    collector: Collector,
    /// What checkpoints change, for the archive.
    kept_changes: Option<Arc<KeptChanges>>,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Machine")
            .field("position", &self.kernel.state.position)
            .finish_non_exhaustive()
    }
}

impl Machine {
    /// Opens the state database, creating it when it is empty, and verifies all of it.
    ///
    /// # Errors
    /// [`OpenError::Corrupt`] when the file is not exactly what was written.
    pub fn open(engine: Arc<Engine>, backend: impl StorageBackend) -> Result<Self, OpenError> {
        Self::open_with(engine, backend, StoreOptions::default())
    }

    /// As [`Machine::open`], but a file that is mostly free space, as after many deletions, is made
    /// smaller first, which can take some seconds for each GiB that is in use.
    ///
    /// # Errors
    /// As [`Machine::open`].
    pub fn open_compacted(
        engine: Arc<Engine>,
        backend: impl StorageBackend,
    ) -> Result<Self, OpenError> {
        let mut options = StoreOptions::default();
        options.compacts = true;
        Self::open_with(engine, backend, options)
    }

    /// As [`Machine::open`], with these options.
    ///
    /// # Errors
    /// As [`Machine::open`]. Damage that is not found here is a [`Fault`] of the read that meets it.
    pub fn open_with(
        engine: Arc<Engine>,
        backend: impl StorageBackend,
        options: StoreOptions,
    ) -> Result<Self, OpenError> {
        let store = Store::open(backend, options)?;
        Ok(Self::new(Kernel::open(engine, store, u64::MAX)?)?)
    }

    pub(crate) fn new(kernel: Kernel) -> Result<Self, Fault> {
        let features = Features::load(&kernel.state)?;
        Ok(Self {
            views: Views::new(View::new(&kernel, &features)),
            kernel,
            features,
            recorder: None,
            collector: Collector::default(),
            kept_changes: None,
        })
    }

    /// Keeps the output and the failures of plugins from now on. Call it before anything is applied.
    pub fn keep_logs(&mut self, logs: Arc<PluginLogs>) {
        self.kernel.observer.logs = Some(logs);
        self.skip_logs();
        self.publish();
    }

    /// Notes that the state is not the result of the entries that were applied here.
    fn skip_logs(&self) {
        if let (Some(logs), Some(position)) = (&self.kernel.observer.logs, self.position()) {
            let correction = self.kernel.state.system.dates.correction_at(self.time());
            logs.skip_to(
                position.index + 1,
                self.time().saturating_add_signed(correction),
            );
        }
    }

    /// Saves the newest changes, up to this size, with each checkpoint from now on. Returns the changes that earlier
    /// checkpoints have saved. Call it before anything is applied.
    pub fn keep_past(&mut self, bytes_max: usize) -> Result<Past, Fault> {
        let past = match self.kernel.state.checkpoint {
            Some(index) => self.kernel.store.read_beside(|it| watch::load(it, index))?,
            None => Past::default(),
        };
        let from = self.kernel.state.checkpoint.map_or(0, |index| index + 1);
        self.collector.keep(Revision::start_of(from), bytes_max);
        Ok(past)
    }

    /// Keeps the keys of the rows that were changed last, up to this size. Call it before anything is applied.
    pub fn keep_keys(&mut self, bytes_max: usize) -> Result<Arc<watch::ChangedKeys>, Fault> {
        let (collector, checkpoint) = (&mut self.collector, self.kernel.state.checkpoint);
        self.kernel
            .store
            .read_beside(|it| collector.keep_keys(it, checkpoint, bytes_max))
    }

    /// Keeps the changed rows of each checkpoint from now on, until they are released.
    pub fn keep_changes(&mut self) -> Arc<KeptChanges> {
        Arc::clone(self.kept_changes.get_or_insert_default())
    }

    /// Whether the cluster ran on another target, where the same entries can have other results.
    pub fn is_of_other_target(&self) -> bool {
        let runs = self.kernel.state.system.engine();
        runs.is_some_and(|runs| self.kernel.engine.with_own_target(runs) != **runs)
    }

    /// The last entry applied.
    pub fn position(&self) -> Option<Position> {
        self.kernel.state.position
    }

    /// The cluster's time at the last command applied.
    pub fn time(&self) -> TimeNs {
        self.kernel.state.system.running.time
    }

    /// The cluster version in force; 0 before the bootstrap.
    #[inline]
    pub fn cluster_version(&self) -> u32 {
        self.kernel.cluster_version()
    }

    /// Makes writes of a feature part of the state. No quota applies to them.
    pub(crate) fn write(&mut self, writes: Writes, revision: Revision) -> Result<(), Fault> {
        self.features.outbox.note(&writes)?;
        self.kernel.write(writes, revision)
    }

    pub(crate) fn bulk<'a>(&'a mut self, moment: &Moment<'a>) -> Bulk<'a> {
        Bulk::new(&mut self.kernel, moment)
    }

    fn settings<'a>(&'a mut self, moment: &Moment<'a>) -> Settings<'a> {
        let (cx, parts) = self.kernel.lend(moment);
        Settings::new(cx, parts.catalogue, parts.migrations)
    }

    /// For tests of a plugin: runs one of its steps on rows in typed JSON, each with its table, and returns all rows after
    /// it. No row of the state changes.
    ///
    /// # Errors
    /// The inner one says why the step fails.
    pub fn try_step(
        &mut self,
        plugin: &str,
        step: &str,
        rows: &[(String, serde_json::Value)],
    ) -> Result<Result<Vec<(String, serde_json::Value)>, String>, Fault> {
        let moment = Moment {
            revision: hostd_protocol::Revision::default(),
            now: self.time(),
            seed: &[0; 16],
        };
        self.kernel.migrator(&moment).try_step(plugin, step, rows)
    }

    /// Who may do what.
    pub fn policy(&self) -> &Arc<Policy> {
        &self.features.policy
    }

    /// What is on disk.
    pub fn durable(&self) -> &Durable {
        self.kernel.durable()
    }

    /// Where queries find the newest published state.
    pub fn views(&self) -> Views {
        self.views.clone()
    }

    /// Makes everything applied so far visible to queries. Called after each group of entries
    /// rather than after each, because the state shares structure with its views: the first
    /// change of a shared part copies it.
    pub fn publish(&self) {
        let view = self.view();
        self.views
            .publish(view, &mut self.kernel.state.layers.written.lock());
    }

    /// The state as it is now. In the middle of a batch, its position is still that of the entry before.
    fn view(&self) -> View {
        let mut view = View::new(&self.kernel, &self.features);
        view.logs.clone_from(&self.kernel.observer.logs);
        view
    }

    /// Size of the changes since the last checkpoint, the same on every replica: a reason to make
    /// the next one.
    pub fn overlay_bytes(&self) -> u64 {
        self.kernel.state.layers.overlay_bytes()
    }

    /// The work on this machine's disk between checkpoints. It keeps the file open.
    pub fn maintenance(&self) -> Maintenance {
        Maintenance::new(&self.kernel.store)
    }

    /// Where old rows are ordered to be erased from this machine's disk.
    pub fn store_erasure(&self) -> Arc<hostd_store::StoreErasure> {
        Arc::clone(&self.kernel.store.erasure)
    }

    /// Where the rows on this machine's disk can be read.
    pub fn verifier(&self) -> Verifier {
        Verifier::new(&self.kernel.store)
    }
}
