//! `hostctl plugin upgrade --dry-run`: repeats past calls on a new version, without any effect, and shows differences.

use std::path::Path;
use std::time::Duration;

use hostd_backup::{Compared, Covered};
use hostd_client::Client;
use hostd_protocol::backup::Target;
use hostd_protocol::invariants::Verdict;
use hostd_protocol::json::{of_outcome, of_reply};
use hostd_protocol::migration::MigrationDryRun;
use hostd_protocol::text::excerpts;
use hostd_protocol::trial::Trial;
use hostd_protocol::{
    Candidate, Difference, DryRun, Outcome, WriteDifference, Written, show_bytes,
};
use serde_json::{Value, json};

use super::compatibility::{Compatibility, Consent, note_unsupported};
use super::{coverage, report};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page};
use crate::past::log::call_words;
use crate::{connect, past};

/// The node migrates all rows before it answers.
const REPLAY_TIMEOUT_MIN: Duration = Duration::from_hours(1);

/// Bytes that are shown of a reply or a value.
const SHOWN_BYTES: usize = 60;

/// What a dry run has found. Older nodes report only some parts.
struct Findings<'a> {
    checked: Option<&'a Compatibility>,
    run: &'a MigrationDryRun,
    trial: Option<&'a Trial>,
    /// `None` if a node has replayed its log.
    covered: Option<&'a Covered>,
}

/// The component in a file.
pub(super) fn read(file: &Path) -> Result<Vec<u8>, Exit> {
    hostd_machine::Plugin::component_bytes(&super::read_component(file)?)
        .map_err(|error| Exit::invalid(format!("{}: {error}", file.display())))
}

/// Lets a node repeat the last calls.
pub(super) async fn run(
    global: &Global,
    file: &Path,
    last: u32,
    consent: Consent,
) -> Result<(), Exit> {
    let component = read(file)?;
    let candidate = Candidate::Component(component.clone());
    let check = async |client: &Client| Compatibility::of(client, candidate).await;
    let checked = connect::with(global, check).await?;
    if let Some(checked) = &checked {
        print_changes(global.output, checked, consent)?;
    }
    let options = consent.options(checked.as_ref());
    let replay = async |client: &Client| {
        let _progress = Progress::start(
            "a node tries the upgrade, and repeats the last calls on both versions",
        );
        match client.trial(component.clone(), last, options).await {
            Err(error) if error.code() == "unsupported" => {}
            trial => return Ok(trial.map(|it| (it.run.clone(), Some(it)))?),
        }
        output::note(
            "this cluster is too old to check invariants, or to name the commands that were never replayed",
        );
        let options = options.skipping_invariants(false);
        let run = match client.dry_run_with(component.clone(), last, options).await {
            Err(error) if error.code() == "unsupported" => MigrationDryRun {
                report: None,
                calls: Ok(client.dry_run(component, last).await?),
            },
            run => run?,
        };
        Ok((run, None))
    };
    let (run, trial) = connect::with(&global.with_timeout(REPLAY_TIMEOUT_MIN), replay).await?;
    let findings = Findings {
        checked: checked.as_ref(),
        run: &run,
        trial: trial.as_ref(),
        covered: None,
    };
    conclude(global.output, &findings, consent)
}

/// Repeats the archived calls from a moment on, in this process.
pub(super) async fn since(
    global: &Global,
    file: &Path,
    (source, since): (past::Source, Target),
    consent: Consent,
) -> Result<(), Exit> {
    let (component, options) = (read(file)?, consent.options_with_tables());
    let found = past::with(global, source, async |past| {
        Ok(past.dry_run(component, since, options).await?)
    })
    .await?;
    let checked = Compatibility(found.check);
    print_changes(global.output, &checked, consent)?;
    let findings = Findings {
        checked: Some(&checked),
        run: &found.trial.run,
        trial: Some(&found.trial),
        covered: Some(&found.covered),
    };
    conclude(global.output, &findings, consent)
}

/// Fails for a version that would misread rows: it cannot take over, so no call can be repeated on it.
fn print_changes(format: Format, checked: &Compatibility, consent: Consent) -> Result<(), Exit> {
    match format {
        Format::Text => checked.page(true).print()?,
        Format::Json if checked.misreads() => output::json(&checked.refused_json())?,
        Format::Json => {}
    }
    if checked.misreads() {
        checked.verdict(consent, None)?;
    }
    Ok(())
}

