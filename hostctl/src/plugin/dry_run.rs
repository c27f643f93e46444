//! `hostctl plugin upgrade --dry-run`: repeats past calls on a new version, without any effect, and shows differences.

use std::path::Path;
use std::time::Duration;

use hostd_client::Client;
use hostd_protocol::backup::Target;
use hostd_protocol::dry_run::{DryRunReport, Omission};
use hostd_protocol::invariants::Verdict;
use hostd_protocol::{Candidate, DryRun};
use hostd_replay::Covered;
use serde_json::{Value, json};

use super::compatibility::{Compatibility, Consent};
use super::differences::{add_difference, difference_json};
use super::{coverage, ownership, report};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{self, Page};
use crate::{connect, past};

/// The node migrates all rows before it answers.
const REPLAY_TIMEOUT_MIN: Duration = Duration::from_hours(1);

/// The omission of the calls that an earlier version ran. It fails a dry run only if no call remains.
const EARLIER_CALLS: &str = "earlier calls";

/// What a dry run has found.
struct Findings<'a> {
    checked: &'a Compatibility,
    report: &'a DryRunReport,
    /// `None` if a node has replayed its log.
    covered: Option<&'a Covered>,
}

impl Findings<'_> {
    /// What was not compared.
    fn omissions(&self) -> Vec<Omission> {
        let mut all = self.report.omissions.clone();
        let mut add = |what: &str, calls, reason: &str| {
            if all.iter().all(|it| it.what != what) {
                all.push(Omission::new(what, calls, reason));
            }
        };
        if self.covered.is_some_and(|it| it.has_holes) {
            add("calls", 0, "the archive lacks a part of the period");
        }
        if self.report.before_upgrade > 0 {
            add(
                EARLIER_CALLS,
                self.report.before_upgrade,
                "they came before the last upgrade; --since replays them",
            );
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
    print_changes(global.output, &checked, consent)?;
    let options = consent.options(Some(&checked));
    let replay = async |client: &Client| {
        let _progress = Progress::start(
            "a node tries the upgrade, and repeats the last calls on both versions",
        );
        Ok(client.dry_run_report(component, last, options).await?)
    };
    let report = connect::with(&global.with_timeout(REPLAY_TIMEOUT_MIN), replay).await?;
    let findings = Findings {
        checked: &checked,
        report: &report,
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
        checked: &checked,
        report: &found.report,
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
        report: found,
        ..
    } = *findings;
    let print_json = |mut object: Value| {
        if let Some(migration) = &found.migration {
            object["migration_report"] = report::to_json(migration);
        }
        output::json(&object)
    };
    match (&found.migration, format) {
        (Some(migration), Format::Text) => report::page(migration).print()?,
        (Some(_), Format::Json) if found.refusal.is_some() => {
            print_json(checked.refused_json())?;
        }
        _ => {}
    }
    if let Some(refusal) = &found.refusal {
        return Err(Exit::Call(refusal.clone().into()));
    }
    let run = &found.calls;
    let tables = &checked.0.tables;
    match format {
        Format::Json => print_json(object(run, findings, tables))?,
        Format::Text => page(run, findings, tables).print()?,
    }
    checked.verdict(consent, None)?;
    verdict(run, findings)
}

/// Names all that is wrong. The worst problem comes first, and gives the error its kind.
fn verdict(run: &DryRun, findings: &Findings<'_>) -> Result<(), Exit> {
    let (plugin, version) = (&run.plugin, format!("{} {}", run.plugin, run.candidate));
    let mut problems = Vec::new();
    let mut add =
        |kind: fn(String) -> Exit, text: Option<String>| problems.extend(text.map(|it| (kind, it)));
    let invariants = |verdict, was_broken| {
        let all = findings.report.invariants.iter();
        let found =
            all.filter(|it| (coverage::verdict(it), it.was_broken) == (verdict, was_broken));
        let names: Vec<_> = found.map(|it| &*it.checked.name).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let breaches = findings.report.ownership.as_ref();
    let [broken, unchecked] = breaches
        .map(|it| ownership::failures(it, plugin))
        .unwrap_or_default();
    add(
        Exit::Broken,
        broken.map(|it| format!("with {version}, {it}")),
    );
    add(
        Exit::Broken,
        invariants(Verdict::Broken, false).map(|it| format!("{version} breaks the invariant {it}")),
    );
    add(
        Exit::Differs,
        (run.differing > 0).then(|| {
            format!(
                "{} of {} calls have another result with {version}",
                run.differing, run.calls
            )
        }),
    );
    add(Exit::Broken, invariants(Verdict::Broken, true).map(|names| {
        let first = names.split(',').next().unwrap_or_default();
        format!("the data breaks {names} already; `hostctl plugin blame {plugin} {first} --with FILE` finds the cause")
    }));
    add(
        Exit::Incomplete,
        invariants(Verdict::Unknown, false)
            .map(|it| format!("the invariant {it} could not be checked")),
    );
    for omission in findings.omissions() {
        let text = match &*omission.what {
            "rows" => format!(
                "the rows that {version} writes were not compared; check them with invariants and scripts"
            ),
            EARLIER_CALLS if run.calls > 0 => continue,
            EARLIER_CALLS => {
                "no call was compared, because all came before the last upgrade; use --since".into()
            }
            _ => format!(
                "some calls could not be replayed; {} leaves out their period",
                findings
                    .covered
                    .map_or("a smaller --last", |_| "a later --since")
            ),
        };
        add(Exit::Incomplete, Some(text));
    }
    add(Exit::Incomplete, unchecked);
    let (kinds, texts): (Vec<_>, Vec<_>) = problems.into_iter().unzip();
    kinds
        .first()
        .map_or(Ok(()), |kind| Err(kind(texts.join("; "))))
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
    coverage::add_invariants(&mut page, findings.report);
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
    let omissions = findings.omissions();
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
    if run.differing > 0 || findings.covered.is_some() {
        coverage::add_groups(&mut page, &findings.report.groups);
    }
    if let Some(breaches) = &findings.report.ownership {
        ownership::add_summary(&mut page, breaches, true);
    }
    coverage::add_never_replayed(&mut page, findings.report);
    page.line(&format!(
        "fuel: {} with {present}, {} with {candidate}{}",
        run.fuel_present,
        run.fuel_candidate,
        change(run.fuel_present, run.fuel_candidate)
    ));
    coverage::add_omissions(&mut page, &omissions);
    if run.differing == 0 && omissions.iter().all(|it| it.what == EARLIER_CALLS) {
        page.line(if omissions.is_empty() {
            "no differences"
        } else {
            "no differences in the calls since the last upgrade"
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
        "not_compared": findings.omissions().iter().map(coverage::omission_json).collect::<Value>(),
        "findings": findings.checked.to_json(),
    });
    coverage::add_json(&mut object, findings.report);
    if let Some(breaches) = &findings.report.ownership {
        object["ownership"] = ownership::summary_json(breaches);
        object["ownership"]["shared"] = breaches.shared.into();
    }
    if let Some(covered) = findings.covered {
        object["covered"] = coverage::covered_json(covered);
    }
    object
}
