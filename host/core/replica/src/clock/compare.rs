//! Compares the members' wall clocks. A majority of them can correct the cluster's dates. A node whose clock differs
//! from the majority is reported.

use std::collections::BTreeMap;

use hostd_protocol::{ClockComparison, NodeId, TimeNs};

/// What a node reported about its clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockReport {
    /// Its wall clock.
    pub(super) wall: TimeNs,
    /// The cluster's time, if the node knows it.
    pub(super) time: Option<TimeNs>,
    /// The uptime of the node that received the report, at that moment.
    pub(super) at: TimeNs,
}

impl ClockReport {
    /// What its wall clock shows at this uptime.
    fn wall_at(&self, uptime: TimeNs) -> TimeNs {
        self.wall.saturating_add(uptime.saturating_sub(self.at))
    }
}

/// The last report of each member, and whether it is not the first one.
///
/// The first report may have waited until a connection was open, so its clocks seem to be behind by that time.
#[derive(Default)]
pub(super) struct Members(BTreeMap<NodeId, (ClockReport, bool)>);

/// A report that is older than this is not used.
const FORGOTTEN_AFTER_NS: TimeNs = 10_000_000_000;

impl Members {
    pub(super) fn record(&mut self, member: NodeId, report: ClockReport) {
        let is_prompt = self.0.contains_key(&member);
        self.0.insert(member, (report, is_prompt));
    }

    /// Without the reports that may have waited.
    pub(super) fn prompt(&self) -> Self {
        let prompt = self.0.iter().filter(|(_, (_, is_prompt))| *is_prompt);
        Self(prompt.map(|(member, report)| (*member, *report)).collect())
    }

    pub(super) fn forget_old(&mut self, uptime: TimeNs) {
        self.0
            .retain(|_, (report, _)| uptime.saturating_sub(report.at) < FORGOTTEN_AFTER_NS);
    }

    /// The cluster's time, if a member knows it.
    pub(super) fn known_time(&self, uptime: TimeNs) -> Option<TimeNs> {
        let times = self.0.values().filter_map(|(report, _)| {
            let passed = uptime.saturating_sub(report.at);
            Some(report.time?.saturating_add(passed))
        });
        times.max()
    }

    /// By how much each member's wall clock is ahead of a time.
    pub(super) fn ahead_of(&self, time: TimeNs, uptime: TimeNs) -> BTreeMap<NodeId, i64> {
        let clocks = self.0.iter();
        clocks
            .map(|(member, (report, _))| (*member, difference(report.wall_at(uptime), time)))
            .collect()
    }
}

/// The first time minus the second, in nanoseconds.
fn difference(one: TimeNs, other: TimeNs) -> i64 {
    let apart = i64::try_from(one.abs_diff(other)).unwrap_or(i64::MAX);
    if one < other { -apart } else { apart }
}

/// The smallest difference that a majority of all `clocks` has: positive when a majority is ahead, negative when one is
/// behind, and 0 when neither is the case. `None` while fewer than a majority are known.
pub(crate) fn majority_ahead(mut ahead: Vec<i64>, clocks: usize) -> Option<i64> {
    let majority = clocks / 2 + 1;
    ahead.sort_unstable();
    // A majority is ahead by this or more, and one by this or less.
    let low = ahead[ahead.len().checked_sub(majority)?];
    let high = ahead[majority - 1];
    Some(0.clamp(low, high))
}

/// Compares each clock with the majority's. Both `ahead` and `majority` are differences from the same time.
pub(crate) fn comparison(
    ahead: BTreeMap<NodeId, i64>,
    majority: i64,
    dates_ahead: i64,
) -> ClockComparison {
    let clocks = ahead.into_iter();
    ClockComparison {
        ahead_ns: clocks
            .map(|(member, ahead)| (member, ahead.saturating_sub(majority)))
            .collect(),
        dates_ahead_ns: dates_ahead,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_counts() {
        let ahead = |clocks: &[i64], count| majority_ahead(clocks.to_vec(), count);
        assert_eq!(ahead(&[7], 1), Some(7));
        assert_eq!(ahead(&[3, 5], 2), Some(3));
        assert_eq!(ahead(&[-3, 5], 2), Some(0), "they contradict each other");
        assert_eq!(ahead(&[-9, -3], 2), Some(-3));
        assert_eq!(ahead(&[1, 2, 3_600], 3), Some(2));
        assert_eq!(ahead(&[-3_600, 1, 2], 3), Some(1));
        assert_eq!(ahead(&[0, 3_600], 3), Some(0), "one is not known");
        assert_eq!(ahead(&[3_500, 3_600], 3), Some(3_500));
        assert_eq!(ahead(&[3_600], 3), None);
        assert_eq!(ahead(&[], 1), None);
        assert_eq!(ahead(&[5, 5, 5, -9, -9], 5), Some(5));
    }

    #[test]
    fn reported_clocks_continue_to_run() {
        let mut members = Members::default();
        let report = |wall, time| ClockReport { wall, time, at: 10 };
        members.record(1, report(100, None));
        members.record(2, report(80, Some(90)));
        assert_eq!(members.known_time(15), Some(95));
        let expected = BTreeMap::from([(1, 10), (2, -10)]);
        assert_eq!(members.ahead_of(95, 15), expected);
        assert_eq!(members.prompt().known_time(15), None);
        members.record(2, report(80, Some(90)));
        assert_eq!(members.prompt().known_time(15), Some(95));
        members.forget_old(10 + FORGOTTEN_AFTER_NS);
        assert_eq!(members.known_time(20), None);
    }
}
