//! `hostctl plugin upgrade --dry-run`: repeats the last calls on a new version, without any effect, and shows differences.

use std::path::Path;
use std::time::Duration;

use hostd_backup::Compared;
use hostd_client::Client;
use hostd_protocol::json::{of_outcome, of_reply};
use hostd_protocol::text::excerpts;
use hostd_protocol::{
    Candidate, Difference, DryRun, Outcome, WriteDifference, Written, show_bytes,
};
use serde_json::{Value, json};

use super::compatibility::{Compatibility, Consent, note_unsupported};
use super::report;
use crate::args::{Format, Global};
use crate::connect;
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page};
use crate::past::log::call_words;

/// The node migrates all rows before it answers.
const REPLAY_TIMEOUT_MIN: Duration = Duration::from_hours(1);

/// Bytes that are shown of a reply or a value.
const SHOWN_BYTES: usize = 60;

pub(super) async fn run(
    global: &Global,
    file: &Path,
    last: u32,
    consent: Consent,
) -> Result<(), Exit> {
    let component = super::read_component(file)?;
    let component = hostd_machine::Plugin::component_bytes(&component)
        .map_err(|error| Exit::invalid(format!("{}: {error}", file.display())))?;
    let candidate = Candidate::Component(component.clone());
    let check = async |client: &Client| Compatibility::of(client, candidate).await;
    let checked = connect::with(global, check).await?;
    let replay = async |client: &Client| {
        compare(client, global.output, checked, component, last, consent).await
    };
    connect::with(&global.with_timeout(REPLAY_TIMEOUT_MIN), replay).await
}

async fn compare(
    client: &Client,
    format: Format,
    checked: Option<Compatibility>,
    component: Vec<u8>,
    last: u32,
    consent: Consent,
) -> Result<(), Exit> {
    if let Some(checked) = &checked {
        match format {
            Format::Text => checked.page(true).print()?,
            Format::Json if checked.misreads() => output::json(&checked.refused_json())?,
            Format::Json => {}
        }
        if checked.misreads() {
            // Such a version cannot take over, so no call can be repeated on it.
            return checked.verdict(consent, None);
        }
    }
    let progress =
        Progress::start("a node tries the upgrade, and repeats the last calls on both versions");
    let (run, migration) = match client
        .dry_run_with(component.clone(), last, consent.options(checked.as_ref()))
        .await
    {
        Ok(run) => (run.calls.map_err(Into::into), run.report),
        Err(error) if error.code() == "unsupported" => {
            (client.dry_run(component, last).await, None)
        }
        Err(error) => (Err(error), None),
    };
    drop(progress);
    let print_json = |mut object: Value| {
        if let Some(migration) = &migration {
            object["migration_report"] = report::to_json(migration);
        }
        output::json(&object)
    };
    match (&migration, &checked, format) {
        (Some(migration), _, Format::Text) => report::page(migration).print()?,
        (Some(_), Some(checked), Format::Json) if run.is_err() => {
            print_json(checked.refused_json())?;
        }
        _ => {}
    }
    let run = run?;
    let tables = checked
        .as_ref()
        .map_or(&[][..], |checked| &checked.0.tables);
    match format {
        Format::Json => print_json(object(&run, checked.as_ref(), tables))?,
        Format::Text => page(&run, tables).print()?,
    }
    match &checked {
        Some(checked) => checked.verdict(consent, None)?,
        None if run.differing == 0 => note_unsupported(),
        None => {}
    }
    if run.differing == 0 {
        return Ok(());
    }
    Err(Exit::Differs(format!(
        "{} of {} calls have another result with {} {}",
        run.differing, run.calls, run.plugin, run.candidate
    )))
}

fn page(run: &DryRun, tables: &[String]) -> Page {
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
        add_difference(&mut page, difference, tables);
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

fn object(run: &DryRun, checked: Option<&Compatibility>, tables: &[String]) -> Value {
    let differences = run
        .differences
        .iter()
        .map(|difference| difference_json(difference, tables));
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
        "differences": differences.collect::<Vec<_>>(),
        "findings": checked.map(Compatibility::to_json),
    })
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
