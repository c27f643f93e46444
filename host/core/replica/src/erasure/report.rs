//! Computes the moment before which all is erased. It is the oldest among the members and their archives, and each of those
//! follows from the files that are left, never from the schedule.

use std::{collections::BTreeMap, time::Duration};

use hostd_machine::{Cut, View};
use hostd_protocol::{
    NodeId, TimeNs,
    erasure::{Erasure, Hold},
};

use super::{Eraser, files};
use crate::{
    archiving::Archiving,
    messages::{ErasureReport, PeerRequest, PeerResponse},
};

/// How long a survey waits for a member. The status must be quick when one is down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

fn clean_at(cut: Option<Cut>) -> TimeNs {
    cut.map_or(0, |cut| cut.clean)
}

impl ErasureReport {
    fn hold(&mut self, clean: TimeNs, kind: &str, reason: String) {
        self.clean = self.clean.min(clean);
        self.holds.push(Hold::new(kind, reason));
    }
}

impl Eraser {
    /// How far this node has erased.
    pub(crate) async fn report(&self) -> ErasureReport {
        let (id, state) = (self.cluster.id(), self.cluster.state());
        let config = self.cluster.config().clone();
        let list = move || Ok((files::set_aside(&config)?, files::snapshots(&config)?));
        let listed = self.beside(list).await;
        // In this order: a deletion that was acknowledged by now is in the log of some member.
        let (now, logged) = (state.now(), self.log.reader().last_index());
        let view = state.latest();
        let is_current = view.position().is_some_and(|it| it.index >= logged);
        let (rounds, progress) = (view.erasure().rounds(), self.progress.lock());
        let mut report = ErasureReport {
            bound: self.bound.get().copied(),
            clean: clean_at(rounds.cut_at(progress.done)).min(if is_current {
                now
            } else {
                view.time()
            }),
            ..ErasureReport::default()
        };
        let problem = match progress.waits {
            _ if report.bound.is_none() => Some("runs without --erase-after; add it".into()),
            _ if state.quarantined() => Some("is quarantined; start it with --recover".into()),
            waits => waits.map(|it| format!("waits {it}")),
        };
        drop(progress);
        if let Some(problem) = problem {
            report.hold(TimeNs::MAX, "node", format!("node {id} {problem}"));
        }
        let (directories, snapshots) = listed.unwrap_or_else(|error| {
            report.hold(
                0,
                "node",
                format!("node {id} cannot list its files: {error}"),
            );
            Default::default()
        });
        for path in directories {
            let reason = format!("node {id} keeps old data; delete {} there", path.display());
            report.hold(0, "directory", reason);
        }
        for (index, path) in snapshots {
            if rounds.cut_at(index) != rounds.cut_at(u64::MAX) {
                let reason = format!(
                    "node {id} keeps an old snapshot; delete {} there",
                    path.display()
                );
                report.hold(clean_at(rounds.cut_at(index)), "snapshot", reason);
            }
        }
        if let Some(archiving) = &self.archiving {
            self.add_archive(archiving, &view, now, &mut report);
        }
        report
    }

    fn add_archive(
        &self,
        archiving: &Archiving,
        view: &View,
        now: TimeNs,
        report: &mut ErasureReport,
    ) {
        let state = archiving.state.lock();
        let location = &state.report.status.location;
        report.uploader = state.report.status.uploader;
        if report.uploader.is_some_and(|it| it != self.cluster.id()) {
            return;
        }
        let remains = state.remains.as_ref();
        let (entry, checkpoint) = remains.map_or((0, 0), |it| it.oldest);
        let cuts = view.erasure().rounds().cuts();
        let passed =
            cuts.partition_point(|it| it.entries.index < entry && it.states.index <= checkpoint);
        report.clean = report.clean.min(clean_at(cuts[..passed].last().copied()));
        let age = |cut: &Cut| Duration::from_nanos(now.saturating_sub(cut.states.time));
        if cuts
            .get(passed)
            .is_some_and(|it| age(it) > self.keep() + self.period())
        {
            let reason = format!(
                "the archive {location} is not pruned yet; see `hostctl backup status`. Only time during which the cluster runs counts"
            );
            report.hold(TimeNs::MAX, "archive", reason);
        }
        for timeline in remains.iter().flat_map(|it| &it.other_timelines) {
            let reason = format!(
                "the archive {location} has another timeline; delete its folder {timeline} once `hostctl backup verify` passes. If \
                 it is another application's, give this cluster a --backup-to of its own"
            );
            report.hold(0, "timeline", reason);
        }
    }

    /// Asks all members. `None` if erasure is off.
    pub(crate) async fn survey(&self) -> Option<Erasure> {
        let state = self.cluster.state();
        if self.bound.get().is_none() && state.latest().erasure().rounds().last().is_none() {
            return None;
        }
        let mut reports = BTreeMap::from([(self.cluster.id(), Some(self.report().await))]);
        let others = self.cluster.other_nodes();
        let asked = self
            .cluster
            .ask_each(others, PeerRequest::Erasure, ANSWER_TIMEOUT);
        reports.extend(asked.await.into_iter().map(|(id, answer)| match answer {
            Some(PeerResponse::Erasure(report)) => (id, Some(*report)),
            _ => (id, None),
        }));
        let mut all = combined(&reports);
        let bound = all.bound?;
        let view = state.latest();
        let last_round = view.erasure().rounds().last().map_or(0, |it| it.time);
        match self.holds(&view).await {
            // Younger rows do not matter to the next round.
            Ok(holds) => (all.holds).extend(
                holds
                    .into_iter()
                    .filter(|it| it.0 <= last_round)
                    .map(|it| it.1),
            ),
            Err(error) => all.hold(0, "node", format!("the state cannot be read: {error}")),
        }
        let progress = &mut *self.progress.lock();
        progress.clean = progress.clean.max(all.clean);
        progress.surveyed = Some(Erasure {
            bound_ms: bound.as_millis().try_into().unwrap_or(u64::MAX),
            erased_before: (progress.clean > 0).then(|| view.date(progress.clean)),
            holds: all.holds,
        });
        progress.surveyed.clone()
    }

    /// The result of the last survey, if this node erases.
    pub(crate) fn surveyed(&self) -> Option<Erasure> {
        self.bound.get()?;
        self.progress.lock().surveyed.clone()
    }
}

/// The reports of all members as one. A member that does not answer has `None`.
#[hostd_planted::site("erasure-ignores-absent")]
fn combined(reports: &BTreeMap<NodeId, Option<ErasureReport>>) -> ErasureReport {
    let mut all = ErasureReport {
        bound: reports.values().flatten().filter_map(|it| it.bound).max(),
        clean: TimeNs::MAX,
        ..ErasureReport::default()
    };
    for (id, report) in reports {
        let Some(report) = report else {
            let reason = format!(
                "node {id} does not answer; start it, or run `hostctl member remove {id}` and wipe its disk"
            );
            all.hold(0, "member", reason);
            continue;
        };
        // During a handover, each of two nodes can take the other for the uploader.
        let reports_archive = |uploader| {
            let other = reports.get(&uploader).and_then(Option::as_ref);
            other.is_some_and(|it| it.uploader == Some(uploader))
        };
        let is_complete = report.uploader.is_none_or(reports_archive);
        all.clean = all.clean.min(if is_complete { report.clean } else { 0 });
        all.holds.extend_from_slice(&report.holds);
    }
    all
}
