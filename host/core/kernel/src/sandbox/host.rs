//! The data that host functions work on while a command runs.

use std::any::Any;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_protocol::cluster_version::{VERSION_FREE_TOMBSTONES, VERSION_GUARDS, VERSION_STRICT};
use hostd_protocol::{
    Access, Claims, Limits, Outcome, Rejection, RejectionCode, Reply, Revision, TimeNs,
};
use hostd_schema::{Layouts, Settings};
use hostd_store::{Key, Layers, Span, Writes, space_prefix};
use wasmtime::component::LinkerInstance;
use wasmtime::{AsContextMut, ResourceLimiter, StoreContextMut};

use super::errors::{out_of_fuel, out_of_memory, trapped};
use super::meter::Counters;
use super::output::{Level, Messages, Output};
use super::random::Generator;
use super::reply::ReplyBudget;
use super::shared_buffer::SharedBuffer;
use super::target::Named;
use crate::Fault;
use crate::data::keyspace::databases::Selection;
use crate::data::keyspace::prefetch;
use crate::data::tables::Scratch;
use crate::time::dates::Dates;

/// Fuel of each host call, in addition to its bytes. It corresponds to the call's time, at one unit for each
/// instruction. Fixed by the cluster version: see [`hostd_protocol::EngineIdentity`].
pub(super) const HOST_CALL_FUEL: u64 = 500;

/// Elements that one table may have. Fixed by the cluster version.
pub(super) const TABLE_ELEMENTS_MAX: usize = 10_000;

/// The same for a plugin that imports `hostd:plugin/typed`: Go needs an element for each function. It is also the size of
/// the pool's tables, so a larger number would change why other plugins are refused.
pub(super) const TYPED_TABLE_ELEMENTS_MAX: usize = 20_000;

/// Mistakes of one instance that the node's log gets.
const MISTAKES_MAX: usize = 32;

/// What a host function is called with.
pub type Store<'a> = StoreContextMut<'a, HostState>;

/// Where the host functions of one interface are linked.
pub type Interface<'a> = LinkerInstance<'a, HostState>;

/// Data of a wasmtime store.
#[repr(C)]
pub struct HostState {
    /// The first field, where metered code expects it.
    pub(super) counters: Counters,
    /// The running command.
    pub scope: Scope,
    pub(super) memory: MemoryLimiter,
    /// Whether the plugin imports `hostd:plugin/typed`.
    pub(super) is_typed: bool,
    /// Where the plugin's tables have their rows.
    pub layouts: Arc<Layouts>,
    /// Whether the host writes the plugin's tables. Plugins of earlier SDKs write them as plain keys.
    pub(crate) has_host_tables: bool,
    pub(crate) settings: Arc<Settings>,
    pub(crate) queries: Arc<hostd_query::Queries>,
    pub(crate) scratch: Scratch,
    pub(crate) shared: SharedBuffer,
}

const _: () = assert!(std::mem::offset_of!(HostState, counters) == 0);

/// The fuel that the running call has left.
pub(crate) trait Fuel: AsContextMut<Data = HostState> {
    #[inline]
    fn fuel_left(&self) -> u64 {
        self.as_context().data().counters.fuel()
    }

    #[inline]
    fn set_fuel_left(&mut self, fuel: u64) {
        self.as_context_mut().data_mut().counters.set_fuel(fuel);
    }
}

impl<T: AsContextMut<Data = HostState>> Fuel for T {}

impl HostState {
    /// Every error of a call into the plugin passes through this once.
    pub(super) fn explain(&mut self, error: wasmtime::Error) -> wasmtime::Error {
        self.counters.explain(error)
    }
}

impl AsMut<SharedBuffer> for HostState {
    fn as_mut(&mut self) -> &mut SharedBuffer {
        &mut self.shared
    }
}

/// An event that a plugin has published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The plugin's name.
    pub plugin: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The payload.
    pub payload: Arc<[u8]>,
}

