//! Clients that write during an upgrade. Each counts under its own name, so it knows every reply in advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::{Adapter, Hostctl, WAIT_TIMEOUT, wait_for};
use serde_json::{Value, json};

/// Pause between two calls of a client. It leaves a node that starts the time to catch up.
const PAUSE: Duration = Duration::from_millis(20);

/// What each client calls in each round. `NAME` stands for its name.
#[derive(Clone)]
pub(super) struct Round {
    /// Calls that reply how often they have run. One of them is `kv.incr NAME`.
    pub(super) counting: Vec<String>,
    /// Calls that only have to succeed.
    pub(super) others: Vec<String>,
}

pub(super) enum Caller {
    Hostctl(Hostctl),
    Library(Adapter),
}

impl Caller {
    fn call(&self, line: &str) -> Result<String> {
        std::thread::sleep(PAUSE);
        let words: Vec<_> = line.split(' ').collect();
        match self {
            Self::Hostctl(hostctl) => hostctl.call(&words),
            Self::Library(adapter) => Ok(match adapter.call(words[0], json!(words[1..]))? {
                Value::String(text) => text,
                other => other.to_string(),
            }),
        }
    }

    fn run(&self, name: &str, round: &Round, rounds: &AtomicU64, stop: &AtomicBool) -> Result<()> {
        let mut streams = None;
        if let Self::Library(adapter) = self {
            let watch = json!({ "do": "watch", "plugin": "kv", "prefix": name, "present": true });
            let watch = adapter.begin(watch)?;
            ensure!(watch.next()?["type"] == "synced");
            streams = Some((watch, adapter.live("kv.get", &json!([name]))?));
        }
        while !stop.load(Ordering::Relaxed) {
            let count = (rounds.load(Ordering::Relaxed) + 1).to_string();
            for line in &round.counting {
                let reply = self.call(&line.replace("NAME", name))?;
                ensure!(reply == count, "call {count} of `{line}` replies {reply}");
            }
            for line in &round.others {
                self.call(&line.replace("NAME", name))?;
            }
            if let Some((watch, live)) = &streams {
                let change = watch.next()?;
                ensure!(
                    change["value"] == count,
                    "change {count} of its watch is {change}"
                );
                while live.result()? != count {}
            }
            rounds.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Running clients. They end when it is dropped.
#[derive(Default)]
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    /// Each client's finished rounds, and its thread.
    clients: Vec<(Arc<AtomicU64>, JoinHandle<Result<()>>)>,
}

impl Load {
    pub(super) fn add(&mut self, name: &'static str, caller: Caller, round: Round) {
        let rounds = Arc::new(AtomicU64::new(0));
        let (counted, stop) = (Arc::clone(&rounds), Arc::clone(&self.stop));
        let thread = std::thread::spawn(move || {
            let result = caller.run(name, &round, &counted, &stop);
            result.with_context(|| format!("the client {name}"))
        });
        self.clients.push((rounds, thread));
    }

    /// Waits until each client has begun and finished another round. Fails if one has failed.
    pub(super) fn wait_for_round(&mut self) -> Result<()> {
        let count = |(rounds, _): &(Arc<AtomicU64>, _)| rounds.load(Ordering::Relaxed);
        let before: Vec<_> = self.clients.iter().map(count).collect();
        let has_failed = || self.clients.iter().any(|(_, thread)| thread.is_finished());
        wait_for(
            "each client has made a round of calls",
            WAIT_TIMEOUT,
            || {
                let mut counts = self.clients.iter().map(count).zip(&before);
                has_failed() || counts.all(|(now, before)| now > before + 1)
            },
        )?;
        if has_failed() {
            self.finish()?;
        }
        Ok(())
    }

    /// Ends the clients, and returns the sum of their rounds.
    pub(super) fn finish(&mut self) -> Result<u64> {
        self.stop.store(true, Ordering::Relaxed);
        let results = self.clients.drain(..).map(|(rounds, thread)| {
            thread
                .join()
                .map_err(|_| anyhow!("a client has panicked"))??;
            Ok(rounds.load(Ordering::Relaxed))
        });
        // All threads are joined, also after one has failed.
        results.collect::<Vec<_>>().into_iter().sum()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // Clients are left only if the upgrade has failed, and that error is reported.
        drop(self.finish());
    }
}
