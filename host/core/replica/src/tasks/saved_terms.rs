//! Keeps the log's [`TermHistory`] in a file, because a start cannot read it from purged entries.
//!
//! Without the file, this node only notices less. So a damaged one is ignored, and older releases need not keep it.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::{cluster::Cluster, raft::log_store::LogStore, term_history::TermHistory};

const FILE: &str = "terms.json";

const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default, Serialize, Deserialize)]
struct Saved {
    /// The log that this is about.
    incarnation: u64,
    history: TermHistory,
}

fn saved(file: &Path) -> Saved {
    let bytes = std::fs::read(file).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

fn path(cluster: &Cluster) -> PathBuf {
    cluster.config().state_file.with_file_name(FILE)
}

/// The history in a node's directory, whose last term may go on in the log.
pub(crate) fn read(directory: &Path) -> TermHistory {
    saved(&directory.join(FILE)).history
}

/// Completes the history of a log that was just opened.
pub(crate) fn load(cluster: &Cluster, log: &LogStore) {
    let saved = saved(&path(cluster));
    if saved.incarnation == cluster.incarnation() {
        log.prepend_history(&saved.history);
    }
}

/// Writes the file when a term has begun. Runs until the replica stops.
pub(crate) async fn keep(cluster: Arc<Cluster>, log: LogStore) {
    let mut saved = Saved::default();
    loop {
        tokio::time::sleep(PAUSE).await;
        let now = Saved {
            incarnation: cluster.hold().record().incarnation,
            history: log.history(),
        };
        let is_saved =
            now.incarnation == saved.incarnation && now.history.has_same_terms(&saved.history);
        if is_saved || cluster.hold().doubt().is_some() {
            continue;
        }
        let path = path(&cluster);
        let write = move || {
            hostd_files::replace_file(&path, &serde_json::to_string(&now)?, 0o600).map(|()| now)
        };
        // The disk may be full for a while.
        if let Some(Ok(now)) = cluster.config().mode.beside(write).await {
            saved = now;
        }
    }
}
