//! Measures hostd on this machine, beside the disk's own fsync, etcd, Redis, PostgreSQL and any server that speaks the
//! Redis protocol; see `hostd-bench --help`. `cargo xtask bench` builds everything and starts it.
//!
//! `scenario` says what is measured, `system` starts and stops the systems, `load` generates the load, `rounds` lets the
//! `systems` take turns, `target` compares the figures with what they must reach, and `report` prints them. It must not know
//! how hostd works inside: it starts the program and uses the client library. Only `scenario/budget` has names of its
//! threads and modules.

#![forbid(unsafe_code)]

mod accounts;
mod case;
mod channel;
mod cpu;
mod figures;
mod fsync;
mod listener;
mod load;
mod machine;
mod median;
mod notes;
mod options;
mod paths;
mod progress;
mod random;
mod report;
mod rounds;
mod run;
mod sample;
mod scenario;
mod shape;
mod system;
mod systems;
mod targets;
mod tool;
mod turns;
mod usage;

use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::Parser;
use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};

use options::{Options, Output};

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
    if let Some(address) = options.serve_hyper {
        return system::web::serve_hyper(address);
    }
    // The load shares the cores with the servers. One thread generates enough of it, and more would only disturb them.
    let runtime = runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let report = runtime.block_on(async {
        // In either case, dropping the run stops all servers and removes their data.
        tokio::select! {
            report = Box::pin(run::run(options)) => report,
            () = interrupted() => bail!("interrupted; everything is stopped"),
        }
    })?;
    match options.output {
        Output::Text => println!("{}", report.text()),
        Output::Markdown => println!("{}", report.markdown()),
        Output::Json => println!("{}", serde_json::to_string_pretty(&report)?),
    }
    // The tables come first, so that neither failure loses the figures.
    report.check_sums()?;
    if let Some((file, chart)) = options.chart.as_ref().zip(report.chart()) {
        std::fs::write(file, chart).with_context(|| format!("write {}", file.display()))?;
    }
    Ok(())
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
