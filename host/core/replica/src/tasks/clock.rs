//! The task that maintains the cluster's clock. The leader compares it with the members' wall clocks, and followers
//! copy it from the leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use hostd_machine::View;
use hostd_protocol::{ClockComparison, Command, NodeId, TimeNs, show_apart};
use tokio::time::{sleep, timeout};

use crate::{
    clock::{comparison, majority_ahead},
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{PeerRequest, PeerResponse},
    observe,
    proposer::Proposer,
};

/// How often the clocks are compared.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same while this node does not know the cluster's time.
const RETRY: Duration = Duration::from_millis(50);

/// An answer that took longer says little about the exact time.
const PROMPT_NS: TimeNs = 100_000_000;

/// An answer does not say when exactly the leader read its clock. A node that does not know the time yet would be wrong
/// by up to the time that the answer took, so it ignores answers that took longer than this.
const FIRST_ANSWER_NS: TimeNs = 1_000_000_000;

/// How long a new leader waits for the wall clocks of a majority. Without them it cannot know how long the cluster was
/// off, and all TTLs expire later by that time. They never expire earlier.
const CLOCKS_TIMEOUT_NS: TimeNs = 3_000_000_000;

/// Steering corrects differences up to this size. Larger ones are corrected in the dates.
const STEERED_MAX_NS: u64 = 1_000_000_000;

/// The wall clocks of a majority must have differed from the dates for this long before the dates are corrected: a
/// clock that is wrong for some seconds changes nothing, even in a cluster of one node.
const LASTING_NS: TimeNs = 60_000_000_000;

/// How long a correction may take to be logged.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the replica stops.
pub(crate) async fn keep(cluster: Arc<Cluster>, proposer: Proposer) {
    let clock = cluster.state().clock();
    if clock.is_manual() {
        proposer.open();
        return;
    }
    let mut leadership = cluster.leadership();
    let mut keeper = Keeper::default();
    loop {
        let pause = if leadership.borrow_and_update().here {
            keeper.lead(&cluster, &proposer).await
        } else {
            keeper.follow(&cluster).await
        };
        if clock.now().is_some() {
            proposer.open();
            // Saving may block on the disk, and Raft needs this thread.
            let clock = Arc::clone(clock);
            let mode = &cluster.config().mode;
            let _ = mode.beside(move || clock.save()).await;
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            () = clock.next_report() => {}
            () = sleep(pause) => {}
        }
    }
}

/// What a node remembers from one comparison to the next.
#[derive(Default)]
struct Keeper {
    /// Since when this node has led without knowing the time.
    unknown_since: Option<TimeNs>,
    /// By how much dates are off, and since when.
    off: Option<(i64, TimeNs)>,
    named: Named,
}

impl Keeper {
    async fn lead(&mut self, cluster: &Cluster, proposer: &Proposer) -> Duration {
        let clock = cluster.state().clock();
        let view = cluster.state().latest();
        clock.hear(cluster.id(), clock.wall(), clock.now());
        if clock.now().is_none() {
            let Some(time) = self.first_time(cluster, &view) else {
                return RETRY;
            };
            clock.begin(time);
        }
        let Some((time, ahead)) = clock.members_ahead() else {
            return RETRY;
        };
        let correction = view.dates().correction();
        let voters = cluster.state().voters();
        let off = majority_off(&ahead, &voters, correction);
        let is_small = off.unwrap_or(0).unsigned_abs() <= STEERED_MAX_NS;
        clock.steer(if is_small { off.unwrap_or(0) } else { 0 });
        let Some(off) = off else {
            return CHECK_INTERVAL;
        };
        let right = correction.saturating_add(off);
        let dates_ahead = view.dates().correction_at(time).saturating_sub(right);
        let compared = comparison(ahead, right, dates_ahead);
        self.named.name(&compared, |_| true);
        clock.set_compared(compared);
        if is_small || !cluster.state().is_served() {
            self.off = None;
        } else if self.has_lasted(off, clock.uptime()) {
            correct_dates(proposer, right, off).await;
        }
        CHECK_INTERVAL
    }

