//! `hostctl plugin upgrade --dry-run`: repeats the last calls on a new version, without any effect, and shows differences.

use std::path::Path;

use hostd_protocol::{Difference, DryRun, WriteDifference, Written};
use serde_json::{Value, json};

use super::progress::Progress;
use super::{patient, refusal};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::log::{bytes_words, call_words, outcome_json, outcome_words};
use crate::output::{self, Page};

pub(super) async fn run(
    global: &Global,
    file: &Path,
    component: Vec<u8>,
    last: u32,
) -> Result<(), Exit> {
    let component = hostd_machine::Plugin::component_bytes(&component).map_err(|error| {
        refusal(
            hostd_protocol::RejectionCode::InvalidArgument,
            format!("{}: {error}", file.display()),
        )
    })?;
    let client = patient(global).await?;
    let progress =
        Progress::start("a node compiles the new version, and repeats the last calls on both");
    let run = client.dry_run(component, last).await;
    drop(progress);
    client.close().await;
    let run = run?;
    match global.output {
        Format::Json => output::json(&object(&run))?,
        Format::Text => page(&run).print()?,
    }
    if run.differing == 0 {
        return Ok(());
    }
    Err(Exit::Differs(format!(
        "{} of {} calls have another result with {} {}",
        run.differing, run.calls, run.plugin, run.candidate
    )))
}

fn page(run: &DryRun) -> Page {
    let DryRun {
        plugin,
        present,
        candidate,
        checkpoint,
        available,
        calls,
        takes_over,
        ..
    } = run;
    let mut page = Page::default();
    page.line(&format!(
        "{plugin} {present} runs; {candidate} {takes_over}"
    ));
    let since = match checkpoint {
        0 => "the log began".to_owned(),
        index => format!("the checkpoint at entry {index}"),
    };
    if *calls == 0 {
        page.line(&format!(
            "there is nothing to compare: {plugin} was not called since {since}. Try again after some calls"
        ));
        return page;
    }
    page.line(&format!(
        "repeated the last {calls} of {available} calls since {since}"
    ));
    if !run.same_layout {
        page.line("only replies are compared, because the versions store their state differently");
    }
    for difference in &run.differences {
        add_difference(&mut page, difference);
    }
    let shown = run.differences.len() as u64;
    if shown < run.differing {
        page.line(&format!("and {} more", run.differing - shown));
    }
    page.line(&format!(
        "fuel: {} with {present}, {} with {candidate}{}",
        run.fuel_present,
        run.fuel_candidate,
        change(run.fuel_present, run.fuel_candidate)
    ));
    if run.differing == 0 {
        page.line("no differences");
    }
    page
}

/// The change in percent, in brackets.
fn change(present: u64, candidate: u64) -> String {
    if present == 0 || present == candidate {
        return String::new();
    }
    let change = (candidate as f64 / present as f64 - 1.0) * 100.0;
    format!(" ({change:+.1} %)")
}

fn add_difference(page: &mut Page, difference: &Difference) {
    let line = &difference.line;
    page.line("");
    page.line(&format!(
        "entry {}  {}",
        line.index,
        call_words(&line.logged)
    ));
    let words = |outcome: &Option<_>| match outcome {
        Some(outcome) => outcome_words(outcome),
        None => "not called".to_owned(),
    };
    if line.outcome != difference.outcome {
        page.line(&format!("  - {}", words(&line.outcome)));
        page.line(&format!("  + {}", words(&difference.outcome)));
    }
    for write in &difference.writes {
        page.line(&format!("  {}", subject(write)));
        page.line(&format!("  - {}", written(&write.present)));
        page.line(&format!("  + {}", written(&write.candidate)));
    }
}

fn subject(write: &WriteDifference) -> String {
    let what = if write.timer { "timer" } else { "key" };
    format!("{what} {}", bytes_words(&write.key))
}

fn written(written: &Written) -> String {
    match written {
        Written::Nothing => "not written".into(),
        Written::Removed => "removed".into(),
        Written::Value { start, bytes } if start.len() as u64 == *bytes => bytes_words(start),
        Written::Value { start, bytes } => format!("{} ({bytes} bytes)", bytes_words(start)),
    }
}

fn object(run: &DryRun) -> Value {
    json!({
        "plugin": run.plugin,
        "present": run.present,
        "candidate": run.candidate,
        "takes_over": run.takes_over,
        "same_layout": run.same_layout,
        "checkpoint": run.checkpoint,
        "available": run.available,
        "calls": run.calls,
        "differing": run.differing,
        "fuel": { "present": run.fuel_present, "candidate": run.fuel_candidate },
        "differences": run.differences.iter().map(difference_json).collect::<Vec<_>>(),
    })
}

fn difference_json(difference: &Difference) -> Value {
    let line = &difference.line;
    json!({
        "index": line.index,
        "offset": line.offset,
        "call": call_words(&line.logged),
        "outcome": {
            "present": line.outcome.as_ref().map(outcome_json),
            "candidate": difference.outcome.as_ref().map(outcome_json),
        },
        "fuel": { "present": line.fuel, "candidate": difference.fuel },
        "writes": difference.writes.iter().map(|write| json!({
            "key": bytes_words(&write.key),
            "timer": write.timer,
            "present": written_json(&write.present),
            "candidate": written_json(&write.candidate),
        })).collect::<Vec<_>>(),
    })
}

fn written_json(written: &Written) -> Value {
    match written {
        Written::Nothing => json!({ "write": "none" }),
        Written::Removed => json!({ "write": "removed" }),
        Written::Value { start, bytes } => {
            json!({ "write": "value", "value": bytes_words(start), "bytes": bytes })
        }
    }
}
