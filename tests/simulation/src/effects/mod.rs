//! Tests of the effect of a single fault on clients. Time is simulated, so a call takes equally long on every machine.

mod clocks;
mod copies;
mod full_disk;
mod links;
mod partitions;
mod sessions;
mod slow_disks;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::{CallError, CallOptions, Client, Reply};
use hostd_replica::CheckpointPolicy;

use crate::fixtures::Fixtures;
use crate::plan::Plan;
use crate::run;
use crate::trace::Counters;
use crate::workloads::PLUGINS;
use crate::world::World;

/// The number of nodes of each cluster.
const NODES: u64 = 3;
/// The number of clients that write and read all the time.
const CALLERS: u64 = 6;
/// The pause between two calls of a client.
const PAUSE: Duration = Duration::from_millis(20);
/// The longest time for a call.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A call and its result.
#[derive(Clone, Debug)]
struct Seen {
    at_ms: u64,
    took_ms: u64,
    answer: Result<Reply, CallError>,
}

/// A cluster that has formed, and clients that use it.
struct Scene {
    world: World,
    seen: Arc<Mutex<Vec<Seen>>>,
}

/// Runs a test in a simulated cluster. If the variable `LOUD` is set, it prints all events.
fn scene(seed: u64, story: impl FnOnce(&mut Scene) + Send + 'static) {
    let directory = tempfile::tempdir().unwrap();
    let fixtures = Fixtures::prepare(&plugins(), &PLUGINS, directory.path()).unwrap();
    let loud = std::env::var_os("LOUD").is_some();
    let told = run::simulating(seed, loud, move |trace| {
        let counters = Counters::default();
        let world = World::new(&quiet(seed), fixtures, trace.clone(), counters).unwrap();
        let mut scene = Scene {
            world,
            seen: Arc::default(),
        };
        let formed = scene.world.run_until(60_000, |world| world.all_ready());
        assert!(formed.unwrap(), "the cluster does not form");
        scene.world.invariants.formed();
        for number in 1..=CALLERS {
            scene.caller(number);
        }
        scene.pass(5_000);
        story(&mut scene);
    });
    if let Err(panic) = told {
        std::panic::resume_unwind(panic);
    }
}

/// A plan without faults.
fn quiet(seed: u64) -> Plan {
    Plan {
        seed,
        nodes: NODES,
        one_by_one: false,
        alone: None,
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

pub(crate) fn plugins() -> PathBuf {
    let program = std::env::current_exe().unwrap();
    // The program is in target/PROFILE/deps.
    program.ancestors().nth(3).unwrap().join("plugins")
}

impl Scene {
    /// Starts a client that writes and reads its own keys until the end.
    fn caller(&self, number: u64) {
        let dialing = self.world.dialing().clone();
        let (time, seen) = (self.world.time.clone(), Arc::clone(&self.seen));
        self.world.clients.spawn(async move {
            let client = dialing.connect(number).await;
            let options = CallOptions {
                timeout: Some(WAIT_TIMEOUT),
                ..CallOptions::default()
            };
            let key = format!("key-{number}");
            for value in 0_u64.. {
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
    fn call(&mut self, command: &'static str, arguments: &[&str]) -> Reply {
        let reply = self.try_call(command, arguments);
        reply.unwrap_or_else(|error| panic!("{command}: {error:?}"))
    }

    /// The same for a call that may be refused.
    fn try_call(&mut self, command: &'static str, arguments: &[&str]) -> Result<Reply, CallError> {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        self.ask(async move |client| client.call(command, &arguments).await)
    }

    /// Starts a new client that does something, and returns the result. Time passes meanwhile.
    fn ask<T, F>(&mut self, ask: impl FnOnce(Client) -> F + Send + 'static) -> T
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
    fn pass(&mut self, ms: u64) -> Range<u64> {
        let begun = self.world.now_ms();
        self.world.run_until(ms, |_| false).unwrap();
        begun..self.world.now_ms()
    }

    fn leader(&self) -> u64 {
        self.world.invariants.leader.expect("somebody leads").0
    }

    /// A node that does not lead.
    fn follower(&self) -> u64 {
        let leader = self.leader();
        (1..=NODES).find(|id| *id != leader).unwrap()
    }

    /// Calls that began in a span of time.
    fn during(&self, time: &Range<u64>) -> Vec<Seen> {
        let seen = self.seen.lock().unwrap();
        let within = seen.iter().filter(|seen| time.contains(&seen.at_ms));
        within.cloned().collect()
    }

    /// The duration of the slowest call that began in a span of time. All of them must have succeeded.
    fn slowest_ms(&self, time: &Range<u64>) -> u64 {
        let seen = self.during(time);
        assert!(seen.len() > 100, "only {} calls were made", seen.len());
        let bad = seen.iter().find(|seen| seen.answer.is_err());
        assert!(bad.is_none(), "{bad:?}");
        seen.iter().map(|seen| seen.took_ms).max().unwrap()
    }
}
