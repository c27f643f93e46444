//! A dry run before [`DryRunReport`].
//!
//! Omissions and breaches travel among the invariants, under names with a space, which no invariant has. So an older client
//! shows them too, and fails for them. What a difference is about is a part of its key.

use serde::{Deserialize, Serialize};

use crate::dry_run::{BreachGroup, CallGroup, DryRunReport, Omission, TriedInvariant};
use crate::history::{Compared, DryRun, WriteDifference, Written};
use crate::invariants::{Checked, Failure};
use crate::migration::MigrationDryRun;
use crate::revision::Revision;

/// The beginnings of the names. What was left out, or a command, follows the first two.
const COMPARISON: &str = "comparison of ";
const BREACHES: &str = "ownership in ";
const OWNERSHIP: &str = "count of calls with ownership checks";
const SHARED: &str = "count of breaches that both versions share";
const BEFORE_UPGRADE: &str = "count of calls before the last upgrade";

/// Begins a value that the version has left as it was.
const UNCHANGED: &[u8] = b"unchanged: ";

/// A dry run, with what it has covered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The migration and the differences.
    pub run: MigrationDryRun,
    /// The replayed calls, sorted by name.
    pub groups: Vec<CallGroup>,
    /// The new version's write commands and handlers that no call has reached.
    pub never_replayed: Vec<String>,
    /// The new version's invariants.
    pub invariants: Vec<TriedInvariant>,
}

impl From<DryRunReport> for Trial {
    fn from(report: DryRunReport) -> Self {
        let (mut calls, mut invariants) = (report.calls, report.invariants);
        writes(&mut calls).for_each(mark);
        for it in report.omissions {
            let checked = counted(format!("{COMPARISON}{}", it.what), 0, it.calls);
            invariants.push(invented(checked, Some(it.reason), None));
        }
        let shared = report.ownership.as_ref().map_or(0, |it| it.shared);
        for (name, runs) in [(BEFORE_UPGRADE, report.before_upgrade), (SHARED, shared)] {
            let checked = Checked {
                runs,
                ..counted(name.into(), 0, 0)
            };
            invariants.extend((runs > 0).then(|| invented(checked, None, None)));
        }
        if let Some(all) = report.ownership {
            let mut checked = counted(OWNERSHIP.into(), all.broken, all.unchecked);
            checked.runs = all.calls;
            invariants.push(invented(checked, None, None));
            for it in all.groups {
                let mut checked =
                    counted(format!("{BREACHES}{}", it.command), it.broken, it.unchecked);
                checked.table = Some(it.table);
                invariants.push(invented(checked, Some(it.example), Some(it.first)));
            }
        }
        Self {
            run: MigrationDryRun {
                report: report.migration,
                calls: report.refusal.map_or(Ok(calls), Err),
            },
            groups: report.groups,
            never_replayed: report.never_replayed,
            invariants,
        }
    }
}

fn counted(name: String, broken: u64, unknown: u64) -> Checked {
    Checked {
        name,
        runs: broken + unknown,
        broken,
        unknown,
        ..Checked::default()
    }
}

fn invented(
    mut checked: Checked,
    message: Option<String>,
    first: Option<Revision>,
) -> TriedInvariant {
    let (verdict, key) = (checked.verdict(), None);
    checked.failures.extend(message.map(|message| Failure {
        verdict,
        key,
        message,
    }));
    TriedInvariant {
        replayed: first.map(|it| (it, checked.clone())),
        checked,
        was_broken: false,
    }
}

impl From<MigrationDryRun> for DryRunReport {
    fn from(run: MigrationDryRun) -> Self {
        let mut report = Self {
            migration: run.report,
            ..Self::default()
        };
        match run.calls {
            Ok(calls) => report.calls = calls,
            Err(refusal) => report.refusal = Some(refusal),
        }
        writes(&mut report.calls).for_each(unmark);
        report
    }
}

impl From<Trial> for DryRunReport {
    fn from(trial: Trial) -> Self {
        let mut report = Self {
            groups: trial.groups,
            never_replayed: trial.never_replayed,
            ..trial.run.into()
        };
        for tried in trial.invariants {
            let checked = &tried.checked;
            let text: String = checked.failures.iter().map(|it| &*it.message).collect();
            if let Some(what) = checked.name.strip_prefix(COMPARISON) {
                report
                    .omissions
                    .push(Omission::new(what, checked.unknown, &text));
            } else if let Some(command) = checked.name.strip_prefix(BREACHES) {
                report
                    .ownership
                    .get_or_insert_default()
                    .groups
                    .push(BreachGroup {
                        command: command.into(),
                        table: checked.table.clone().unwrap_or_default(),
                        broken: checked.broken,
                        unchecked: checked.unknown,
                        first: tried.replayed.map(|it| it.0).unwrap_or_default(),
                        example: text,
                    });
            } else if checked.name == OWNERSHIP {
                let all = report.ownership.get_or_insert_default();
                (all.calls, all.broken, all.unchecked) =
                    (checked.runs, checked.broken, checked.unknown);
            } else if checked.name == SHARED {
                report.ownership.get_or_insert_default().shared = checked.runs;
            } else if checked.name == BEFORE_UPGRADE {
                report.before_upgrade = checked.runs;
            } else {
                report.invariants.push(tried);
            }
        }
        report
    }
}

