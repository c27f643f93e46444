//! What a replay has covered, as text and JSON: its period, its commands, what it has left out, and the invariants of a dry run.

use hostd_protocol::backup::Point;
use hostd_protocol::dry_run::{CallGroup, DryRunReport, Omission, TriedInvariant};
use hostd_protocol::invariants::Verdict;
use hostd_replay::Covered;
use serde_json::{Value, json};

use crate::output::{self, Page, Table};

/// Such as `from revision 7 (…) to revision 90 (…)`.
pub(super) fn covered_words(covered: &Covered) -> String {
    let words = |point: Point| format!("revision {} ({})", point.index, output::date(point.date));
    match covered.ends {
        Some([first, last]) => format!("from {} to {}", words(first), words(last)),
        None => "in this period".into(),
    }
}

pub(super) fn covered_json(covered: &Covered) -> Value {
    let point = |point: Point| json!({"index": point.index, "time": output::date(point.date)});
    let [first, last] = covered.ends.map(|it| it.map(point)).unwrap_or_default();
    json!({"first": first, "last": last, "has_holes": covered.has_holes, "notes": covered.notes})
}

pub(super) fn add_groups(page: &mut Page, groups: &[CallGroup]) {
    let row = |it: &CallGroup| {
        let first = it.first.map_or_else(|| "-".into(), |it| it.to_string());
        vec![
            it.name.clone(),
            it.calls.to_string(),
            it.differing.to_string(),
            first,
        ]
    };
    let rows = groups.iter().map(row).collect();
    page.line("");
    page.whole_table(&Table::new(
        &["COMMAND", "CALLS", "DIFFERENT", "FIRST"],
        rows,
    ));
    page.line("");
}

pub(super) fn add_never_replayed(page: &mut Page, report: &DryRunReport) {
    let mut names = report.never_replayed.clone();
    names.push("reads (they are not logged)".into());
    page.wrapped("never replayed: ", &names.join(", "));
}

pub(super) fn add_omissions(page: &mut Page, omissions: &[Omission]) {
    for Omission {
        what,
        calls,
        reason,
        ..
    } in omissions
    {
        let calls = match calls {
            0 => "some calls".into(),
            1 => "1 call".into(),
            _ => format!("{calls} calls"),
        };
        let part = if what == "rows" { "the rows of " } else { "" };
        page.wrapped(
            "not compared: ",
            &format!("{part}{calls}, because {reason}"),
        );
    }
}

pub(super) fn omission_json(it: &Omission) -> Value {
    json!({"what": it.what, "calls": (it.calls > 0).then_some(it.calls), "reason": it.reason})
}

pub(super) fn add_invariants(page: &mut Page, report: &DryRunReport) {
    for tried in &report.invariants {
        let checked = &tried.checked;
        if tried.was_broken {
            page.line(&format!("already before the upgrade, {checked}"));
        } else if checked.verdict() != Verdict::Holds {
            page.line(&format!("after the upgrade, {checked}"));
        } else if tried.replayed.is_none() {
            page.line(&checked.to_string());
        }
        if let Some((revision, checked)) = &tried.replayed {
            page.line(&format!(
                "after the new version has replayed {revision}, {checked}"
            ));
        }
    }
}

/// The worst result of an invariant.
pub(super) fn verdict(tried: &TriedInvariant) -> Verdict {
    let replayed = tried.replayed.iter().map(|it| it.1.verdict());
    replayed.fold(tried.checked.verdict(), Verdict::max)
}

pub(super) fn add_json(object: &mut Value, report: &DryRunReport) {
    let group = |it: &CallGroup| {
        let first = it.first.map(|it| it.to_string());
        json!({"name": it.name, "calls": it.calls, "differing": it.differing, "first": first})
    };
    let invariant = |it: &TriedInvariant| {
        let mut object = json!(it.checked);
        object["verdict"] = json!(verdict(it));
        object["was_broken"] = it.was_broken.into();
        if let Some((revision, checked)) = &it.replayed {
            object["replayed"] =
                json!({"revision": revision.to_string(), "failures": checked.failures});
        }
        object
    };
    object["groups"] = report.groups.iter().map(group).collect();
    object["never_replayed"] = json!(report.never_replayed);
    object["invariants"] = report.invariants.iter().map(invariant).collect();
}
