//! A cluster in which a script or a test causes each fault by hand, for situations that random faults hardly ever reach.
//!
//! A scene panics if it does not go as planned.

mod bad_entry;
mod careless;
mod erasure;
mod failing_compiler;
mod old_log;
mod renewed_founder;
mod scripts;
mod template;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::{CallError, CallOptions, Client, Reply};
use hostd_replica::CheckpointPolicy;

pub(crate) use self::scripts::Script;
use crate::fixtures::Fixtures;
use crate::plan::Plan;
use crate::trace::{Counters, Trace};
use crate::world::World;

/// The number of nodes of each cluster.
pub(crate) const NODES: u64 = 3;
/// The number of clients that write and read all the time.
pub(crate) const CALLERS: u64 = 6;
/// The pause between two calls of a client.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest time for a call.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A call and its result.
#[derive(Clone, Debug)]
#[cfg_attr(not(test), expect(dead_code, reason = "only tests judge these calls"))]
pub(crate) struct Seen {
    pub(crate) at_ms: u64,
    pub(crate) took_ms: u64,
    pub(crate) answer: Result<Reply, CallError>,
}

/// A cluster that has formed, and clients that use it.
pub(crate) struct Scene {
    pub(crate) world: World,
    pub(crate) seen: Arc<Mutex<Vec<Seen>>>,
    /// Once it is set, those clients end.
    is_idle: Arc<AtomicBool>,
}

/// A plan without faults.
pub(crate) fn quiet(seed: u64) -> Plan {
    Plan {
        seed,
        nodes: NODES,
        one_by_one: false,
        has_peers: false,
        alone: None,
        old_version: None,
        checkpoint: CheckpointPolicy {
            bytes: 256 << 10,
            interval: Duration::from_secs(4),
            tail_bytes: 64 << 10,
        },
        sync_ms: 2,
        has_backup: false,
        length_ms: 0,
        events: Vec::new(),
    }
}

impl Scene {
    /// Forms a cluster, and lets clients use it for some seconds.
    pub(crate) fn begin(plan: &Plan, fixtures: Fixtures, trace: &Trace) -> Self {
        let world = World::new(plan, fixtures, trace.clone(), Counters::default());
        let mut scene = Self {
            world: world.unwrap(),
            seen: Arc::default(),
            is_idle: Arc::default(),
        };
        let formed = scene.world.run_until(60_000, |world| world.all_ready());
        assert!(formed.unwrap(), "the cluster does not form");
        scene.world.invariants.formed();
        for number in 1..=CALLERS {
            scene.caller(number);
        }
        scene.pass(5_000);
        scene
    }

    /// Starts a client that writes and reads its own keys until the end.
    fn caller(&self, number: u64) {
        let dialing = self.world.dialing().clone();
        let (time, seen) = (self.world.time.clone(), Arc::clone(&self.seen));
        let is_idle = Arc::clone(&self.is_idle);
        self.world.clients.spawn(async move {
            let client = dialing.connect(number).await;
            let options = CallOptions {
                timeout: Some(WAIT_TIMEOUT),
                ..CallOptions::default()
            };
            let key = format!("key-{number}");
            for value in (0_u64..).take_while(|_| !is_idle.load(Ordering::Relaxed)) {
                let value = value.to_string();
                let (command, arguments) = if number.is_multiple_of(2) {
                    ("kv.get", vec![key.as_str()])
                } else {
                    ("kv.set", vec![key.as_str(), &value])
                };
                let at_ms = time.now_ms();
                let answer = client.call_with(command, &arguments, &options).await;
                let took_ms = time.now_ms() - at_ms;
                seen.lock().unwrap().push(Seen {
                    at_ms,
                    took_ms,
                    answer,
                });
                tokio::time::sleep(PAUSE).await;
            }
        });
    }

    /// Starts a new client that calls a command once, and returns the reply. Time passes meanwhile.
    pub(crate) fn call(&mut self, command: &'static str, arguments: &[&str]) -> Reply {
        let reply = self.try_call(command, arguments);
        reply.unwrap_or_else(|error| panic!("{command}: {error:?}"))
    }

    /// The same for a call that may be refused.
    pub(crate) fn try_call(
        &mut self,
        command: &'static str,
        arguments: &[&str],
    ) -> Result<Reply, CallError> {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        self.ask(async move |client| client.call(command, &arguments).await)
    }

    /// Starts a new client that does something, and returns the result. Time passes meanwhile.
    pub(crate) fn ask<T, F>(&mut self, ask: impl FnOnce(Client) -> F + Send + 'static) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send,
    {
        let dialing = self.world.dialing().clone();
        let answer = Arc::new(Mutex::new(None));
        let told = Arc::clone(&answer);
        self.world.clients.spawn(async move {
            let client = dialing.connect(CALLERS + 1).await;
            let got = ask(client.clone()).await;
            client.close().await;
            *told.lock().unwrap() = Some(got);
        });
        let within_ms = WAIT_TIMEOUT.as_millis() as u64;
        let answered = |_: &mut World| answer.lock().unwrap().is_some();
        assert!(self.world.run_until(within_ms, answered).unwrap());
        answer.lock().unwrap().take().unwrap()
    }

    /// Lets time pass, and returns the span. The test fails if a check finds an error.
    pub(crate) fn pass(&mut self, ms: u64) -> Range<u64> {
        let begun = self.world.now_ms();
        self.world.run_until(ms, |_| false).unwrap();
        begun..self.world.now_ms()
    }

    pub(crate) fn leader(&self) -> u64 {
        self.world.invariants.leader.expect("somebody leads").0
    }

    /// A node that does not lead.
    pub(crate) fn follower(&self) -> u64 {
        let leader = self.leader();
        (1..=NODES).find(|id| *id != leader).unwrap()
    }
}
