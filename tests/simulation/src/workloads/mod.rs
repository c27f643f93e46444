//! The workloads of clients, each in its own file together with the check of its results.

pub(crate) mod access;
mod billing;
mod calls;
mod chosen;
mod counters;
mod databases;
mod declared_limits;
mod end_users;
mod expiry;
mod floods;
mod handovers;
mod hostile;
pub(crate) mod invariants;
mod jobs;
mod live;
mod locks;
mod mirrors;
mod outbox;
mod pipelines;
pub(crate) mod references;
mod registers;
mod resets;
pub(crate) mod resp;
mod runaways;
mod sets;
mod settings;
pub(crate) mod shares;
mod sockets;
mod streams;
mod tables;
mod tallies;
mod tickets;
mod timers;
mod tokens;
mod transactions;
pub(crate) mod triggers;
mod watches;

use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hostd_client::{CallError, CallOptions, Client, FailureCode, Reply};
use hostd_history::{Operation, OperationId, Recorder};

pub(crate) use chosen::Chosen;
pub(crate) use outbox::check_is_paused;

use crate::chance::Chance;
use crate::clock::WorldTime;
use crate::faults::Fault;
use crate::faults::partition::IsolateLong;
use crate::operations::policy;
use crate::operator::Dialing;
use crate::plan::Plan;
use crate::trace::Counters;
use crate::world::{CLIENTS, Violation, World};

/// The longest time of a call. After it, the outcome counts as unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The percentage of runs with watchers. The runs without them are the same as before watchers existed.
const WATCHERS_PERCENT: u32 = 30;

/// Percentage of runs with clients of the Redis protocol, among those without access rules.
const PIPELINES_PERCENT: u32 = 40;

/// The percentage of runs with transactions, among those without access rules.
const TRANSACTIONS_PERCENT: u32 = 25;

/// The percentage of runs in which clients use databases.
const DATABASES_PERCENT: u32 = 20;

/// The percentage of runs with clients of the WebSocket, among those without access rules.
const SOCKETS_PERCENT: u32 = 20;

/// The plugins of every cluster.
pub(crate) const PLUGINS: [&str; 3] = ["ticket", "kv", "hostile"];

/// Workloads that only some runs have. Their plugins are installed for them, except for `kv`, which is always there.
const EXTRAS: &[Extra] = &[
    Extra {
        plugin: "log",
        clients: CLIENTS + 9..=CLIENTS + 11,
        workload: || Arc::new(streams::Streams::default()),
    },
    Extra {
        plugin: "secrets",
        clients: CLIENTS + 12..=CLIENTS + 13,
        workload: || Arc::new(mirrors::Mirrors::default()),
    },
    Extra {
        plugin: "orset",
        clients: CLIENTS + 14..=CLIENTS + 16,
        workload: || Arc::new(sets::Sets::default()),
    },
    Extra {
        plugin: "lock",
        clients: CLIENTS + 17..=CLIENTS + 18,
        workload: || Arc::new(locks::Locks::default()),
    },
    Extra {
        plugin: "kv",
        clients: CLIENTS + 24..=CLIENTS + 26,
        workload: || Arc::new(jobs::Jobs::default()),
    },
];

/// The percentage of runs with each of these workloads. Each has its own random stream, so that a new workload does not
/// change the others.
const EXTRA_PERCENT: u32 = 15;

/// A future in a box.
type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A workload.
trait Workload: Send + Sync {
    /// Its name in reports.
    fn name(&self) -> &'static str;

    /// Lets one client do one step.
    fn step(self: Arc<Self>, user: User) -> Boxed<User>;

    /// Reads the values for the check, after all clients have ended.
    fn finish(self: Arc<Self>, user: User) -> Boxed<()>;

    /// Checks the results.
    fn judge(&self, world: &World) -> Result<(), String>;
}

/// A workload that exists only in some runs, with its plugin.
struct Extra {
    plugin: &'static str,
    /// The numbers of its clients.
    clients: RangeInclusive<u64>,
    workload: fn() -> Arc<dyn Workload>,
}

impl Extra {
    /// The additional workloads of a seed. The names of their random streams are chosen so that seeds that once found a
    /// fault have none of them, and their runs stay the same.
    fn of(seed: u64) -> impl Iterator<Item = &'static Self> {
        let is_there = move |extra: &&Self| {
            Chance::new(seed, &format!("load of {} now", extra.plugin)).percent(EXTRA_PERCENT)
        };
        EXTRAS.iter().filter(is_there)
    }
}

