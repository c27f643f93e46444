//! How far this node's backup is. The archiver writes it; purges, metrics and other members read it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use hostd_machine::{KeptChanges, VERSION_BACKUP};
use hostd_protocol::{
    NodeId,
    backup::{BackupStatus, MemberBackup},
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{REQUEST_TIMEOUT, Replica};
use crate::{
    config::{Backup, Entropy, MeasureDiskSpace},
    messages::{BackupReport, Destination, PeerRequest, PeerResponse},
};

pub(crate) struct Archiving {
    pub(crate) settings: Backup,
    pub(crate) changes: Arc<KeptChanges>,
    pub(crate) state: Mutex<ArchivingState>,
    /// Ends the pause between two uploads of the log.
    pub(crate) hurry: Notify,
    pub(crate) disk_space: MeasureDiskSpace,
    entropy: Entropy,
}

#[derive(Default)]
pub(crate) struct ArchivingState {
    pub(crate) report: BackupReport,
    /// What fails now, by the work that fails.
    pub(crate) errors: BTreeMap<&'static str, String>,
    /// For how long nothing was uploaded, if that is too long.
    pub(crate) stalled: Option<Duration>,
    /// The end of the newest entries that were seen in the archive. If they are gone, that is a loss and no skipped upload.
    pub(crate) seen_end: u64,
    /// The retention periods that members with the same location have last named.
    pub(crate) keeps: BTreeMap<NodeId, Duration>,
    /// The node stops. If it uploads, it goes on until then, whoever leads.
    pub(crate) is_stopping: bool,
}

impl Archiving {
    pub(crate) fn new(
        settings: Backup,
        changes: Arc<KeptChanges>,
        disk_space: MeasureDiskSpace,
        entropy: Entropy,
    ) -> Self {
        let mut state = ArchivingState::default();
        state.report.status = BackupStatus {
            location: settings.store.to_string(),
            recipients: settings.recipients.to_strings(),
            keep_ms: settings.keep.as_millis().try_into().unwrap_or(u64::MAX),
            ..BackupStatus::default()
        };
        Self {
            settings,
            changes,
            state: Mutex::new(state),
            hurry: Notify::new(),
            disk_space,
            entropy,
        }
    }

    pub(crate) fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        (self.entropy)(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Notes the result of an attempt. The log gets the first failure, and the first success after it.
    pub(crate) fn note<T>(&self, work: &'static str, result: std::io::Result<T>) -> Option<T> {
        let mut state = self.state.lock();
        match &result {
            Ok(_) if state.errors.remove(work).is_some() => {
                tracing::info!("the backup can {work} again");
            }
            Ok(_) => {}
            Err(error) => {
                state.report.status.failures += 1;
                let message = format!("cannot {work}: {error}");
                if state.errors.insert(work, message).is_none() {
                    tracing::warn!(%error, "the backup cannot {work}; see `hostctl backup status`");
                }
            }
        }
        result.ok()
    }
}

impl Replica {
    /// This node's backup; `None` if it has none.
    pub fn backup_status(&self) -> Option<BackupStatus> {
        self.backup_report().map(|report| report.status)
    }

    pub(crate) fn backup_report(&self) -> Option<BackupReport> {
        let state = self.inner.archiving.as_ref()?.state.lock();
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
        if self.inner.views.latest().cluster_version() < VERSION_BACKUP {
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
        let reports: BTreeMap<_, _> = join_all(answers).await.into_iter().flatten().collect();
        if let Some(archiving) = &self.inner.archiving {
            let (members, state) = (self.nodes(), &mut *archiving.state.lock());
            state
                .keeps
                .retain(|id, _| members.contains_key(id) && !reports.contains_key(id));
            for (id, report) in &reports {
                let here = report
                    .iter()
                    .filter(|it| it.status.location == state.report.status.location);
                state
                    .keeps
                    .extend(here.map(|it| (*id, Duration::from_millis(it.status.keep_ms))));
            }
        }
        reports
    }
}
