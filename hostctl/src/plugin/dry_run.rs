//! `hostctl plugin upgrade --dry-run`: repeats past calls on a new version, without any effect, and shows differences.

use std::path::Path;
use std::time::Duration;

use hostd_backup::{Covered, Omission, Remarks};
use hostd_client::Client;
use hostd_protocol::backup::Target;
use hostd_protocol::invariants::Verdict;
use hostd_protocol::migration::MigrationDryRun;
use hostd_protocol::trial::Trial;
use hostd_protocol::{Candidate, DryRun};
use serde_json::{Value, json};

use super::compatibility::{Compatibility, Consent, note_unsupported};
use super::differences::{add_difference, difference_json};
use super::{coverage, ownership, report};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page};
use crate::{connect, past};

/// The node migrates all rows before it answers.
const REPLAY_TIMEOUT_MIN: Duration = Duration::from_hours(1);

/// Nodes that support this cluster version also compare converted rows, events and logins, and check ownership.
const VERSION_FULL_COMPARISON: u32 = 15;

/// What a dry run has found. Older nodes report only some parts.
struct Findings<'a> {
    checked: Option<&'a Compatibility>,
    run: &'a MigrationDryRun,
    trial: Option<&'a Trial>,
    /// `None` if a node has replayed its log.
    covered: Option<&'a Covered>,
    remarks: Remarks,
    /// Whether the node is older than [`VERSION_FULL_COMPARISON`].
    is_old: bool,
}

impl Findings<'_> {
    /// What was not compared, also if the node cannot say so.
    fn omissions(&self, run: &DryRun) -> Vec<Omission> {
        let mut all = self.remarks.omissions.clone();
        let mut add = |what: &str, calls, reason: &str| {
            if all.iter().all(|it| it.what != what) {
                let (what, reason) = (what.into(), reason.into());
                all.push(Omission {
                    what,
                    calls,
                    reason,
                });
            }
        };
        if self.is_old && !run.same_layout && run.calls > 0 {
            add(
                "rows",
                run.calls,
                "this node is too old to convert them; use --since",
            );
        }
        if self.covered.is_some_and(|it| it.has_holes) {
            add("calls", 0, "the archive lacks a part of the period");
        }
        all
    }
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
    let ask = async |client: &Client| {
        let supported = client.node_status().await?.honours;
        let is_old = supported
            .iter()
            .all(|it| it.rules < VERSION_FULL_COMPARISON);
        let found: Result<_, Exit> = replay(client).await;
        Ok((found?, is_old))
    };
    let ((run, mut trial), is_old) =
        connect::with(&global.with_timeout(REPLAY_TIMEOUT_MIN), ask).await?;
    let remarks = trial.as_mut().map(Remarks::take_from).unwrap_or_default();
    let findings = Findings {
        checked: checked.as_ref(),
        run: &run,
        trial: trial.as_ref(),
        covered: None,
        remarks,
        is_old,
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
    let mut found = past::with(global, source, async |past| {
        Ok(past.dry_run(component, since, options).await?)
    })
    .await?;
    let remarks = Remarks::take_from(&mut found.trial);
    let checked = Compatibility(found.check);
    print_changes(global.output, &checked, consent)?;
    let findings = Findings {
        checked: Some(&checked),
        run: &found.trial.run,
        trial: Some(&found.trial),
        covered: Some(&found.covered),
        remarks,
        is_old: false,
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
        ..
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
    let omissions = findings.omissions(run);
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
    let breach = findings
        .remarks
        .ownership
        .as_ref()
        .and_then(ownership::failure);
    if let Some(Exit::Broken(message)) = &breach {
        return Err(Exit::Broken(format!("with {version}, {message}")));
    }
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
        _ => match omissions
            .iter()
            .find(|it| it.what == "rows")
            .or(omissions.first())
        {
            None => return breach.map_or(Ok(()), Err),
            Some(it) if it.what == "rows" => Exit::Incomplete(format!(
                "the rows that {version} writes were not compared; check them with invariants and scripts"
            )),
            Some(_) => Exit::Incomplete(format!(
                "some calls could not be replayed; {} leaves out their period",
                findings
                    .covered
                    .map_or("a smaller --last", |_| "a later --since")
            )),
        },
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
    let omissions = findings.omissions(run);
    if *calls == 0 {
        coverage::add_omissions(&mut page, &omissions);
        return page;
    }
    if !run.same_layout && omissions.iter().all(|it| it.what != "rows") {
        page.line(&format!(
            "the rows of {present} are compared as {candidate} takes them over"
        ));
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
        if let Some(breaches) = &findings.remarks.ownership {
            ownership::add_summary(&mut page, breaches, true);
        }
        coverage::add_never_replayed(&mut page, trial);
    }
    page.line(&format!(
        "fuel: {} with {present}, {} with {candidate}{}",
        run.fuel_present,
        run.fuel_candidate,
        change(run.fuel_present, run.fuel_candidate)
    ));
    coverage::add_omissions(&mut page, &omissions);
    if run.differing == 0 && omissions.is_empty() {
        page.line(if findings.is_old {
            "no differences in replies, writes and requests; this node is too old to compare events and logins, or to check ownership"
        } else {
            "no differences"
        });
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
        "not_compared": findings.omissions(run).iter().map(coverage::omission_json).collect::<Value>(),
        "findings": findings.checked.map(Compatibility::to_json),
    });
    if let Some(trial) = findings.trial {
        coverage::add_json(&mut object, trial);
    }
    if let Some(breaches) = &findings.remarks.ownership {
        object["ownership"] = ownership::summary_json(breaches);
    }
    if findings.is_old {
        object["unsupported"] = json!(["events", "logins", "ownership"]);
    }
    if let Some(covered) = findings.covered {
        object["covered"] = coverage::covered_json(covered);
    }
    object
}
