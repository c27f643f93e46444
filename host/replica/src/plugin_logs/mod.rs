//! Gathers the output of a plugin from all members. No node remembers who follows: the cursor has all of that.
//!
//! It must not know: what a line means, and who may read it.

mod merge;

use futures_util::future::join_all;
use hostd_machine::Ring;
use hostd_protocol::plugin_logs::{Logs, LogsQuery};
use hostd_protocol::{Failure, FailureCode};

use self::merge::{Cursor, merge};
use crate::messages::{Destination, LogsPart, LogsQuestion, LogsReport, PeerRequest, PeerResponse};
use crate::replica::{REQUEST_TIMEOUT, Replica};

impl Replica {
    /// The lines that the members have, each once. They must run cluster version 13.
    pub async fn plugin_logs(&self, mut query: LogsQuery) -> Result<Logs, Failure> {
        let cluster = self.views().latest().bootstrapped().unwrap_or(0);
        let cursor = Cursor::parse(cluster, query.after.take().as_deref()).ok_or_else(|| {
            let message = "`after` must be the cursor of an earlier answer";
            Failure::new(FailureCode::InvalidArgument, message)
        })?;
        let reports = self.nodes().into_iter().map(|(id, node)| {
            let question = LogsQuestion {
                query: query.clone(),
                writes_from: cursor.writes,
                reads_from: cursor.reads.get(&id).copied(),
            };
            async move {
                if id == self.id() {
                    return (id, Some(self.logs_report(&question)));
                }
                let request = PeerRequest::PluginLogs(Box::new(question));
                match self
                    .ask(Destination::Member(id, node), request, 2 * REQUEST_TIMEOUT)
                    .await
                {
                    Ok(PeerResponse::PluginLogs(report)) => (id, Some(*report)),
                    _ => (id, None),
                }
            }
        });
        let reports = join_all(reports).await;
        Ok(merge(&query, &cursor, reports))
    }

    /// This node's part of the answer.
    pub(crate) fn logs_report(&self, question: &LogsQuestion) -> LogsReport {
        let inner = self.inner();
        // Read before the lines, so that no entry is reported with half of its lines.
        let applied = inner.views.latest().position();
        let writes_end = applied.map_or(0, |position| position.index + 1);
        let kept = inner.plugin_logs.of(&question.query.plugin);
        let reads_from = question.reads_from.filter(|(boot, _)| *boot == inner.boot);
        let reads_from = reads_from.map_or(0, |(_, number)| number);
        let uptime = inner.restarted.map(|at| at.elapsed().as_nanos() as u64);
        LogsReport {
            boot: inner.boot,
            restarted: uptime.map(|uptime| self.date().saturating_sub(uptime)),
            writes: part(
                &kept.writes,
                question.writes_from..writes_end,
                &question.query,
            ),
            reads: part(&kept.reads, reads_from..kept.reads.end(), &question.query),
        }
    }
}

fn part(ring: &Ring, positions: std::ops::Range<u64>, query: &LogsQuery) -> LogsPart {
    let selected = ring.lines.iter().rev().filter(|(position, line)| {
        positions.contains(position)
            && query.since.is_none_or(|since| line.time >= since)
            && query.level.is_none_or(|level| line.level <= level)
    });
    // One more tells that there are older ones.
    let selected = selected.take(query.tail.map_or(usize::MAX, |tail| tail as usize + 1));
    let mut lines: Vec<_> = selected.map(|(at, line)| (*at, (**line).clone())).collect();
    lines.reverse();
    LogsPart {
        lines,
        complete: ring.complete_from..positions.end,
        lost_until: ring.lost_until,
    }
}
