//! A cluster of one node in the test's process. The test controls its clock.

mod caller;
mod calls;
mod live;
mod logins;
mod outbox;
mod ownership;
mod passwords;
mod project;
mod rewind;
mod routes;
mod settings;
mod time;
mod upgrade;

use std::sync::Arc;
use std::time::Duration;

use hostd_machine::{
    Applied, Breach, Budget, CORRECTION_NS, CallRecord, Called, Engine, Input, Machine,
    OwnershipChecks, Plugin, Position, Query, QueryTime, View,
};
use hostd_protocol::invariants::Checked;
use hostd_protocol::{
    Access, Batch, Claims, Command, Entry, FailedTimer, Limits, Once, Outcome, Principal,
    Rejection, RejectionCode, TimeNs, TimerAction, TimerChange,
};
use hostd_schema::Schema;
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tracing::subscriber::{NoSubscriber, set_default};

use crate::disk::Disk;
use crate::engine::engine;

pub use calls::Call;
pub use hostd_machine::Event;
pub use live::Reruns;
pub use outbox::Request;
pub(crate) use project::Project;
pub(crate) use rewind::Saved;
pub use routes::HttpAnswer;

/// The time at which a test begins: 2025-01-01T00:00:00Z.
const START: TimeNs = 1_735_689_600_000_000_000;

/// Why a read of the state cannot fail.
const IN_MEMORY: &str = "reading memory has no faults";

/// A plugin in hostd's machine. The test controls the clock and the random numbers.
///
/// Time moves only by [`Host::advance`], and by one nanosecond with every command.
pub struct Host {
    /// `None` only while the host restarts.
    machine: Option<Machine>,
    engine: Arc<Engine>,
    disk: Disk,
    index: u64,
    clock: TimeNs,
    /// How far dates are ahead of the clock.
    correction_ns: i64,
    seed: u64,
    events: Vec<Event>,
    fuel: u64,
    has_checkpoints: bool,
    caller: String,
    /// Of an end user.
    claims: Option<Claims>,
    /// Each token that a reply has had, and its login.
    logins: Vec<(String, hostd_machine::Login)>,
    /// The name of the plugin under test.
    plugin: String,
    /// What the machine has recorded of the running entry.
    records: Records,
    calls: Vec<Call>,
    /// How many of the calls [`Host::missing_callee`] has looked at.
    calls_seen: usize,
    /// The outcome of the handler of a response, if the last command ran one.
    handled: Option<Outcome>,
    /// `None` if ownership is not checked.
    checks: Option<OwnershipChecks>,
    breaches: Vec<Breach>,
    /// Where [`Host::rewind`] returns to.
    mark: Option<rewind::Mark>,
    project: Option<Arc<Project>>,
}

type Records = Arc<Mutex<Vec<CallRecord>>>;

impl std::fmt::Debug for Host {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Host")
            .field("index", &self.index)
            .field("clock", &self.clock)
            .finish_non_exhaustive()
    }
}

impl Host {
    /// A new cluster of one with a plugin, under the default limits.
    ///
    /// # Panics
    /// If the bytes are not a plugin. The message says why.
    pub fn new(component: &[u8]) -> Self {
        Self::with_limits(component, Limits::default())
    }

    /// A new cluster of one with a plugin, under other limits.
    ///
    /// # Panics
    /// If the bytes are not a plugin. The message says why.
    pub fn with_limits(component: &[u8], limits: Limits) -> Self {
        Self::on(engine(), component, limits).unwrap_or_else(|reason| panic!("{reason}"))
    }

    /// As [`Host::new`], in a cluster that stays at this cluster version.
    #[doc(hidden)]
    pub fn at_cluster_version(component: &[u8], version: u32) -> Self {
        let engine = Arc::new(engine().up_to_cluster_version(version));
        Self::on(engine, component, Limits::default()).unwrap_or_else(|reason| panic!("{reason}"))
    }

