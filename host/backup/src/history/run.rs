//! A command or a handler as one version of a plugin ran it, and how two such runs differ.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_machine::{CallRecord, Catalogue, Change};
use hostd_protocol::json::of_reply;
use hostd_protocol::{Difference, LogLine, Outcome, Reply, WriteDifference};
use hostd_schema::Dates;

use super::effects::{self, Compared};
use super::inner;
use super::words::{SHOWN_BYTES, shown_outcome};
use super::writes::{self, WRITES_MAX, Writes, around_difference};

/// A call as one version ran it.
pub(super) struct Run {
    pub(super) record: CallRecord,
    pub(super) term: u64,
    /// The plugins at that time. They say how its rows are decoded, and what is secret.
    pub(super) plugins: Arc<Catalogue>,
}

/// How runs are compared.
#[derive(Clone, Copy)]
pub(super) struct Comparison<'a> {
    /// A plugin whose writes must differ, because its versions store their state differently.
    pub(super) ignored: Option<&'a str>,
    pub(super) dates: Dates,
}

impl Run {
    /// The fuel of a plugin's part in the run.
    pub(super) fn fuel_of(&self, plugin: &str) -> u64 {
        if self.record.plugin.as_deref() == Some(plugin) {
            return self.record.fuel;
        }
        let nested = self.record.nested.iter();
        let own = nested.filter(|call| inner::callee(call) == plugin);
        own.map(|call| call.fuel).sum()
    }

    fn line(&self, outcome: Option<Outcome>) -> LogLine {
        let record = &self.record;
        LogLine {
            index: record.index,
            offset: record.offset,
            term: self.term,
            time: Some(record.time),
            logged: inner::logged(&self.plugins, record),
            fuel: outcome.is_some().then_some(record.fuel),
            outcome,
        }
    }

    /// Its line with its outcome, without secrets.
    pub(super) fn shown(&self) -> LogLine {
        let secret = inner::has_secret(&self.plugins, &self.record);
        self.line(Some(shown_outcome(self.outcome(), secret)))
    }

    /// The outcome without secret fields.
    fn outcome(&self) -> Outcome {
        inner::outcome(&self.plugins, &self.record)
    }

    /// The changes of a plugin that took effect. Of those with the same key, the last counts.
    fn changes_of(&self, plugin: &str) -> Vec<Change> {
        if self.record.plugin.as_deref() == Some(plugin) {
            return self.record.writes.clone();
        }
        let nested = self.record.nested.iter();
        let own = nested.filter(|call| call.took_effect && inner::callee(call) == plugin);
        own.flat_map(|call| &call.writes).cloned().collect()
    }
}

impl Comparison<'_> {
    /// The difference between the runs of the running version and of the candidate, if there is one. Only one of them may
    /// have run: a timer that the other did not set, or the handler of a request that it did not make.
    pub(super) fn difference(self, runs: [Option<&Run>; 2]) -> Option<Difference> {
        let [present, candidate] = runs;
        let records = runs.map(|run| run.map(|run| &run.record));
        let mut writes =
            effects::calls(runs.map(|run| run.map(|run| (&run.record, &*run.plugins))));
        let requests = records.map(|record| record.map_or(&[][..], |record| &record.requests));
        writes.extend(effects::requests(requests));
        writes.extend(self.writes(runs));
        let [one, other] = records.map(|record| record.map(|record| &record.outcome));
        if writes.is_empty() && one == other {
            return None;
        }
        let has_secret = |run: &&Run| inner::has_secret(&run.plugins, &run.record);
        let secret = runs.iter().flatten().any(has_secret);
        if secret {
            // Only the nested calls are described without it.
            writes.retain(|write| matches!(Compared::from_key(&write.key), Compared::Call(_)));
            if runs.iter().flatten().any(|run| !has_secret(run)) {
                writes.clear();
            }
        }
        let outcome = candidate.map(Run::outcome);
        let (line, outcome) = if let Some(present) = present {
            let (own, other) = shown_outcomes(present.outcome(), outcome, secret);
            (present.line(Some(own)), other)
        } else {
            let outcome = outcome.map(|outcome| shown_outcome(outcome, secret));
            (candidate?.line(None), outcome)
        };
        Some(Difference {
            line,
            fuel: candidate.map_or(0, |run| run.record.fuel),
            outcome,
            writes,
        })
    }

    /// The first writes that differ: of the command's own plugin, and then of its callees.
    fn writes(self, runs: [Option<&Run>; 2]) -> Vec<WriteDifference> {
        let records = || runs.iter().flatten().map(|run| &run.record);
        let own = records().find_map(|record| record.plugin.as_deref());
        let callees = records()
            .flat_map(|record| &record.nested)
            .map(inner::callee);
        let callees: BTreeSet<_> = callees.filter(|callee| Some(*callee) != own).collect();
        let plugins = own.into_iter().chain(callees);
        let compared = plugins.filter(|plugin| Some(*plugin) != self.ignored);
        let differences = compared.flat_map(|plugin| {
            let changes = runs.map(|run| run.map(|run| run.changes_of(plugin)));
            let [present, candidate] = [0, 1].map(|side| Writes {
                changes: changes[side].as_deref().unwrap_or_default(),
                schema: runs[side].and_then(|run| run.plugins.schema(plugin).map(Arc::as_ref)),
            });
            let mut differences = writes::differences(present, candidate, self.dates);
            if Some(plugin) != own {
                for write in &mut differences {
                    write.key = Compared::OfCallee(plugin, &write.key).to_key().into();
                }
            }
            differences
        });
        differences.take(WRITES_MAX).collect()
    }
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