    /// The time at which a cluster continues after all its nodes were off; `None` while too little is known.
    fn first_time(&mut self, cluster: &Cluster, view: &View) -> Option<TimeNs> {
        let clock = cluster.state().clock();
        let applied = view.time();
        let uptime = clock.uptime();
        let since = *self.unknown_since.get_or_insert(uptime);
        let (known, ahead) = clock.reported(applied, uptime);
        if let Some(known) = known {
            return Some(known.max(applied));
        }
        let correction = view.dates().correction();
        if let Some(off) = majority_off(&ahead, &cluster.state().voters(), correction) {
            observe::clock_begins(false);
            return Some(applied.saturating_add(off.try_into().unwrap_or(0)));
        }
        if uptime.saturating_sub(since) < CLOCKS_TIMEOUT_NS {
            return None;
        }
        observe::clock_begins(true);
        tracing::warn!(
            "no majority of the nodes has reported the time: deadlines end later by the time for which the cluster was off"
        );
        Some(applied)
    }

    /// Whether dates have been off by this for long enough.
    fn has_lasted(&mut self, off: i64, uptime: TimeNs) -> bool {
        let same = |(before, _): &(i64, TimeNs)| before.abs_diff(off) <= STEERED_MAX_NS;
        let known = self.off.filter(same);
        let (_, since) = *self.off.insert(known.unwrap_or((off, uptime)));
        uptime.saturating_sub(since) >= LASTING_NS
    }

    async fn follow(&mut self, cluster: &Cluster) -> Duration {
        let clock = cluster.state().clock();
        (self.unknown_since, self.off) = (None, None);
        let asked = clock.uptime();
        let request = PeerRequest::Clock {
            wall: clock.wall(),
            time: clock.now(),
        };
        match cluster.ask_leader_once(request, REQUEST_TIMEOUT).await {
            Ok(PeerResponse::Clock {
                time: Some(time),
                compared,
            }) => {
                let took = clock.uptime().saturating_sub(asked);
                if clock.now().is_none() && took > FIRST_ANSWER_NS {
                    return RETRY;
                }
                clock.follow(asked, time);
                self.named.name(&compared, |member| member == cluster.id());
                clock.set_compared(compared);
                // After a slow answer the time is uncertain, so this node asks again soon.
                if took < PROMPT_NS {
                    CHECK_INTERVAL
                } else {
                    RETRY
                }
            }
            // A leader that does not know the time yet needs a second, prompt report.
            Err(_) if clock.now().is_some() => CHECK_INTERVAL,
            _ => RETRY,
        }
    }
}

/// By how much the wall clocks of a majority of the voters are ahead of the date.
#[hostd_planted::site("one-clock-decides")]
fn majority_off(
    ahead: &BTreeMap<NodeId, i64>,
    voters: &BTreeSet<NodeId>,
    correction: i64,
) -> Option<i64> {
    let known = voters.iter().filter_map(|voter| ahead.get(voter));
    let off = known.map(|ahead| ahead.saturating_sub(correction));
    majority_ahead(off.collect(), voters.len())
}

/// Logs the correction that makes the dates right.
async fn correct_dates(proposer: &Proposer, correction: i64, off: i64) {
    tracing::warn!(
        "the cluster's dates are {}. They are corrected within a minute; deadlines are not affected",
        show_apart(off.saturating_neg())
    );
    let command = Command::Dates { correction };
    let Ok(mut proposal) = proposer.enqueue(&[&command], Vec::new(), None) else {
        return;
    };
    // If this fails, the next comparison finds the dates wrong again.
    drop(timeout(ANSWER_TIMEOUT, proposal.applied()).await);
}

/// The members whose clocks were reported as wrong, with the difference at that time.
#[derive(Default)]
struct Named(BTreeMap<NodeId, i64>);

impl Named {
    /// Logs which clocks are wrong, among the nodes that `concerned` selects. Each is logged once, and again if the
    /// difference has changed much.
    fn name(&mut self, compared: &ClockComparison, concerned: impl Fn(NodeId) -> bool) {
        for (&node, &ahead) in &compared.ahead_ns {
            if !concerned(node) {
                continue;
            }
            let before = self.0.get(&node).copied();
            if !ClockComparison::is_wrong(ahead) {
                // A clock close to the limit would be reported again and again.
                if before.is_some() && !ClockComparison::is_wrong(ahead.saturating_mul(2)) {
                    self.0.remove(&node);
                    tracing::info!(node, "the clock of node {node} is right again");
                }
                continue;
            }
            if before.is_some_and(|before| before.abs_diff(ahead) <= before.unsigned_abs() / 2) {
                continue;
            }
            self.0.insert(node, ahead);
            tracing::warn!(
                node,
                "the clock of node {node} is {}: set it right, best with NTP. Deadlines do not depend on it, but certificates do",
                show_apart(ahead)
            );
        }
    }
}
