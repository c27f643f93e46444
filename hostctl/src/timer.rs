//! `hostctl timer`: lists timers, jobs and schedules, and retries and drops those whose handlers have failed.

use std::collections::{BTreeMap, BTreeSet};

use hostd_client::Client;
use hostd_protocol::json::{of_failed_timer, of_pending_timer};
use hostd_protocol::timers::{JOB_PREFIX, PendingTimer, TIMERS_MAX, parse_id};
use hostd_protocol::{FailedTimer, Rejection, RejectionCode, TimerAction, TimerChange, database};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{Page, Table, date};
use crate::{connect, output};

const COLUMNS: [&str; 7] = [
    "PLUGIN",
    "TIMER",
    "DUE",
    "FAILED",
    ">ATTEMPTS",
    "VERSION",
    "ERROR",
];

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl timer list
  hostctl timer list --pending
  hostctl timer retry seats --all
  hostctl timer drop seats hold/17 job:expire:42

A timer fails if its handler panics, returns an error or exceeds a limit. The handler has no effect then, and the timer \
is kept. It runs again when you retry it, or when its plugin is upgraded or rolled back. It is gone once the plugin sets \
or cancels it.")]
pub(crate) enum Command {
    /// List timers, jobs and schedules that have failed, or are pending
    #[command(after_help = "\
A job is shown as job:NAME:KEY, and a failed run as schedule:COMMAND@DUE. \
Special bytes are shown as %XX. `retry` and `drop` take these names.

The JSON is an array, one object per timer: plugin timer id due failed attempts version code message. With --pending: \
plugin kind timer due rule local.")]
    List {
        /// Only those of this plugin, or of one database, such as kv@3
        plugin: Option<String>,
        /// List those that have not run yet, the next one first
        #[arg(long)]
        pending: bool,
        /// Of those, only the schedules
        #[arg(long, requires = "pending")]
        schedules: bool,
        /// How many at most
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Run failed timers again
    Retry(Selection),
    /// Remove failed timers, so that their handlers never run
    Drop(Selection),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Selection {
    /// The plugin, as `timer list` shows it
    plugin: String,
    /// The timers, as `timer list` shows them
    #[arg(value_name = "TIMER", required_unless_present = "all")]
    timers: Vec<String>,
    /// All failed timers of the plugin
    #[arg(long, conflicts_with = "timers")]
    all: bool,
}

pub(crate) async fn run(global: &Global, command: Command) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let done = match command {
        Command::List {
            plugin,
            limit,
            pending: true,
            schedules,
        } => list_pending(global, &client, plugin.as_deref(), schedules, limit).await,
        Command::List { plugin, limit, .. } => {
            list(global, &client, plugin.as_deref(), limit).await
        }
        Command::Retry(selection) => change(global, &client, TimerAction::Retry, selection).await,
        Command::Drop(selection) => change(global, &client, TimerAction::Drop, selection).await,
    };
    client.close().await;
    done
}

/// A line for each plugin that has failed timers, with the next command.
pub(crate) fn warnings(counts: &BTreeMap<String, u64>) -> impl Iterator<Item = String> {
    let failing = counts.iter().filter(|(_, count)| **count > 0);
    failing.map(|(plugin, count)| format!("the plugin {plugin} has {}", warning(plugin, *count)))
}

/// The number of a plugin's failed timers, with the next command.
pub(crate) fn warning(plugin: &str, count: u64) -> String {
    format!("{}; see `hostctl timer list {plugin}`", counted(count))
}

fn counted(count: u64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} failed timer{plural}")
}

async fn list(
    global: &Global,
    client: &Client,
    plugin: Option<&str>,
    limit: u32,
) -> Result<(), Exit> {
    let (mut timers, mut next) = (Vec::new(), None);
    loop {
        let left = limit - timers.len() as u32;
        let page = client.failed_timers(plugin, next, left).await?;
        timers.extend(page.timers);
        next = page.next;
        if next.is_none() || timers.len() >= limit as usize {
            break;
        }
    }
    match global.output {
        Format::Json => output::json(&timers.iter().map(object).collect::<Vec<_>>())?,
        Format::Text if timers.is_empty() => output::note("no timer has failed"),
        Format::Text => {
            // A name that is cut off could not be pasted back.
            let mut page = Page::default();
            page.whole_table(&Table::new(&COLUMNS, timers.iter().map(row).collect()));
            page.print()?;
        }
    }
    if next.is_some() {
        output::note(&format!("these are the first {limit}; --limit shows more"));
    }
    Ok(())
}

