//! A plugin's instance, and the calls into it.

use std::sync::Arc;

use hostd_protocol::cluster_version::{
    VERSION_ENCODED_REPLIES, VERSION_OWN_METER, VERSION_PACKED_CALLS, VERSION_QUERIES,
    VERSION_RESET, VERSION_SHARED_BUFFER, VERSION_TRAP_FUEL,
};
use hostd_protocol::{Access, Outcome, Rejection, Reply};
use hostd_schema::Schema;
use hostd_store::{Layers, Writes};
use serde_bytes::ByteBuf;
use wasmtime::component::{self, ComponentNamedList, Lower, TypedFunc, WasmList};
use wasmtime::{AsContextMut as _, Store, Trap};

use super::code::Runnable;
use super::errors::{PANICKED, blame_plugin, is_recoverable, loses_fuel, sort, sorted};
use super::host::{
    Event, Fuel as _, HostState, MemoryLimiter, Nest, Published, Scope, TABLE_ELEMENTS_MAX,
    TYPED_TABLE_ELEMENTS_MAX, Task, TimeUse,
};
use super::meter::{Counters, Stack};
use super::output::Message;
use super::reply::{self, Conversion};
use super::reset::{self, Image, Policy};
use super::shared_buffer::{ABSENT, PACKED_BYTES_MAX, SharedBuffer};
use super::slots::Slot;
use super::source_lines::SourceLines;
use super::types::{HandlerResults, Refused, Token, pack};
use super::{Engine, Plugin, RunCheck, imports};
use crate::Fault;
use crate::data::keyspace::databases::Selection;
use crate::data::keyspace::prefetch::KeyPatterns;
use crate::data::tables::Scratch;
use crate::data::tables::imports::follow_references;

/// Bytes that may be copied out of a guest for one call, so that a list whose items all point at
/// the same memory cannot become gigabytes here. Fixed by the cluster version.
const LIFTED_BYTES_MAX: usize = 64 << 20;

/// Fuel of the export `initialize`, if a command has less: a low limit must not keep a plugin from starting. Fixed by the
/// cluster version.
const INITIALIZE_FUEL_MIN: u64 = 100_000_000;

/// Fuel for making an instance, besides what the plugin's code uses for it. Fixed by the cluster version.
const RESTART_FUEL: u64 = 100_000;

/// One of so many calls shows which keys its command uses. A prime, so that each command of a repeated sequence has
/// its turn.
const SAMPLED_EVERY: u32 = 127;

/// The result of a command.
pub struct Finished {
    /// The reply or the rejection, unless this node has failed.
    pub outcome: Result<Outcome, Fault>,
    /// Whether the reply is the bytes of its JSON: see [`Task::wanted_json`].
    pub is_json: bool,
    /// The state that the task had, unchanged.
    pub layers: Box<Layers>,
    /// The task's databases, as the command has left them.
    pub databases: Selection,
    /// Empty unless the outcome is ok.
    pub writes: Writes,
    /// Empty unless the outcome is ok.
    pub events: Vec<Event>,
    pub(super) published: Published,
    /// With that of its callees.
    pub fuel: u64,
    pub(super) callees_fuel: u64,
    /// With those of its callees. No outcome depends on it.
    pub(crate) rows_read: u64,
    /// Empty unless its task [reads whole rows](Task::reads_whole_rows).
    pub cursors: Vec<hostd_query::MadeCursor>,
    /// Whether it has failed in a way that ends the whole command, if it is a nested call.
    pub(super) is_fatal: bool,
    /// The task's, after its nested calls.
    pub nesting: Option<Box<dyn Nest>>,
    /// How the outcome depends on the time.
    pub time_use: TimeUse,
    /// Whether it asked who calls. Its callees only learn of their own callers.
    pub asked_caller: bool,
    /// Whether it has drawn random numbers.
    pub(crate) has_drawn: bool,
    /// Whether it or a callee has drawn cryptographic bytes.
    pub has_secrets: bool,
    /// Messages that were kept.
    pub messages: Vec<Message>,
}

