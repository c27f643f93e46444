//! One node's directory becomes the first node of another cluster, for when most members are lost for
//! good.
//!
//! Unlike [`super::restore`] it needs no snapshot: the state is the node's last checkpoint with every
//! entry of its log applied to it. The entries behind the last one that the node knows to be committed
//! are applied as well. The lost members may have acknowledged them.

use std::{collections::BTreeSet, fs, io, path::Path, sync::Arc};

use hostd_archive::Timeline;
use hostd_machine::{Applied, Engine, Fault, Input, Machine, Position};
use hostd_protocol::{Command, Entry, NodeId, TimeNs, backup::Point};
use hostd_replica::{
    LOG_FILE, LogDisk, STATE_FILE, Untouched,
    inspect::{EntryPayload, Restoration, describe, guarded, recorded_archive},
    open_database,
    types::{Membership, position, time_of, wire},
};
use redb::StorageBackend;

use super::{
    error::SnapshotError,
    restore::{STATE_GROWTH_BYTES, stage_files},
};
use crate::{
    entry::{Content, content},
    history::{History, HistoryError},
};

/// What a node that does not run has of its cluster.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The members as of the newest entry that names them: number, address, and whether it votes.
    pub members: Vec<(NodeId, String, bool)>,
    /// Index of the last entry that the node knows to be committed.
    pub committed: u64,
    /// Index of the last entry that the node has.
    pub last: u64,
    /// The date when that was logged, in nanoseconds since the Unix epoch.
    pub time: TimeNs,
    /// The identity of its cluster, if it has applied or logged that.
    pub cluster: Option<String>,
    /// The node's last `--backup-to`, if it has recorded one.
    pub archive: Option<String>,
    /// The times of the entries that it does not know to be committed.
    unconfirmed: BTreeSet<TimeNs>,
    /// The time of the newest entry that it knows to be committed.
    confirmed: TimeNs,
}

impl Survivor {
    /// Looks into the files of a node that does not run.
    ///
    /// # Errors
    /// A file is missing, damaged or in use, or log and state do not belong together.
    pub fn examine(
        directory: &Path,
        node: NodeId,
        engine: Arc<Engine>,
    ) -> Result<Self, HistoryError> {
        expect(&directory.join(STATE_FILE))?;
        let state = Untouched::open(&directory.join(STATE_FILE))?;
        let history = open(state, directory, node, engine)?;
        let machine = history.machine()?;
        let applied = machine.position().map_or(0, |position| position.index);
        let mut membership = match &machine.durable().membership {
            Some(bytes) => wire::decode_membership(bytes)
                .map_err(|error| io::Error::other(format!("the state's membership: {error}")))?
                .membership()
                .clone(),
            None => Membership::default(),
        };
        let (mut confirmed, mut unconfirmed) = (machine.time(), BTreeSet::new());
        let mut cluster = machine.views().latest().cluster().map(str::to_owned);
        history.walk_behind(machine.position(), |entry| {
            if cluster.is_none()
                && let Content::Entry(Entry::Batch(batch)) = content(entry)?
            {
                cluster = batch
                    .commands
                    .into_iter()
                    .find_map(|command| match command {
                        Command::Bootstrap { cluster, .. } => Some(cluster),
                        _ => None,
                    });
            }
            match &entry.payload {
                EntryPayload::Membership(newer) => membership.clone_from(newer),
                EntryPayload::Normal(_) if entry.log_id.index() > history.committed() => {
                    unconfirmed.extend(time_of(entry));
                }
                EntryPayload::Normal(_) => confirmed = confirmed.max(time_of(entry).unwrap_or(0)),
                EntryPayload::Blank => {}
            }
            Ok(())
        })?;
        let time = unconfirmed.iter().copied().fold(confirmed, u64::max);
        Ok(Self {
            members: members(&membership),
            committed: history.committed().max(applied),
            last: history.last().max(applied),
            time: machine.views().latest().date(time),
            cluster,
            archive: recorded_archive(directory),
            unconfirmed,
            confirmed,
        })
    }

    /// Whether the files of a node that does not run can be read, and have neither a state nor a command.
    pub fn is_empty(directory: &Path, node: NodeId, engine: Arc<Engine>) -> bool {
        let Ok(state) = Untouched::open(&directory.join(STATE_FILE)) else {
            return false;
        };
        open(state, directory, node, engine).is_ok_and(|history| {
            history.last() == 0 && history.machine().is_ok_and(|it| it.position().is_none())
        })
    }

