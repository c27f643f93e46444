//! Measures how much processor time the machine takes to apply a command, without network and consensus.
//!
//! ```text
//! cargo run --release -p hostd-machine --example throughput -- PLUGIN.wasm KEYS BATCH COMMAND [ARG]... [then COMMAND [ARG]...]
//! cargo run --release -p hostd-machine --example throughput -- kv.wasm 1000000 400 set key:{} value
//! cargo run --release -p hostd-machine --example throughput -- bank.wasm 100000 400 open {} 1000 then transfer {} {} 1
//! ```
//!
//! `{}` in an argument becomes a number below KEYS. The first command runs once with each number, then the last one with
//! random numbers, BATCH commands in an entry. Checkpoints are made as a node makes them, on another thread and on disk.
//! The digest at the end is the same for every build that applies alike. `CLUSTER_VERSION=14` measures the code that wasmtime meters.
#![allow(missing_docs)]

use std::process::ExitCode;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use hostd_machine::{Applied, Engine, Fault, Flushed, Input, Machine, Plugin, Position};
use hostd_protocol::{Batch, Command, Entry, Limits};
use mimalloc::MiMalloc;
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// The same allocator as in hostd.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// How much may change until the next checkpoint, as in hostd.
const CHECKPOINT_BYTES: u64 = 16 << 20;

/// Entries that are made before they are applied: the kernel counts processor time in steps of milliseconds.
const ENTRIES: usize = 100;

/// Commands to measure.
const COMMANDS: usize = 400_000;

struct Bench {
    machine: Machine,
    index: u64,
    flush: Option<JoinHandle<Result<Flushed, Fault>>>,
}

impl Bench {
    fn apply(&mut self, commands: Vec<Command>) -> Applied {
        let entry = Entry::Batch(Batch {
            time: self.index,
            seed: [7; 16],
            commands,
        });
        let applied = self.apply_entry(entry);
        self.machine.publish();
        if self.flush.as_ref().is_some_and(JoinHandle::is_finished) {
            self.take_flushed();
        }
        if self.machine.overlay_bytes() > CHECKPOINT_BYTES {
            self.checkpoint();
        }
        applied
    }

    fn checkpoint(&mut self) {
        self.take_flushed();
        let time = self.index;
        let previous = None;
        let applied = self.apply_entry(Entry::Checkpoint { time, previous });
        let job = applied.flush.expect("a checkpoint is to be written");
        self.flush = Some(thread::spawn(|| job.run()));
    }

    fn apply_entry(&mut self, entry: Entry) -> Applied {
        self.index += 1;
        let position = Position {
            term: 1,
            index: self.index,
        };
        let applied = self.machine.apply(position, Input::Entry(entry));
        applied.expect("no fault")
    }

    fn take_flushed(&mut self) {
        if let Some(flush) = self.flush.take() {
            let flushed = flush.join().expect("no panic").expect("no fault");
            self.machine.flushed(flushed);
            self.machine.publish();
        }
    }
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [file, keys, batch, words @ ..] = &words[..] else {
        eprintln!(
            "usage: throughput PLUGIN.wasm KEYS BATCH COMMAND [ARG]... [then COMMAND [ARG]...]"
        );
        return ExitCode::FAILURE;
    };
    let keys: u32 = keys.parse().expect("a number of keys");
    let batch: usize = batch.parse().expect("a number of commands");
    let mut commands = words.split(|word| word == "then");
    let fill = commands.next().expect("a split has a first part");
    let measured = commands.next().unwrap_or(fill);

    let component = Plugin::component_bytes(&std::fs::read(file).expect("a readable file"))
        .expect("a component");
    let disk = tempfile::tempfile().expect("a file");
    let backend = redb::backends::FileBackend::new(disk);
    let version =
        std::env::var("CLUSTER_VERSION").map_or(u32::MAX, |it| it.parse().expect("a number"));
    let engine = Engine::new(hostd_machine::FEATURES).expect("an engine");
    let engine = Arc::new(engine.up_to_cluster_version(version));
    let identity = engine.honours().last().expect("a version").clone();
    let begun = Instant::now();
    let _plugin = engine.compile(&component).expect("a plugin");
    let metered = begun.elapsed();
    let older = begun.elapsed().saturating_sub(metered);
    println!("compiled in {metered:.2?}, and for an older cluster version in {older:.2?}");
    let mut bench = Bench {
        machine: Machine::open(engine, backend).expect("an empty state opens"),
        index: 0,
        flush: None,
    };
    // A node saves changes for watchers with each checkpoint, so this does too.
    let past = bench.machine.keep_past(64 << 20);
    drop(past.expect("no fault"));
    let found = Command::Bootstrap {
        cluster: "c".into(),
        engine: identity,
        limits: Limits::default(),
    };
    let install = Command::Install {
        principal: "me".into(),
        component,
    };
    println!("{:?}", bench.apply(vec![found, install]).outcomes);
    let first = bench.apply(vec![call(fill, || 0)]);
    println!("{:?}, fuel {:?}", first.outcomes, first.fuel);

    let numbers: Vec<u32> = (1..keys).collect();
    let begun = on_cpu();
    for numbers in numbers.chunks(batch) {
        bench.apply(
            numbers
                .iter()
                .map(|number| call(fill, || *number))
                .collect(),
        );
    }
    report("new keys", on_cpu().saturating_sub(begun), numbers.len());

    let mut random = Pcg64::seed_from_u64(1);
    let (mut spent, mut applied) = (Duration::ZERO, 0);
    while applied < COMMANDS {
        let mut commands = || {
            (0..batch)
                .map(|_| call(measured, || random.next_u32() % keys))
                .collect()
        };
        let entries: Vec<Vec<Command>> = (0..ENTRIES).map(|_| commands()).collect();
        let begun = on_cpu();
        for commands in entries {
            bench.apply(commands);
        }
        spent += on_cpu().saturating_sub(begun);
        applied += ENTRIES * batch;
    }
    report("known keys", spent, applied);
    bench.checkpoint();
    bench.take_flushed();
    let digest = bench.machine.durable().digest;
    println!("digest {:x?}", &digest[..8]);
    ExitCode::SUCCESS
}

/// A call of these words, with a number in the place of each `{}`.
fn call(words: &[String], mut number: impl FnMut() -> u32) -> Command {
    let argument = |word: &String| {
        word.replace("{}", &number().to_string())
            .into_bytes()
            .into()
    };
    Command::Call {
        principal: "me".into(),
        plugin: None,
        command: words[0].clone(),
        arguments: words[1..].iter().map(argument).collect(),
        once: None,
    }
}

fn report(what: &str, spent: Duration, commands: usize) {
    let each = spent.as_secs_f64() * 1e6 / commands.max(1) as f64;
    println!("{what}: {each:.2} µs a command, {commands} commands");
}

/// Processor time that this thread has used. Other programs on the machine hardly influence it.
fn on_cpu() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux tells it");
    let nanos = text.split(' ').next().and_then(|first| first.parse().ok());
    Duration::from_nanos(nanos.expect("a number of nanoseconds"))
}
