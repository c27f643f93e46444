//! `hostctl backup`: shows, verifies and restores the continuous backup. It must not know the format of an archive.
//!
//! `snapshot` has the other kind of backup: a file with one state.

mod clone;
mod new_node;
pub(crate) mod options;
mod restore;
pub(crate) mod snapshot;
mod status;
mod timeline;
mod verify;

use hostd_archive::Location;

pub(crate) use self::status::warning;
use crate::args::Global;
use crate::exit::Exit;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl backup status                    the lag, and what can be restored
  hostctl backup verify /mnt/backup        prove that the archive restores
  hostctl backup restore /mnt/backup --data new-data --to '10m ago'
  hostd -d new-data                        start it as a new cluster of one node

Nodes that run with `hostd --backup-to DIR|s3://BUCKET/PREFIX` keep an archive there. Commands that name this place \
need no cluster, and never change the archive.")]
pub(crate) enum Command {
    /// Show how far the backup is, and which moments can be restored
    #[command(after_help = "\
Examples:
  hostctl backup status                    ask the cluster
  hostctl backup status s3://backups/shop  list the timelines of an archive

Of the nodes that share an archive, one uploads and the others stand by. The lag is the age of the oldest write that \
cannot be restored yet. Each cluster has a timeline of its own, a restored one too. This command goes by the names \
of the objects; `hostctl backup verify` reads them all.

Exit codes: 0 the backup works; 4 there is none, it fails, or it lags more than a minute. With FROM: 4 objects are \
missing, or a timeline has several histories or nothing to restore.

The JSON is an array, one object per member: id role location recipients keep_ms uploader lag_ms backlog_bytes \
uploaded_bytes failures snapshot_bytes error coverage. With FROM, one per timeline: timeline parent keep_ms coverage problems.")]
    Status {
        /// List this archive, which needs neither cluster nor key: DIR or s3://BUCKET/PREFIX
        #[arg(value_parser = options::LocationParser)]
        from: Option<Location>,
    },
    /// Prove that an archive restores, and name missing or damaged objects
    Verify(verify::Verify),
    /// Make the data directory of a new cluster of one node from a moment of an archive
    Restore(restore::Restore),
    /// Make a separate cluster with the same data, such as staging
    Clone(clone::CloneCluster),
}

pub(crate) async fn run(global: &Global, command: Command) -> Result<(), Exit> {
    match command {
        Command::Status { from: None } => status::of_cluster(global).await,
        Command::Status { from: Some(from) } => status::of_archive(global, &from),
        Command::Verify(verify) => verify::run(global, &verify),
        Command::Restore(restore) => restore::run(global, restore).await,
        Command::Clone(clone) => clone::run(global, clone).await,
    }
}
