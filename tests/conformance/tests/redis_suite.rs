//! Runs tests of Redis 7.0.15 against real nodes. They are not part of this repository: see [`source`].
//!
//! A test may fail only if `redis-suite/exceptions.txt` has it. Those in `redis-suite/slow.txt` are left out, unless
//! `HOSTD_REDIS_SUITE` is `all`, or names files such as `unit/type/list,unit/sort`. The outcome of each test stays in
//! `target/conformance/redis-suite`.

#[path = "redis_suite/source.rs"]
mod source;
mod support;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Tool, has, workspace_root};
use support::empty_directory;

/// The files, those that take longest first.
const FILES: &[&str] = &[
    "unit/type/zset",
    "unit/type/list",
    "unit/type/stream",
    "unit/scripting",
    "unit/type/stream-cgroups",
    "unit/type/set",
    "unit/type/hash",
    "unit/type/string",
    "unit/sort",
    "unit/scan",
    "unit/expire",
    "unit/bitops",
    "unit/other",
    "unit/multi",
    "unit/keyspace",
    "unit/protocol",
    "unit/geo",
    "unit/functions",
    "unit/tracking",
    "unit/hyperloglog",
    "unit/bitfield",
    "unit/pubsub",
    "unit/type/incr",
    "unit/auth",
];

/// How many files run at the same time. They wait for their nodes much of the time.
const AT_ONCE: usize = 4;

/// What the driver says about a test.
struct Outcome {
    kind: String,
    name: String,
    error: String,
}

fn suite() -> PathBuf {
    workspace_root().join("tests/conformance/redis-suite")
}

/// A node of its own cluster, and its port.
fn node(flags: &[&str]) -> Result<(Cluster, String)> {
    let mut cluster = Cluster::empty(&["kv"])?;
    let mut launch = cluster.launch(1)?;
    launch.flags = flags.iter().map(ToString::to_string).collect();
    // The tests send one write after another, so each would wait for the disk.
    launch.flags.push("--no-sync".into());
    let port = launch.listen.port().to_string();
    cluster.start(launch)?;
    Ok((cluster, port))
}

/// Runs a file on new nodes.
fn outcomes(directory: &Path, file: &str, extent: &str) -> Result<Vec<Outcome>> {
    let (cluster, port) = node(&[])?;
    let guarded = (file == "unit/auth").then(|| node(&["--auth", "foobar"]));
    let guarded = guarded.transpose()?;
    let guarded_port = guarded.as_ref().map_or(&port, |(_, port)| port);
    let mut driver = Command::new("tclsh");
    driver.arg(suite().join("driver.tcl"));
    driver.args([file, extent, &port, guarded_port]);
    let output = driver.current_dir(directory).output();
    let output = output.context("tclsh does not start")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let kept = directory.join(file.replace('/', "-")).with_extension("txt");
    std::fs::write(kept, &*text)?;
    ensure!(
        text.lines().last() == Some("end"),
        "{file} did not run to its end: {}\n{}",
        String::from_utf8_lossy(&output.stderr),
        cluster.tails(20)
    );
    let outcome = |line: &str| match line.split('\t').collect::<Vec<_>>()[..] {
        [kind, name, _, error] => Some(Outcome {
            kind: kind.into(),
            name: name.into(),
            error: error.into(),
        }),
        _ => None,
    };
    Ok(text.lines().filter_map(outcome).collect())
}

#[test]
fn only_the_listed_tests_of_redis_fail() -> Result<()> {
    if !has(&[Tool::TCL]) {
        return Ok(());
    }
    let wanted = std::env::var("HOSTD_REDIS_SUITE").unwrap_or_default();
    let (files, extent) = match wanted.as_str() {
        "" => (FILES.to_vec(), "quick"),
        "all" => (FILES.to_vec(), "all"),
        files => (files.split(',').collect(), "all"),
    };
    let directory = empty_directory("redis-suite")?;
    if !source::get(&directory)? {
        return Ok(());
    }

    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let Some(file) = files.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push((*file, outcomes(&directory, file, extent)));
        }
        done
    };
    let done: BTreeMap<_, _> = thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(work)).collect();
        let workers = workers.into_iter();
        workers.flat_map(|worker| worker.join().unwrap()).collect()
    });

    let mut counts = BTreeMap::<String, usize>::new();
    let mut failures = Vec::new();
    for (file, outcomes) in done {
        for Outcome { kind, name, error } in outcomes? {
            match kind.as_str() {
                "failed" => failures.push(format!("{file}: {name}\n    {error}")),
                "unexpected" => println!("{file}: {name}: passed, although it is an exception"),
                _ => {}
            }
            *counts.entry(kind).or_default() += 1;
        }
    }
    println!("{counts:?}");
    ensure!(failures.is_empty(), "failed:\n{}", failures.join("\n"));
    ensure!(counts.contains_key("passed"), "no test has run");
    Ok(())
}
