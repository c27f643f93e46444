//! The cluster's clock. It measures elapsed time and continues under every leader, so a deadline of ten seconds ends
//! after ten seconds even if a wall clock is wrong.
//!
//! Each node has an anchor: the cluster's time at a moment of its uptime clock, which counts from the start of the
//! machine. Followers ask the leader once a second, so the next leader continues from there. The anchor is saved for the
//! next process on the same machine, which is of use as long as the machine was not restarted.
//!
//! Wall clocks are used for two things. The clock is steered towards the majority's, at most a millisecond a second;
//! larger differences are corrected in the dates and not in the clock. And after a majority of the machines was off, the
//! wall clocks show for how long.
//!
//! The clock of a private copy is manual instead: see [`Uptime::for_manual_clock`].
//!
//! This module must not know who leads, or when clocks are compared: [`crate::tasks::clock`] decides that.

mod compare;

use std::{collections::BTreeMap, sync::Arc};

use hostd_protocol::{ClockComparison, NodeId, TimeNs};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::compare::{ClockReport, Members};
pub(crate) use self::compare::{comparison, majority_ahead};
use crate::{
    config::{Clock, Uptime},
    messages::PeerResponse,
};

/// Steering changes the clock's speed by one part in so many: a millisecond a second.
const STEERING: TimeNs = 1_000;

/// Between two comparisons, the clocks of two nodes drift apart by at most one part in so many: half of that is the
/// drift of the machines, half is steering.
const DRIFT: TimeNs = 500;

/// The anchor is saved again when it has moved by this much.
const KEPT_EXACTLY_NS: u64 = 10_000_000;

/// [`Uptime::kept`] of a manual clock, which has no offset from the uptime.
const MANUAL: i64 = i64::MIN;

/// The uptime in the anchor of a clock that is held. It never comes, so no time passes.
const NEVER: TimeNs = TimeNs::MAX;

impl Uptime {
    /// For a cluster of one node: holds its clock at the last applied entry, until
    /// [`Replica::advance_clock`](crate::Replica::advance_clock) or [`Replica::run_clock`](crate::Replica::run_clock).
    /// It is never compared with the wall clock.
    pub fn for_manual_clock(self) -> Self {
        let kept = Some(MANUAL);
        Self { kept, ..self }
    }
}

/// The cluster's clock, as one node has it.
pub(crate) struct ClusterClock {
    wall: Clock,
    uptime: Uptime,
    state: Mutex<State>,
    /// Whether this node knows the cluster's time. Once true, it stays so.
    known: watch::Sender<bool>,
    /// A member has reported its clocks.
    new_report: Notify,
}

#[derive(Default)]
struct State {
    anchor: Option<Anchor>,
    /// The cluster's time minus the uptime, as it was saved last.
    kept: Option<i64>,
    /// What the members have reported to this leader.
    members: Members,
    compared: ClockComparison,
}

/// The cluster's time at one moment, and how it continues.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time: TimeNs,
    /// The machine's uptime at that moment.
    at: TimeNs,
    /// What steering is still to add.
    steer: i64,
    /// By how much the leader's clock may have been ahead of this one; `None` on the leader itself.
    slack: Option<TimeNs>,
}

impl Anchor {
    fn new(time: TimeNs, at: TimeNs) -> Self {
        Self {
            time,
            at,
            steer: 0,
            slack: None,
        }
    }

    fn passed(&self, uptime: TimeNs) -> TimeNs {
        uptime.saturating_sub(self.at)
    }

    fn steered(&self, uptime: TimeNs) -> i64 {
        let most = i64::try_from(self.passed(uptime) / STEERING).unwrap_or(i64::MAX);
        self.steer.clamp(-most, most)
    }

    fn time_at(&self, uptime: TimeNs) -> TimeNs {
        let time = self.time.saturating_add(self.passed(uptime));
        time.saturating_add_signed(self.steered(uptime))
    }

    /// The same clock, with a later anchor.
    fn moved(&self, uptime: TimeNs) -> Self {
        Self {
            time: self.time_at(uptime),
            at: uptime,
            steer: self.steer - self.steered(uptime),
            slack: self.slack.map(|slack| slack + self.passed(uptime) / DRIFT),
        }
    }
}

impl ClusterClock {
    pub(crate) fn new(wall: Clock, uptime: Uptime) -> Arc<Self> {
        let anchor = uptime.kept.map(|kept| {
            if kept == MANUAL {
                return Anchor::new(0, NEVER);
            }
            let at = (uptime.now)();
            Anchor::new(at.saturating_add_signed(kept), at)
        });
        Arc::new(Self {
            known: watch::Sender::new(anchor.is_some()),
            state: Mutex::new(State {
                anchor,
                kept: uptime.kept,
                ..State::default()
            }),
            wall,
            uptime,
            new_report: Notify::new(),
        })
    }

    pub(crate) fn is_manual(&self) -> bool {
        self.uptime.kept == Some(MANUAL)
    }

    pub(crate) fn is_held(&self) -> bool {
        self.state.lock().anchor.is_some_and(|it| it.at == NEVER)
    }

    /// Stops a manual clock at this time, until [`ClusterClock::begin`].
    pub(crate) fn hold(&self, time: TimeNs) {
        assert!(self.is_manual(), "only a copy's clock can be held");
        self.state.lock().anchor = Some(Anchor::new(time, NEVER));
    }

    /// The machine's wall clock.
    pub(crate) fn wall(&self) -> TimeNs {
        (self.wall)()
    }

    pub(crate) fn uptime(&self) -> TimeNs {
        (self.uptime.now)()
    }

