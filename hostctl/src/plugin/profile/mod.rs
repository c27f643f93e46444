//! `hostctl plugin profile`: the calls, time, fuel and rows of each command, from all nodes.

mod print;
mod report;

use std::time::{Duration, Instant};

use hostd_client::Client;
use hostd_protocol::RejectionCode;

use self::report::{Column, Report};
use super::{find, refusal};
use crate::args::{self, Global};
use crate::exit::Exit;
use crate::exit::stop::stopped;
use crate::{connect, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin profile                   all plugins, since the nodes started
  hostctl plugin profile votes --for 10s   votes in the next ten seconds
  hostctl plugin profile --sort mean-read  the most rows for a call first

A write counts once, although every node applies it. Reads are added up over all nodes. Times are estimated from a sample \
of the calls. It needs an admin. docs/reference/plugins/profiling.md explains the columns, and how to use perf.

The JSON has interval_ns, warnings, and commands with the totals: plugin command kind calls failures time_ns fuel \
rows_read rows_written.")]
pub(crate) struct Profile {
    /// The plugin [default: all]
    name: Option<String>,
    /// Count from now on for this long, such as 10s; Ctrl-C ends it early [default: since the nodes started]
    #[arg(long = "for", value_name = "DURATION", value_parser = interval)]
    interval: Option<Duration>,
    /// Sort by a total, or by a mean for one call; the largest comes first
    #[arg(long, value_name = "COLUMN", default_value = "time")]
    sort: Column,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = args::time(text)?;
    if interval.is_zero() {
        return Err("write a time above zero, such as 10s".into());
    }
    Ok(interval)
}

pub(super) async fn run(global: &Global, options: Profile) -> Result<(), Exit> {
    let client = connect::builder(global)?.connect().await?;
    let measured = measure(&client, &options).await;
    client.close().await;
    let (mut report, interval) = measured?;
    report.sort(options.sort);
    Ok(print::print(&report, interval, global.output)?)
}

/// The report, and the real length of its interval.
async fn measure(client: &Client, options: &Profile) -> Result<(Report, Option<Duration>), Exit> {
    let name = options.name.as_deref();
    if let Some(name) = name
        && find(client, name).await?.digest.is_none()
    {
        let message = format!("the plugin '{name}' was removed, so it has no profile");
        return Err(refusal(RejectionCode::NotFound, message));
    }
    // Nodes read their counters at once, also if the answer waits for one that is down.
    let began = Instant::now();
    let first = client.plugin_profiles().await?;
    let Some(interval) = options.interval else {
        return Ok((Report::new(None, &first, name).map_err(Exit::Failed)?, None));
    };
    let stopped = stopped()?;
    let length = humantime::format_duration(interval);
    output::note(&format!("counting for {length}; Ctrl-C ends it early"));
    tokio::select! {
        () = tokio::time::sleep(interval.saturating_sub(began.elapsed())) => {}
        () = stopped => {}
    }
    let interval = began.elapsed();
    let last = client.plugin_profiles().await?;
    let report = Report::new(Some(&first), &last, name).map_err(Exit::Failed)?;
    Ok((report, Some(interval)))
}