impl Finished {
    /// Moves the message of a panic or an exception from the rejection to the plugin's log. It can have anybody's data.
    #[cold]
    fn conceal_reason(&mut self) {
        if let Ok(Err(rejection)) = &mut self.outcome {
            let reason = std::mem::replace(&mut rejection.message, PANICKED.into());
            self.messages.push(Message::reason(&reason));
        }
    }
}

pub(super) type CallParameters<'a> = (&'a str, &'a [&'a [u8]]);
type PackedParameters<'a> = (bool, &'a [u8]);
pub(super) type CallResults = (Result<Vec<Token>, Refused>,);

pub(super) type StepResults = (Result<Option<Vec<u8>>, Refused>,);
pub(super) type PairParameters = (u32, Arc<[u8]>, Arc<[u8]>);
pub(super) type PairResults = (Result<Vec<GuestPair>, Refused>,);

/// A key and its value, from a plugin.
pub(crate) type GuestPair = (Vec<u8>, Vec<u8>);

/// What a plugin is given for a call.
#[derive(Clone, Copy)]
struct Handed {
    bytes: usize,
    /// Whether it surely passes through the shared buffer.
    is_shared: bool,
}

/// So many bytes, which wasmtime writes wherever the plugin allocates them.
fn lowered(bytes: usize) -> Handed {
    Handed {
        bytes,
        is_shared: false,
    }
}

/// What becomes of an instance after a call.
enum Reuse {
    /// The first call decides, by its cluster version.
    Undecided(Policy),
    /// It keeps its memory.
    Keep,
    /// It is put back to its image, as long as its memory has this size.
    Reset { memory_bytes: usize },
    /// It serves one call.
    Once,
}

/// A plugin's instance.
pub struct Instance {
    /// Declared first: it must not outlive the store.
    image: Option<Image>,
    store: Store<HostState>,
    /// `None` while a call runs on it.
    stack: Option<Stack>,
    exports: component::Instance,
    apply: TypedFunc<CallParameters<'static>, CallResults>,
    query: TypedFunc<CallParameters<'static>, CallResults>,
    call_packed: Option<TypedFunc<PackedParameters<'static>, CallResults>>,
    /// `None` once it was called.
    shared_buffer: Option<TypedFunc<(), (WasmList<u8>,)>>,
    call_in_buffer: Option<TypedFunc<(bool, u32), (u32,)>>,
    /// Whether that function ends by restoring the globals, and whether it was the last one that the running call has used.
    call_restores: bool,
    has_restored: bool,
    take_result: Option<TypedFunc<(), CallResults>>,
    /// Whether the cluster version and its schema allow replies in the value encoding, and whether it was told so.
    may_encode_replies: bool,
    encodes_replies: bool,
    /// Whether it may do so although it keeps its memory.
    encodes_when_keeping: bool,
    check: Option<RunCheck>,
    wake: TypedFunc<(Vec<u8>,), HandlerResults>,
    migrate: TypedFunc<(u32, Vec<u8>), StepResults>,
    migrate_key: TypedFunc<PairParameters, PairResults>,
    /// Reused for packing calls.
    packed: Vec<u8>,
    calls: u32,
    /// The fuel that its code used while it was made.
    start_fuel: u64,
    reuse: Reuse,
    source_lines: Arc<SourceLines>,
    schema: Arc<Schema>,
    /// Set after a trap: the plugin's memory is then undefined.
    pub(super) poisoned: bool,
    /// False once it was not put back. Nodes can differ in that, so no result may depend on it.
    is_usable: bool,
    /// Declared last: free once the store is gone.
    pub(super) slot: Slot,
}

