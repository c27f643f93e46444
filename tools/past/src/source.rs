//! What all commands that read an archive share: options, progress, and a temporary state.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use clap::{Arg, Command, builder::TypedValueParser, error::ErrorKind};
use hostd_archive::{Access, Identities, Location, parse_target};
use hostd_backup::{ArchiveError, ArchiveReader, ArchiveSource, Recovery};
use hostd_machine::Engine;
use hostd_protocol::TimeNs;
use hostd_protocol::backup::Target;
use hostd_replica::{STATE_FILE, open_database};

use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::output::{size, warn};

/// How much the temporary state's file grows at once.
const GROWTH_BYTES: u64 = 1 << 20;

/// How an archive is read.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(crate) struct Options {
    /// File with the age key of an encrypted archive; repeatable [env: HOSTD_BACKUP_IDENTITY]
    #[arg(long, value_name = "FILE")]
    backup_identity: Vec<PathBuf>,
    /// Cluster whose timeline to read, if the archive has several; the first digits are enough
    #[arg(long, value_name = "ID")]
    pub(crate) timeline: Option<String>,
}

impl Options {
    pub(crate) fn open(&self, location: &Location) -> Result<ArchiveSource, Exit> {
        let mut files = self.backup_identity.clone();
        if files.is_empty() {
            // clap would refuse an empty variable, even where no archive is read.
            let named = std::env::var_os("HOSTD_BACKUP_IDENTITY");
            files.extend(named.filter(|file| !file.is_empty()).map(PathBuf::from));
        }
        Ok(ArchiveSource {
            identities: Identities::read(&files).map_err(Exit::Usage)?,
            timeline: self.timeline.clone(),
            ..without_key(location)?
        })
    }
}

/// All timelines of an archive, for listing them.
pub(super) fn without_key(location: &Location) -> Result<ArchiveSource, Exit> {
    let store = location.open(Access::Read);
    Ok(ArchiveSource {
        store: store.map_err(|error| Exit::Usage(error.to_string()))?,
        identities: Identities::default(),
        timeline: None,
        progress: Arc::default(),
    })
}

/// Where past states are built.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub(crate) struct Scratch {
    /// Directory with space for a temporary copy of the archived state [default: TMPDIR, or /tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

impl Scratch {
    /// The state has decrypted rows. Its file loses its name while it is still empty, so nothing stays however hostctl ends.
    pub(crate) fn recovery(&self, reader: ArchiveReader) -> Result<Recovery, Exit> {
        let parent = self.scratch.clone().unwrap_or_else(std::env::temp_dir);
        let private = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(&parent);
        let state =
            private.and_then(|it| open_database(&it.path().join(STATE_FILE), false, GROWTH_BYTES));
        let state = state.map_err(|error| {
            Exit::Usage(format!(
                "cannot write to {}: {}; name another directory with --scratch",
                parent.display(),
                error.kind()
            ))
        })?;
        // On a full disk it fails, where a node would wait.
        let state = state.optional_while(Arc::new(true.into()));
        let engine = Engine::new().map_err(ArchiveError::from)?;
        Ok(Recovery::new(reader, &engine, state)?)
    }
}

/// Shows how much of an archive was read, until it is dropped.
pub(crate) fn progress(step: &str, source: &ArchiveSource) -> Progress {
    let (step, counters) = (step.to_owned(), Arc::clone(&source.progress));
    Progress::polling(move || {
        let read = counters.read_bytes.load(Relaxed);
        let planned = counters.planned_bytes.load(Relaxed).max(read);
        let bytes = format!("{} of {} read", size(read), size(planned));
        match (planned, counters.replayed.load(Relaxed)) {
            (0, _) => format!("{step}: {} objects listed", counters.listed.load(Relaxed)),
            (_, 0) => format!("{step}: {bytes}"),
            (_, entries) => format!("{step}: {bytes}, {entries} entries replayed"),
        }
    })
}

/// Parses a [`Location`]. clap's own parser would quote a wrong one, with any password in it.
#[derive(Clone)]
pub(crate) struct LocationParser;

impl TypedValueParser for LocationParser {
    type Value = Location;

    fn parse_ref(
        &self,
        command: &Command,
        _: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Location, clap::Error> {
        value.to_string_lossy().parse().map_err(|why: String| {
            command.clone().error(
                ErrorKind::ValueValidation,
                hostd_protocol::text::one_line(&why),
            )
        })
    }
}

/// Warns if a time is looked up among dates that cannot be right, as after a start with a wrong clock.
pub(crate) fn check_dates(reader: &ArchiveReader, target: Target) {
    let limit = SystemTime::now() + Duration::from_mins(5);
    if matches!(target, Target::Date(_))
        && let Some(newest) = reader.timeline().coverage().restorable.last()
        && SystemTime::UNIX_EPOCH + Duration::from_nanos(newest.last.date) > limit
    {
        warn(&format!(
            "the archive's last entry is dated {}, so its clock or this machine's is wrong, and a time may name another moment \
             than you mean. Find the revision with `hostctl log show`",
            date(newest.last.date)
        ));
    }
}

/// Parses a time or a revision.
pub(crate) fn target(text: &str) -> Result<Target, String> {
    parse_target(text, SystemTime::now())
}

/// Parses the value of `--before`.
pub(crate) fn before(text: &str) -> Result<Target, String> {
    let target = text.trim().parse().map(Target::Before);
    target.map_err(|_| "write a revision as `hostctl log show` does, such as 1200-3".into())
}

/// A date with all digits, so that [`target`] reads the same moment.
pub(crate) fn date(date: TimeNs) -> String {
    humantime::format_rfc3339_nanos(SystemTime::UNIX_EPOCH + Duration::from_nanos(date)).to_string()
}