    pub(crate) fn on(
        engine: Arc<Engine>,
        component: &[u8],
        limits: Limits,
    ) -> Result<Self, String> {
        show_logs();
        let plugin = compile(component)?;
        let newest = engine.honours().last().cloned();
        let mut host = Self {
            machine: None,
            engine,
            disk: Disk::default(),
            index: 0,
            clock: START,
            correction_ns: 0,
            caller: "test".into(),
            claims: None,
            logins: Vec::new(),
            seed: 0,
            events: Vec::new(),
            fuel: 0,
            has_checkpoints: true,
            plugin: plugin.description().name.clone(),
            records: Records::default(),
            calls: Vec::new(),
            calls_seen: 0,
            handled: None,
            checks: Some(OwnershipChecks::default()),
            breaches: Vec::new(),
            mark: None,
            project: None,
        };
        host.open();
        let founding = Command::Bootstrap {
            cluster: "test".into(),
            engine: newest.expect("an engine supports some version"),
            limits,
        };
        let founded = host.apply(founding).map_err(|it| it.to_string());
        let installed = founded.and_then(|_| host.install(component));
        installed.map_err(|reason| format!("the plugin cannot be installed: {reason}"))?;
        Ok(host)
    }

    /// Calls a command, as a client would: a write goes through the log, a read does not.
    ///
    /// If several plugins have the command, it is that of the plugin under test. `plugin.command` names another.
    pub fn call(&mut self, command: &str, arguments: &[&str]) -> Outcome {
        self.measure(command, arguments).0
    }

    /// Whether the plugin under test has this command.
    pub(crate) fn has_command(&self, command: &str) -> bool {
        let view = self.view();
        view.catalogue()
            .described(Some(&self.plugin), command)
            .is_some()
    }

    /// As [`Host::call`], with arguments that need not be text.
    pub fn call_bytes(&mut self, command: &str, arguments: &[&[u8]]) -> Outcome {
        self.measure(command, arguments).0
    }

    /// As [`Host::call`]. Also returns the fuel that the call used, whether it reads or writes.
    pub fn measure(&mut self, command: &str, arguments: &[impl AsRef<[u8]>]) -> (Outcome, u64) {
        let arguments: Vec<ByteBuf> = arguments
            .iter()
            .map(|bytes| ByteBuf::from(bytes.as_ref()))
            .collect();
        self.run(command, arguments, self.principal(), None)
    }

    /// The caller with its claims, as the log has it.
    fn principal(&self) -> Principal {
        Principal::new(&self.caller, self.claims.as_ref())
    }

    /// Runs a call. `principal` and `once` count only for a write.
    fn run(
        &mut self,
        command: &str,
        arguments: Vec<ByteBuf>,
        principal: Principal,
        once: Option<Once>,
    ) -> (Outcome, u64) {
        let plugin = self.has_command(command).then(|| self.plugin.clone());
        let view = self.view();
        let access = match view.resolve(plugin.as_deref(), command, &arguments) {
            Ok(resolved) => resolved.access,
            Err(rejection) => return (Err(rejection), 0),
        };
        let mut answer = None;
        if access == Access::Read {
            let query = Query {
                principal: &self.caller,
                claims: self.claims.as_ref(),
                plugin: plugin.as_deref(),
                command,
                arguments: &arguments,
            };
            let answered = view
                .query_at(QueryTime::At(self.now()), query, Budget::Full)
                .expect("a query on memory has no faults");
            let answered = answered.expect("the time is given");
            if !has_calls_to_record(&view, query, answered.1) {
                let breaches = self.breaches_of(&view, query);
                self.breaches.extend(breaches);
                return answered;
            }
            answer = Some((answered, self.fuel));
        }
        drop(view);
        let (principal, arguments) =
            match self.seal((plugin.as_deref(), command), principal, arguments) {
                Ok(sealed) => sealed,
                Err(rejection) => return (Err(rejection), 0),
            };
        let call = Command::Call {
            principal,
            plugin,
            command: command.into(),
            arguments,
            once: once.filter(|_| access == Access::Write),
        };
        // The first run of a read has printed its log lines.
        let silence = answer.is_some().then(|| set_default(NoSubscriber::new()));
        let logged = self.apply(call);
        drop(silence);
        self.note_tokens(&logged);
        // The machine records only what is in the log. So a read goes through the log as well, for `Host::calls`.
        let measured;
        (measured, self.fuel) = answer.unwrap_or(((logged, self.fuel), self.fuel));
        measured
    }

    /// The time of the last command, or what [`Host::advance`] moved it to: nanoseconds since the
    /// Unix epoch.
    pub fn now(&self) -> TimeNs {
        self.clock.max(self.view().time())
    }

    /// Makes dates differ from the time by this many seconds, as in a cluster that was founded with a wrong clock. This
    /// takes a minute of the host's time.
    pub fn correct_dates(&mut self, seconds: i64) {
        let correction = seconds.saturating_mul(1_000_000_000);
        if let Err(rejection) = self.apply(Command::Dates { correction }) {
            panic!("dates cannot be corrected: {rejection}");
        }
        self.correction_ns = correction;
        self.advance(Duration::from_nanos(CORRECTION_NS));
    }