async fn list_pending(
    global: &Global,
    client: &Client,
    plugin: Option<&str>,
    only_schedules: bool,
    limit: u32,
) -> Result<(), Exit> {
    // One more tells whether there are more: the rest may be those of other plugins.
    let (mut timers, mut next) = (Vec::new(), None);
    while let Some(left) = limit.checked_sub(timers.len() as u32) {
        let count = if only_schedules {
            TIMERS_MAX as u32
        } else {
            left.saturating_add(1)
        };
        let mut page = client.pending_timers(plugin, next, count).await?;
        page.timers
            .retain(|it| !only_schedules || it.schedule.is_some());
        timers.extend(page.timers);
        next = page.next;
        if next.is_none() {
            break;
        }
    }
    let has_more = timers.len() > limit as usize;
    timers.truncate(limit as usize);
    match global.output {
        Format::Json => {
            let object = |timer| of_pending_timer(timer, humantime::format_rfc3339_seconds);
            output::json(&timers.iter().map(object).collect::<Vec<_>>())?;
        }
        Format::Text if timers.is_empty() => output::note("no timer is pending"),
        Format::Text => {
            let columns = ["DUE", "PLUGIN", "KIND", "TIMER", "RULE", "LOCAL"];
            let mut page = Page::default();
            page.whole_table(&Table::new(
                &columns,
                timers.into_iter().map(pending_row).collect(),
            ));
            page.print()?;
        }
    }
    if has_more {
        output::note(&format!("these are the first {limit}; --limit shows more"));
    }
    Ok(())
}

fn pending_row(timer: PendingTimer) -> Vec<String> {
    let kind = timer.kind().to_owned();
    let (rule, local) = timer
        .schedule
        .map_or(("-".into(), "-".into()), |it| (it.rule, it.local));
    vec![date(timer.due), timer.plugin, kind, timer.name, rule, local]
}

fn row(timer: &FailedTimer) -> Vec<String> {
    vec![
        timer.plugin.clone(),
        timer.name(),
        date(timer.due),
        date(timer.failed),
        timer.attempts.to_string(),
        timer.version.clone(),
        format!("{}: {}", timer.code, timer.message),
    ]
}

fn object(timer: &FailedTimer) -> Value {
    of_failed_timer(timer, humantime::format_rfc3339_seconds)
}

async fn change(
    global: &Global,
    client: &Client,
    action: TimerAction,
    selection: Selection,
) -> Result<(), Exit> {
    let plugin = selection.plugin;
    let ids = if selection.all {
        None
    } else {
        let ids = ids(client, &plugin, &selection.timers).await?;
        Some(ids.into_iter().map(Into::into).collect())
    };
    let change = TimerChange {
        action,
        plugin: plugin.clone(),
        ids,
    };
    let count = client.change_timers(change).await?;
    match (global.output, action) {
        (Format::Json, _) => output::json(&json!({"plugin": plugin, "timers": count}))?,
        (Format::Text, _) if count == 0 => output::line(&format!("{plugin} has no failed timers"))?,
        (Format::Text, TimerAction::Drop) => output::line(&format!("dropped {}", counted(count)))?,
        (Format::Text, TimerAction::Retry) => output::line(&format!(
            "retrying {}; `hostctl timer list {plugin}` shows those that fail again",
            counted(count)
        ))?,
    }
    Ok(())
}

/// The ids of timers by their names.
async fn ids(client: &Client, plugin: &str, names: &[String]) -> Result<Vec<Vec<u8>>, Exit> {
    let (mut ids, mut jobs) = (Vec::new(), BTreeSet::new());
    for name in names {
        if name.starts_with(JOB_PREFIX) {
            jobs.insert(name.clone());
        } else {
            let invalid = || Exit::invalid(format!("{name} is no timer's name: write % as %25"));
            ids.push(parse_id(name).ok_or_else(invalid)?);
        }
    }
    // The id of a job's timer has a random token, which its name leaves out.
    let (name, number) = database::split(plugin);
    let database = database::name(name, number.unwrap_or(0));
    let mut next = None;
    while !jobs.is_empty() {
        let page = client.failed_timers(Some(plugin), next, TIMERS_MAX as u32);
        let page = page.await?;
        for timer in page.timers {
            if timer.plugin == database && jobs.remove(&timer.name()) {
                ids.push(timer.id.into_vec());
            }
        }
        next = page.next;
        if let (None, Some(job)) = (&next, jobs.first()) {
            let message =
                format!("'{plugin}' has no failed timer {job}; see `hostctl timer list {name}`");
            let rejection = Rejection::new(RejectionCode::NotFound, message);
            return Err(Exit::Call(rejection.into()));
        }
    }
    Ok(ids)
}
