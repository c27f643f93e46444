//! `hostctl backup verify`: restores each timeline of an archive into a temporary file.

use hostd_archive::Location;
use hostd_backup::{ArchiveReader, Depth};
use hostd_past::source;
use serde_json::json;

use super::{options, timeline};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Terminal;
use crate::output::{self, Page};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl backup verify /mnt/backup
  hostctl backup verify s3://backups/shop --backup-identity key.txt --replay
  hostctl backup verify s3://backups/shop --checksums-only

Reads every object of all timelines, or of --timeline. It rebuilds each checkpoint and compares its digest with the \
cluster's, and replays the newest entries. The temporary state is in a file without a name, so nothing stays behind. \
A gap that the cluster has recorded is shown, but is no problem.

Exit codes: 0 no problems; 4 objects are missing or damaged, a replay differs, or copies of a cluster share a timeline; \
otherwise a timeline could not be verified, as without its key.

The JSON is an array, one object per timeline: timeline parent keep_ms coverage problems checkpoints replayed_intervals.")]
pub(crate) struct Verify {
    /// The archive: DIR or s3://BUCKET/PREFIX
    #[arg(value_parser = options::LocationParser)]
    from: Location,
    /// Compare only the checksum of each object, which needs no key
    #[arg(long, conflicts_with = "replay")]
    checksums_only: bool,
    /// Replay all entries, which can take as long as the cluster took to apply them
    #[arg(long)]
    replay: bool,
    #[command(flatten)]
    options: options::Options,
    #[command(flatten)]
    scratch: options::Scratch,
}

pub(super) fn run(global: &Global, verify: &Verify) -> Result<(), Exit> {
    let depth = match (verify.checksums_only, verify.replay) {
        (true, _) => Depth::Checksums,
        (_, true) => Depth::Replay,
        _ => Depth::Restore,
    };
    let key_files = verify.options.key_files();
    let source = source::open(&verify.from, &key_files, verify.options.timeline.clone())?;
    let progress = source::progress("verifying", &source, &Terminal);
    let (mut page, mut objects) = (Page::default(), Vec::new());
    let (mut damaged, mut failed) = (Vec::new(), None);
    let readers = source.timelines()?;
    let is_forked = readers.iter().any(ArchiveReader::is_forked);
    for reader in readers {
        let mut recovery = source::recovery(reader, verify.scratch.scratch.clone())?;
        let verified = recovery.verify(depth);
        let reader = &recovery.reader;
        let problems = match &verified {
            Ok(it) => it.problems.clone(),
            Err(error) => [reader.problems(), vec![format!("not verified: {error}")]].concat(),
        };
        if !problems.is_empty() {
            damaged.push(reader.id().to_owned());
        }
        timeline::show(&mut page, reader, &problems);
        let mut object = timeline::to_json(reader, &problems);
        match verified {
            Ok(it) => {
                object["checkpoints"] = json!(it.checkpoints);
                object["replayed_intervals"] = json!(it.replayed_intervals);
                let done = match depth {
                    Depth::Checksums => "only checksums".into(),
                    _ => format!(
                        "checkpoints: {}, replayed intervals: {}",
                        it.checkpoints, it.replayed_intervals
                    ),
                };
                timeline::field(
                    &mut page,
                    "verified",
                    &format!("{done}, problems: {}", problems.len()),
                );
            }
            // The other timelines may have other keys.
            Err(error) => failed = Some(error),
        }
        objects.push(object);
    }
    drop(progress);
    match global.output {
        Format::Json => output::json(&objects)?,
        Format::Text => page.print()?,
    }
    match failed {
        Some(error) => Err(error.into()),
        None if is_forked => Err(Exit::Incomplete(timeline::FORKED.into())),
        None if damaged.is_empty() => Ok(()),
        None => Err(Exit::Incomplete(format!(
            "there are problems in timeline {}. Put lost objects back from a copy; if the cluster runs, secure its \
             state now with `hostctl snapshot save FILE`",
            damaged.join(" and ")
        ))),
    }
}