/// Prints the findings, and decides the exit code.
fn conclude(format: Format, findings: &Findings<'_>, consent: Consent) -> Result<(), Exit> {
    let Findings {
        checked,
        run,
        trial,
        covered,
    } = *findings;
    let print_json = |mut object: Value| {
        if let Some(migration) = &run.report {
            object["migration_report"] = report::to_json(migration);
        }
        output::json(&object)
    };
    match (&run.report, checked, format) {
        (Some(migration), _, Format::Text) => report::page(migration).print()?,
        (Some(_), Some(checked), Format::Json) if run.calls.is_err() => {
            print_json(checked.refused_json())?;
        }
        _ => {}
    }
    let run = (run.calls.as_ref()).map_err(|it| Exit::Call(it.clone().into()))?;
    let tables = checked.map_or(&[][..], |checked| &checked.0.tables);
    match format {
        Format::Json => print_json(object(run, findings, tables))?,
        Format::Text => page(run, findings, tables).print()?,
    }
    match checked {
        Some(checked) => checked.verdict(consent, None)?,
        None if run.differing == 0 => note_unsupported(),
        None => {}
    }
    let version = format!("{} {}", run.plugin, run.candidate);
    let invariants = trial.iter().flat_map(|it| &it.invariants);
    let worst = invariants
        .map(|it| (coverage::verdict(it), !it.was_broken, &it.checked.name))
        .max();
    Err(match worst {
        Some((Verdict::Broken, true, name)) => {
            Exit::Broken(format!("{version} breaks the invariant {name}"))
        }
        _ if run.differing > 0 => Exit::Differs(format!(
            "{} of {} calls have another result with {version}",
            run.differing, run.calls
        )),
        Some((Verdict::Broken, _, name)) => Exit::Broken(format!(
            "the data breaks {name} already; `hostctl plugin blame {} {name} --with FILE` finds the cause",
            run.plugin
        )),
        Some((Verdict::Unknown, _, name)) => {
            Exit::Incomplete(format!("the invariant {name} could not be checked"))
        }
        _ if covered.is_some_and(|it| it.has_holes) => Exit::Incomplete(
            "some calls could not be replayed; a later --since leaves out their period".into(),
        ),
        _ => return Ok(()),
    })
}

