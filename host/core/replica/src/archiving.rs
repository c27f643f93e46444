//! How far this node's backup is. The archiver writes it; purges, metrics and other members read it.
//!
//! This module must not know how objects are uploaded.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use hostd_machine::KeptChanges;
use hostd_protocol::{TimeNs, backup::BackupStatus};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    config::{Backup, Entropy, MeasureDiskSpace},
    messages::BackupReport,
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
    /// Where the archive was last seen to begin, also by an earlier process.
    pub(crate) seen_start: Option<u64>,
    /// The newest entries without a gap that it had then.
    pub(crate) seen_entries: Range<u64>,
    /// This process's marker has vanished, so other objects may have too.
    pub(crate) is_listing_due: bool,
    /// The times of the cluster's clock that this process has seen pass without a leap, up to now.
    pub(crate) uptime: Range<TimeNs>,
    /// This node uploads and encrypts, but the archive still has objects that are not encrypted.
    pub(crate) has_unencrypted: bool,
    /// The node stops. If it uploads, it goes on until then, whoever leads.
    pub(crate) is_stopping: bool,
    /// What this node has seen in its last listing, if erasure was on then.
    pub(crate) remains: Option<Remains>,
}

/// The oldest data in an archive.
#[derive(Clone)]
pub(crate) struct Remains {
    /// Log indexes of its oldest entry and its oldest checkpoint.
    pub(crate) oldest: (u64, u64),
    /// The folders of other clusters. One that this cluster was restored from has its data.
    pub(crate) other_timelines: Vec<Arc<str>>,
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