impl Instance {
    /// Makes an instance. `fuel` limits the code that runs while it is made.
    pub(super) fn new(
        engine: &Engine,
        slot: Slot,
        plugin: &Plugin,
        cluster_version: u32,
        memory_bytes: u64,
        fuel: u64,
    ) -> Result<Result<Self, Rejection>, Fault> {
        let (code, mut stack) = (&*plugin.code, Stack::new()?);
        let make = || -> wasmtime::Result<Self> {
            // Not `Probe::new`: this error can be a replicated outcome, whose text is fixed.
            let mut store = new_store(code, memory_bytes, fuel);
            store.data_mut().counters.has_own_stack_rules =
                (cluster_version >= VERSION_OWN_METER).into();
            store.data_mut().layouts = Arc::clone(&plugin.layouts);
            store.data_mut().has_host_tables =
                plugin.has_host_tables || plugin.layouts.has_relations();
            store.data_mut().settings = Arc::clone(&plugin.settings);
            store.data_mut().queries = Arc::clone(&plugin.queries);
            store.data_mut().scope.declares_strict = plugin.schema.is_strict();
            let instance = stack.run(|| instantiate(code, &mut store))?;
            Ok(Self {
                apply: instance.get_typed_func(&mut store, "apply")?,
                query: instance.get_typed_func(&mut store, "query")?,
                call_packed: instance.get_typed_func(&mut store, "call-packed").ok(),
                shared_buffer: instance.get_typed_func(&mut store, "shared-buffer").ok(),
                call_in_buffer: instance.get_typed_func(&mut store, "call-in-buffer").ok(),
                take_result: instance.get_typed_func(&mut store, "take-result").ok(),
                wake: instance.get_typed_func(&mut store, "wake")?,
                migrate: instance.get_typed_func(&mut store, "migrate")?,
                migrate_key: instance.get_typed_func(&mut store, "migrate-key")?,
                start_fuel: fuel - store.fuel_left(),
                image: None,
                store,
                stack: Some(stack),
                exports: instance,
                reuse: Reuse::Undecided(plugin.memory),
                source_lines: Arc::clone(&code.lines),
                schema: Arc::clone(&plugin.schema),
                is_usable: engine.reuses_instances,
                packed: Vec::new(),
                call_restores: false,
                has_restored: false,
                may_encode_replies: cluster_version >= VERSION_ENCODED_REPLIES
                    && plugin.schema_problem.is_none(),
                encodes_when_keeping: plugin.encodes_when_keeping
                    && cluster_version >= VERSION_QUERIES,
                encodes_replies: false,
                check: plugin.check,
                calls: 0,
                poisoned: false,
                slot,
            })
        };
        sorted(make())
    }

    /// Drops the instance, and keeps its slot for another one.
    pub(super) fn into_slot(self) -> Slot {
        drop(self.image);
        drop(self.store);
        drop(self.stack);
        self.slot
    }

    /// Whether it can serve another call.
    pub fn is_reusable(&self) -> bool {
        let charge = self.store.data().memory.charge.as_ref();
        !self.poisoned && self.is_usable && !charge.is_some_and(|it| it.is_large)
    }

