//! How two runs of a command or a handler differ.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use hostd_machine::{Called, Changed, ChangedKind};
use hostd_protocol::json::of_reply;
use hostd_protocol::{Compared, Difference, Logged, Outcome, Reply, WriteDifference};
use hostd_schema::{Dates, Schema};

use super::disclosure::{Disclosure, MASK};
use super::effects;
use super::requests;
use super::writes;
use super::writes::{WRITES_MAX, Writes, around_difference};
use crate::log::inner;
use crate::log::run::{Keys, Run};
use crate::log::words::{SHOWN_BYTES, shown_outcome};

/// How runs are compared.
#[derive(Clone, Copy)]
pub(crate) struct Comparison {
    pub(crate) dates: Dates,
}

impl Comparison {
    /// The difference between the runs of the running version and of the candidate, if there is one. Only one of them may
    /// have run: a timer that the other did not set, or the handler of a request that it did not make.
    pub(crate) fn difference(self, runs: [Option<&Run>; 2]) -> Option<Difference> {
        let [present, candidate] = runs;
        let records = runs.map(|run| run.map(|run| &run.record));
        let sides = runs.map(|run| run.map(|run| (&run.record, &*run.plugins)));
        let disclosure = LazyCell::new(|| Disclosure::of(runs, self.dates));
        let mut writes = effects::calls(sides);
        writes.extend(requests::differences(runs, self.dates, &disclosure));
        writes.extend(effects::events(sides, &disclosure));
        writes.extend(self.writes(runs, &disclosure));
        let [one, other] = records.map(|record| record.map(|record| &record.outcome));
        if writes.is_empty() && one == other {
            return None;
        }
        let secret = runs.iter().flatten().any(|run| run.has_secret());
        if secret && runs.iter().flatten().any(|run| !run.has_secret()) {
            // The version that knows of no secret would show it in its nested calls.
            writes.retain(|write| !matches!(write.compared, Compared::Call(_)));
        }
        let outcome = candidate.map(Run::outcome);
        let (mut line, outcome) = if let Some(present) = present {
            let (own, other) = shown_outcomes(present.outcome(), outcome, secret);
            (present.line(Some(own)), other)
        } else {
            let outcome = outcome.map(|outcome| shown_outcome(outcome, secret));
            (candidate?.line(None), outcome)
        };
        let record = &present.or(candidate)?.record;
        if let (Called::Timer(_), Logged::Own { detail, .. }) = (&record.called, &mut line.logged)
            && disclosure.hides_texts
        {
            *detail = format!(
                "{} {} {MASK}",
                record.plugin.as_deref().unwrap_or("-"),
                record.called.label()
            );
        }
        Some(Difference {
            line,
            fuel: candidate.map_or(0, |run| run.record.fuel),
            outcome,
            writes,
        })
    }

    /// The first writes that differ: of the command's own plugin, and then of its callees.
    fn writes(
        self,
        runs: [Option<&Run>; 2],
        disclosure: &impl Deref<Target = Disclosure>,
    ) -> Vec<WriteDifference> {
        let records = || runs.iter().flatten().map(|run| &run.record);
        let own = records().find_map(|record| record.plugin.as_deref());
        let callees = records()
            .flat_map(|record| &record.nested)
            .map(inner::callee);
        let callees: BTreeSet<_> = callees.filter(|callee| Some(*callee) != own).collect();
        let plugins = own.into_iter().chain(callees);
        let differences = plugins.flat_map(|plugin| {
            let sides = runs.map(|run| {
                run.map(|run| Writes {
                    effects: &run.record.effects,
                    plugin,
                    schema: run.schema_of(plugin),
                    time: run.record.time,
                })
            });
            let is_compared = |place: &Changed| match runs[0].map(|run| &run.keys) {
                _ if place.kind != ChangedKind::Key => true,
                Some(Keys::Unconverted(name, _)) => name != plugin,
                // The last id of a renamed table has another key. The ids themselves are in the rows.
                Some(Keys::Converted(..)) => {
                    let mut schemas = runs
                        .iter()
                        .flatten()
                        .filter_map(|it| it.plugins.schema(plugin));
                    let has_it = |schema: &Arc<Schema>| schema.is_sequence(&place.key);
                    schemas.clone().all(has_it) || !schemas.any(has_it)
                }
                _ => true,
            };
            let mut differences = writes::differences(sides, is_compared, self.dates, disclosure);
            if Some(plugin) != own {
                for write in &mut differences {
                    write.compared = Compared::OfCallee(plugin.into());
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