/// The plugins with which the cluster of a seed begins.
pub(crate) fn plugins(seed: u64) -> Vec<&'static str> {
    let more = Extra::of(seed).map(|extra| extra.plugin);
    let more = more.filter(|plugin| !PLUGINS.contains(plugin));
    PLUGINS.into_iter().chain(more).collect()
}

/// A client and its data.
pub(crate) struct User {
    number: u64,
    client: Client,
    chance: Chance,
    /// The number of steps that it has done.
    done: u64,
    counters: Counters,
    /// The real time of the simulated world.
    time: WorldTime,
}

/// The result of a call.
pub(crate) enum CallResult {
    /// The call succeeded with this reply.
    Reply(Reply),
    /// The plugin or the machine rejected the call. It had no effect.
    Rejected(String),
    /// The call certainly had no effect.
    Refused,
    /// The outcome is unknown.
    Unknown,
}

impl CallResult {
    /// The result of a failed call, as the client library documents it.
    fn of(error: &CallError) -> Self {
        match error {
            _ if matches!(error.code(), "session_expired" | "reply_forgotten") => Self::Unknown,
            CallError::Rejected(rejection) => Self::Rejected(rejection.code.as_str().to_owned()),
            CallError::Failed(failure) => match failure.code {
                FailureCode::Timeout | FailureCode::Fault => Self::Unknown,
                _ => Self::Refused,
            },
        }
    }
}

impl User {
    async fn call(&self, command: &str, arguments: &[&str], key: Option<String>) -> CallResult {
        let options = CallOptions {
            key,
            timeout: Some(CALL_TIMEOUT),
            ..CallOptions::default()
        };
        self.count(self.client.call_with(command, arguments, &options).await)
    }

    /// Calls a command with each of these lists of arguments, in one pipeline.
    async fn pipeline<const N: usize>(
        &self,
        command: &str,
        calls: &[[&str; N]],
    ) -> Vec<CallResult> {
        let mut pipeline = self.client.pipeline_with(CallOptions {
            timeout: Some(CALL_TIMEOUT),
            ..CallOptions::default()
        });
        for arguments in calls {
            pipeline.call(command, arguments);
        }
        self.counters
            .add("calls in pipelines over QUIC", calls.len() as u64);
        let answers = pipeline.send().await;
        answers.into_iter().map(|it| self.count(it)).collect()
    }

    fn count(&self, answer: Result<Reply, CallError>) -> CallResult {
        match answer {
            Ok(reply) => {
                self.counters.add("calls answered", 1);
                CallResult::Reply(reply)
            }
            Err(error) => {
                let answer = CallResult::of(&error);
                let counted = match &answer {
                    CallResult::Reply(_) | CallResult::Refused => "calls refused",
                    CallResult::Rejected(_) => "calls rejected",
                    CallResult::Unknown => "calls of unknown outcome",
                };
                self.counters.add(counted, 1);
                answer
            }
        }
    }