    /// Runs a command. Now and then, `patterns` learns which keys it uses.
    pub fn call(
        &mut self,
        task: Box<Task>,
        command: &str,
        arguments: &[ByteBuf],
        patterns: &KeyPatterns,
    ) -> Finished {
        let is_sampled = self.calls.is_multiple_of(SAMPLED_EVERY);
        self.calls = self.calls.wrapping_add(1);
        self.store.data_mut().scope.used_keys = is_sampled.then(Vec::new);

        let (reply_budget, writes) = (task.reply_budget, task.access == Access::Write);
        let bytes: usize = arguments.iter().map(|argument| argument.len()).sum();
        let packed_bytes = 4 * (1 + arguments.len()) + command.len() + bytes;
        let packs =
            task.cluster_version >= VERSION_PACKED_CALLS && packed_bytes <= PACKED_BYTES_MAX;
        let is_shared = packs
            && self.store.data().shared.is_attached()
            && self.call_packed.is_some()
            && self.call_in_buffer.is_some()
            && self.take_result.is_some();
        let (wanted_json, mut is_json) = (task.wanted_json, false);
        let mut finished = self.run(task, Handed { bytes, is_shared }, |this| {
            let mut convert = |value: &[u8], fuel: &mut u64| {
                let conversion = Conversion {
                    schema: &this.schema,
                    command,
                    budget: reply_budget,
                    wanted_json,
                };
                conversion.run(value, fuel, &mut is_json)
            };
            let (store, packed) = (&mut this.store, &mut this.packed);
            let arguments = arguments.iter().map(|argument| &argument[..]);
            let (result,) = if packs && let Some(call_packed) = &this.call_packed {
                packed.clear();
                pack(packed, command.as_bytes());
                arguments.for_each(|argument| pack(packed, argument));
                if let (Some(call), Some(take_result)) = (&this.call_in_buffer, &this.take_result)
                    && store.data().shared.is_attached()
                {
                    let bytes = store.data_mut().shared.put_call(packed)?;
                    let (bytes,) = call.call(&mut *store, (writes, bytes))?;
                    if bytes != ABSENT {
                        this.has_restored = this.call_restores;
                        let mut fuel = store.fuel_left();
                        let [tokens] = store.data_mut().shared.read([bytes])?;
                        let value = reply::encoded_in_buffer(tokens);
                        let Some(value) = value.filter(|_| this.encodes_replies) else {
                            return Ok(reply::decode(tokens, reply_budget));
                        };
                        let outcome = convert(value, &mut fuel);
                        store.set_fuel_left(fuel);
                        return Ok(outcome);
                    }
                    take_result.call(&mut *store, ())?
                } else {
                    call_packed.call(&mut *store, (writes, packed))?
                }
            } else {
                let function = if writes { this.apply } else { this.query };
                function.call(&mut *store, (command, &arguments.collect::<Vec<_>>()))?
            };
            let tokens = match result {
                Ok(tokens) => tokens,
                Err(refused) => return Ok(Err(refused.of_command(&this.schema, command))),
            };
            let Some(value) = reply::encoded(&tokens).filter(|_| this.encodes_replies) else {
                return Ok(reply::assemble(tokens, reply_budget));
            };
            let mut fuel = store.fuel_left();
            let outcome = convert(value, &mut fuel);
            store.set_fuel_left(fuel);
            Ok(outcome)
        });
        finished.is_json = is_json;
        if self.store.data().scope.has_private_exit {
            finished.conceal_reason();
        }
        if let Some(keys) = self.store.data_mut().scope.used_keys.take() {
            patterns.learn(arguments, &keys);
        }
        finished
    }

    /// Logs, once, a mistake that shows only when a command has ended.
    pub(crate) fn log_mistake(&mut self, plugin: &str, message: &str) {
        let scope = &mut self.store.data_mut().scope;
        scope.log_mistake(Some(plugin), message);
    }

    /// Runs the timer handler.
    pub fn wake(&mut self, task: Box<Task>, id: Vec<u8>) -> Finished {
        let function = self.wake;
        self.run(task, lowered(id.len()), |Self { store, .. }| {
            Ok(outcome_of(function.call(store, (id,))?.0))
        })
    }

    /// Runs an optional export that has no reply. `bytes` is the size of its parameters. The
    /// outcome is `missing` if the plugin lacks it.
    pub fn handle<P: ComponentNamedList + Lower>(
        &mut self,
        task: Box<Task>,
        export: &str,
        parameters: P,
        bytes: usize,
        missing: fn() -> Rejection,
    ) -> Finished {
        let function = (self.exports).get_typed_func::<P, HandlerResults>(&mut self.store, export);
        self.run(task, lowered(bytes), |Self { store, .. }| match function {
            Ok(function) => Ok(outcome_of(function.call(store, parameters)?.0)),
            Err(_) => Ok(Err(missing())),
        })
    }

