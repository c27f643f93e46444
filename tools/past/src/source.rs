//! What all readers of an archive share: its keys, progress, errors, and a temporary state.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use hostd_archive::{Access, Identities, Location, ReadError};
use hostd_backup::{ArchiveError, ArchiveReader, ArchiveSource, Recovery};
use hostd_data::{DataError, Observer, Progress};
use hostd_machine::{Engine, Scratch};
use hostd_protocol::TimeNs;
use hostd_protocol::backup::Target;
use hostd_protocol::text::show_size as size;
use hostd_replica::{STATE_FILE, open_database};

/// How much the temporary state's file grows at once.
const GROWTH_BYTES: u64 = 1 << 20;

/// One timeline of an archive, or all of them. A listing needs no keys.
pub fn open(
    location: &Location,
    key_files: &[PathBuf],
    timeline: Option<String>,
) -> Result<ArchiveSource, DataError> {
    if let Some(file) = location.directory().filter(|it| it.is_file()) {
        return Err(DataError::Usage(format!(
            "{} is a file, and an archive is a directory or a bucket. For a snapshot, see `hostctl snapshot --help`",
            file.display()
        )));
    }
    let identities = Identities::read(key_files).map_err(DataError::Usage)?;
    let store = location.open(Access::Read);
    Ok(ArchiveSource {
        store: store.map_err(|error| DataError::Usage(error.to_string()))?,
        identities,
        timeline,
        progress: Arc::default(),
    })
}

/// Prepares a state in the directory `scratch`, or else in the system's temporary directory.
///
/// The state has decrypted rows. Its file loses its name while it is still empty, so no row stays however hostctl ends.
pub fn recovery(reader: ArchiveReader, scratch: Option<PathBuf>) -> Result<Recovery, DataError> {
    let parent = scratch.unwrap_or_else(std::env::temp_dir);
    let directory = parent.clone();
    let create = move || {
        let private = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(&directory)?;
        let file = open_database(&private.path().join(STATE_FILE), false, GROWTH_BYTES)?;
        // On a full disk it fails, where a node would wait.
        Ok(file.optional_while(Arc::new(true.into())))
    };
    let state = create().map_err(|error: std::io::Error| {
        DataError::Usage(format!(
            "cannot write to {}: {}; name another directory with --scratch",
            parent.display(),
            error.kind()
        ))
    })?;
    let engine =
        Engine::new(hostd_machine::FEATURES).map_err(|fault| error(&fault.into(), None))?;
    let recovery = Recovery::new(reader, &engine.with_user_cache(), state);
    let mut recovery = recovery.map_err(|why| error(&why, None))?;
    recovery.scratch = Scratch::new(create);
    Ok(recovery)
}

/// An error of an archive, with a last line that says what to run instead.
pub fn error(error: &ArchiveError, advice: Option<String>) -> DataError {
    let text = error.to_string();
    match error {
        // Not `Io`, for which a broken pipe is no error.
        ArchiveError::Read(ReadError::Store(_))
        | ArchiveError::Io(_)
        | ArchiveError::Fault(_)
        | ArchiveError::Open(_) => DataError::Failed(text),
        ArchiveError::Replay { .. } => DataError::Differs(text),
        _ => {
            let mut lines = text.lines().map(str::to_owned).chain(advice);
            DataError::Invalid(lines.next().unwrap_or_default(), lines.collect())
        }
    }
}

/// Shows how much of an archive was read, until it is dropped.
pub fn progress(step: &str, source: &ArchiveSource, observer: &dyn Observer) -> Box<dyn Progress> {
    let (step, counters) = (step.to_owned(), Arc::clone(&source.progress));
    observer.poll(Box::new(move || {
        if let Some(activity) = *counters.activity.lock() {
            return activity.into();
        }
        if let reached @ 1.. = counters.reached_date.load(Relaxed) {
            let date = SystemTime::UNIX_EPOCH + Duration::from_nanos(reached);
            let (date, left) = (
                humantime::format_rfc3339_seconds(date),
                counters.entries_left.load(Relaxed),
            );
            return format!("{step}: replayed up to {date}, {left} entries left");
        }
        let read = counters.read_bytes.load(Relaxed);
        let planned = counters.planned_bytes.load(Relaxed).max(read);
        let bytes = format!("{} of {} read", size(read), size(planned));
        match (planned, counters.replayed.load(Relaxed)) {
            (0, _) => format!("{step}: {} objects listed", counters.listed.load(Relaxed)),
            (_, 0) => format!("{step}: {bytes}"),
            (_, entries) => format!("{step}: {bytes}, {entries} entries replayed"),
        }
    }))
}

/// Warns if a time is looked up among dates that cannot be right, as after a start with a wrong clock.
pub fn check_dates(reader: &ArchiveReader, target: Target, observer: &dyn Observer) {
    let limit = SystemTime::now() + Duration::from_mins(5);
    if matches!(target, Target::Date(_))
        && let Some(newest) = reader.timeline().coverage().restorable.last()
        && SystemTime::UNIX_EPOCH + Duration::from_nanos(newest.last.date) > limit
    {
        observer.warn(&format!(
            "the archive's last entry is dated {}, so its clock or this machine's is wrong, and a time may name another moment \
             than you mean. Find the revision with `hostctl log show`",
            date(newest.last.date)
        ));
    }
}

/// A date with all digits, so that it names the same moment.
pub fn date(date: TimeNs) -> String {
    humantime::format_rfc3339_nanos(SystemTime::UNIX_EPOCH + Duration::from_nanos(date)).to_string()
}
