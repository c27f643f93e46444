//! `hostctl plugin profile`: the calls, time, fuel and rows of each command, from all nodes.

mod report;

use std::io;
use std::time::{Duration, Instant};

use hostd_client::Client;
use serde_json::json;

use self::report::{Column, Report, Row};
use super::find;
use crate::args::{self, Format, Global};
use crate::connect;
use crate::exit::Exit;
use crate::exit::stop::stopped;
use crate::output::{self, Page, Table};

const HEADER: [&str; 9] = [
    "COMMAND",
    "KIND",
    ">CALLS",
    ">FAILURES",
    ">TIME",
    ">MEAN-TIME",
    ">MEAN-FUEL",
    ">MEAN-READ",
    ">MEAN-WRITTEN",
];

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
    Ok(print(&report, interval, global.output)?)
}

/// The report, and the real length of its interval.
async fn measure(client: &Client, options: &Profile) -> Result<(Report, Option<Duration>), Exit> {
    let name = options.name.as_deref();
    if let Some(name) = name
        && find(client, name).await?.digest.is_none()
    {
        let message = format!("the plugin '{name}' was removed, so it has no profile");
        return Err(Exit::not_found(message));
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

fn print(report: &Report, interval: Option<Duration>, format: Format) -> io::Result<()> {
    for warning in &report.warnings {
        output::warn(warning);
    }
    if format == Format::Json {
        return output::json(&json!({
            "interval_ns": interval.map(|interval| interval.as_nanos() as u64),
            "warnings": report.warnings,
            "commands": report.rows,
        }));
    }
    if report.rows.is_empty() {
        output::note(match interval {
            _ if !report.warnings.is_empty() => "no call was counted",
            Some(_) => "no command has run in this time",
            None => "no command has run since the nodes started",
        });
        return Ok(());
    }
    let mut page = Page::default();
    page.whole_table(&Table::new(
        &HEADER,
        report.rows.iter().map(cells).collect(),
    ));
    page.print()
}

fn cells(row: &Row) -> Vec<String> {
    vec![
        format!("{}.{}", row.plugin, row.command),
        row.kind.to_owned(),
        row.calls.to_string(),
        row.failures.to_string(),
        time(row.time_ns),
        time(row.mean(row.time_ns) as u64),
        format!("{:.0}", row.mean(row.fuel)),
        format!("{:.1}", row.mean(row.rows_read)),
        format!("{:.1}", row.mean(row.rows_written)),
    ]
}

fn time(ns: u64) -> String {
    format!("{:.1?}", Duration::from_nanos(ns))
}