/// What one command works on, and what it has done so far.
pub struct Scope {
    /// `None` between commands.
    pub task: Option<Box<Task>>,
    /// Its write set.
    pub writes: Writes,
    pub(crate) events: Vec<Event>,
    /// The fuel that the plugins that it called have used.
    pub(super) callees_fuel: u64,
    /// Rows that it has read by the import `state`, and those of its callees. Tables count theirs in [`Scratch`].
    pub(crate) rows_read: Cell<u64>,
    pub(crate) output: Output,
    /// Whether the command has asked who calls.
    pub asked_caller: bool,
    /// Set by an import to let the command pass its plugin's [`RunCheck`](super::RunCheck).
    pub waives_check: bool,
    /// The row of each job when the command last set its timer, by key. `None` for the job whose step it is.
    pub(crate) started_jobs: BTreeMap<Vec<u8>, Option<hostd_store::Value>>,
    /// Whether the plugin has got a handle of a resource. Its instance keeps that outside of its memory.
    pub(super) has_new_handle: bool,
    /// Reused for building keys.
    pub(crate) buffer: Vec<u8>,
    /// The first keys that the command has read or written, if they are asked for.
    pub(crate) used_keys: Option<Vec<Key>>,
    /// Random numbers for code that runs before the first command.
    beginning: Generator,
    /// Whether the plugin's schema says `strict`.
    pub(super) declares_strict: bool,
    /// Whether it has exited, with a reason that its caller must not see. The instance serves no further call.
    pub(super) has_private_exit: bool,
    /// The mistakes that this instance has logged.
    mistakes: BTreeSet<String>,
}

/// What a command needs to run. It is large and passes through many hands, so it travels in a box.
pub struct Task {
    /// Where it has its keys and timers.
    pub databases: Selection,
    /// Who calls; see [`Plugin::caller`](super::Plugin::caller).
    pub caller: String,
    /// The caller's claims, or empty; see [`Plugin::claims`](super::Plugin::claims).
    pub claims: Claims,
    /// Whether errors must not name other rows, whose keys may be other people's addresses.
    pub is_for_outsider: bool,
    /// The key space in which the host keeps rows for its plugin.
    pub host_space: Option<u32>,
    /// The name of its plugin.
    pub plugin_name: Arc<str>,
    /// Whether it may write.
    pub access: Access,
    /// Whether it migrates the state from an older schema version. Timers cannot be changed then.
    pub migrating: bool,
    /// Whether no index may stand in for a row, because the caller wants to see each row whose
    /// values the plugin gets.
    pub reads_whole_rows: bool,
    /// Its place in the log. For a query it is index 0, which no command has.
    pub revision: Revision,
    /// The time that it sees.
    pub time: CommandTime,
    /// Its random numbers.
    pub generator: Generator,
    /// The state's rows, lent for the command.
    pub layers: Box<Layers>,
    /// The limits of its plugin.
    pub limits: Arc<Limits>,
    /// The fuel that it may use.
    pub fuel_max: u64,
    /// The cluster version, which decides how fuel is counted.
    pub cluster_version: u32,
    /// How large its reply may be.
    pub reply_budget: ReplyBudget,
    /// Set if the client only wants the reply's JSON, which shows times with these dates.
    pub wanted_json: Option<(hostd_schema::JsonForm, hostd_schema::Dates)>,
    /// Whether its output is kept.
    pub messages: Messages,
    /// What its plugin has published in this command, also in earlier nested calls.
    pub published: Published,
    /// `None` if the command's plugin declares no calls, and while a callee has it.
    pub nesting: Option<Box<dyn Nest>>,
    /// What the imports of [`Extensions`](super::Extensions) need for this command. Its callees get
    /// it too.
    pub attachment: Option<Attachment>,
}

/// A value that the kernel passes on without knowing its type.
pub(crate) type Attachment = Arc<dyn Any + Send + Sync>;

/// Events that count towards a plugin's limits.
#[derive(Clone, Copy, Default)]
pub struct Published {
    pub(crate) events: u64,
    /// Total size of their topics and payloads.
    pub(crate) bytes: u64,
}

/// Lets a command call other plugins. It is a trait because its implementation, in `nested`, makes instances, which are
/// made of the host's functions.
pub trait Nest: Any + Send {
    /// Not a method, because the scope that the function gets contains `self`.
    fn function(&self) -> CallFunction;
}

/// Makes a call with these arguments. The outer error ends the whole command.
pub(crate) type CallFunction =
    fn(&mut Scope, &mut Meter, Named<'_>, &Reply) -> wasmtime::Result<Outcome>;

impl Task {
    /// Its attachment, if that has this type.
    pub fn attached<T: Any>(&self) -> Option<&T> {
        self.attachment.as_deref()?.downcast_ref()
    }

    /// A range of rows whose scan has the steps for which the cluster version takes fuel.
    pub(crate) fn span<'a>(&self, start: &'a [u8], end: &'a [u8]) -> Span<'a> {
        Span {
            counts_tombstones: self.cluster_version < VERSION_FREE_TOMBSTONES,
            ..Span::new(start, end)
        }
    }
}

/// The time for a command. It stands still while the command runs.
#[derive(Clone)]
pub struct CommandTime {
    now: TimeNs,
    /// The latest time that it can be. Later than `now` only in a query, whose view may be older.
    latest: TimeNs,
    dates: Dates,
    used: TimeUse,
}

/// How the outcome of a command may depend on its time.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeUse {
    /// It has asked for the exact time, or for the date.
    pub is_exact: bool,
    /// It has read some clock.
    pub has_read_clock: bool,
    /// The earliest time that it has found to be still to come.
    pub deadline: Option<TimeNs>,
}

