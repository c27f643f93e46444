//! Libraries for locks, rate limits, job queues and sessions, with their default settings, while the leader is killed.
//!
//! `clients/libraries` has a small program for each. It connects to `REDIS_URL` and tries the library's features. Then it
//! makes one attempt for each number of its input: it adds a job, takes a lock, or logs a user in. It ends after its
//! input, so `seq 10 | PROGRAM` also runs it against Redis. These lines of its output count:
//!
//! | line | meaning |
//! |---|---|
//! | `done N` | the library has confirmed attempt N |
//! | `failed N why` | the library has reported an error, so it is unknown whether the attempt took effect |
//! | `wrong N why` | the library has returned a wrong result |
//! | `ran N` | a worker has run the job of attempt N |
//! | `count C` | at the end: a counter that each attempt raises by one |

#[path = "libraries/ledger.rs"]
mod ledger;
#[path = "libraries/program.rs"]
mod program;
#[path = "libraries/round.rs"]
mod round;
mod support;
#[path = "libraries/tap.rs"]
mod tap;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use cluster_tests::{Cluster, Tool, has, workspace_root};
use ledger::Effect::{Counts, Jobs};
use round::check;
use support::{empty_directory, run};

/// The directory with the programs of a language.
fn programs(language: &str) -> PathBuf {
    workspace_root()
        .join("tests/conformance/clients/libraries")
        .join(language)
}

/// Copies the programs of a language to where its libraries are installed, and returns that directory.
fn copy_programs(language: &str) -> Result<PathBuf> {
    let directory = empty_directory(&format!("libraries/{language}"))?;
    for entry in programs(language).read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            std::fs::copy(entry.path(), directory.join(entry.file_name()))?;
        }
    }
    Ok(directory)
}

fn command(directory: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).current_dir(directory);
    command
}

fn cluster() -> Result<Cluster> {
    Cluster::of(3, &["kv"])
}

#[test]
fn python() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    let directory = copy_programs("python")?;
    let python = |words: &[&str]| {
        let mut command = Command::new(directory.join("venv/bin/python3"));
        command.args(words).current_dir(&directory);
        command
    };
    let create = ["python3", "-m", "venv", "venv"];
    run(&mut command(&directory, &create), "venv is needed")?;
    let mut install = python(&["-m", "pip", "install", "--quiet", "--no-compile"]);
    install.args(["-r", "requirements.txt"]);
    run(&mut install, "they come from PyPI")?;

    let mut cluster = cluster()?;
    for (file, effect) in [
        ("check_locks.py", Counts(2)),
        ("check_limits.py", Counts(4)),
        ("check_django.py", Counts(2)),
        ("check_rq.py", Jobs),
        ("check_celery.py", Jobs),
        ("check_huey.py", Jobs),
    ] {
        check(&mut cluster, file, effect, || python(&[file]))?;
    }
    Ok(())
}

#[test]
fn javascript() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    let directory = copy_programs("node")?;
    let mut install = command(&directory, &["npm", "install", "--ignore-scripts"]);
    install.args(["--loglevel=error", "--no-audit", "--no-fund"]);
    run(&mut install, "they come from npm")?;

    let mut cluster = cluster()?;
    for (file, effect) in [
        ("redlock.mjs", Counts(1)),
        ("connect-redis.mjs", Counts(2)),
        ("bullmq.mjs", Jobs),
    ] {
        let program = || command(&directory, &["node", file]);
        check(&mut cluster, file, effect, program)?;
    }
    Ok(())
}

#[test]
fn ruby() -> Result<()> {
    if !has(&[Tool::SIDEKIQ]) {
        return Ok(());
    }
    let file = "check_sidekiq.rb";
    let program = || command(&programs("ruby"), &["ruby", file]);
    check(&mut cluster()?, file, Jobs, program)
}

#[test]
fn java() -> Result<()> {
    if !has(&[Tool::JAVA]) {
        return Ok(());
    }
    let directory = copy_programs("java")?;
    let mut install = command(&directory, &["mvn", "--batch-mode", "--quiet"]);
    install.args(["dependency:copy-dependencies", "-DoutputDirectory=lib"]);
    run(&mut install, "they come from Maven Central")?;

    let file = "Sessions.java";
    let program = || command(&directory, &["java", "-cp", "lib/*", file]);
    check(&mut cluster()?, file, Counts(2), program)
}
