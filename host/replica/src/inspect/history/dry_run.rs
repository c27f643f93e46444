//! Tries a new version of a plugin: runs its last calls again on the version that is installed and on the new one, and
//! reports the differences.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hostd_machine::{CallRecord, Called, Catalogue, Replay};
use hostd_planted::{self as planted, Bug};
use hostd_protocol::json::of_reply;
use hostd_protocol::{Difference, DryRun, LogLine, Logged, Outcome, Reply};
use hostd_schema::Dates;

use super::secrets::without_secret_fields;
use super::show::{SHOWN_BYTES, call, shown_outcome, takes_secret};
use super::writes::{self, Writes, around_difference};
use super::{History, HistoryError, apply};
use crate::types::LogEntry;

/// The most differences that are reported. All are counted.
const DIFFERENCES_MAX: usize = 100;

/// A call's place in the log: entry, command, and the timer where the command fires several.
type CallPosition = (u64, u32, Option<Vec<u8>>);

fn call_position(record: &CallRecord) -> CallPosition {
    let timer = match &record.called {
        Called::Timer(id) => Some(id.clone()),
        Called::Command { .. } | Called::Handler { .. } => None,
    };
    (record.index, record.offset, timer)
}

impl History {
    /// Replays the last `last` calls of a plugin on another version of it.
    pub fn dry_run(&self, component: &[u8], last: usize) -> Result<DryRun, HistoryError> {
        let mut present = self.replay_source.begin(0)?;
        let checkpoint = present.position().map_or(0, |position| position.index);
        let described = present
            .describe(component)?
            .map_err(|rejection| HistoryError::Absent(rejection.message))?;
        let name = described.name.clone();
        let mut available = 0;
        let mut calls: VecDeque<Run> = VecDeque::new();
        self.play(&mut present, self.last, |entry, replay| {
            for run in Run::all_of(replay, entry, &name)? {
                available += 1;
                calls.push_back(run);
                if calls.len() > last {
                    calls.pop_front();
                }
            }
            Ok(true)
        })?;
        let plugins = present.catalogue();
        let dates = present.view().schema_dates();
        let Some((running, layout)) = plugins.version(&name) else {
            return Err(HistoryError::Absent(format!(
                "no plugin named '{name}' runs; add it with `hostctl plugin install`"
            )));
        };
        let mut report = DryRun {
            plugin: name.clone(),
            present: running,
            candidate: described.version,
            same_layout: described.state_version == layout,
            checkpoint,
            available,
            calls: calls.len() as u64,
            takes_over: String::new(),
            differing: 0,
            differences: Vec::new(),
            fuel_present: calls.iter().map(|run| run.record.fuel).sum(),
            fuel_candidate: 0,
        };
        // An upgrade takes over the state as it is now.
        report.takes_over = take_over(&mut present, component, &name, &report.candidate)?;
        drop(present);
        let Some(first) = calls.front() else {
            return Ok(report);
        };

        // To repeat the calls, the other version takes over the state as it was before the first of them.
        let start = first.record.index + u64::from(planted::active(Bug::TryLate));
        let mut candidate = self.replay_source.begin(0)?;
        let now = candidate.position().map_or(0, |position| position.index);
        if now != checkpoint {
            return Err(HistoryError::Moved);
        }
        self.play(&mut candidate, start.saturating_sub(1), |entry, replay| {
            apply(replay, entry)?;
            Ok(true)
        })?;
        take_over(&mut candidate, component, &name, &report.candidate)?;
        let mut others: BTreeMap<CallPosition, Run> = BTreeMap::new();
        let wanted: BTreeSet<CallPosition> =
            calls.iter().map(|run| call_position(&run.record)).collect();
        let mut candidate_only = Vec::new();
        self.play(&mut candidate, self.last, |entry, replay| {
            for run in Run::all_of(replay, entry, &name)? {
                let at = call_position(&run.record);
                if wanted.contains(&at) {
                    others.insert(at, run);
                } else if at >= call_position(&first.record) {
                    // Others come before the first call that is compared, in the same entry.
                    candidate_only.push(run);
                }
            }
            Ok(true)
        })?;
        for run in &calls {
            let other = others.get(&call_position(&run.record));
            report.fuel_candidate += other.map_or(0, |other| other.record.fuel);
            if let Some(difference) = difference(run, other, report.same_layout, dates) {
                note(&mut report, difference);
            }
        }
        for run in candidate_only {
            report.fuel_candidate += run.record.fuel;
            note(&mut report, only_candidate(&run, dates));
        }
        Ok(report)
    }
}

/// Lets the other version take over the state of a replay. Returns a text that says what was done.
fn take_over(
    replay: &mut Replay,
    component: &[u8],
    name: &str,
    version: &str,
) -> Result<String, HistoryError> {
    replay.take_over(component)?.map_err(|rejection| {
        let reason = rejection.message;
        HistoryError::Absent(format!("{name} {version} cannot take over: {reason}"))
    })
}

/// Adds a call with a different result.
fn note(run: &mut DryRun, difference: Difference) {
    run.differing += 1;
    if run.differences.len() < DIFFERENCES_MAX {
        run.differences.push(difference);
    }
}

/// A call as one version ran it.
struct Run {
    record: CallRecord,
    term: u64,
    /// The plugins at that time. They say how its rows are decoded, and what is secret.
    plugins: Arc<Catalogue>,
}