    /// Checks the invariants of the plugin under test.
    pub fn invariants(&self) -> Vec<Checked> {
        let audit = self.view().audits().audit(&self.plugin);
        let audit = audit.expect("the plugin is installed").at(self.now());
        audit.finish().expect(IN_MEMORY)
    }

    /// When the next timer is due.
    pub fn next_timer(&self) -> Option<TimeNs> {
        self.view().next_timer()
    }

    /// The timers and jobs whose handlers have failed, as `hostctl timer list` shows them.
    pub fn failed_timers(&self) -> Vec<FailedTimer> {
        let view = self.view();
        let (mut timers, mut next) = (Vec::new(), Some(ByteBuf::new()));
        while let Some(from) = next {
            let page = view.timers().failed_timers(None, &from, usize::MAX);
            let page = page.expect(IN_MEMORY);
            let page = page.expect("no plugin is named");
            timers.extend(page.timers);
            next = page.next;
        }
        timers
    }

    pub(crate) fn timer_name(&self, timer: &FailedTimer) -> String {
        self.view().timers().timer_name(&timer.plugin, &timer.id)
    }

    /// Makes all failed timers due again, as `hostctl timer retry --all` does, and returns their number. They fire with the
    /// next [`Host::advance`].
    pub fn retry_timers(&mut self) -> u64 {
        let counts = self.view().timers().failed_timer_counts();
        for plugin in counts.keys() {
            let change = TimerChange {
                action: TimerAction::Retry,
                plugin: plugin.clone(),
                ids: None,
            };
            let principal = "test".into();
            if let Err(rejection) = self.apply(Command::Timers { principal, change }) {
                panic!("timers cannot be retried: {rejection}");
            }
        }
        self.finish_retries();
        counts.values().sum()
    }

    /// Many failed timers are retried in several steps.
    fn finish_retries(&mut self) {
        while self.view().timers().sweeps_timers() {
            drop(self.apply(Command::Work));
        }
    }

    /// Changes the random numbers from here on. Hosts with the same seeds and calls get the same numbers.
    pub fn reseed(&mut self, seed: u64) {
        self.seed = seed;
    }

    /// The events published since the last time this was asked.
    pub fn events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// The fuel that the last write used: about one unit for each WebAssembly instruction.
    pub fn fuel(&self) -> u64 {
        self.fuel
    }

    /// Turns the checkpoint after each write off or on. A real node has many writes between two checkpoints, and a scan
    /// pays for the rows that they have removed. [`Host::digest`] and [`Host::restart`] see only the last checkpoint.
    pub fn set_checkpoints(&mut self, are_on: bool) {
        self.has_checkpoints = are_on;
    }

    /// A digest of the whole state: two hosts with the same state have the same.
    pub fn digest(&self) -> [u8; 32] {
        self.machine().durable().digest
    }

    /// Stops the node and starts it again on the same disk.
    pub fn restart(&mut self) {
        self.save_before_restart();
        // The database is closed before it is opened again.
        self.machine = None;
        self.open();
    }

    /// Starts the machine on the disk.
    fn open(&mut self) {
        let mut machine = Machine::open(Arc::clone(&self.engine), self.disk.clone())
            .expect("the disk holds what was written to it");
        let records = Arc::clone(&self.records);
        machine.record(Box::new(move |record| records.lock().push(record)));
        machine.check_ownership(self.checks.clone());
        if let Some(mark) = &self.mark {
            machine.keep_logs(Arc::clone(&mark.logs));
        }
        self.machine = Some(machine);
    }

    /// Runs a command through the log, then a checkpoint, which drops all instances.
    fn apply(&mut self, command: Command) -> Outcome {
        let outcome = self.log(command);
        self.checkpoint();
        outcome
    }

    fn checkpoint(&mut self) {
        if !self.has_checkpoints {
            return;
        }
        if self.mark.is_some() {
            return self.skip_checkpoint();
        }
        let checkpoint = self.entry(Entry::Checkpoint {
            time: self.clock,
            previous: None,
        });
        let job = checkpoint.flush.expect("a checkpoint is written");
        let flushed = job.run().expect("writing to memory has no faults");
        self.machine_mut().flushed(flushed);
        self.machine_mut().publish();
    }

