//! `hostctl snapshot`: takes, lists and downloads snapshots of a node. It also checks and restores snapshot files, which
//! needs no server.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hostd_client::{CallError, Snapshots};
use hostd_files::create_private;
use hostd_machine::Engine;
use hostd_protocol::{
    NOTHING_NEW_TO_SNAPSHOT, NodeId, SNAPSHOT_PIECE_BYTES_MAX, SnapshotInfo, hex,
};
use hostd_replica::{Checked, OUTBOX_PAUSED, Restoration, SnapshotError, SnapshotFile, restore};
use indicatif::{ProgressBar, ProgressStyle};
use rustix::fs::OFlags;
use serde_json::{Value, json};

use crate::args::{Format, Global, member_address, node_id};
use crate::exit::Exit;
use crate::{connect, output};

/// The shortest deadline for taking a snapshot, which reads and writes all data.
const TIMEOUT_MIN: Duration = Duration::from_mins(2);

/// Digits of a digest that people compare.
const DIGEST_DIGITS: usize = 16;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl snapshot save backup.snapshot    take a snapshot and download it
  hostctl snapshot check backup.snapshot   check that the file is complete
  hostctl snapshot restore backup.snapshot --data new-data
  hostd -d new-data                        start it as a new cluster of one node

A snapshot contains all data, the plugins, sessions, limits and access rules. The cluster goes on serving while one \
is taken. Each node keeps its last three; `list` shows those of the node that answers. `check` and `restore` need \
no server.")]
pub(crate) enum Command {
    /// Take a snapshot, which the node keeps
    Now,
    /// List the snapshots that the node keeps, oldest first
    List,
    /// Take a snapshot and download it into a file
    Save {
        /// File to write; it must not exist yet
        file: PathBuf,
    },
    /// Check a snapshot file, and show what it contains
    Check {
        /// The snapshot file
        file: PathBuf,
    },
    /// Make the data directory of a new cluster of one node from a snapshot file
    Restore {
        /// The snapshot file
        file: PathBuf,
        /// Data directory to write to; DIR/node-N must be empty
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Number of the node
        #[arg(long, value_name = "ID", default_value = "1", value_parser = node_id)]
        node: NodeId,
        /// host:port at which others reach the node; hostd updates it when it starts
        #[arg(long, value_name = "ADDR", default_value = hostd_protocol::DEFAULT_ADDRESS, value_parser = member_address)]
        advertise: String,
    },
}

pub(crate) async fn run(global: &Global, command: Command) -> Result<(), Exit> {
    match command {
        Command::Check { file } => return check(global, &file),
        Command::Restore {
            file,
            data,
            node,
            advertise,
        } => return restore_file(global, &file, &data, node, advertise),
        Command::Now | Command::List | Command::Save { .. } => {}
    }
    let client = connect::one_shot(global).await?;
    let node = client.snapshots().await?;
    let done = match command {
        Command::Now => now(global, &node).await,
        Command::List => list(global, &node).await,
        Command::Save { file } => save(global, &node, &file).await,
        Command::Check { .. } | Command::Restore { .. } => Ok(()),
    };
    client.close().await;
    done
}

async fn now(global: &Global, node: &Snapshots) -> Result<(), Exit> {
    let (taken, new) = take_or_newest(global, node).await?;
    match global.output {
        Format::Json => output::json(&object(&taken))?,
        Format::Text if new => output::line(&taken.id)?,
        Format::Text => output::line(&format!("nothing new since {}", taken.id))?,
    }
    Ok(())
}

/// A snapshot of the present state, and whether it is a new one. If nothing has changed since the last one, it is that one.
async fn take_or_newest(global: &Global, node: &Snapshots) -> Result<(SnapshotInfo, bool), Exit> {
    match take(global, node).await {
        Err(Exit::Call(error)) if error.message().starts_with(NOTHING_NEW_TO_SNAPSHOT) => {
            let newest = node.list().await?.pop();
            Ok((newest.ok_or(Exit::Call(error))?, false))
        }
        taken => Ok((taken?, true)),
    }
}