    /// Runs a step of a migration from the schema version `from`. Where to go on is kept in `next`; none when
    /// nothing is left.
    pub(crate) fn migrate(
        &mut self,
        task: Box<Task>,
        from: u32,
        cursor: Vec<u8>,
        next: &mut Option<Vec<u8>>,
    ) -> Finished {
        let function = self.migrate;
        self.run(task, lowered(cursor.len()), |Self { store, .. }| {
            let (result,) = function.call(store, (from, cursor))?;
            Ok(outcome_of(result.map(|cursor| *next = cursor)))
        })
    }

    /// Translates a pair of an older schema version; the pairs that it becomes are added to `pairs`.
    pub(crate) fn migrate_key(
        &mut self,
        task: Box<Task>,
        from: u32,
        (key, value): (Arc<[u8]>, Arc<[u8]>),
        pairs: &mut Vec<GuestPair>,
    ) -> Finished {
        let function = self.migrate_key;
        let handed = lowered(key.len() + value.len());
        self.run(task, handed, |Self { store, .. }| {
            let (result,) = function.call(store, (from, key, value))?;
            Ok(outcome_of(result.map(|new| pairs.extend(new))))
        })
    }

    /// Asks for the shared buffer, with the fuel of the first call that can use it.
    #[inline]
    fn attach_buffer(&mut self, cluster_version: u32) -> wasmtime::Result<()> {
        if let Some(function) = self
            .shared_buffer
            .take_if(|_| cluster_version >= VERSION_SHARED_BUFFER)
        {
            let (list,) = function.call(&mut self.store, ())?;
            // SAFETY: nothing moves `HostState::shared`, or the whole `HostState`, out of a store.
            #[expect(unsafe_code, reason = "the buffer points into the store's memory")]
            unsafe {
                SharedBuffer::attach(&mut self.store, &list);
            }
        }
        Ok(())
    }

    fn allow_encoded_replies(&mut self) -> wasmtime::Result<()> {
        let allow = (self.exports).get_typed_func::<(), ()>(&mut self.store, "encode-replies");
        if let Ok(allow) = allow
            && self.may_encode_replies
        {
            allow.call(&mut self.store, ())?;
            self.encodes_replies = true;
        }
        Ok(())
    }

    /// Prepares for the first call. If calls start from the same memory, this runs the plugin's initialisation, with fuel of
    /// its own, and takes the image.
    #[cold]
    fn start(&mut self, policy: Policy, task: &Task) -> wasmtime::Result<()> {
        if policy == Policy::Keep || task.cluster_version < VERSION_RESET {
            self.reuse = Reuse::Keep;
            if self.encodes_when_keeping {
                // Which call is an instance's first differs between nodes, so the call must not pay for this.
                let fuel = self.store.fuel_left();
                self.store.set_fuel_left(INITIALIZE_FUEL_MIN);
                self.allow_encoded_replies()?;
                self.store.set_fuel_left(fuel);
            }
            return Ok(());
        }
        self.reuse = Reuse::Once;
        let fuel = task.limits.fuel_per_command.max(INITIALIZE_FUEL_MIN);
        self.store.set_fuel_left(fuel);
        let MemoryLimiter {
            bytes, bytes_max, ..
        } = self.store.data().memory;
        self.allow_encoded_replies()?;
        let initialize = self.exports.get_func(&mut self.store, reset::INITIALIZE);
        if let Some(initialize) = initialize {
            let spare_bytes = bytes_max.saturating_sub(bytes) as u32;
            let initialize = initialize.typed::<(u32,), ()>(&self.store)?;
            initialize.call(&mut self.store, (spare_bytes,))?;
        }
        self.attach_buffer(task.cluster_version)?;
        self.start_fuel += fuel - self.store.fuel_left();
        // An unfinished line would become part of what the first call writes.
        self.store.data_mut().scope.output.end_lines(None);
        if policy == Policy::Reset {
            // SAFETY: the image stays beside this store. It is declared before it, and `into_slot` drops it first.
            #[expect(unsafe_code, reason = "the image points into the store's memory")]
            let image = unsafe { Image::take(&mut self.store, self.exports) }?;
            self.image = Some(image);
            let call = (self.exports).get_typed_func(&mut self.store, reset::CALL_AND_RESTORE);
            if let (Ok(call), Some(own)) = (call, &mut self.call_in_buffer) {
                (*own, self.call_restores) = (call, true);
            }
            let HostState { scope, memory, .. } = self.store.data_mut();
            scope.has_new_handle = false;
            self.reuse = Reuse::Reset {
                memory_bytes: memory.bytes,
            };
        }
        Ok(())
    }