fn page(run: &DryRun, findings: &Findings<'_>, tables: &[String]) -> Page {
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
    if let Some(trial) = findings.trial {
        coverage::add_invariants(&mut page, trial);
    }
    let (last, period) = match (findings.covered, checkpoint) {
        (Some(covered), _) => ("", coverage::covered_words(covered)),
        (None, 0) => ("the last ", "since the log began".to_owned()),
        (None, index) => (
            "the last ",
            format!("since the checkpoint at entry {index}"),
        ),
    };
    page.line(&match available {
        0 => format!("there is nothing to compare: {plugin} was not called {period}. Try again after some calls"),
        _ => format!("repeated {last}{calls} of {available} calls {period}"),
    });
    for note in findings.covered.iter().flat_map(|it| &it.notes) {
        page.wrapped("note: ", note);
    }
    if *calls == 0 {
        return page;
    }
    if !run.same_layout {
        page.line("only replies are compared, because the versions store their state differently");
    }
    for difference in &run.differences {
        add_difference(&mut page, difference, tables);
    }
    let shown = run.differences.len() as u64;
    if shown < run.differing {
        let hint = findings.covered.map_or(
            "",
            |_| "; it shows the first of each command, so a later --since shows others",
        );
        page.line(&format!("and {} more{hint}", run.differing - shown));
    }
    if let Some(trial) = findings.trial {
        if run.differing > 0 || findings.covered.is_some() {
            coverage::add_groups(&mut page, &trial.groups);
        }
        coverage::add_never_replayed(&mut page, trial);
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

fn add_difference(page: &mut Page, difference: &Difference, tables: &[String]) {
    let line = &difference.line;
    page.line("");
    page.line(&format!(
        "entry {}  {}",
        line.index,
        call_words(&line.logged)
    ));
    let mut add = |[present, candidate]: [String; 2], subject: Option<String>| {
        if let Some(subject) = subject {
            page.line(&format!("  {subject}"));
        }
        page.line(&format!("  - {present}"));
        page.line(&format!("  + {candidate}"));
    };
    if line.outcome != difference.outcome {
        add(
            outcome_words([line.outcome.as_ref(), difference.outcome.as_ref()]),
            None,
        );
    }
    for write in &difference.writes {
        let is_row = is_row(write, tables);
        let what = match (write.timer, is_row) {
            (true, _) => "timer",
            (_, true) => "row",
            _ => "key",
        };
        // Keys are shown whole, because the versions may have written keys that differ only at the end.
        let (subject, absent) = match Compared::from_key(&write.key) {
            Compared::Own(key) => (format!("{what} {}", show_bytes(key)), None),
            Compared::OfCallee(plugin, key) => {
                (format!("{what} {} of {plugin}", show_bytes(key)), None)
            }
            Compared::Call(number) => (format!("nested call {number}"), Some("not called")),
            Compared::Request(number) => (format!("request {number}"), Some("not made")),
        };
        let sides = [&write.present, &write.candidate];
        let values = if let Some(absent) = absent {
            sides.map(|side| described(side).unwrap_or_else(|| absent.to_owned()))
        } else {
            let [present, candidate] = value_words(write, is_row);
            [written(sides[0], present), written(sides[1], candidate)]
        };
        add(values, Some(subject));
    }
    let differs_visibly = line.outcome != difference.outcome
        || difference
            .writes
            .iter()
            .any(|write| write.present != write.candidate);
    if !differs_visibly {
        page.line("  the difference is not shown, because it may contain a secret");
    }
}

/// A nested call or a request; `None` if the version has made none.
fn described(side: &Written) -> Option<String> {
    match side {
        Written::Value { start, .. } => Some(as_text(start)),
        Written::Nothing | Written::Removed => None,
    }
}

/// Whether the key is `TABLE/KEY`, perhaps after a database.
fn is_row(write: &WriteDifference, tables: &[String]) -> bool {
    if let Compared::OfCallee(_, key) = Compared::from_key(&write.key) {
        // The tables of other plugins are not known here.
        let mut values = [&write.present, &write.candidate]
            .into_iter()
            .filter_map(described);
        return !write.timer && key.contains(&b'/') && values.any(|value| value.starts_with("{\""));
    }
    let key = String::from_utf8_lossy(&write.key);
    let in_database = key.strip_prefix('@').and_then(|key| key.split_once(' '));
    let name = in_database.map_or(&*key, |(_, key)| key).split_once('/');
    !write.timer && name.is_some_and(|(name, _)| tables.iter().any(|table| table == name))
}

/// Two values, cut to the place where they begin to differ.
fn contrast(values: [&[u8]; 2], show: impl Fn(&[u8]) -> String) -> [String; 2] {
    let ranges = excerpts(values, SHOWN_BYTES);
    [0, 1].map(|side| {
        let (value, range) = (values[side], ranges[side].clone());
        let before = if range.start > 0 { "…" } else { "" };
        let after = if range.end < value.len() { "…" } else { "" };
        format!("{before}{}{after}", show(&value[range]))
    })
}

fn as_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn outcome_words(outcomes: [Option<&Outcome>; 2]) -> [String; 2] {
    let texts = outcomes.map(|outcome| match outcome {
        Some(Ok(reply)) => of_reply(reply).to_string(),
        Some(Err(rejection)) => rejection.to_string(),
        None => "not called".to_owned(),
    });
    contrast(texts.each_ref().map(String::as_bytes), as_text)
}

/// The values that the versions wrote; empty for a version that wrote none.
fn value_words(write: &WriteDifference, is_row: bool) -> [String; 2] {
    let values = [&write.present, &write.candidate].map(|written| match written {
        Written::Value { start, .. } => start.as_slice(),
        Written::Nothing | Written::Removed => &[],
    });
    if is_row {
        values.map(as_text)
    } else {
        contrast(values, show_bytes)
    }
}

fn written(written: &Written, value: String) -> String {
    match written {
        Written::Nothing => "not written".into(),
        Written::Removed => "removed".into(),
        Written::Value { start, bytes } if start.len() as u64 == *bytes => value,
        Written::Value { bytes, .. } => format!("{value} ({bytes} bytes)"),
    }
}

fn object(run: &DryRun, findings: &Findings<'_>, tables: &[String]) -> Value {
    let differences = run
        .differences
        .iter()
        .map(|difference| difference_json(difference, tables));
    let mut object = json!({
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
        "differences": differences.collect::<Vec<_>>(),
        "findings": findings.checked.map(Compatibility::to_json),
    });
    if let Some(trial) = findings.trial {
        coverage::add_json(&mut object, trial);
    }
    if let Some(covered) = findings.covered {
        object["covered"] = coverage::covered_json(covered);
    }
    object
}

fn difference_json(difference: &Difference, tables: &[String]) -> Value {
    let line = &difference.line;
    let (mut writes, mut calls, mut requests) = (Vec::new(), Vec::new(), Vec::new());
    for write in &difference.writes {
        let (list, number) = match Compared::from_key(&write.key) {
            Compared::Call(number) => (&mut calls, number),
            Compared::Request(number) => (&mut requests, number),
            Compared::Own(_) | Compared::OfCallee(..) => {
                writes.push(write_json(write, tables));
                continue;
            }
        };
        let [present, candidate] = [&write.present, &write.candidate].map(described);
        list.push(json!({ "number": number, "present": present, "candidate": candidate }));
    }
    let mut object = json!({
        "index": line.index,
        "offset": line.offset,
        "call": call_words(&line.logged),
        "outcome": {
            "present": line.outcome.as_ref().map(of_outcome),
            "candidate": difference.outcome.as_ref().map(of_outcome),
        },
        "fuel": { "present": line.fuel, "candidate": difference.fuel },
        "writes": writes,
    });
    for (name, list) in [("nested_calls", calls), ("requests", requests)] {
        if !list.is_empty() {
            object[name] = list.into();
        }
    }
    object
}

fn write_json(write: &WriteDifference, tables: &[String]) -> Value {
    let is_row = is_row(write, tables);
    let side = |written: &Written, value: &str| match written {
        Written::Nothing => json!({ "write": "none" }),
        Written::Removed => json!({ "write": "removed" }),
        Written::Value { bytes, .. } => match serde_json::from_str(value) {
            Ok(row @ Value::Object(_)) if is_row => json!({ "write": "row", "row": row }),
            _ => json!({ "write": "value", "value": value, "bytes": bytes }),
        },
    };
    let [present, candidate] = value_words(write, is_row);
    let mut object = json!({
        "key": show_bytes(&write.key),
        "timer": write.timer,
        "present": side(&write.present, &present),
        "candidate": side(&write.candidate, &candidate),
    });
    if let Compared::OfCallee(plugin, key) = Compared::from_key(&write.key) {
        object["plugin"] = plugin.into();
        object["key"] = json!(show_bytes(key));
    }
    object
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Reply;

    use super::*;

    fn write(key: &str, values: [&str; 2]) -> WriteDifference {
        let [present, candidate] = values.map(|value| Written::Value {
            start: value.as_bytes().to_vec().into(),
            bytes: value.len() as u64,
        });
        WriteDifference {
            key: key.as_bytes().to_vec().into(),
            timer: false,
            present,
            candidate,
        }
    }

    #[test]
    fn long_values_and_replies_are_shown_where_they_differ() {
        let values = ["old", "new"].map(|end| format!("{}{end}", "x".repeat(100)));
        let context = "x".repeat(20);
        assert_eq!(
            value_words(&write("k", [&values[0], &values[1]]), false),
            [format!("…{context}old"), format!("…{context}new")]
        );
        let [present, candidate] = values.map(|value| Ok(Reply::Text(value)));
        assert_eq!(
            outcome_words([Some(&present), Some(&candidate)]),
            [format!("…{context}old\""), format!("…{context}new\"")]
        );
    }

    #[test]
    fn only_rows_of_tables_are_objects() {
        let tables = ["orders".to_owned()];
        let shown = |key| write_json(&write(key, [r#"{"total":1}"#, r#"{"total":2}"#]), &tables);
        assert_eq!(shown("orders/7")["candidate"]["row"], json!({"total": 2}));
        assert_eq!(shown("@3 orders/7")["present"]["row"], json!({"total": 1}));
        assert_eq!(shown("other/7")["present"]["write"], "value");
    }
}