/// A snapshot of a node that reaches no majority, with a warning that it may lack writes.
async fn take_alone(
    global: &Global,
    node: &Snapshots,
    why: &CallError,
) -> Result<SnapshotInfo, Exit> {
    let taken = match node.take_alone(global.timeout.max(TIMEOUT_MIN)).await {
        Err(error) if error.message().starts_with(NOTHING_NEW_TO_SNAPSHOT) => {
            let newest = node.list().await?.pop();
            newest.ok_or(Exit::Call(error))?
        }
        taken => taken?,
    };
    output::warn(&format!(
        "{} reaches no majority ({}), so the snapshot has only what this node has applied. It may lack the newest writes",
        node.address(),
        why.code(),
    ));
    Ok(taken)
}

async fn take(global: &Global, node: &Snapshots) -> Result<SnapshotInfo, Exit> {
    let spinner =
        ProgressBar::new_spinner().with_message(format!("{} takes a snapshot", node.address()));
    spinner.enable_steady_tick(Duration::from_millis(100));
    let taken = node.take(global.timeout.max(TIMEOUT_MIN)).await;
    spinner.finish_and_clear();
    Ok(taken?)
}

async fn list(global: &Global, node: &Snapshots) -> Result<(), Exit> {
    let kept = node.list().await?;
    if global.output == Format::Json {
        return Ok(output::json(&kept.iter().map(object).collect::<Vec<_>>())?);
    }
    let rows = kept
        .iter()
        .map(|info| {
            vec![
                info.id.clone(),
                info.index.to_string(),
                time(info.time),
                output::size(info.size_bytes),
                hex(&info.digest).chars().take(DIGEST_DIGITS).collect(),
            ]
        })
        .collect();
    Ok(output::table(
        &["ID", ">INDEX", "TAKEN", ">SIZE", "DIGEST"],
        rows,
    )?)
}

/// Downloads a snapshot and checks it. The file appears only when it is complete.
async fn save(global: &Global, node: &Snapshots, file: &Path) -> Result<(), Exit> {
    if file.exists() {
        return Err(Exit::invalid(format!(
            "{} exists already; choose another name",
            file.display()
        )));
    }
    let directory = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    // First, so that the cluster takes no snapshot for a file that cannot be written.
    let mut unfinished = tempfile::NamedTempFile::new_in(directory).map_err(|error| {
        // Without the name of the temporary file.
        let reason = error.kind();
        Exit::Usage(format!(
            "cannot write {}: {}: {reason}; choose a directory that exists and that you may write to",
            file.display(),
            directory.display()
        ))
    })?;
    let info = match take_or_newest(global, node).await {
        Err(Exit::Call(error)) if matches!(error.code(), "no_quorum" | "no_leader") => {
            take_alone(global, node, &error).await?
        }
        taken => taken?.0,
    };
    let bar = bar(info.size_bytes);
    let mut from = 0;
    while from < info.size_bytes {
        let to = info.size_bytes.min(from + SNAPSHOT_PIECE_BYTES_MAX);
        let piece = node.read(&info.id, from, to).await?;
        if piece.is_empty() {
            return Err(Exit::Failed(format!(
                "the file of {} ended early; it was changed on {}",
                info.id,
                node.address()
            )));
        }
        unfinished.write_all(&piece)?;
        from += piece.len() as u64;
        bar.set_position(from);
    }
    bar.finish_and_clear();
    unfinished.as_file().sync_all()?;
    let checked = read_all(unfinished.path())?;
    unfinished
        .persist_noclobber(file)
        .map_err(|error| Exit::Io(error.error))?;
    std::fs::File::open(directory)?.sync_all()?;
    tell(global, file, &checked)
}

fn check(global: &Global, file: &Path) -> Result<(), Exit> {
    tell(global, file, &read_all(file)?)
}

fn read_all(file: &Path) -> Result<Checked, Exit> {
    let opened = SnapshotFile::open(file).map_err(|error| refusal(&error))?;
    opened.check().map_err(|error| refusal(&error))
}