fn writes(calls: &mut DryRun) -> impl Iterator<Item = &mut WriteDifference> {
    calls.differences.iter_mut().flat_map(|it| &mut it.writes)
}

/// Moves the fields that postcard lacks into the key and the values.
fn mark(write: &mut WriteDifference) {
    let label = match std::mem::take(&mut write.compared) {
        Compared::Own => String::new(),
        Compared::OfCallee(name) => format!("[plugin {name}] "),
        Compared::Call(number) => format!("[call {number}]"),
        Compared::Request(number) => format!("[request {number}]"),
        Compared::Event(number) => format!("[event {number}]"),
    };
    write.key.splice(..0, label.into_bytes());
    for (side, is_unchanged) in [&mut write.present, &mut write.candidate]
        .into_iter()
        .zip(&mut write.is_unchanged)
    {
        if let Written::Value { start, bytes } = side
            && std::mem::take(is_unchanged)
        {
            start.splice(..0, UNCHANGED.iter().copied());
            *bytes += UNCHANGED.len() as u64;
        }
    }
}

fn unmark(write: &mut WriteDifference) {
    if let Some((compared, key)) = split_key(&write.key) {
        (write.compared, write.key) = (compared, key.to_vec().into());
    }
    for (side, is_unchanged) in [&mut write.present, &mut write.candidate]
        .into_iter()
        .zip(&mut write.is_unchanged)
    {
        if let Written::Value { start, bytes } = side
            && start.starts_with(UNCHANGED)
        {
            start.drain(..UNCHANGED.len());
            (*bytes, *is_unchanged) = (bytes.saturating_sub(UNCHANGED.len() as u64), true);
        }
    }
}

fn split_key(key: &[u8]) -> Option<(Compared, &[u8])> {
    let end = key.iter().position(|byte| *byte == b']')?;
    let label = str::from_utf8(key[..end].strip_prefix(b"[")?).ok()?;
    Some(match (label.split_once(' ')?, &key[end + 1..]) {
        (("call", number), []) => (Compared::Call(number.parse().ok()?), &[]),
        (("request", number), []) => (Compared::Request(number.parse().ok()?), &[]),
        (("event", number), []) => (Compared::Event(number.parse().ok()?), &[]),
        (("plugin", name), [b' ', key @ ..]) => (Compared::OfCallee(name.into()), key),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dry_run::Breaches;
    use crate::{Difference, LogLine, Logged, codec, tagged};

    fn report(writes: &[(Compared, &str, &str, bool)]) -> DryRunReport {
        let write =
            |(compared, key, value, is_unchanged): &(Compared, &str, &str, bool)| WriteDifference {
                compared: compared.clone(),
                key: key.as_bytes().to_vec().into(),
                timer: false,
                present: Written::Removed,
                candidate: Written::Value {
                    start: value.as_bytes().to_vec().into(),
                    bytes: 90,
                },
                is_unchanged: [false, *is_unchanged],
            };
        let logged = Logged::Own {
            principal: "admin".into(),
            what: "rows".into(),
            detail: String::new(),
        };
        let line = LogLine {
            index: 4,
            offset: 0,
            term: 1,
            time: None,
            logged,
            outcome: None,
            fuel: None,
        };
        let first = Revision {
            index: 4,
            position: 1,
        };
        let group = BreachGroup {
            command: "pay".into(),
            table: "orders".into(),
            broken: 2,
            unchecked: 1,
            first,
            example: "look".into(),
        };
        let mut report = DryRunReport {
            invariants: vec![invented(
                counted("paid".into(), 1, 0),
                Some("twice".into()),
                None,
            )],
            before_upgrade: 3,
            ownership: Some(Breaches {
                calls: 9,
                broken: 2,
                shared: 1,
                unchecked: 1,
                groups: vec![group],
            }),
            ..DryRunReport::default()
        };
        report.omit("rows", 5, "they cannot be converted");
        let writes = writes.iter().map(write).collect();
        report.calls.differences.push(Difference {
            line,
            outcome: None,
            fuel: 0,
            writes,
        });
        report
    }

    #[test]
    fn a_report_passes_through_its_released_form() {
        let report = report(&[
            (Compared::Own, "[call] me", "a", true),
            (Compared::OfCallee("kv".into()), "a] b", "b", false),
            (Compared::Call(2), "", "c", false),
            (Compared::Request(3), "", "d", false),
            (Compared::Event(4), "", "e", false),
        ]);
        let trial: Trial = codec::decode(&codec::encode(&Trial::from(report.clone()))).unwrap();
        let names: Vec<_> = trial
            .invariants
            .iter()
            .map(|it| &*it.checked.name)
            .collect();
        assert_eq!(
            names,
            [
                "paid",
                "comparison of rows",
                BEFORE_UPGRADE,
                SHARED,
                OWNERSHIP,
                "ownership in pay"
            ]
        );
        let writes = &trial.run.calls.as_ref().unwrap().differences[0].writes;
        assert_eq!(
            [&**writes[1].key, &**writes[2].key],
            [&b"[plugin kv] a] b"[..], b"[call 2]"]
        );
        assert_eq!(DryRunReport::from(trial), report);
    }

    #[test]
    fn no_key_or_value_of_a_plugin_is_taken_for_a_mark() {
        let report = report(&[(Compared::Own, "[call 1]", "unchanged: not so", false)]);
        assert_eq!(tagged::decode(&tagged::encode(&report)), Ok(report));
    }
}