    /// Makes the instance ready for the next call, after one that has not trapped. Returns false if no node can do that.
    #[inline]
    #[hostd_planted::site("keep-grown-memory")]
    fn finish(&mut self) -> bool {
        let state = self.store.data_mut();
        match (&self.reuse, &mut self.image) {
            (Reuse::Keep, _) => true,
            // Memory cannot shrink, and handles are not part of the image.
            (Reuse::Reset { memory_bytes }, Some(image))
                if state.memory.bytes == *memory_bytes && !state.scope.has_new_handle =>
            {
                state.shared.overflow.clear();
                self.is_usable &=
                    image.restore(&mut self.store, std::mem::take(&mut self.has_restored));
                true
            }
            _ => false,
        }
    }

    /// The fuel that is charged for replacing it.
    pub(super) fn restart_fuel(&self) -> u64 {
        RESTART_FUEL + self.start_fuel
    }

    /// Makes a call.
    fn run(
        &mut self,
        task: Box<Task>,
        handed: Handed,
        call: impl FnOnce(&mut Self) -> wasmtime::Result<Outcome>,
    ) -> Finished {
        let mut stack = self.stack.take().expect("each call puts it back");
        let finished = stack.run(|| self.run_on_stack(task, handed, call));
        self.stack = Some(stack);
        finished
    }

    #[hostd_planted::site("keep-trapped-writes", "keep-rejected-call")]
    fn run_on_stack(
        &mut self,
        mut task: Box<Task>,
        handed: Handed,
        call: impl FnOnce(&mut Self) -> wasmtime::Result<Outcome>,
    ) -> Finished {
        let (fuel_max, cluster_version) = (task.fuel_max, task.cluster_version);
        let started = match self.reuse {
            Reuse::Undecided(policy) => {
                let started = self.start(policy, &task);
                self.store.data_mut().memory.charge.get_or_insert_default();
                started
            }
            _ => Ok(()),
        };
        let HostState { scope, scratch, .. } = self.store.data_mut();
        scope.output.begin(std::mem::take(&mut task.messages));
        scope.writes = task.layers.empty_writes();
        scratch.hides_keys = task.is_for_outsider;
        scope.task = Some(task);
        scratch.begin(cluster_version, scope.is_strict());
        // Copying costs time, whether or not the plugin reads what it is given.
        self.store
            .set_fuel_left(fuel_max.saturating_sub(handed.bytes as u64));
        let has_started = started.is_ok();
        let mut result = started.and_then(|()| {
            let Some(mut image) = self.image.take_if(|_| !handed.is_shared) else {
                self.attach_buffer(cluster_version)?;
                return call(self);
            };
            let result = image.tracker.track(|| call(self));
            self.image = Some(image);
            result
        });
        result = result.map_err(|error| blame_plugin(self.store.data_mut().explain(error)));
        if !self.store.data().layouts.links().is_empty() && matches!(result, Ok(Ok(_))) {
            result = match follow_references(self.store.as_context_mut()) {
                Ok(Ok(())) => result,
                Ok(Err(rejection)) => Ok(Err(rejection)),
                Err(error) => Err(error),
            };
        }
        if let (Some(check), Ok(Ok(_))) = (self.check, &result) {
            result = match check(self.store.data_mut(), &self.schema) {
                Ok(checked) => result.map(|outcome| checked.and(outcome)),
                Err(fault) => Err(fault.into()),
            };
        }
        let left = match &result {
            _ if !has_started => 0,
            Err(error) if cluster_version >= VERSION_TRAP_FUEL && loses_fuel(error) => 0,
            _ => self.store.fuel_left(),
        };
        let mut fuel = fuel_max - left;

        let HostState { scope, scratch, .. } = self.store.data_mut();
        scratch.end();
        let rows_read = scope.rows_read.take() + std::mem::take(&mut scratch.rows_read);
        let cursors = std::mem::take(&mut scratch.cursors);
        let task = scope
            .task
            .take()
            .expect("only this function takes the task");
        let mut writes = std::mem::take(&mut scope.writes);
        let mut events = std::mem::take(&mut scope.events);
        let callees_fuel = std::mem::take(&mut scope.callees_fuel);
        let asked_caller = std::mem::take(&mut scope.asked_caller);
        scope.waives_check = false;
        scope.started_jobs.clear();
        let is_fatal = result.as_ref().is_err_and(|error| !is_recoverable(error));
        let outcome = result.or_else(|error| {
            self.poisoned = true;
            let backtrace = error.downcast_ref();
            let places = backtrace.map(|it| self.source_lines.places(it));
            let rejection = sort(error)?;
            let output = &mut scope.output;
            output.explain(&task.plugin_name, &rejection, places.unwrap_or_default());
            Ok(Err(rejection))
        });
        let messages = scope.output.end(&task.plugin_name);
        if !self.poisoned && !self.finish() {
            self.is_usable = false;
            fuel = fuel_max.min(fuel + self.restart_fuel());
        }
        if !matches!(outcome, Ok(Ok(_))) {
            writes.clear();
            events.clear();
        }
        Finished {
            outcome,
            is_json: false,
            layers: task.layers,
            databases: task.databases,
            writes,
            events,
            published: task.published,
            fuel,
            callees_fuel,
            rows_read,
            cursors,
            is_fatal,
            nesting: task.nesting,
            time_use: task.time.used(),
            asked_caller,
            has_drawn: task.generator.is_used(),
            has_secrets: task.generator.has_secrets,
            messages,
        }
    }
}