    /// Repeats a read until there is a reply.
    async fn insist(&self, command: &str, arguments: &[&str]) -> Reply {
        loop {
            if let CallResult::Reply(reply) = self.call(command, arguments, None).await {
                return reply;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// All clients of a run.
#[derive(Default)]
pub(crate) struct Load {
    workloads: Vec<Arc<dyn Workload>>,
    stop: Arc<AtomicBool>,
    completed: Arc<AtomicU64>,
    /// The names of clients and final reads that have not ended.
    running: Arc<Mutex<Vec<String>>>,
}

impl Load {
    /// Starts clients, each with a workload that the seed decides.
    pub(crate) fn start(plan: &Plan, world: &World) -> Self {
        let mut chance = Chance::new(plan.seed, "load");
        let all: Vec<Arc<dyn Workload>> = vec![
            Arc::new(tickets::Tickets::default()),
            Arc::new(registers::Registers::new(&mut chance)),
            Arc::new(counters::Counters::new(plan.seed)),
            Arc::new(tokens::Tokens::default()),
            Arc::new(expiry::Expiry::new(world.dialing().clone())),
            Arc::new(hostile::Hostile::default()),
        ];
        let mut load = Self {
            workloads: all,
            ..Self::default()
        };
        let pause_ms = chance.within(15..=150);
        for number in 1..=CLIENTS {
            // Registers have two clients, because they test concurrent writes. Each other workload has one.
            let position = (number as usize - 1) % load.workloads.len();
            let workload = match number {
                7 | 8 => Arc::clone(&load.workloads[1]),
                _ => Arc::clone(&load.workloads[position]),
            };
            load.client(number, workload, pause_ms, world);
        }
        if plan
            .events
            .iter()
            .any(|event| event.what.starts_with("plugin-"))
        {
            let tallies: Arc<dyn Workload> = Arc::new(tallies::Tallies::new(world));
            load.workloads.push(Arc::clone(&tallies));
            load.client(CLIENTS + 1, Arc::clone(&tallies), pause_ms, world);
            load.client(CLIENTS + 2, tallies, pause_ms, world);
        }
        if plan.events.iter().any(|event| event.what == policy::NAME) {
            let access: Arc<dyn Workload> =
                Arc::new(access::Access::new(Arc::clone(&world.access)));
            load.workloads.push(Arc::clone(&access));
            let guest = world.dialing_as(&world.fixtures.guest);
            for number in access::GUESTS {
                load.client_by(&guest, number, Arc::clone(&access), pause_ms, world);
            }
        }
        let rules = plan.events.iter().any(|event| event.what == policy::NAME);
        // Only pipelines and transactions have several writes in a session at once.
        let limits = plan
            .events
            .iter()
            .any(|event| event.what == "session-limits");
        if !rules && (limits || Chance::new(plan.seed, "pipelines").percent(PIPELINES_PERCENT)) {
            let ports = world.net.local.clone();
            let pipelines: Arc<dyn Workload> = Arc::new(pipelines::Pipelines::new(ports));
            load.workloads.push(Arc::clone(&pipelines));
            load.client(CLIENTS + 7, Arc::clone(&pipelines), pause_ms, world);
            load.client(CLIENTS + 8, pipelines, pause_ms, world);
        }
        if !rules
            && (limits
                || plan.has_backup
                || Chance::new(plan.seed, "transactions").percent(TRANSACTIONS_PERCENT))
        {
            let ports = world.net.local.clone();
            let transactions: Arc<dyn Workload> = Arc::new(transactions::Transactions::new(ports));
            load.workloads.push(Arc::clone(&transactions));
            for number in CLIENTS + 19..=CLIENTS + 21 {
                load.client(number, Arc::clone(&transactions), pause_ms, world);
            }
        }
        if !rules && shares::are_in(plan.seed) {
            let ports = world.net.local.clone();
            let shares: Arc<dyn Workload> = Arc::new(shares::Shares::new(ports));
            load.workloads.push(Arc::clone(&shares));
            load.client(shares::HOARDER, Arc::clone(&shares), pause_ms, world);
            load.client(shares::NEIGHBOUR, shares, pause_ms, world);
        }
        let isolates = plan
            .events
            .iter()
            .any(|event| event.what == IsolateLong.name());
        if isolates || Chance::new(plan.seed, "watchers").percent(WATCHERS_PERCENT) {
            watches::check_cut_off_nodes(world);
            let watches: Arc<dyn Workload> = Arc::new(watches::Watches::default());
            load.workloads.push(Arc::clone(&watches));
            load.client(CLIENTS + 5, Arc::clone(&watches), pause_ms, world);
            load.client(CLIENTS + 6, watches, pause_ms, world);
        }
        if Chance::new(plan.seed, "databases").percent(DATABASES_PERCENT) {
            let databases: Arc<dyn Workload> = Arc::new(databases::Databases::default());
            load.workloads.push(Arc::clone(&databases));
            load.client(CLIENTS + 27, Arc::clone(&databases), pause_ms, world);
            load.client(CLIENTS + 28, databases, pause_ms, world);
        }
        if !rules && Chance::new(plan.seed, "WebSockets").percent(SOCKETS_PERCENT) {
            let ports = world.net.local.clone();
            let sockets: Arc<dyn Workload> = Arc::new(sockets::Sockets::new(ports));
            load.workloads.push(Arc::clone(&sockets));
            load.client(CLIENTS + 29, Arc::clone(&sockets), pause_ms, world);
            load.client(CLIENTS + 30, sockets, pause_ms, world);
        }
        for extra in Extra::of(plan.seed) {
            let workload = (extra.workload)();
            load.workloads.push(Arc::clone(&workload));
            for number in extra.clients.clone() {
                load.client(number, Arc::clone(&workload), pause_ms, world);
            }
        }
        load
    }

    /// Starts only the clients of these workloads.
    pub(crate) fn start_chosen(chosen: &[Chosen], world: &World) -> Self {
        let mut load = Self::default();
        let pause_ms = Chance::new(world.seed, "load").within(50..=150);
        for chosen in chosen {
            let (workload, clients) = chosen.workload(world);
            for number in clients {
                load.client(number, Arc::clone(&workload), pause_ms, world);
            }
            load.workloads.push(workload);
        }
        load
    }

    fn client(&self, number: u64, workload: Arc<dyn Workload>, pause_ms: u64, world: &World) {
        self.client_by(world.dialing(), number, workload, pause_ms, world);
    }

    fn client_by(
        &self,
        dialing: &Dialing,
        number: u64,
        workload: Arc<dyn Workload>,
        pause_ms: u64,
        world: &World,
    ) {
        let name = format!("client {number} ({})", workload.name());
        lock(&self.running).push(name.clone());
        let (stop, completed) = (Arc::clone(&self.stop), Arc::clone(&self.completed));
        let running = Arc::clone(&self.running);
        let (dialing, counters) = (dialing.clone(), world.counters.clone());
        let (seed, time) = (world.seed, world.time.clone());
        world.clients.spawn(async move {
            let mut user = user(seed, number, &dialing, counters, time).await;
            while !stop.load(Ordering::Relaxed) {
                user = Arc::clone(&workload).step(user).await;
                user.done += 1;
                completed.fetch_add(1, Ordering::Relaxed);
                let pause = user.chance.below(2 * pause_ms);
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            // The last client of a workload reads the values for the check.
            let last = {
                let mut running = lock(&running);
                running.retain(|other| *other != name);
                let kind = format!("({})", workload.name());
                let last = !running.iter().any(|other| other.ends_with(&kind));
                if last {
                    running.push(format!("the end of {}", workload.name()));
                }
                last
            };
            if last {
                Arc::clone(&workload).finish(user).await;
                let done = format!("the end of {}", workload.name());
                lock(&running).retain(|other| *other != done);
            }
        });
    }

    /// The number of completed steps.
    pub(crate) fn completed(&self) -> u64 {
        self.completed.load(Ordering::Relaxed)
    }

    /// Stops the clients after their present step.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Whether all clients have ended.
    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.running).is_empty()
    }

    /// The clients that have not ended.
    pub(crate) fn waiting(&self) -> String {
        lock(&self.running).join(", ")
    }

    /// Checks the results of all workloads.
    pub(crate) fn judge(&self, world: &World) -> Result<(), Violation> {
        for workload in &self.workloads {
            workload
                .judge(world)
                .map_err(|text| Violation::new(workload.name(), text))?;
        }
        Ok(())
    }
}

async fn user(
    seed: u64,
    number: u64,
    dialing: &Dialing,
    counters: Counters,
    time: WorldTime,
) -> User {
    User {
        number,
        client: dialing.connect(number).await,
        chance: Chance::new(seed, &format!("client {number}")),
        done: 0,
        counters,
        time,
    }
}

/// A recorder that several clients share.
type Shared<I, O> = Mutex<Recorder<I, O>>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .expect("nothing panics while it holds the lock")
}

/// The recorded history.
fn history<I: Clone, O: Clone>(recorder: &Shared<I, O>) -> Vec<Operation<I, O>> {
    lock(recorder).operations().cloned().collect()
}

/// Records the end of an operation. `read` converts the reply, or returns `None` if it is not a valid one.
fn record<I, O>(
    recorder: &Shared<I, O>,
    number: OperationId,
    answer: CallResult,
    read: impl FnOnce(Reply) -> Option<O>,
) -> Result<(), String> {
    let mut recorder = lock(recorder);
    match answer {
        CallResult::Reply(reply) => {
            let shown = format!("{reply:?}");
            match read(reply) {
                Some(output) => recorder.complete(number, output),
                None => return Err(format!("an invalid answer: {shown}")),
            }
        }
        CallResult::Rejected(_) | CallResult::Refused => recorder.refuse(number),
        CallResult::Unknown => {}
    }
    Ok(())
}
