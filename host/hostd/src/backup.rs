//! `--backup-to`: checks the settings of the continuous backup, and opens its store. It must not know what is uploaded.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use hostd_archive::{Access, Location, Recipients};
use hostd_replica::Backup;

use crate::config::{ConfigError, NodeConfig};
use crate::data_dir;

/// How long a start waits for the links in the archive's path. A network mount that is down never answers.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The node's backup, if it has one. Only wrong settings fail: the store is not asked yet.
pub(crate) fn open(config: &NodeConfig) -> Result<Option<Backup>, ConfigError> {
    let Some(to) = &config.backup.to else {
        let others = [
            ("--backup-keep", config.backup.keep.is_some()),
            ("--backup-recipient", !config.backup.recipients.is_empty()),
            ("--backup-backlog", config.backup.backlog_bytes.is_some()),
        ];
        let advice =
            "there is no backup without --backup-to; add --backup-to DIR or s3://BUCKET/PREFIX";
        let given = others.into_iter().find(|(_, is_given)| *is_given);
        return given.map_or(Ok(None), |(flag, _)| Err(ConfigError::flag(flag, advice)));
    };
    if config.backup.keep == Some(Duration::ZERO) {
        let advice = "0 would keep no past; write how far back the archive reaches, such as 7d";
        return Err(ConfigError::flag("--backup-keep", advice));
    }
    if config.backup.backlog_bytes == Some(0) {
        let advice = "with 0, every slow upload would leave a gap; write a size such as 1GiB";
        return Err(ConfigError::flag("--backup-backlog", advice));
    }
    let keep = config.backup.keep.unwrap_or(Backup::KEEP);
    // The archive needs a snapshot from before the retention period, and each round of erasure uploads one.
    let least = keep.saturating_add(keep / 8);
    if config.backup.erase_after.is_some_and(|bound| bound < least) {
        let [keep, least] = [keep, least].map(humantime::format_duration);
        let advice = format!(
            "the backup keeps deleted data for {keep}, and erasing them takes an eighth more; write at least {least}, or \
             shorten --backup-keep"
        );
        return Err(ConfigError::flag("--erase-after", advice));
    }
    let recipients = Recipients::parse(&config.backup.recipients)
        .map_err(|error| ConfigError::flag("--backup-recipient", error))?;
    let bad = |detail: String| ConfigError::flag("--backup-to", detail);
    let location: Location = to.parse().map_err(bad)?;
    let own = data_dir::of_node(&config.data, config.node_id);
    match location.directory().and_then(|it| nearness(it, &own)) {
        Some(Nearness::Inside) => {
            return Err(bad(format!(
                "{location} is inside this node's directory {}, and would be lost with it; name a place on another disk",
                own.display()
            )));
        }
        Some(Nearness::SameDevice) => tracing::warn!(
            "--backup-to: {location} is on the same file system as this node's data, and would be lost with them. Mount another disk there, \
             or use S3"
        ),
        None => {}
    }
    let store = location.open(Access::Write);
    let mut backup = Backup::to(store.map_err(|error| bad(error.to_string()))?);
    backup.recipients = recipients;
    backup.keep = keep;
    backup.backlog_bytes = config.backup.backlog_bytes;
    Ok(Some(backup))
}

/// Logs where the archive is.
pub(crate) fn log(backup: &Backup) {
    tracing::info!(
        to = %backup.store,
        keep = %humantime::format_duration(backup.keep),
        encrypted = !backup.recipients.is_empty(),
        "continuous backup is on; `hostctl backup status` shows how far it is"
    );
}

enum Nearness {
    Inside,
    SameDevice,
}

/// `None` if an archive is apart from a node's directory, or does not answer. Neither needs to exist yet.
fn nearness(archive: &Path, directory: &Path) -> Option<Nearness> {
    let (archive, directory) = (archive.to_owned(), resolved(directory));
    let device = |path: &Path| {
        path.ancestors()
            .find_map(|it| Some(it.metadata().ok()?.dev()))
    };
    let (answer, answered) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let archive = resolved(&archive);
        answer.send(if archive.starts_with(&directory) {
            Some(Nearness::Inside)
        } else {
            (device(&archive) == device(&directory)).then_some(Nearness::SameDevice)
        })
    });
    answered.recv_timeout(RESOLVE_TIMEOUT).ok()?
}

/// A path without links and `..`. It need not exist.
fn resolved(path: &Path) -> PathBuf {
    let mut found = std::env::current_dir().unwrap_or_default();
    for part in path.components() {
        if part == Component::ParentDir {
            found.pop();
        } else {
            found.push(part);
            found = found.canonicalize().unwrap_or(found);
        }
    }
    found
}
