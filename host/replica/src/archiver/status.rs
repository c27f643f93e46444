//! Reports this node's backup, and asks the other members for theirs.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use hostd_machine::VERSION_BACKUP;
use hostd_protocol::{
    NodeId,
    backup::{BackupStatus, MemberBackup},
};

use crate::{
    messages::{BackupReport, Destination, PeerRequest, PeerResponse},
    replica::{REQUEST_TIMEOUT, Replica},
};

impl Replica {
    /// This node's backup; `None` if it has none.
    pub fn backup_status(&self) -> Option<BackupStatus> {
        self.backup_report().map(|report| report.status)
    }

    pub(crate) fn backup_report(&self) -> Option<BackupReport> {
        let state = self.inner().archiving.as_ref()?.state.lock();
        let mut report = state.report.clone();
        let stalled = state.stalled.map(|time| format!(
            "nothing was uploaded for {} s: the store is slow, or no majority confirms the checkpoint", time.as_secs()));
        report.status.error = state.errors.values().next().cloned().or(stalled);
        report.is_quarantined = self.quarantined();
        Some(report)
    }

    /// The backups of all members, by their numbers.
    #[inline(never)]
    pub fn backups(&self) -> BoxFuture<'_, Vec<(NodeId, MemberBackup)>> {
        Box::pin(async {
            let mut reports = self.ask_backups(REQUEST_TIMEOUT).await;
            reports.insert(self.id(), self.backup_report());
            let members = self
                .nodes()
                .into_keys()
                .map(|id| match reports.remove(&id) {
                    None => (id, MemberBackup::Unreachable),
                    Some(None) => (id, MemberBackup::Off),
                    Some(Some(report)) => (id, MemberBackup::On(Box::new(report.status))),
                });
            members.collect()
        })
    }

    /// The reports of the other members that answer.
    pub(crate) async fn ask_backups(
        &self,
        within: Duration,
    ) -> BTreeMap<NodeId, Option<BackupReport>> {
        // Members of an older hostd do not know the question.
        if self.inner().views.latest().cluster_version() < VERSION_BACKUP {
            return BTreeMap::new();
        }
        let others = self.nodes().into_iter().filter(|(id, _)| *id != self.id());
        let answers = others.map(|(id, node)| async move {
            match self
                .ask(Destination::Member(id, node), PeerRequest::Backup, within)
                .await
            {
                Ok(PeerResponse::Backup(report)) => Some((id, report.map(|it| *it))),
                _ => None,
            }
        });
        join_all(answers).await.into_iter().flatten().collect()
    }
}
