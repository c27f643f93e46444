//! `hostctl timer`: lists timers, jobs and schedules, retries and drops those whose handlers have failed, and cancels jobs.

use std::collections::BTreeMap;

use hostd_client::Client;
use hostd_protocol::json::of_timer;
use hostd_protocol::text::shortened;
use hostd_protocol::timers::{
    Backoff, JOB_PREFIX, Job, ListedTimer, TIMERS_MAX, TimerQuery, TimerStatus, is_named, parse_id,
};
use hostd_protocol::{CallError, RejectionCode, TimerAction, TimerChange, database};
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;
use crate::output::{Page, Table, date};

/// Characters of a job's state in a table. The JSON has all of it.
const STATE_CHARS_MAX: usize = 80;

const PENDING_COLUMNS: [&str; 6] = ["DUE", "PLUGIN", "KIND", "TIMER", "RULE", "LOCAL"];

const FAILED_COLUMNS: [&str; 7] = [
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
  hostctl timer drop seats hold/17
  hostctl timer cancel billing job:bill:2027-01-01

A timer fails if its handler panics, returns an error or exceeds a limit. The handler has no effect then, and the timer \
is kept. It runs again when you retry it, or when its plugin is upgraded or rolled back. It is gone once the plugin sets \
or cancels it. Steps that keep failing and use much fuel are delayed, for up to 30 s each, until one succeeds, you \
retry, or the plugin is upgraded.")]
pub(crate) enum Command {
    /// List timers, jobs and schedules that have failed, or are pending
    #[command(after_help = "\
A job is shown as job:NAME:KEY, with the steps that it has done and its state, and a failed run as schedule:COMMAND@DUE. \
Special bytes are shown as %XX. `retry`, `drop` and `cancel` take these names.

The JSON is an array, one object per timer: plugin timer id due failed attempts version code message job. With --pending: \
plugin kind timer due rule local id backoff_until job. A job has: name key steps state state_bytes.")]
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
    /// End pending or failed jobs, and delete their states
    #[command(after_help = "\
What the steps of a job have done stays, and none of the plugin's code runs. The plugin sees the job as idle, and can start it \
again.")]
    Cancel {
        /// The plugin, as `timer list` shows it
        plugin: String,
        /// The jobs, as `timer list` shows them; 'job:bill:*' means all whose names begin so
        #[arg(value_name = "JOB", required = true)]
        jobs: Vec<String>,
    },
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

pub(crate) async fn run(global: &Global, client: &Client, command: Command) -> Result<(), Exit> {
    match command {
        Command::List {
            plugin,
            pending,
            schedules,
            limit,
        } => {
            let query = TimerQuery::new(plugin.as_deref(), !pending);
            list(global, client, query, schedules, limit).await
        }
        Command::Cancel { plugin, jobs } => cancel(global, client, &plugin, &jobs).await,
        Command::Retry(selection) => change(global, client, TimerAction::Retry, selection).await,
        Command::Drop(selection) => change(global, client, TimerAction::Drop, selection).await,
    }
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

/// A line for steps that are delayed, with the next command.
pub(crate) fn backoff_warning(backoff: &Backoff) -> String {
    let Backoff {
        plugin,
        steps,
        failures,
        until,
    } = backoff;
    format!(
        "the plugin {plugin} backs off: {steps} keeps failing ({failures} in a row), and waits until {}; see `hostctl plugin logs {plugin}`",
        date(*until)
    )
}

fn counted(count: u64) -> String {
    output::counted(count, "failed timer")
}

async fn list(
    global: &Global,
    client: &Client,
    mut query: TimerQuery,
    only_schedules: bool,
    limit: u32,
) -> Result<(), Exit> {
    let is_schedule =
        |it: &ListedTimer| matches!(&it.status, TimerStatus::Pending(it) if it.schedule.is_some());
    // One more tells whether there are more: the rest may be those of other plugins.
    let mut timers = Vec::new();
    while let Some(left) = limit.checked_sub(timers.len() as u32) {
        if !only_schedules {
            query.count = left.saturating_add(1);
        }
        let mut page = client.timers(&query).await?;
        page.timers.retain(|it| !only_schedules || is_schedule(it));
        timers.extend(page.timers);
        let Some(next) = page.next else { break };
        query.from = next;
    }
    let has_more = timers.len() > limit as usize;
    timers.truncate(limit as usize);
    match global.output {
        Format::Json => {
            let object = |timer| of_timer(timer, humantime::format_rfc3339_seconds);
            output::json(&timers.iter().map(object).collect::<Vec<_>>())?;
        }
        Format::Text if timers.is_empty() && query.failed => output::note("no timer has failed"),
        Format::Text if timers.is_empty() => output::note("no timer is pending"),
        Format::Text if query.failed => print_table(&FAILED_COLUMNS, &timers)?,
        Format::Text => print_table(&PENDING_COLUMNS, &timers)?,
    }
    if has_more {
        output::note(&format!("these are the first {limit}; --limit shows more"));
    }
    if global.output == Format::Text {
        let wanted = query.plugin.as_deref().map(|it| database::split(it).0);
        for backoff in client.backoffs().await.unwrap_or_default() {
            if wanted.is_none_or(|it| it.eq_ignore_ascii_case(&backoff.plugin)) {
                output::note(&backoff_warning(&backoff));
            }
        }
    }
    Ok(())
}

/// If there are jobs, their steps and states follow the names.
fn print_table(columns: &[&'static str], timers: &[ListedTimer]) -> std::io::Result<()> {
    let mut columns = columns.to_vec();
    let mut rows: Vec<_> = timers.iter().map(row).collect();
    if timers.iter().any(|it| it.job.is_some()) {
        let at = columns.iter().take_while(|it| **it != "TIMER").count() + 1;
        columns.splice(at..at, [">STEPS", "STATE"]);
        for (row, timer) in rows.iter_mut().zip(timers) {
            let cells = timer.job.as_ref().map(job_cells);
            row.splice(at..at, cells.unwrap_or_else(|| ["-".into(), "-".into()]));
        }
    }
    // A name that is cut off could not be pasted back.
    let mut page = Page::default();
    page.whole_table(&Table::new(&columns, rows));
    page.print()
}

fn job_cells(job: &Job) -> [String; 2] {
    let state = match &job.state {
        Some(json) => {
            // A table quotes text by itself, where that is necessary.
            let text = serde_json::from_str::<String>(json);
            shortened(text.as_ref().unwrap_or(json), STATE_CHARS_MAX).into_owned()
        }
        None => format!("({} bytes)", job.state_bytes),
    };
    [job.steps.to_string(), state]
}

fn row(listed: &ListedTimer) -> Vec<String> {
    match &listed.status {
        TimerStatus::Pending(timer) => {
            let schedule = timer.schedule.as_ref();
            vec![
                date(timer.due),
                timer.plugin.clone(),
                timer.kind().to_owned(),
                timer.name.clone(),
                schedule.map_or("-", |it| &it.rule).to_owned(),
                schedule.map_or("-", |it| &it.local).to_owned(),
            ]
        }
        TimerStatus::Failed(timer) => vec![
            timer.plugin.clone(),
            listed.name.clone(),
            date(timer.due),
            date(timer.failed),
            timer.attempts.to_string(),
            timer.version.clone(),
            format!("{}: {}", timer.code, timer.message),
        ],
    }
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
        let ids = failed_ids(client, &plugin, selection.timers).await?;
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
        (Format::Text, TimerAction::Retry) => output::line(&format!(
            "retrying {}; `hostctl timer list {plugin}` shows those that fail again",
            counted(count)
        ))?,
        (Format::Text, _) => output::line(&format!("dropped {}", counted(count)))?,
    }
    Ok(())
}

async fn cancel(
    global: &Global,
    client: &Client,
    plugin: &str,
    names: &[String],
) -> Result<(), Exit> {
    let (name, _) = database::split(plugin);
    let see = format!("see `hostctl timer list --pending {name}`");
    if let Some(other) = names.iter().find(|it| !it.starts_with(JOB_PREFIX)) {
        let message = format!("{other} is no job, whose names are job:NAME:KEY; {see}");
        return Err(Exit::invalid(message));
    }
    // In this order, a job that fails meanwhile is still found.
    let mut jobs = find(client, plugin, names, false).await?;
    jobs.extend(find(client, plugin, names, true).await?);
    if let Some(job) = first_missing(names, &jobs) {
        return Err(Exit::not_found(format!(
            "'{plugin}' has no job {job}; {see}"
        )));
    }
    let mut count = 0;
    for jobs in jobs.chunks(TIMERS_MAX) {
        let ids = jobs.iter().map(|it| it.id.clone()).collect();
        count += match client.cancel_jobs(plugin, ids).await {
            // All of these have ended meanwhile.
            Err(CallError::Rejected(it)) if it.code == RejectionCode::NotFound => 0,
            changed => changed?,
        };
    }
    let json = json!({"plugin": plugin, "timers": count});
    let text = format!("cancelled {}", output::counted(count, "job"));
    Ok(output::result(global.output, &json, &text)?)
}

/// The ids of failed timers by their names.
async fn failed_ids(
    client: &Client,
    plugin: &str,
    names: Vec<String>,
) -> Result<Vec<Vec<u8>>, Exit> {
    let (jobs, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|it| it.starts_with(JOB_PREFIX));
    let mut ids = Vec::new();
    for name in others {
        let invalid = || Exit::invalid(format!("{name} is no timer's name: write % as %25"));
        ids.push(parse_id(&name).ok_or_else(invalid)?);
    }
    if !jobs.is_empty() {
        let found = find(client, plugin, &jobs, true).await?;
        if let Some(job) = first_missing(&jobs, &found) {
            let (name, _) = database::split(plugin);
            return Err(Exit::not_found(format!(
                "'{plugin}' has no failed timer {job}; see `hostctl timer list {name}`"
            )));
        }
        ids.extend(found.into_iter().map(|it| it.id.into_vec()));
    }
    Ok(ids)
}

/// The failed or the pending jobs of one database that have these names. The id of a job's timer has a random token, which
/// its name leaves out.
async fn find(
    client: &Client,
    plugin: &str,
    names: &[String],
    failed: bool,
) -> Result<Vec<ListedTimer>, Exit> {
    let (name, number) = database::split(plugin);
    let database = database::name(name, number.unwrap_or(0));
    let (mut query, mut found) = (TimerQuery::new(Some(plugin), failed), Vec::new());
    query.names = names.to_vec();
    loop {
        let page = client.timers(&query).await?;
        found.extend(page.timers.into_iter().filter(|it| it.plugin() == database));
        let Some(next) = page.next else {
            return Ok(found);
        };
        query.from = next;
    }
}

fn first_missing<'a>(names: &'a [String], found: &[ListedTimer]) -> Option<&'a String> {
    let is_found = |name: &str| found.iter().any(|it| is_named(name, &it.name, &it.id));
    names.iter().find(|name| !is_found(name))
}
