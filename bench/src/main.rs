//! Measures hostd on this machine, beside Node.js with PostgreSQL, PocketBase, Redis and any server that speaks the Redis protocol; see
//! `hostd-bench --help`. `cargo xtask bench` builds everything and starts it.
//!
//! `scenario` says what is measured, `system` starts and stops the systems, `load` generates the load, `comparison` lets the systems take
//! turns, and `report` prints the figures. It must not know how hostd works inside: it starts the programs and uses the client library.

#![forbid(unsafe_code)]

mod accounts;
mod channel;
mod comparison;
mod cpu;
mod figures;
mod fsync;
mod language;
mod listener;
mod load;
mod machine;
mod median;
mod options;
mod paths;
mod progress;
mod random;
mod report;
mod run;
mod sample;
mod scenario;
mod shape;
mod system;
mod tool;
mod usage;

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

use options::Options;
use report::Report;

fn main() -> ExitCode {
    let options = Options::parse();
    match start(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(options: &Options) -> Result<()> {
    if options.print_plugins {
        println!("{}", options.needed_plugins().join(" "));
        return Ok(());
    }
    // The load shares the cores with the servers. One thread generates enough of it, and more would only disturb them.
    let runtime = runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let mut report = Report::default();
    let ended = runtime.block_on(async {
        // In either case, dropping the run stops all servers and removes their data.
        tokio::select! {
            ended = Box::pin(run::run(options, &mut report)) => ended,
            () = interrupted() => bail!("interrupted; everything is stopped"),
        }
    });
    // A failure does not lose the figures of the scenarios before it.
    print!("{}", report.render(options.output));
    ended.and(report.check())
}

/// Waits for Ctrl-C, SIGTERM or the end of the terminal.
async fn interrupted() {
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ];
    let mut signals: Vec<_> = kinds
        .into_iter()
        .filter_map(|kind| signal(kind).ok())
        .collect();
    std::future::poll_fn(|context| {
        if signals
            .iter_mut()
            .any(|signal| signal.poll_recv(context).is_ready())
        {
            return std::task::Poll::Ready(());
        }
        std::task::Poll::Pending
    })
    .await;
}
