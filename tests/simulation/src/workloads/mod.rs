//! The workloads of clients, each in its own file together with the check of its results.

pub(crate) mod access;
mod billing;
mod calls;
mod charges;
mod chosen;
pub(crate) mod collections;
mod counters;
mod databases;
mod declared_limits;
mod deploys;
mod end_users;
mod expiry;
mod floods;
mod handovers;
mod hostile;
pub(crate) mod indexes;
pub(crate) mod invariants;
mod jobs;
mod live;
mod locks;
mod logins;
mod mirrors;
mod outbox;
mod pipelines;
mod queries;
pub(crate) mod references;
mod registers;
mod resets;
pub(crate) mod resp;
mod rollbacks;
mod runaways;
mod sets;
mod settings;
pub(crate) mod shares;
mod sockets;
pub(crate) mod steps;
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
use crate::operator::Dialing;
use crate::plan::Plan;
use crate::trace::Counters;
use crate::world::{Violation, World};

/// The longest time of a call. After it, the outcome counts as unknown.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The plugins of every cluster.
pub(crate) const PLUGINS: [&str; 3] = ["ticket", "kv", "hostile"];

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
    pub(crate) fn of(error: &CallError) -> Self {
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
    /// Starts the clients of the chosen workloads, or of the plan's usual ones if none is chosen.
    pub(crate) fn start(plan: &Plan, world: &World) -> Self {
        let mut load = Self::default();
        let pause_ms_min = if world.load.is_empty() { 15 } else { 50 };
        let pause_ms = Chance::new(plan.seed, "load").within(pause_ms_min..=150);
        for chosen in Chosen::or_usual(&world.load, plan) {
            let dialing = match chosen {
                Chosen::Access => world.dialing_as(&world.fixtures.guest),
                _ => world.dialing().clone(),
            };
            let (workload, clients) = chosen.workload(world);
            for number in clients {
                load.client(&dialing, number, Arc::clone(&workload), pause_ms, world);
            }
            load.workloads.push(workload);
        }
        load
    }

    fn client(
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

/// The number of recorded operations that have a reply.
fn answered<I, O>(recorder: &Shared<I, O>) -> u64 {
    let recorder = lock(recorder);
    let replies = recorder.operations().filter_map(Operation::output);
    replies.count() as u64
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
