//! The files in and beside a node's directory that matter to erasure, apart from the log and the state.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::config::ReplicaConfig;

/// Has the cluster's identity, and the log index of the cut up to which the log and the state are erased.
const DONE_FILE: &str = "erased";

fn list(directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let named = |it: fs::DirEntry| (it.file_name().to_string_lossy().into_owned(), it.path());
    let mut all = entries
        .map(|it| it.map(named))
        .collect::<io::Result<Vec<_>>>()?;
    all.sort();
    Ok(all)
}

/// 0 if the file is missing or unreadable, which only repeats the work.
pub(super) fn read_done(config: &ReplicaConfig, cluster: &str) -> u64 {
    let text = fs::read_to_string(config.state_file.with_file_name(DONE_FILE)).unwrap_or_default();
    let index = text
        .strip_prefix(cluster)
        .and_then(|it| it.trim().parse().ok());
    index.unwrap_or(0)
}

/// Returns false if it is too early, because a snapshot in transit may be older.
pub(super) fn save_done(config: &ReplicaConfig, cluster: &str, index: u64) -> io::Result<bool> {
    if !list(&config.spool)?.is_empty() {
        return Ok(false);
    }
    let file = config.state_file.with_file_name(DONE_FILE);
    hostd_files::replace_file(&file, &format!("{cluster} {index}\n"), 0o600)?;
    Ok(true)
}

/// The snapshots that the node keeps, each after its log index. They are named `TERM-INDEX-TIME.snapshot`.
pub(super) fn snapshots(config: &ReplicaConfig) -> io::Result<Vec<(u64, PathBuf)>> {
    let indexed = |(name, path): (String, PathBuf)| {
        let index = name.strip_suffix(".snapshot")?.split('-').nth(1)?;
        Some((index.parse().ok()?, path))
    };
    Ok(list(&config.snapshots)?
        .into_iter()
        .filter_map(indexed)
        .collect())
}

/// Removes what an earlier process has left of a snapshot that it was writing. Usually there is none.
pub(super) fn remove_unfinished_snapshot(config: &ReplicaConfig) {
    drop(fs::remove_file(config.snapshots.join("unfinished")));
}

/// The directories that were the node's own, such as `node-1.set-aside-1`.
pub(super) fn set_aside(config: &ReplicaConfig) -> io::Result<Vec<PathBuf>> {
    let own = std::path::absolute(&config.state_file)?;
    let own = own.parent().unwrap_or(&own);
    let (Some(data), Some(name)) = (own.parent(), own.file_name()) else {
        return Ok(Vec::new());
    };
    let prefix = format!("{}.", name.to_string_lossy());
    let beside = list(data)?.into_iter();
    let old = beside.filter(|(name, path)| name.starts_with(&prefix) && path.is_dir());
    Ok(old.map(|(_, path)| path).collect())
}