    /// The newest moment of the cluster's timeline, if that has entries which this node lacks. Indexes alone do not show it:
    /// a node that has lost its leadership can have a longer log, with entries that were never committed.
    pub fn lacks(&self, timeline: &Timeline) -> Option<Point> {
        let timed = timeline
            .segments_from(self.committed + 1)
            .filter(|it| it.last_time > 0);
        let other = timed.filter(|it| {
            it.first > self.last
                || it.last_time > self.confirmed && !self.unconfirmed.contains(&it.last_time)
        });
        let rows = timeline.sets().filter(|set| set.last > self.last);
        let all = other
            .map(|it| (it.last + 1, it.last_time))
            .chain(rows.map(|set| (set.end(), set.time)));
        all.max().map(|newest| timeline.point(newest))
    }
}

/// Opens a state with the log in a directory, in which nothing is changed.
pub(super) fn open(
    state: impl StorageBackend,
    directory: &Path,
    node: NodeId,
    engine: Arc<Engine>,
) -> Result<History, HistoryError> {
    expect(&directory.join(LOG_FILE))?;
    History::open_on(engine, state, LogDisk::look(directory)?, node)
}

fn expect(file: &Path) -> Result<(), HistoryError> {
    if file.try_exists()? {
        return Ok(());
    }
    Err(HistoryError::Absent(format!(
        "{} is missing",
        file.display()
    )))
}

fn members(membership: &Membership) -> Vec<(NodeId, String, bool)> {
    let votes = |id| membership.voter_ids().any(|voter| voter == id);
    let nodes = membership.nodes();
    nodes
        .map(|(id, node)| (*id, node.address.clone(), votes(*id)))
        .collect()
}

/// Makes the files of a new cluster's only node in `into`, with everything that the node in
/// `directory` has. Changes nothing there. Returns whether the cluster has endpoints. Its outbox is paused then.
///
/// # Errors
/// As [`Survivor::examine`]; or there is no space for a copy of the state. What is in `into` is of no
/// use then.
pub fn begin_from_survivor(
    directory: &Path,
    into: &Path,
    engine: Arc<Engine>,
    restoration: &Restoration,
) -> Result<bool, HistoryError> {
    begin_from((directory, restoration.node), into, engine, restoration)
}

/// As [`begin_from_survivor`], for the directory of a node with any number. After an error, `into` has no node.
pub fn restore_directory(
    source: (&Path, NodeId),
    into: &Path,
    engine: Arc<Engine>,
    restoration: &Restoration,
) -> Result<bool, SnapshotError> {
    stage_files(into, |staging| {
        begin_from(source, staging, engine, restoration)
            .map_err(|error| SnapshotError::io("restore", source.0)(io::Error::other(error)))
    })
}

fn begin_from(
    (directory, node): (&Path, NodeId),
    into: &Path,
    engine: Arc<Engine>,
    restoration: &Restoration,
) -> Result<bool, HistoryError> {
    let state = into.join(STATE_FILE);
    fs::copy(directory.join(STATE_FILE), &state)?;
    let state = open_database(&state, true, STATE_GROWTH_BYTES)?;
    let mut history = open(state, directory, node, engine)?;
    let mut machine = history.take_machine()?;
    let last = apply_rest(&history, &mut machine)?;
    let begin = last.restored_as(&restoration.cluster);
    let membership = restoration.membership(begin);
    let is_outbox_paused = machine.begin_anew(begin, &restoration.cluster, &membership)?;
    restoration.begin_log(LogDisk::open(into, true)?, begin)?;
    Ok(is_outbox_paused)
}

/// Applies everything that a log has behind a machine's state, and a checkpoint behind that: sessions
/// and idempotency keys become part of the state on disk with it. Returns where that is.
#[hostd_planted::site("survivor-without-log")]
pub(super) fn apply_rest(
    history: &History,
    machine: &mut Machine,
) -> Result<Position, HistoryError> {
    history.walk_behind(machine.position(), |entry| {
        let content = content(entry)?;
        let applied = guarded(|| machine.apply(position(&entry.log_id), content.input()));
        let applied = applied.and_then(|applied| applied).map_err(|fault| match fault {
            Fault::Internal(bug) => HistoryError::Absent(format!(
                "cannot apply {}: {bug}. This is a bug in hostd: run `hostd recover-entry` first",
                describe(entry, machine.work_item(), machine)
            )),
            fault => fault.into(),
        })?;
        flush(machine, applied)
    })?;
    let last = machine.position();
    let last = last.ok_or_else(|| HistoryError::Absent("the log is empty".into()))?;
    let checkpoint = Position {
        index: last.index + 1,
        ..last
    };
    let entry = Entry::Checkpoint {
        time: machine.time(),
        previous: None,
    };
    let applied = machine.apply(checkpoint, Input::Entry(entry))?;
    flush(machine, applied)?;
    Ok(checkpoint)
}

pub(super) fn flush(machine: &mut Machine, applied: Applied) -> Result<(), HistoryError> {
    if let Some(job) = applied.flush {
        machine.flushed(job.run()?);
    }
    Ok(())
}
