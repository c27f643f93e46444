//! What a node remembers of its archive, in a file of its directory. An archive that was emptied cannot show that itself,
//! and `hostd recover-cluster` has no flags that name it.

use std::{io, ops::Range, path::Path};

use hostd_archive::Archive;
use hostd_protocol::backup::Coverage;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Archiver, uploader::POLL};
use crate::archiving::Archiving;

const FILE: &str = "archive.json";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) location: String,
    cluster: String,
    /// Older releases do not record it.
    #[serde(default)]
    pub(crate) is_encrypted: bool,
    /// The end of the state with which the archive began.
    start: Option<u64>,
    /// The newest entries without a gap that it had.
    entries: Range<u64>,
}

impl Record {
    /// The record in a node's directory, if there is one.
    pub(crate) fn read(directory: &Path) -> Option<Self> {
        let file = directory.join(FILE);
        match std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(record) => return Some(record),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%error, "{} cannot be read", file.display()),
        }
        None
    }

    pub(crate) fn has_objects(&self) -> bool {
        self.start.is_some()
    }

    fn update(&mut self, coverage: &Coverage) {
        let (Some(oldest), mut all) = (coverage.restorable.first(), coverage.restorable.iter())
        else {
            return;
        };
        let gaps = coverage.gaps.iter().map(|gap| gap.first);
        let first = gaps.fold(oldest.first.index, u64::min);
        self.start = Some(if first == 0 { 0 } else { first + 1 });
        if let Some(it) = all.rfind(|it| it.first.index < it.last.index)
            && it.last.index >= self.entries.end
        {
            self.entries = it.first.index + 1..it.last.index + 1;
        }
    }
}

/// Keeps the record current. The first poll loads it, so that has to come before any upload.
pub(super) async fn keep(archiver: &Archiver, archiving: &Archiving, archive: &Archive) {
    let file = archiver.cluster.config().state_file.with_file_name(FILE);
    let mut saved = file.parent().and_then(Record::read).unwrap_or_default();
    let (location, cluster) = (archive.store.to_string(), archive.cluster.to_string());
    if saved.location != location || saved.cluster != cluster {
        saved = Record::default();
    }
    let mut record = Record {
        location,
        cluster,
        is_encrypted: !archiving.settings.recipients.is_empty(),
        ..saved.clone()
    };
    loop {
        {
            let state = &mut *archiving.state.lock();
            if let Some(coverage) = &state.report.status.coverage {
                record.update(coverage);
            }
            (state.seen_start, state.seen_entries) = (record.start, record.entries.clone());
        }
        // Entries that the log still has can be uploaded again, so their loss need not be known.
        let is_purged = archiver.log.reader().first() > Some(saved.entries.end);
        let is_new = saved.cluster.is_empty() || record.is_encrypted != saved.is_encrypted;
        if record != saved && (is_purged || record.start != saved.start || is_new) {
            let (file, new) = (file.clone(), record.clone());
            let write =
                move || hostd_files::replace_file(&file, &serde_json::to_string(&new)?, 0o600);
            if let Some(written) = archiver.cluster.config().mode.beside(write).await
                && archiving.note("write archive.json", written).is_some()
            {
                saved = record.clone();
            }
        }
        sleep(POLL).await;
    }
}
