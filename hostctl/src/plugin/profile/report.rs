//! Makes one row for each command of the counters of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::NodeId;
use hostd_protocol::profile::{NodeProfile, PluginProfile, Profiles, Usage};
use serde::Serialize;

/// What the rows can be sorted by.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Column {
    Command,
    Calls,
    Failures,
    Time,
    Fuel,
    Read,
    Written,
    MeanTime,
    MeanFuel,
    MeanRead,
    MeanWritten,
}

/// The totals of one command.
#[derive(Debug, Default, Serialize)]
pub(super) struct Row {
    pub(super) plugin: String,
    pub(super) command: String,
    /// `write` if it ran for log entries, else `read`.
    pub(super) kind: &'static str,
    pub(super) calls: u64,
    pub(super) failures: u64,
    pub(super) time_ns: u64,
    pub(super) fuel: u64,
    pub(super) rows_read: u64,
    pub(super) rows_written: u64,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) rows: Vec<Row>,
    /// What is missing from the rows.
    pub(super) warnings: Vec<String>,
}

/// The counters of one process at the start of the interval, if it had them, and at the end.
type Readings<'a, T> = (Option<&'a T>, &'a T);

impl Report {
    /// What was used between two readings, or up to the only one. Fails if no node has counted all the time.
    pub(super) fn new(
        first: Option<&Profiles>,
        last: &Profiles,
        plugin: Option<&str>,
    ) -> Result<Self, String> {
        let mut report = Self::default();
        let (mut nodes, mut problems) = (Vec::new(), Vec::new());
        let ids: BTreeSet<_> = first
            .into_iter()
            .chain([last])
            .flat_map(Profiles::keys)
            .collect();
        for &id in ids {
            match readings(id, first, last) {
                Ok(readings) => nodes.push((id, readings)),
                Err(problem) => problems.push(format!("node {id} {problem}")),
            }
        }
        if nodes.is_empty() {
            let problems = problems.join(", ");
            return Err(format!(
                "no node has complete counters: {problems}; run the command again"
            ));
        }
        for problem in problems {
            report
                .warnings
                .push(format!("{problem}, so its reads are missing"));
        }
        let profiles = nodes
            .iter()
            .flat_map(|&(_, (first, last))| first.into_iter().chain([last]));
        let names = profiles.flat_map(|profile| profile.plugins.keys());
        for name in names.collect::<BTreeSet<_>>() {
            if plugin.is_none_or(|plugin| plugin == name) {
                report.add_plugin(name, &nodes);
            }
        }
        Ok(report)
    }

    fn add_plugin(&mut self, name: &str, nodes: &[(NodeId, Readings<'_, NodeProfile>)]) {
        let mut ranked = Vec::new();
        for (id, (first, last)) in nodes {
            let Some(after) = last.plugins.get(name) else {
                continue;
            };
            let mut before = first.and_then(|first| first.plugins.get(name));
            if before
                .take_if(|before| before.epoch != after.epoch)
                .is_some()
            {
                self.warnings.push(format!(
                    "node {id} has loaded a snapshot or installed {name} again, so its earlier calls are missing"
                ));
            }
            // All nodes apply the same writes, so one node's count. In an interval that is the leader, because a follower
            // may be catching up. Otherwise it is the node that has counted for longest.
            let runs: u64 = after.applied.values().map(|usage| usage.runs).sum();
            let rank = (before.map(|_| last.is_leader), runs, last.is_leader);
            ranked.push((rank, (before, after)));
        }
        if ranked.is_empty() {
            self.warnings.push(format!(
                "{name} was removed during the interval, so its calls are missing"
            ));
        }
        let best = ranked.iter().max_by_key(|(rank, _)| *rank);
        self.add_rows((name, "write"), best.map(|it| it.1), |it| &it.applied);
        self.add_rows((name, "read"), ranked.iter().map(|it| it.1), |it| {
            &it.queried
        });
    }

    fn add_rows<'a>(
        &mut self,
        (plugin, kind): (&str, &'static str),
        nodes: impl IntoIterator<Item = Readings<'a, PluginProfile>>,
        commands: fn(&PluginProfile) -> &BTreeMap<String, Usage>,
    ) {
        let mut rows = BTreeMap::new();
        for (before, after) in nodes {
            for (command, after) in commands(after) {
                let before = before.and_then(|before| commands(before).get(command));
                let row = rows.entry(command).or_insert_with(|| Row {
                    plugin: plugin.to_owned(),
                    command: command.clone(),
                    kind,
                    ..Row::default()
                });
                row.add(&before.copied().unwrap_or_default(), after);
            }
        }
        self.rows
            .extend(rows.into_values().filter(|row| row.calls > 0));
    }

    /// Puts the largest first, and equal ones in the order of their names.
    pub(super) fn sort(&mut self, column: Column) {
        self.rows.sort_by(|one, other| {
            let by_value = other.value(column).total_cmp(&one.value(column));
            by_value.then_with(|| (&one.plugin, &one.command).cmp(&(&other.plugin, &other.command)))
        });
    }
}

/// The readings of a node, or why they cannot be compared.
fn readings<'a>(
    id: NodeId,
    first: Option<&'a Profiles>,
    last: &'a Profiles,
) -> Result<Readings<'a, NodeProfile>, &'static str> {
    let after = last.get(&id).ok_or("has left the cluster")?;
    let after = after.as_ref().ok_or("does not answer")?;
    let Some(first) = first else {
        return Ok((None, after));
    };
    let before = first.get(&id).ok_or("has joined during the interval")?;
    let before = before.as_ref().ok_or("did not answer at the start")?;
    if before.boot != after.boot {
        return Err("has restarted during the interval");
    }
    Ok((Some(before), after))
}

impl Row {
    fn add(&mut self, before: &Usage, after: &Usage) {
        let added = |count: fn(&Usage) -> u64| count(after).saturating_sub(count(before));
        self.calls += added(|it| it.calls);
        self.failures += added(|it| it.failures);
        self.fuel += added(|it| it.fuel);
        self.rows_read += added(|it| it.rows_read);
        self.rows_written += added(|it| it.rows_written);
        let mean_ns = match added(|it| it.sampled_runs) {
            // No run of the interval was timed, so the earlier ones stand in.
            0 => after.sampled_ns / after.sampled_runs.max(1),
            runs => added(|it| it.sampled_ns) / runs,
        };
        self.time_ns += mean_ns * added(|it| it.runs);
    }