impl CommandTime {
    /// `latest` equals `now` unless it is a query's.
    pub fn new(now: TimeNs, latest: TimeNs, dates: Dates) -> Self {
        Self {
            now,
            latest: latest.max(now),
            dates,
            used: TimeUse::default(),
        }
    }

    /// The command's time.
    pub fn now(&mut self) -> TimeNs {
        self.used.is_exact = true;
        self.used.has_read_clock = true;
        self.now
    }

    /// The command's time as a date in UTC.
    pub(crate) fn date(&mut self) -> TimeNs {
        let now = self.now();
        now.saturating_add_signed(self.dates.correction_at(now))
    }

    /// The latest time that it can be. A plugin that only finds its expiry times later than this has an outcome that does
    /// not depend on the exact time.
    pub(crate) fn latest(&mut self) -> TimeNs {
        self.used.has_read_clock = true;
        self.latest
    }

    /// Whether it is `time` or later. The plugin learns no more than that, so its outcome holds until then.
    pub(crate) fn has_passed(&mut self, time: TimeNs) -> bool {
        if time <= self.now {
            return true;
        }
        self.note(TimeUse {
            is_exact: time <= self.latest,
            has_read_clock: false,
            deadline: Some(time),
        });
        false
    }

    pub(crate) fn used(&self) -> TimeUse {
        self.used
    }

    /// Adds another use, such as that of a callee.
    pub(super) fn note(&mut self, other: TimeUse) {
        let used = &mut self.used;
        used.is_exact |= other.is_exact;
        used.has_read_clock |= other.has_read_clock;
        used.deadline = used.deadline.into_iter().chain(other.deadline).min();
    }

    /// The command's time, for the host: it does not count as a use by the plugin.
    pub(super) fn peek(&self) -> TimeNs {
        self.now
    }

    /// What turns times into dates.
    pub(super) fn schema_dates(&self) -> hostd_schema::Dates {
        hostd_schema::Dates(self.dates.correction_at(self.now))
    }
}

impl Scope {
    pub(super) fn new() -> Self {
        Self {
            task: None,
            writes: Writes::new(),
            events: Vec::new(),
            callees_fuel: 0,
            rows_read: Cell::new(0),
            asked_caller: false,
            waives_check: false,
            started_jobs: BTreeMap::new(),
            has_new_handle: false,
            output: Output::default(),
            buffer: Vec::new(),
            used_keys: None,
            beginning: Generator::new(&[0; 16], 0, 0),
            declares_strict: false,
            has_private_exit: false,
            mistakes: BTreeSet::new(),
        }
    }

    /// Whether likely mistakes fail the running command.
    pub(crate) fn is_strict(&self) -> bool {
        let has_version = |task: &Task| task.cluster_version >= VERSION_STRICT;
        self.declares_strict && self.task.as_deref().is_some_and(has_version)
    }

    /// Whether the guards of secrets fail the running command.
    pub(crate) fn is_guarded(&self) -> bool {
        let has_version = |task: &Task| task.cluster_version >= VERSION_GUARDS;
        self.is_strict() || self.task.as_deref().is_some_and(has_version)
    }

    /// As `mistake`, for one that endangers a secret or an account.
    #[cold]
    pub fn danger(&mut self, message: &str) -> Result<(), Rejection> {
        if self.is_guarded() {
            return Err(trapped(message));
        }
        self.mistake(message)
    }

    /// Reports something that a right program can do, but seldom does. It fails the command of a strict plugin, and is
    /// otherwise logged once. The message says what to write instead, and has no data of users.
    #[cold]
    pub(crate) fn mistake(&mut self, message: &str) -> Result<(), Rejection> {
        if self.is_strict() {
            return Err(trapped(message));
        }
        let plugin = self.task.as_ref().map(|task| Arc::clone(&task.plugin_name));
        self.log_mistake(plugin.as_deref(), message);
        Ok(())
    }

    pub(super) fn log_mistake(&mut self, plugin: Option<&str>, message: &str) {
        if self.mistakes.len() < MISTAKES_MAX && self.mistakes.insert(message.to_owned()) {
            tracing::warn!(target: "plugin", plugin, "{message}");
        }
    }

    /// The running command. The error is for a plugin that calls the host while it starts.
    pub fn task(&mut self) -> Result<&mut Task, Rejection> {
        self.task.as_deref_mut().ok_or_else(outside)
    }