    /// The cluster's time, once this node knows it.
    pub(crate) fn now(&self) -> Option<TimeNs> {
        let state = self.state.lock();
        // Read within the lock, so that the clock never falls.
        let uptime = self.uptime();
        Some(state.anchor?.time_at(uptime))
    }

    /// The latest time that the leader's clock may show now.
    pub(crate) fn latest(&self) -> Option<TimeNs> {
        let state = self.state.lock();
        let uptime = self.uptime();
        let Anchor { time, slack, .. } = state.anchor?.moved(uptime);
        Some(time.saturating_add(slack.unwrap_or(0)))
    }

    /// Waits until this node knows the cluster's time.
    pub(crate) async fn known(&self) {
        let mut known = self.known.subscribe();
        // Its sender lives as long as the clock.
        drop(known.wait_for(|known| *known).await);
    }

    /// The time for a new entry. If the last applied entry has a later one, the clock continues from that.
    #[hostd_planted::site("wall-clock-rules")]
    pub(crate) fn stamp(&self, applied: TimeNs) -> TimeNs {
        let mut state = self.state.lock();
        let uptime = self.uptime();
        match &mut state.anchor {
            Some(anchor) if anchor.time_at(uptime) >= applied => anchor.time_at(uptime),
            Some(Anchor { at: NEVER, .. }) => applied,
            // Proposals are only accepted once the clock is known.
            anchor => {
                *anchor = Some(Anchor::new(applied, uptime));
                applied
            }
        }
    }

    /// From now on this is the cluster's time.
    pub(crate) fn begin(&self, time: TimeNs) {
        {
            let mut state = self.state.lock();
            let uptime = self.uptime();
            state.anchor = Some(Anchor::new(time, uptime));
        }
        self.known.send_replace(true);
    }

    /// Copies the leader's clock, which showed `time` at some moment since the uptime `asked`.
    pub(crate) fn follow(&self, asked: TimeNs, time: TimeNs) {
        {
            let mut state = self.state.lock();
            let uptime = self.uptime();
            let took = uptime.saturating_sub(asked);
            let latest = time.saturating_add(took);
            let own = state.anchor.map(|anchor| anchor.time_at(uptime));
            // The leader's clock is between the two now. A slow answer says little about the exact time, so this clock
            // is moved no further than it must.
            let here = own.map(|own| own.clamp(time, latest));
            let here = here.unwrap_or(time.saturating_add(took / 2));
            state.anchor = Some(Anchor {
                slack: Some(latest - here),
                ..Anchor::new(here, uptime)
            });
        }
        self.known.send_replace(true);
    }

    /// On the leader: moves the clock by this much, at the speed of steering.
    pub(crate) fn steer(&self, by: i64) {
        let mut state = self.state.lock();
        let uptime = self.uptime();
        if let Some(anchor) = &mut state.anchor {
            *anchor = Anchor {
                steer: by,
                slack: None,
                ..anchor.moved(uptime)
            };
        }
    }

    /// Saves the clock for the next process on this machine, unless what is saved is still right.
    pub(crate) fn save(&self) {
        let kept = {
            let mut state = self.state.lock();
            let uptime = self.uptime();
            let Some(anchor) = state.anchor else { return };
            let offset = anchor.time_at(uptime) as i64 - uptime as i64;
            let is_near = |kept: i64| kept.abs_diff(offset) < KEPT_EXACTLY_NS;
            if state.kept.is_some_and(is_near) {
                return;
            }
            state.kept = Some(offset);
            offset
        };
        (self.uptime.keep)(kept);
    }

    /// Saves the times that a member's clocks show.
    pub(crate) fn hear(&self, member: NodeId, wall: TimeNs, time: Option<TimeNs>) {
        let at = self.uptime();
        self.state
            .lock()
            .members
            .record(member, ClockReport { wall, time, at });
    }

    /// Saves the times that another node's clocks show, and returns the answer for it.
    pub(crate) fn answer(
        &self,
        member: NodeId,
        wall: TimeNs,
        time: Option<TimeNs>,
    ) -> PeerResponse {
        self.hear(member, wall, time);
        let now = self.now();
        if now.is_none() {
            self.new_report.notify_one();
        }
        PeerResponse::Clock {
            time: now,
            compared: self.compared(),
        }
    }

    /// The cluster's time, and by how much each member's wall clock is ahead of it.
    pub(crate) fn members_ahead(&self) -> Option<(TimeNs, BTreeMap<NodeId, i64>)> {
        let time = self.now()?;
        let uptime = self.uptime();
        let mut state = self.state.lock();
        state.members.forget_old(uptime);
        Some((time, state.members.ahead_of(time, uptime)))
    }

    /// Waits until a member reports its clocks to a node that leads and does not know the time.
    pub(crate) async fn next_report(&self) {
        self.new_report.notified().await;
    }

    /// What the members have reported, at this uptime: the cluster's time, if one knows it, and by how much their wall
    /// clocks are ahead of `time`.
    pub(crate) fn reported(
        &self,
        time: TimeNs,
        uptime: TimeNs,
    ) -> (Option<TimeNs>, BTreeMap<NodeId, i64>) {
        let members = self.state.lock().members.prompt();
        (members.known_time(uptime), members.ahead_of(time, uptime))
    }

    /// Saves how the members' wall clocks compare.
    pub(crate) fn set_compared(&self, compared: ClockComparison) {
        self.state.lock().compared = compared;
    }

    /// How the members' wall clocks compare, as the leader found last.
    pub(crate) fn compared(&self) -> ClockComparison {
        self.state.lock().compared.clone()
    }
}