    fn log(&mut self, command: Command) -> Outcome {
        let batch = Batch {
            time: self.clock,
            seed: self.next_seed(),
            commands: vec![command],
        };
        let applied = self.entry(Entry::Batch(batch));
        self.fuel = applied.fuel.iter().sum();
        self.events.extend(applied.events);
        self.machine_mut().publish();
        self.read_records();
        let mut outcomes = applied.outcomes;
        outcomes.pop().unwrap_or_else(|| {
            let message = "the command has no outcome";
            Err(Rejection::new(RejectionCode::Trapped, message))
        })
    }

    fn read_records(&mut self) {
        let view = self.view();
        self.handled = None;
        for record in self.records.lock().drain(..) {
            self.breaches.extend_from_slice(&record.breaches);
            if let Some(mark) = &mut self.mark {
                mark.records.push(record);
                continue;
            }
            let calls = record.nested.into_iter();
            self.calls
                .extend(calls.map(|call| Call::new(call, view.catalogue())));
            if matches!(record.called, Called::Handler { .. }) {
                self.handled = Some(record.outcome);
            }
        }
    }

    fn entry(&mut self, entry: Entry) -> Applied {
        self.index += 1;
        let position = Position {
            term: 1,
            index: self.index,
        };
        self.machine_mut()
            .apply(position, Input::Entry(entry))
            .expect("a node on memory has no faults")
    }

    /// Each entry has a new seed.
    fn next_seed(&self) -> [u8; 16] {
        let mut seed = [0; 16];
        seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        seed[8..].copy_from_slice(&self.index.to_le_bytes());
        seed
    }

    /// Compiles a plugin, and adds the time zones if it needs them, as a node does.
    fn prepare(&mut self, component: &[u8]) -> Result<Arc<Plugin>, String> {
        let plugin = compile(component)?;
        let zones = self.view().zones().needed_by(&plugin);
        if let Some(zones) = zones.expect(IN_MEMORY) {
            self.apply(zones).map_err(|it| it.to_string())?;
        }
        Ok(plugin)
    }

    /// The schema of the plugin under test.
    pub(crate) fn schema(&self) -> Arc<Schema> {
        let schema = self.view().catalogue().schema(&self.plugin).cloned();
        schema.expect("the plugin is installed")
    }

    fn machine_mut(&mut self) -> &mut Machine {
        self.machine.as_mut().expect("the node is running")
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.machine().views().latest()
    }

    fn machine(&self) -> &Machine {
        self.machine.as_ref().expect("the node is running")
    }
}

/// A command that changes nothing but the time of the log.
fn tick() -> Command {
    Command::CloseSession {
        principal: String::new(),
        session: 0,
    }
}

/// Whether the plugin of a query declares calls of others, and the query could also run in the log, where it has less fuel.
fn has_calls_to_record(view: &View, query: Query<'_>, fuel: u64) -> bool {
    let plugins = view.catalogue();
    let Some((plugin, _)) = plugins.described(query.plugin, query.command) else {
        return false;
    };
    let makes_calls = (plugins.schema(plugin)).is_some_and(|it| !it.calls.is_empty());
    let fits = (plugins.limits(plugin)).is_some_and(|it| fuel <= it.fuel_per_command);
    if makes_calls && !fits {
        let name = query.command;
        tracing::warn!(
            "`calls` leaves out the read {name}, which takes more fuel than a write may"
        );
    }
    makes_calls && fits
}

/// Compiles a component. The error has the full reason, which a replicated outcome does not have.
pub(crate) fn compile(component: &[u8]) -> Result<Arc<Plugin>, String> {
    // For the next test, because the engine drops compiled code without references.
    static KEPT: Mutex<Vec<Arc<Plugin>>> = Mutex::new(Vec::new());
    let plugin = engine().try_compile(component);
    let plugin = plugin.map_err(|error| format!("this is no plugin: {error}"))?;
    let mut kept = KEPT.lock();
    if !kept.iter().any(|other| Arc::ptr_eq(other, &plugin)) {
        kept.push(Arc::clone(&plugin));
    }
    Ok(plugin)
}

/// Prints the log of plugins, and with it the reasons of panics, in the output of the test. `RUST_LOG` sets the level.
fn show_logs() {
    use tracing_subscriber::EnvFilter;

    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    // A test may have set its own subscriber.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_test_writer()
        .without_time()
        .try_init();
}
