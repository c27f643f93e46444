//! The state machine: one log entry in, its outcomes out.
//!
//! A write passes three files:
//!
//! | file | what happens there |
//! |---|---|
//! | `apply` | the next entry is taken, and the commands of its batch run in order, each with its own [`Moment`] |
//! | `call` | a call is checked, and the plugin's code runs, with that of the plugins that it calls |
//! | `commit` | its write set becomes part of the state, unless it exceeds a limit |
//!
//! `transaction` decides whether a group of calls runs, and `turns` bounds what timers, handlers and migrations take of one
//! entry. `checkpoint` hands the state to the disk and takes it from there. `logs` and `record` keep what calls did.
//! `skip` rejects the commands that an operator has skipped.
//! The commands of a feature are in its folder, such as `outbox::commands`. `features` lends most of them only the
//! parts of the machine that they need.
//!
//! It must not know: consensus, clients, what reads the state.

mod apply;
pub(crate) mod call;
mod checkpoint;
pub(crate) mod commit;
pub(crate) mod effects;
mod features;
pub(crate) mod logs;
pub(crate) mod record;
mod restore;
mod skip;
mod transaction;
pub(crate) mod turns;

use std::sync::Arc;

use hostd_protocol::{Batch, Entry, Outcome, Policy, Revision, TimeNs};
use hostd_store::{Checkpoint, FlushJob, KeptChanges, Maintenance, Store, StoreOptions};
use redb::StorageBackend;

pub use checkpoint::Savepoint;
pub use effects::{Changed, ChangedKind, Effects};
pub use record::{CallRecord, Called, Change, NestedCall, Sink, Subject};
pub use restore::{SnapshotSum, check_snapshot, restore};
pub use skip::{Place, PlaceObserver};
pub use turns::{TurnEnds, turn_is_over};

use crate::plugins::logs::PluginLogs;
use crate::sandbox::{Engine, Event, LogInstances};
use crate::state::State;
use crate::time::Moment;
use crate::verification::Verifier;
use crate::view::{View, Views};
use crate::watch::{self, Collector, LazyChanged, Past};
use crate::{Fault, OpenError, Position};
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
    pub deferred: Vec<crate::replay::deferred::DeferredChange>,
}

/// What is on disk: the state at the last durable checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durable {
    /// The entry whose application made it; `None` before the first.
    pub position: Option<Position>,
    /// The members at that point.
    pub membership: Option<Vec<u8>>,
    /// Digest of the state.
    pub digest: [u8; 32],
}

