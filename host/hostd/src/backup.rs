//! `--backup-to`: checks the settings of the continuous backup, and opens its store. It must not know what is uploaded.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hostd_archive::{Access, Archive, Location, Mount, Recipients, Store, is_mount_point};
use hostd_replica::Backup;
use hostd_replica::inspect::{has_archived, has_archived_unencrypted};

use crate::config::{ConfigError, NodeConfig};
use crate::data_dir;

/// How long a start waits for the links in the archive's path. A network mount that is down never answers.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

const FSTAB: &str = "/etc/fstab";

/// A file in `--data` with the mount point on which the archive was last seen. Not every mount is in [`FSTAB`].
const MOUNT_FILE: &str = "archive-mount";

/// How long a start waits for a store to show that its archive is not encrypted.
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

/// The node's backup, if it has one. Only wrong settings fail.
pub(crate) async fn open(config: &NodeConfig) -> Result<Option<Backup>, ConfigError> {
    let Some(to) = &config.backup.to else {
        let others = [
            ("--backup-keep", config.backup.keep.is_some()),
            ("--backup-recipient", !config.backup.recipients.is_empty()),
            ("--backup-unencrypted", config.backup.unencrypted),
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
    let mounts = location
        .directory()
        .map(|it| check_directory(it, &own, &config.data));
    let mounts = mounts.transpose()?.unwrap_or_default();
    let store = location.open_on(
        Access::Write,
        mounts,
        has_archived(&own, &location.to_string()),
    );
    let mut backup = Backup::to(store.map_err(|error| bad(error.to_string()))?);
    // A directory is as private as the data directory beside it.
    if recipients.is_empty() && !config.backup.unencrypted && location.directory().is_none() {
        check_was_unencrypted(&backup.store, &own).await?;
    }
    backup.recipients = recipients;
    backup.keep = keep;
    backup.backlog_bytes = config.backup.backlog_bytes;
    Ok(Some(backup))
}

/// Refuses a store unless its archive is unencrypted already. The node with the directory `own` asks the store only if it is new there.
async fn check_was_unencrypted(store: &Arc<dyn Store>, own: &Path) -> Result<(), ConfigError> {
    if has_archived_unencrypted(own, &store.to_string()) {
        return Ok(());
    }
    let ask = async {
        let mut found = Vec::new();
        for archive in Archive::all_in(store).await? {
            found.extend(archive.is_unencrypted().await?);
        }
        io::Result::Ok(found)
    };
    let found = tokio::time::timeout(LISTING_TIMEOUT, ask).await;
    let why = match found.unwrap_or_else(|late| Err(late.into())) {
        Ok(found) if found.is_empty() => "is new".to_owned(),
        Ok(found) if found.contains(&false) => "is encrypted".to_owned(),
        Ok(_) => return Ok(()),
        Err(error) => format!("cannot be read ({error})"),
    };
    let advice = format!(
        "the archive {store} {why}, and this node has no key for it. Add --backup-recipient with a public key from `age-keygen`, \
         or --backup-unencrypted to let every reader of the bucket see all data"
    );
    Err(ConfigError::flag("--backup-to", advice))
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

/// Refuses an archive in the node's directory `own`. Returns the mounts that the archive needs.
fn check_directory(archive: &Path, own: &Path, data: &Path) -> Result<Vec<Mount>, ConfigError> {
    let own = resolved(own);
    let place = ArchiveDirectory::of(archive, &own);
    if place.path.starts_with(&own) {
        let detail = format!(
            "{} is inside this node's directory {}, and would be lost with it; name a place on another disk",
            archive.display(),
            own.display()
        );
        return Err(ConfigError::flag("--backup-to", detail));
    }
    // A file system that also has the node's data is there.
    let is_needed = |point: &Path| place.path.starts_with(point) && !own.starts_with(point);
    let file = data.join(MOUNT_FILE);
    let read = |file: &Path| std::fs::read_to_string(file).unwrap_or_default();
    let listed = mount_points(&read(Path::new(FSTAB))).into_iter();
    let mounts: Vec<_> = listed
        .map(|point| (point, FSTAB.into()))
        .chain([(read(&file).trim_end().into(), file.clone())])
        .map(|(point, source)| Mount { point, source })
        .filter(|it| is_needed(&it.point))
        .collect();
    match place.mount.as_deref().filter(|it| is_needed(it)) {
        // One that is above a missing mount must not take its place.
        Some(point) if mounts.iter().all(|it| point.starts_with(&it.point)) => {
            let text = format!("{}\n", point.display());
            hostd_files::create_private(data)
                .and_then(|()| hostd_files::replace_file(&file, &text, 0o600))
                .unwrap_or_else(|error| tracing::warn!(%error, "cannot write {}", file.display()));
        }
        None if place.is_beside && mounts.is_empty() => tracing::warn!(
            "--backup-to: {} is on the same file system as this node's data, and would be lost with them. Mount another disk there, \
             or use S3",
            archive.display()
        ),
        _ => {}
    }
    Ok(mounts)
}

/// The mount points in the text of fstab(5). Bind mounts are left out, because they need not have a device of their own.
fn mount_points(fstab: &str) -> Vec<PathBuf> {
    let point = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let is_bind = |options: &&str| options.split(',').any(|it| ["bind", "rbind"].contains(&it));
        let is_mount = !fields.first()?.starts_with('#') && !fields.get(3).is_some_and(is_bind);
        let point = fields.get(1).filter(|_| is_mount)?;
        Some(PathBuf::from(point.replace("\\040", " ")))
    };
    fstab.lines().filter_map(point).collect()
}

/// Where an archive's directory is, or will be.
#[derive(Default)]
struct ArchiveDirectory {
    /// Without links.
    path: PathBuf,
    /// The mount point of its file system.
    mount: Option<PathBuf>,
    /// The node's directory is on the same file system.
    is_beside: bool,
}

impl ArchiveDirectory {
    /// Has only the given path if the file system does not answer.
    fn of(archive: &Path, own: &Path) -> Self {
        let (given, own) = (archive.to_owned(), own.to_owned());
        let device = |path: &Path| {
            path.ancestors()
                .find_map(|it| Some(it.metadata().ok()?.dev()))
        };
        let (answer, answered) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let path = resolved(&given);
            let mount = path
                .ancestors()
                .find(|it| is_mount_point(it))
                .map(Path::to_owned);
            let is_beside = device(&path) == device(&own);
            drop(answer.send(Self {
                path,
                mount,
                is_beside,
            }));
        });
        answered
            .recv_timeout(RESOLVE_TIMEOUT)
            .unwrap_or_else(|_| Self {
                path: archive.to_owned(),
                ..Self::default()
            })
    }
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

#[cfg(test)]
mod tests {
    use hostd_archive::{Hashes, MemoryStore, Name, Segment, seal};

    use super::*;

    #[tokio::test]
    async fn only_an_archive_that_is_unencrypted_already_goes_on_without_a_key() {
        const KEY: &str = "age13aqvttdk3ujkyjh9kg2w5an6dmy5mq5a84a4uxk3hfhnugfc9p0sy5p2wh";
        let own = tempfile::tempdir().unwrap();
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let refusal = async || {
            let checked = check_was_unencrypted(&store, own.path()).await;
            checked.err().map(|it| it.to_string()).unwrap_or_default()
        };
        assert!(refusal().await.contains("is new"));
        for (last, keys) in [(1, vec![]), (2, vec![KEY.to_owned()])] {
            let segment = Segment {
                last,
                first: last,
                ..Segment::default()
            };
            let path = format!("0123456789abcdef/{}", Name::Log(segment));
            let recipients = Recipients::parse(&keys).unwrap();
            let sealed = seal(&path, b"x", &Hashes::default(), &recipients).unwrap();
            store.put(path, sealed).await.unwrap();
            let refusal = refusal().await;
            assert_eq!(refusal.is_empty(), keys.is_empty(), "{refusal}");
        }
        // As hostd 0.7 writes it, and after a start with a key.
        for (more, goes_on) in [("", true), (r#","is_encrypted":true"#, false)] {
            let record = format!(
                r#"{{"location":"memory","cluster":"c","start":0,"entries":{{"start":0,"end":0}}{more}}}"#
            );
            std::fs::write(own.path().join("archive.json"), record).unwrap();
            assert_eq!(refusal().await.is_empty(), goes_on);
        }
    }

    #[test]
    fn fstab_names_the_mounts_with_a_device() {
        let fstab = "# /dev/a /old ext4\n\nnas:/b\t/mnt/my\\040backup nfs nofail 0 0\n/srv /bound none ro,bind\n/dev/c /short ext4";
        assert_eq!(
            mount_points(fstab),
            ["/mnt/my backup", "/short"].map(PathBuf::from)
        );
    }

    #[test]
    fn the_mount_of_an_archive_is_expected_at_later_starts() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let expected = |archive: &str| {
            let mounts = check_directory(Path::new(archive), &data.join("node-1"), &data).unwrap();
            let remembered = mounts.into_iter().find(|it| it.source != Path::new(FSTAB));
            remembered.map(|it| it.point)
        };
        // Nothing is written to an archive here.
        assert_eq!(expected("/dev/gone/archive"), None);
        assert_eq!(expected("/dev/gone/archive"), Some("/dev".into()));
        std::fs::write(data.join(MOUNT_FILE), "/dev/gone\n").unwrap();
        for _ in 0..2 {
            assert_eq!(expected("/dev/gone/archive"), Some("/dev/gone".into()));
        }
        assert_eq!(expected("/another/archive"), None);
    }
}