fn tell(global: &Global, file: &Path, checked: &Checked) -> Result<(), Exit> {
    let Checked {
        header,
        rows,
        contents,
        size_bytes,
    } = checked;
    let digest = hex(&header.digest);
    if global.output == Format::Json {
        return Ok(output::json(&json!({
            "file": file.display().to_string(),
            "cluster": header.cluster,
            "term": header.term,
            "index": header.index,
            "taken": time(header.time),
            "version": header.version,
            "size_bytes": size_bytes,
            "rows": rows,
            "digest": digest,
            "contents": hex(contents),
        }))?);
    }
    let digest: String = digest.chars().take(DIGEST_DIGITS).collect();
    Ok(output::table(
        &[
            "FILE", "CLUSTER", ">INDEX", "TAKEN", ">SIZE", ">ROWS", "DIGEST",
        ],
        vec![vec![
            file.display().to_string(),
            header.cluster.clone(),
            header.index.to_string(),
            time(header.time),
            output::size(*size_bytes),
            rows.to_string(),
            digest,
        ]],
    )?)
}

fn restore_file(
    global: &Global,
    file: &Path,
    data: &Path,
    node: NodeId,
    address: String,
) -> Result<(), Exit> {
    // Check everything before anything is written.
    read_all(file)?;
    let snapshot = SnapshotFile::open(file).map_err(|error| refusal(&error))?;
    let directory = data.join(format!("node-{node}"));
    let (made, made_data) = (!directory.exists(), !data.exists());
    create_private(&directory)?;
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    // A link would make root create its target, anywhere.
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    let lock = hostd_files::open(&directory.join("lock"), &options)?;
    if lock.try_lock().is_err() {
        return Err(Exit::invalid(format!(
            "{} is in use by hostd; restore to another --data",
            directory.display()
        )));
    }
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(io::Error::other)?;
    let (cluster, incarnation) = random.split_at(8);
    let restoration = Restoration {
        node,
        address,
        cluster: hex(cluster),
        incarnation: u64::from_le_bytes(incarnation.try_into().unwrap_or_default()),
    };
    let engine = Engine::new().map_err(|fault| Exit::Failed(fault.to_string()))?;
    let spinner =
        ProgressBar::new_spinner().with_message("writing the state and compiling the plugins");
    spinner.enable_steady_tick(Duration::from_millis(100));
    let restored = restore(snapshot, &directory, Arc::new(engine), &restoration);
    spinner.finish_and_clear();
    let (header, is_outbox_paused) = match restored {
        Ok(restored) => (restored.header, restored.is_outbox_paused),
        Err(error) => {
            if made {
                // Only what this command has made.
                let _ = std::fs::remove_file(directory.join("lock"));
                let _ = std::fs::remove_dir(&directory);
                if made_data {
                    let _ = std::fs::remove_dir(data);
                }
            }
            return Err(refusal(&error));
        }
    };
    if global.output == Format::Json {
        return Ok(output::json(&json!({
            "data": data.display().to_string(),
            "node": node,
            "cluster": restoration.cluster,
            "index": header.index,
            "outbox_paused": is_outbox_paused,
        }))?);
    }
    output::line(&format!(
        "restored as cluster {} at entry {}; start it with: hostd -n {node} -d {}",
        restoration.cluster,
        header.index,
        data.display()
    ))?;
    if is_outbox_paused {
        output::line(OUTBOX_PAUSED)?;
    }
    Ok(())
}

fn refusal(error: &SnapshotError) -> Exit {
    match error {
        error if error.is_missing() => Exit::Usage(format!(
            "{error}; name a file that `hostctl snapshot save` has written"
        )),
        SnapshotError::Io { .. } => Exit::Failed(error.to_string()),
        _ => Exit::invalid(error.to_string()),
    }
}

fn object(info: &SnapshotInfo) -> Value {
    json!({
        "id": info.id,
        "file": info.file,
        "size_bytes": info.size_bytes,
        "taken": time(info.time),
        "cluster": info.cluster,
        "term": info.term,
        "index": info.index,
        "digest": hex(&info.digest),
    })
}

fn time(ns: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(ns);
    humantime::format_rfc3339_seconds(time).to_string()
}

fn bar(bytes: u64) -> ProgressBar {
    ProgressBar::new(bytes).with_style(
        ProgressStyle::with_template("downloading {bar:30} {bytes} of {total_bytes}")
            .unwrap_or_else(|_| ProgressStyle::default_bar()),
    )
}
