//! Notices an archive that has another history under this cluster's identity.
//!
//! That happens when a cluster has lost committed entries, or runs twice: its directories were copied, or rolled back with
//! their machines. Uploading to that archive would add to the other history's objects, and prune them.

use std::{collections::BTreeSet, io, time::Duration};

use hostd_archive::{Name, Timeline};
use tokio::time::Instant;

use super::uploader::Uploader;
use crate::types::time_of;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// Names an object of the archive that was refused. Once the log is purged, nothing else tells that archive from this
/// cluster's own.
const EVIDENCE_FILE: &str = "refused-archive";

impl Uploader<'_> {
    /// Compares a listing with this node's log. Nothing is uploaded while they contradict each other.
    pub(super) async fn check_history(&self, listed: &Timeline) -> io::Result<()> {
        let applied = || *self.archiver.state.progress().applied_next.borrow();
        if listed.end() > applied() {
            let caught_up = self
                .archiver
                .reads
                .read_barrier(Instant::now() + BARRIER_TIMEOUT)
                .await;
            caught_up.map_err(|failure| io::Error::other(failure.message))?;
        }
        let file = self
            .archiver
            .cluster
            .config()
            .state_file
            .with_file_name(EVIDENCE_FILE);
        // The evidence comes first: a refused archive is checked every second, and must not be downloaded each time.
        let evidence = std::fs::read_to_string(&file).ok();
        let was_refused = match evidence.and_then(|it| Name::parse(&it)) {
            Some(name) => {
                listed.size_of(&name).is_some() || self.archive.get(&name).await?.is_some()
            }
            None => false,
        };
        let is_forked = was_refused
            || listed.end() > applied()
            || self.has_other_times(listed).await?
            || self.has_branches(listed).await?;
        self.known.lock().is_forked = is_forked;
        if is_forked
            && !was_refused
            && let Some(newest) = listed.segments_from(0).last()
        {
            let name = Name::Log(newest).to_string();
            self.beside(move || hostd_files::replace_file(&file, &name, 0o600))
                .await?;
        }
        self.check_allowed()
    }

    /// Whether segments contradict each other. That also shows a copy whose entries are older than this node's log.
    async fn has_branches(&self, listed: &Timeline) -> io::Result<bool> {
        for (end, segments) in listed.junctions() {
            if self.known.lock().compared.contains(&segments) {
                continue;
            }
            let mut found = BTreeSet::new();
            for it in &segments {
                let hashes = self.read_back(Name::Log(*it)).await?;
                found.extend(hashes.ok().and_then(|hashes| hashes.at(end, it.last + 1)));
            }
            if found.len() > 1 {
                return Ok(true);
            }
            self.known.lock().compared.insert(segments);
        }
        Ok(false)
    }

    /// Whether the newest segment that is new to this node has other times than the log. Only its name is needed, no key.
    async fn has_other_times(&self, listed: &Timeline) -> io::Result<bool> {
        let first = self.first_entry();
        let segments = listed
            .segments_from(first)
            .filter(|it| it.first >= first && it.last_time > 0);
        let newest = self.timeline(|known| {
            segments
                .filter(|it| known.size_of(&Name::Log(*it)).is_none())
                .last()
        });
        let Some(segment) = newest else {
            return Ok(false);
        };
        let reader = self.archiver.log.reader();
        let compare = move || {
            let entries = reader.read(segment.first..segment.last + 1, usize::MAX)?;
            let is_whole = entries.len() as u64 == segment.last + 1 - segment.first;
            Ok(is_whole && entries.iter().filter_map(time_of).max() != Some(segment.last_time))
        };
        self.beside(compare).await
    }
}
