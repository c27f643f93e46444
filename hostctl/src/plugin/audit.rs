//! `hostctl plugin audit`: checks the invariants of a plugin in the cluster's current state.

use std::io;

use hostd_client::Client;
use hostd_client::invariants::{AuditReport, Checked, Verdict};
use serde_json::{Value, json};

use super::blame;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page, Table, counted};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin audit shop            check all of its invariants
  hostctl plugin audit shop balanced   check one

One node checks one revision on one core, while writes go on. `hostd --audit-every 1h` does it regularly.

Exit codes: 0 all hold; 4 one is broken, or a name is wrong; 1 one is unknown, or the plugin has none; 7 the node was lost.

The JSON is {\"plugin\", \"revision\", \"verdict\", \"invariants\": [{\"name\", \"table\", \"verdict\", \"runs\", \"broken\", \
\"unknown\", \"failures\": [{\"verdict\", \"key\", \"message\"}]}]}.")]
pub(crate) struct Audit {
    /// Name of the plugin
    #[arg(value_name = "NAME")]
    plugin: String,
    /// Check only this invariant
    invariant: Option<String>,
}

pub(super) async fn run(global: &Global, client: &Client, audit: Audit) -> Result<(), Exit> {
    let plugin = &audit.plugin;
    let report = follow(client, &audit).await?;
    let Some(worst) = report.checked.iter().rev().max_by_key(|it| it.verdict()) else {
        return Err(Exit::Failed(format!(
            "{plugin} has no invariants, so nothing was checked; docs/reference/plugins/invariants.md explains how to write one"
        )));
    };
    let (name, verdict) = (&worst.name, worst.verdict());
    match global.output {
        Format::Text => print(plugin, &report)?,
        Format::Json => output::json(&json!({
            "plugin": plugin,
            "revision": report.revision,
            "verdict": verdict,
            "invariants": report.checked.iter().map(to_json).collect::<Vec<_>>(),
        }))?,
    }
    match verdict {
        Verdict::Holds => Ok(()),
        Verdict::Unknown => Err(Exit::Failed(format!(
            "it is unknown whether {name} holds; remove the cause, and run `hostctl plugin audit {plugin} {name}`"
        ))),
        Verdict::Broken => Err(Exit::Broken(format!(
            "to find the call that broke {name}, run `{}`",
            blame::command([plugin, name], blame::broken_row(worst), None)
        ))),
    }
}

/// Shows progress. If the audit does not reach its end, it prints the failures until then.
async fn follow(client: &Client, audit: &Audit) -> Result<AuditReport, Exit> {
    let plugin = &audit.plugin;
    let progress = Progress::start(&format!("auditing {plugin}"));
    let mut so_far = Vec::new();
    let report = client.audit(plugin, audit.invariant.as_deref(), |report| {
        let runs: u64 = report.checked.iter().map(|it| it.runs).sum();
        let broken: u64 = report.checked.iter().map(|it| it.broken).sum();
        let of = report
            .runs_planned
            .map_or_else(String::new, |all| format!(" of {all}"));
        progress.set(&format!(
            "auditing {plugin}: {runs}{of} checks, {broken} broken"
        ));
        so_far.clone_from(&report.checked);
    });
    let report = report.await;
    drop(progress);
    if report.is_err() {
        for checked in so_far.iter().filter(|it| it.verdict() != Verdict::Holds) {
            output::note(&format!("so far, {checked}"));
        }
    }
    Ok(report?)
}

fn to_json(checked: &Checked) -> Value {
    let mut document = json!(checked);
    document["verdict"] = json!(checked.verdict());
    document
}

fn print(plugin: &str, report: &AuditReport) -> io::Result<()> {
    let mut page = Page::default();
    page.line(&format!("{plugin} at revision {}", report.revision));
    page.line("");
    let rows = report.checked.iter().map(row).collect();
    page.table(&Table::new(
        &["INVARIANT", "VERDICT", "CHECKED", "BROKEN", "UNKNOWN"],
        rows,
    ));
    for checked in report.checked.iter().filter(|it| !it.failures.is_empty()) {
        page.line("");
        page.line(&format!("{}:", checked.name));
        for failure in &checked.failures {
            let key = failure.key.as_deref().unwrap_or("(secret)");
            let row = checked
                .table
                .as_ref()
                .map(|table| format!("{table}/{key}: "));
            page.wrapped("  ", &(row.unwrap_or_default() + &failure.message));
        }
        let more = (checked.broken + checked.unknown).saturating_sub(checked.failures.len() as u64);
        if more > 0 {
            page.line(&format!("  and {more} more"));
        }
    }
    page.print()
}

fn row(checked: &Checked) -> Vec<String> {
    let what = match (&checked.table, checked.runs) {
        (Some(table), runs) => format!("{} of {table}", counted(runs, "row")),
        (None, 1) => "once".to_owned(),
        (None, runs) => counted(runs, "database"),
    };
    vec![
        checked.name.clone(),
        checked.verdict().to_string(),
        what,
        checked.broken.to_string(),
        checked.unknown.to_string(),
    ]
}
