//! Makes one list of the members' reports, and finds what none of them has.

use std::collections::BTreeMap;

use hostd_protocol::plugin_logs::{Logs, LogsQuery};
use hostd_protocol::{NodeId, TimeNs};

use crate::messages::LogsReport;

const CURSOR_BYTES_MAX: usize = 16 << 10;

/// What a client has seen.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// When the cluster was bootstrapped.
    cluster: TimeNs,
    /// Log index of the next entry.
    pub(super) writes: u64,
    /// Each node's process, and the number of its next line.
    pub(super) reads: BTreeMap<NodeId, (u64, u64)>,
}

impl Cursor {
    /// The cursor of another cluster, as after a restart of `hostd dev`, stands for the beginning.
    pub(super) fn parse(cluster: TimeNs, text: Option<&str>) -> Option<Self> {
        let text = Some(text.unwrap_or("0-0")).filter(|it| it.len() <= CURSOR_BYTES_MAX)?;
        let numbers = text.split('-').map(|it| u64::from_str_radix(it, 16).ok());
        let numbers: Vec<_> = numbers.collect::<Option<_>>()?;
        let (&[of, writes], reads) = numbers.split_first_chunk()?;
        let (reads, []) = reads.as_chunks::<3>() else {
            return None;
        };
        let mut cursor = Self {
            cluster,
            ..Self::default()
        };
        if of == cluster {
            cursor.writes = writes;
            cursor.reads = reads.iter().map(|it| (it[0], (it[1], it[2]))).collect();
        }
        Some(cursor)
    }

    fn text(&self) -> String {
        let reads = self
            .reads
            .iter()
            .flat_map(|(&id, &(boot, next))| [id, boot, next]);
        let numbers = [self.cluster, self.writes].into_iter().chain(reads);
        numbers
            .map(|it| format!("{it:x}"))
            .collect::<Vec<_>>()
            .join("-")
    }
}

/// A member without a report has not answered.
pub(super) fn merge(
    query: &LogsQuery,
    seen: &Cursor,
    reports: Vec<(NodeId, Option<LogsReport>)>,
) -> Logs {
    let mut logs = Logs::default();
    let mut next = Cursor {
        reads: BTreeMap::new(),
        ..*seen
    };
    // Each gap has the date on which it ends.
    let (mut writes, mut reads, mut gaps) = (Vec::new(), Vec::new(), Vec::new());
    for (id, report) in reports {
        let known = seen.reads.get(&id).copied();
        let Some(report) = report else {
            logs.unreachable.push(id);
            next.reads.extend(known.map(|known| (id, known)));
            continue;
        };
        let from = known.filter(|it| it.0 == report.boot).map(|it| it.1);
        if let (None, Some(date)) = (from, report.restarted) {
            gaps.push((
                date,
                format!("node {id} has restarted, and has lost the lines of its earlier reads"),
            ));
        }
        let dropped = report
            .reads
            .complete
            .start
            .saturating_sub(from.unwrap_or(0));
        if dropped > 0 {
            let gap = format!(
                "node {id} has dropped {dropped} of the lines of its reads, to keep newer ones"
            );
            gaps.push((report.reads.lost_until, gap));
        }
        next.reads
            .insert(id, (report.boot, report.reads.complete.end));
        reads.extend(report.reads.lines);
        writes.push(report.writes);
    }

    // All nodes make the same lines of an entry, so each entry's are taken from one node.
    writes.sort_by_key(|part| part.complete.start);
    for part in writes {
        if part.complete.start > next.writes {
            let entries = match (next.writes, part.complete.start) {
                (0, end) => format!("before revision {end}"),
                (first, end) => format!("from revision {first} to {}", end - 1),
            };
            let gap = format!(
                "lines of writes {entries} may be missing: nodes keep only the newest, in memory"
            );
            gaps.push((part.lost_until, gap));
        }
        let new = part.lines.into_iter().filter(|it| it.0 >= next.writes);
        logs.lines.extend(new.map(|(_, line)| line));
        next.writes = next.writes.max(part.complete.end);
    }
    logs.lines.extend(reads.into_iter().map(|(_, line)| line));
    logs.lines.sort_by_key(|line| line.time);

    let older = query
        .tail
        .map_or(0, |tail| logs.lines.len().saturating_sub(tail as usize));
    logs.has_older = older > 0;
    let left_out = logs.lines.drain(..older).next_back();
    // A gap before all that was asked for does not matter.
    let start = left_out
        .map(|line| line.time + 1)
        .or(query.since)
        .unwrap_or(0);
    gaps.retain(|(end, _)| *end >= start);
    logs.gaps = gaps.into_iter().map(|(_, gap)| gap).collect();
    logs.cursor = next.text();
    logs
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use hostd_protocol::Revision;
    use hostd_protocol::plugin_logs::{Level, Line, Place};

    use super::*;
    use crate::messages::LogsPart;

    /// Merges nodes that have one line for each of these entries. Returns the entries, the gaps and the next index.
    fn merged(cursor: &str, nodes: [Range<u64>; 2]) -> (Vec<u64>, Vec<String>, u64) {
        let line = |index| Line {
            time: index,
            level: Level::Info,
            place: Place::Write(Revision::start_of(index)),
            command: "say".into(),
            caller: "admin".into(),
            source: None,
            code: None,
            message: "the same".into(),
        };
        let part = |complete: Range<u64>| LogsPart {
            lines: complete.clone().map(|index| (index, line(index))).collect(),
            lost_until: complete.start,
            complete,
        };
        let reports = nodes.map(|entries| {
            Some(LogsReport {
                boot: 1,
                restarted: None,
                writes: part(entries),
                reads: part(0..0),
            })
        });
        let query = LogsQuery {
            plugin: "web".into(),
            after: None,
            since: None,
            tail: None,
            level: None,
        };
        let parse = |text: &str| Cursor::parse(7, Some(text)).unwrap();
        let logs = merge(&query, &parse(cursor), (1..).zip(reports).collect());
        let entries = logs.lines.iter().map(|line| line.time).collect();
        (entries, logs.gaps, parse(&logs.cursor).writes)
    }

    #[test]
    fn nodes_that_lag_or_have_restarted_cause_no_doubles() {
        assert_eq!(merged("7-1", [2..5, 0..3]), (vec![1, 2, 3, 4], vec![], 5));
        assert_eq!(merged("7-9", [2..5, 0..3]), (vec![], vec![], 9));
    }

    #[test]
    fn entries_that_no_node_has_are_named() {
        let (entries, gaps, _) = merged("7-1", [5..6, 0..2]);
        assert_eq!(entries, [1, 5]);
        assert!(gaps[0].contains("from revision 2 to 4"), "{gaps:?}");
    }

    #[test]
    fn the_cursor_of_another_cluster_begins_anew() {
        assert_eq!(merged("6-9", [0..2, 0..1]), (vec![0, 1], vec![], 2));
    }
}