/// The replicated state machine of one node. One thread owns it; readers use [`Views`].
pub struct Machine {
    pub(crate) engine: Arc<Engine>,
    pub(crate) store: Store,
    pub(crate) state: State,
    /// Instances for log commands, by key space. Dropped at every checkpoint.
    pub(crate) instances: LogInstances,
    /// Size of the replies of the batch that is being applied.
    batch_reply_bytes: usize,
    /// Fuel that the remaining calls of the running transaction can use together.
    transaction_fuel: Option<u64>,
    /// Set by each commit that makes a login.
    has_made_login: bool,
    /// Set by each call that draws cryptographic bytes.
    has_drawn_secret: bool,
    pub(crate) turns: turns::Turns,
    pub(crate) cursor: skip::Cursor,
    /// Only a dry run sets them.
    pub(crate) turn_ends: Option<TurnEnds>,
    durable: Durable,
    /// Members at the checkpoint that is being written.
    frozen_membership: Option<Vec<u8>>,
    views: Views,
    /// Receives a record of each call, for `hostd dev` and `hostctl log show`.
    pub(crate) recorder: Option<Recorder>,
    /// What plugins write, for `hostctl plugin logs`.
    logs: Option<Arc<PluginLogs>>,
    /// What commands change, for watchers.
    collector: Collector,
    /// What checkpoints change, for the archive.
    kept_changes: Option<Arc<KeptChanges>>,
    /// Whether this is a copy that replays applied entries. It writes no plugin's message to the node's log.
    pub(crate) is_replay: bool,
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Machine")
            .field("position", &self.state.position)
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
        let (rows, checkpoint) = store.retained.newest();
        let state = State::load(&engine, rows, &checkpoint)?;
        Ok(Self::new(engine, store, state, &checkpoint))
    }

    pub(crate) fn new(
        engine: Arc<Engine>,
        store: Store,
        state: State,
        checkpoint: &Checkpoint,
    ) -> Self {
        Self {
            views: Views::new(View::new(&engine, &state)),
            durable: Durable::new(checkpoint, state.system.membership.clone()),
            engine,
            store,
            state,
            instances: LogInstances::new(),
            batch_reply_bytes: 0,
            transaction_fuel: None,
            has_made_login: false,
            has_drawn_secret: false,
            turns: turns::Turns::new(),
            cursor: skip::Cursor::default(),
            turn_ends: None,
            frozen_membership: None,
            recorder: None,
            logs: None,
            collector: Collector::default(),
            kept_changes: None,
            is_replay: false,
        }
    }

    /// Saves the newest changes, up to this size, with each checkpoint from now on. Returns the changes that earlier
    /// checkpoints have saved. Call it before anything is applied.
    pub fn keep_past(&mut self, bytes_max: usize) -> Result<Past, Fault> {
        let past = match self.state.checkpoint {
            Some(index) => self.store.read_beside(|it| watch::load(it, index))?,
            None => Past::default(),
        };
        let from = self.state.checkpoint.map_or(0, |index| index + 1);
        self.collector.keep(Revision::start_of(from), bytes_max);
        Ok(past)
    }

    /// Keeps the keys of the rows that were changed last, up to this size. Call it before anything is applied.
    pub fn keep_keys(&mut self, bytes_max: usize) -> Result<Arc<watch::ChangedKeys>, Fault> {
        let (collector, checkpoint) = (&mut self.collector, self.state.checkpoint);
        self.store
            .read_beside(|it| collector.keep_keys(it, checkpoint, bytes_max))
    }

    /// Keeps the changed rows of each checkpoint from now on, until they are released.
    pub fn keep_changes(&mut self) -> Arc<KeptChanges> {
        Arc::clone(self.kept_changes.get_or_insert_default())
    }

    /// Whether the cluster ran on another target, where the same entries can have other results.
    pub fn is_of_other_target(&self) -> bool {
        let runs = self.state.system.engine();
        runs.is_some_and(|runs| self.engine.with_own_target(runs) != **runs)
    }

    /// The last entry applied.
    pub fn position(&self) -> Option<Position> {
        self.state.position
    }

    /// The cluster's time at the last command applied.
    pub fn time(&self) -> TimeNs {
        self.state.system.running.time
    }

    /// The cluster version in force; 0 before the bootstrap.
    #[hostd_planted::site("own-rules")]
    pub fn cluster_version(&self) -> u32 {
        self.state.system.cluster_version()
    }

    /// How times are shown to the callers of a command.
    fn schema_dates(&self, moment: &Moment<'_>) -> hostd_schema::Dates {
        hostd_schema::Dates(self.state.system.dates.correction_at(moment.now))
    }

    /// Who may do what.
    pub fn policy(&self) -> &Arc<Policy> {
        &self.state.policy
    }

    /// What is on disk.
    pub fn durable(&self) -> &Durable {
        &self.durable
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
            .publish(view, &mut self.state.layers.written.lock());
    }

    /// The state as it is now. In the middle of a batch, its position is still that of the entry before.
    fn view(&self) -> View {
        let mut view = View::new(&self.engine, &self.state);
        view.logs.clone_from(&self.logs);
        view
    }

    /// Size of the changes since the last checkpoint, the same on every replica: a reason to make
    /// the next one.
    pub fn overlay_bytes(&self) -> u64 {
        self.state.layers.overlay_bytes()
    }

    /// The work on this machine's disk between checkpoints. It keeps the file open.
    pub fn maintenance(&self) -> Maintenance {
        Maintenance::new(&self.store)
    }

    /// Where old rows are ordered to be erased from this machine's disk.
    pub fn store_erasure(&self) -> Arc<hostd_store::StoreErasure> {
        Arc::clone(&self.store.erasure)
    }

    /// Where the rows on this machine's disk can be read.
    pub fn verifier(&self) -> Verifier {
        Verifier::new(&self.store)
    }
}