/// The outcome of an export that has no reply.
fn outcome_of(result: Result<(), Refused>) -> Outcome {
    result.map(|()| Reply::Ok).map_err(Into::into)
}

/// Instantiates the code, for the fuel that this costs. It must run on a [`Stack`].
pub(super) fn instantiate(
    code: &Runnable,
    store: &mut Store<HostState>,
) -> wasmtime::Result<component::Instance> {
    let left = store.fuel_left().saturating_sub(code.instantiation_fuel);
    if left == 0 && code.instantiation_fuel > 0 {
        return Err(Trap::OutOfFuel.into());
    }
    store.set_fuel_left(left);
    let instance = code.linked.instantiate(&mut *store);
    instance.map_err(|error| {
        // Until a start function runs, wasmtime only allocates what it has accepted when it loaded the code.
        let has_run = store.fuel_left() < left;
        let error = store.data_mut().explain(error);
        if has_run { blame_plugin(error) } else { error }
    })
}

pub(super) fn new_store(code: &Runnable, memory_bytes: u64, fuel: u64) -> Store<HostState> {
    let is_typed = imports::has(code.linked.component(), "typed");
    let memory = MemoryLimiter {
        bytes: 0,
        charge: None,
        bytes_max: memory_bytes as usize,
        table_elements_max: if is_typed {
            TYPED_TABLE_ELEMENTS_MAX
        } else {
            TABLE_ELEMENTS_MAX
        },
    };
    let mut store = Store::new(
        code.linked.engine(),
        HostState {
            counters: Counters::new(),
            scope: Scope::new(),
            memory,
            is_typed,
            layouts: Arc::default(),
            has_host_tables: false,
            settings: Arc::default(),
            queries: Arc::default(),
            scratch: Scratch::default(),
            shared: SharedBuffer::default(),
        },
    );
    store.limiter(|state| &mut state.memory);
    store.set_fuel_left(fuel);
    store.set_hostcall_fuel(LIFTED_BYTES_MAX);
    store
}