    /// Notes that the command has used a row, if its keys are asked for.
    pub(crate) fn note_used(&mut self, row_key: &[u8]) {
        if let Some(used) = &mut self.used_keys
            && let key = &row_key[space_prefix(0).len()..]
            && used.len() < prefetch::KEYS_MAX
            && key.len() <= prefetch::KEY_BYTES_MAX
            && !used.iter().any(|other| **other == *key)
        {
            used.push(key.into());
        }
    }

    /// The command's generator, or the one that every instance begins with.
    pub(super) fn generator(&mut self) -> &mut Generator {
        match &mut self.task {
            Some(task) => &mut task.generator,
            None => &mut self.beginning,
        }
    }

    /// The task and the writes of a command that may write.
    pub fn writable(&mut self) -> Result<(&mut Task, &mut Writes), Rejection> {
        let task = self.task.as_deref_mut().ok_or_else(outside)?;
        match task.access {
            Access::Write => Ok((task, &mut self.writes)),
            Access::Read => Err(Rejection::new(
                RejectionCode::ReadOnly,
                "a read command tried to write",
            )),
        }
    }

    /// The task and the writes of a command that only reads here.
    pub fn readable(&self) -> Result<(&Task, &Writes), Rejection> {
        let task = self.task.as_deref().ok_or_else(outside)?;
        Ok((task, &self.writes))
    }

    /// The node's log, and the plugin's name in it. Outside of a command nobody knows the name yet.
    pub(super) fn output(&mut self) -> (&mut Output, Option<&Arc<str>>) {
        let plugin = self.task.as_ref().map(|task| &task.plugin_name);
        (&mut self.output, plugin)
    }

    /// Writes a message to the node's log.
    pub(crate) fn log(&mut self, level: Level, message: &str) {
        let (output, plugin) = self.output();
        output.message(plugin, level, message);
    }
}

pub(crate) fn outside() -> Rejection {
    trapped("the plugin called its host outside of a command")
}

/// Takes a host call's fuel from the command: a fixed part and one unit a byte moved.
pub fn charge(store: &mut Store<'_>, bytes: usize) -> wasmtime::Result<()> {
    metered(store, |_, meter| meter.take(HOST_CALL_FUEL + bytes as u64))
}

/// Takes fuel for bytes that a host call has read.
pub fn charge_bytes(store: &mut Store<'_>, bytes: usize) -> wasmtime::Result<()> {
    metered(store, |_, meter| meter.take(bytes as u64))
}

/// The fuel that a command has left, while a host call takes from it piece by piece.
pub struct Meter {
    left: u64,
}

impl Meter {
    pub(super) fn left(&self) -> u64 {
        self.left
    }

    /// Takes so much, or all there is and ends the command.
    pub fn take(&mut self, units: u64) -> wasmtime::Result<()> {
        let left = self.left.checked_sub(units);
        self.left = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| out_of_fuel().into())
    }
}

/// Does a host call's work, which takes fuel as it goes.
pub fn metered<T>(
    store: &mut Store<'_>,
    work: impl FnOnce(&mut Scope, &mut Meter) -> wasmtime::Result<T>,
) -> wasmtime::Result<T> {
    let mut meter = Meter {
        left: store.fuel_left(),
    };
    let result = work(&mut store.data_mut().scope, &mut meter);
    store.set_fuel_left(meter.left);
    result
}

/// Holds an instance to the replicated memory limit. The pool's own limits are no lower, so this one decides,
/// identically on every node. Growing past the maximum that the guest itself declares fails as WebAssembly defines
/// it: the guest gets an error and continues.
pub(super) struct MemoryLimiter {
    /// The present size of the memory.
    pub(super) bytes: usize,
    pub(super) bytes_max: usize,
    pub(super) table_elements_max: usize,
    /// `None` until the instance is initialised.
    pub(super) charge: Option<super::read_memory::Charge>,
}

impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        if desired > self.bytes_max {
            return Err(out_of_memory().into());
        }
        let is_allowed = maximum.is_none_or(|maximum| desired <= maximum);
        if is_allowed {
            if let Some(charge) = &mut self.charge {
                charge.grow(desired - current)?;
            }
            self.bytes = desired;
        }
        Ok(is_allowed)
    }

    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        // The limits allow it, so the operating system has no memory. This is a failure of this node, and must not
        // look like one of the plugin.
        Err(Fault::Instances(format!("{error:#}")).into())
    }

    fn table_growing(
        &mut self,
        _current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        if desired > self.table_elements_max {
            return Err(out_of_memory().into());
        }
        Ok(maximum.is_none_or(|maximum| desired <= maximum))
    }
}
