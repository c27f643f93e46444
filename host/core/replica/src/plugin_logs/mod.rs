//! Gathers the output of a plugin from all members. No node remembers who follows: the cursor has all of that.
//!
//! It must not know: what a line means, and who may read it.

mod merge;

use std::sync::Arc;

use futures_util::future::join_all;
use hostd_machine::{PluginLogs, Ring};
use hostd_protocol::{
    Failure, FailureCode,
    plugin_logs::{Logs, LogsQuery},
};
use tokio::time::Instant;

use self::merge::{Cursor, merge};
use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{Destination, LogsPart, LogsQuestion, LogsReport, PeerRequest, PeerResponse},
};

/// The lines that plugins have written here, and the way to those of the other members.
pub(crate) struct PluginOutput {
    cluster: Arc<Cluster>,
    plugin_logs: Arc<PluginLogs>,
    /// Random number of this process.
    boot: u64,
    /// When this process started, if the node was a member before.
    restarted: Option<Instant>,
}

impl PluginOutput {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        plugin_logs: &Arc<PluginLogs>,
        boot: u64,
        restarted: Option<Instant>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            plugin_logs: Arc::clone(plugin_logs),
            boot,
            restarted,
        })
    }

    /// The lines that the members have, each once.
    pub(crate) async fn plugin_logs(&self, mut query: LogsQuery) -> Result<Logs, Failure> {
        let cluster = self.cluster.state().latest().bootstrapped().unwrap_or(0);
        let cursor = Cursor::parse(cluster, query.after.take().as_deref()).ok_or_else(|| {
            let message = "`after` must be the cursor of an earlier answer";
            Failure::new(FailureCode::InvalidArgument, message)
        })?;
        let reports = self.cluster.nodes().into_iter().map(|(id, node)| {
            let question = LogsQuestion {
                query: query.clone(),
                writes_from: cursor.writes,
                reads_from: cursor.reads.get(&id).copied(),
            };
            async move {
                if id == self.cluster.id() {
                    return (id, Some(self.logs_report(&question)));
                }
                let request = PeerRequest::PluginLogs(Box::new(question));
                match self
                    .cluster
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
        // Read before the lines, so that no entry is reported with half of its lines.
        let applied = self.cluster.state().latest().position();
        let writes_end = applied.map_or(0, |position| position.index + 1);
        let kept = self.plugin_logs.of(&question.query.plugin);
        let reads_from = question.reads_from.filter(|(boot, _)| *boot == self.boot);
        let reads_from = reads_from.map_or(0, |(_, number)| number);
        let uptime = self.restarted.map(|at| at.elapsed().as_nanos() as u64);
        LogsReport {
            boot: self.boot,
            restarted: uptime.map(|uptime| self.cluster.state().date().saturating_sub(uptime)),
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