impl Run {
    /// Applies an entry, and returns its calls of one plugin.
    fn all_of(
        replay: &mut Replay,
        entry: &LogEntry,
        plugin: &str,
    ) -> Result<Vec<Self>, HistoryError> {
        let plugins = replay.catalogue();
        let (_, mut records) = apply(replay, entry)?;
        records.retain(|record| record.plugin.as_deref() == Some(plugin));
        let runs = records.into_iter().map(|record| Self {
            record,
            term: entry.log_id.committed_leader_id().term,
            plugins: Arc::clone(&plugins),
        });
        Ok(runs.collect())
    }

    fn line(&self, outcome: Option<Outcome>) -> LogLine {
        let record = &self.record;
        let logged = match &record.called {
            Called::Command { name, arguments } => call(
                &self.plugins,
                record.principal.clone(),
                record.plugin.as_deref(),
                name.clone(),
                arguments.clone(),
            ),
            Called::Handler { name, .. } => Logged::Own {
                principal: String::new(),
                what: "response".into(),
                detail: name.clone(),
            },
            Called::Timer(id) => Logged::Own {
                principal: String::new(),
                what: "timer".into(),
                detail: String::from_utf8_lossy(id).into_owned(),
            },
        };
        LogLine {
            index: record.index,
            offset: record.offset,
            term: self.term,
            time: Some(record.time),
            logged,
            fuel: outcome.is_some().then_some(record.fuel),
            outcome,
        }
    }

    /// Whether the command has a secret argument, which its outcome and its writes may contain.
    fn is_secret(&self) -> bool {
        match &self.record.called {
            Called::Command { name, .. } => {
                takes_secret(&self.plugins, self.record.plugin.as_deref(), name)
            }
            Called::Timer(_) | Called::Handler { .. } => false,
        }
    }

    /// The outcome without secret fields.
    fn outcome(&self) -> Outcome {
        let outcome = self.record.outcome.clone();
        match &self.record.called {
            Called::Command { name, .. } => {
                without_secret_fields(&self.plugins, self.record.plugin.as_deref(), name, outcome)
            }
            Called::Timer(_) | Called::Handler { .. } => outcome,
        }
    }

    fn writes(&self) -> Writes<'_> {
        let plugin = self.record.plugin.as_deref();
        Writes {
            changes: &self.record.writes,
            schema: plugin
                .and_then(|plugin| self.plugins.schema(plugin))
                .map(Arc::as_ref),
        }
    }
}

/// The difference between a call and the same call on the other version, if there is one.
fn difference(
    present: &Run,
    candidate: Option<&Run>,
    same_layout: bool,
    dates: Dates,
) -> Option<Difference> {
    let mut writes = if same_layout {
        let other = candidate.map(Run::writes).unwrap_or_default();
        writes::differences(present.writes(), other, dates)
    } else {
        Vec::new()
    };
    if writes.is_empty()
        && candidate.is_some_and(|other| other.record.outcome == present.record.outcome)
    {
        return None;
    }
    let secret = present.is_secret() || candidate.is_some_and(Run::is_secret);
    if secret {
        writes.clear();
    }
    let (own, other) = shown_outcomes(present.outcome(), candidate.map(Run::outcome), secret);
    Some(Difference {
        line: present.line(Some(own)),
        fuel: candidate.map_or(0, |other| other.record.fuel),
        outcome: other,
        writes,
    })
}

/// The outcomes of both versions. Of long replies that differ, it shows the part where they begin to differ.
fn shown_outcomes(
    present: Outcome,
    candidate: Option<Outcome>,
    secret: bool,
) -> (Outcome, Option<Outcome>) {
    if let (Ok(one), Some(Ok(other))) = (&present, &candidate)
        && !secret
        && one != other
        && one.size_bytes().max(other.size_bytes()) > SHOWN_BYTES
    {
        let texts = [one, other].map(|reply| of_reply(reply).to_string());
        let [first, second] = around_difference(texts.each_ref().map(String::as_bytes));
        let shown = |part: &[u8], reply: &Reply| {
            let part = String::from_utf8_lossy(part);
            Ok(Reply::Text(format!(
                "{part} ({} bytes)",
                reply.size_bytes()
            )))
        };
        return (shown(&first, one), Some(shown(&second, other)));
    }
    let shown = |outcome| shown_outcome(outcome, secret);
    (shown(present), candidate.map(shown))
}

/// A call that only the new version has: a timer that the running version did not set.
fn only_candidate(run: &Run, dates: Dates) -> Difference {
    let secret = run.is_secret();
    Difference {
        line: run.line(None),
        writes: if secret {
            Vec::new()
        } else {
            writes::differences(Writes::default(), run.writes(), dates)
        },
        fuel: run.record.fuel,
        outcome: Some(shown_outcome(run.outcome(), secret)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_replies_are_shown_where_they_differ() {
        let reply = |middle| Ok(Reply::Text(format!("{0}{middle}{0}", "x".repeat(2_000))));
        let shown = |secret| {
            format!(
                "{:?}",
                shown_outcomes(reply("old"), Some(reply("new")), secret)
            )
        };
        assert!(shown(false).contains("xoldx") && shown(false).contains("xnewx"));
        assert!(shown(false).len() < 1_000);
        assert!(!shown(true).contains("xx"));
    }
}