    /// One call's share of a total.
    pub(super) fn mean(&self, total: u64) -> f64 {
        total as f64 / self.calls as f64
    }

    fn value(&self, column: Column) -> f64 {
        match column {
            Column::Command => 0.0,
            Column::Calls => self.calls as f64,
            Column::Failures => self.failures as f64,
            Column::Time => self.time_ns as f64,
            Column::Fuel => self.fuel as f64,
            Column::Read => self.rows_read as f64,
            Column::Written => self.rows_written as f64,
            Column::MeanTime => self.mean(self.time_ns),
            Column::MeanFuel => self.mean(self.fuel),
            Column::MeanRead => self.mean(self.rows_read),
            Column::MeanWritten => self.mean(self.rows_written),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each node: boot, epoch, writes and reads. The first one leads.
    fn cluster(nodes: &[[u64; 4]]) -> Profiles {
        let usage = |calls| Usage {
            calls,
            runs: calls,
            sampled_runs: 2,
            sampled_ns: 20,
            ..Usage::default()
        };
        let profiles = (1..).zip(nodes).map(|(id, &[boot, epoch, writes, reads])| {
            let plugin = PluginProfile {
                epoch,
                applied: [("set".to_owned(), usage(writes))].into(),
                queried: [("get".to_owned(), usage(reads))].into(),
            };
            let profile = NodeProfile {
                boot,
                is_leader: id == 1,
                plugins: [("kv".to_owned(), plugin)].into(),
            };
            (id, Some(profile))
        });
        profiles.collect()
    }

    fn calls(report: &Report) -> Vec<u64> {
        report.rows.iter().map(|row| row.calls).collect()
    }

    #[test]
    fn writes_count_once_and_reads_are_added_up() {
        let mut nodes = cluster(&[[0, 0, 2, 4], [0, 0, 5, 3]]);
        nodes.insert(3, None);
        let mut report = Report::new(None, &nodes, None).unwrap();
        assert_eq!(calls(&report), [5, 7]);
        assert!(report.warnings[0].starts_with("node 3 does not answer"));
        report.sort(Column::Time);
        assert_eq!(calls(&report), [7, 5]);
    }

    #[test]
    fn a_follower_that_catches_up_adds_no_writes_to_an_interval() {
        let first = cluster(&[[0, 0, 50, 1], [0, 0, 10, 1]]);
        let last = cluster(&[[0, 0, 53, 1], [0, 0, 90, 1]]);
        let report = Report::new(Some(&first), &last, None).unwrap();
        assert_eq!((calls(&report), report.rows[0].time_ns), (vec![3], 30));
    }

    #[test]
    fn a_plugin_that_was_removed_during_the_interval_gets_a_warning() {
        let [first, mut last] = [5, 9].map(|calls| cluster(&[[0, 0, calls, calls]]));
        for node in last.values_mut().flatten() {
            node.plugins.clear();
        }
        let report = Report::new(Some(&first), &last, Some("kv")).unwrap();
        assert!(report.warnings[0].starts_with("kv was removed"));
        let report = Report::new(Some(&first), &last, Some("other")).unwrap();
        assert!(report.warnings.is_empty());
    }

    #[test]
    fn counters_that_were_reset_are_not_subtracted() {
        let first = cluster(&[[0, 0, 5, 5]; 3]);
        let last = cluster(&[[1, 0, 9, 9], [0, 1, 8, 2], [0, 0, 6, 6]]);
        let report = Report::new(Some(&first), &last, None).unwrap();
        assert_eq!((calls(&report), report.warnings.len()), (vec![1, 3], 2));

        let last = cluster(&[[1, 0, 9, 9]; 3]);
        let error = Report::new(Some(&first), &last, None).unwrap_err();
        assert!(error.contains("node 2 has restarted"), "{error}");
    }
}
