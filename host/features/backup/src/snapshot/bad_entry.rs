//! Finds the command in a stopped node's log that a bug in hostd fails at, and gets past it: by a snapshot of the state before
//! it, or by a copy of the node's files in which it is skipped.
//!
//! The skip is written into the entry itself. So it also holds wherever that entry goes: to followers, to the archive, and
//! to every later replay.

use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use hostd_machine::{Engine, Fault, Machine, WorkItem};
use hostd_protocol::{
    Batch, Command, Entry, NodeId, Revision, Skipped, backup::Target,
    cluster_version::VERSION_SKIPS,
};
use hostd_replica::{
    LogDisk, STATE_FILE, Untouched,
    inspect::{
        ATTEMPT_FILE, Attempt, Attempts, EntryPayload, describe, describe_commands, guarded,
        rewrite_log,
    },
    types::{LogEntry, Payload, position},
};

use super::{
    format::{SnapshotHeader, write},
    survivor::{flush, open},
};
use crate::{
    entry::{Content, content, cut},
    history::{History, HistoryError},
};

/// The files of a node that does not run.
#[derive(Clone)]
pub struct StoppedNode<'a> {
    /// Its directory. Only the note of the current attempt is written there.
    pub directory: &'a Path,
    /// Its number.
    pub id: NodeId,
    /// The engine that runs its plugins.
    pub engine: Arc<Engine>,
}

/// A command that cannot be applied.
#[derive(Clone, Debug)]
pub struct BadCommand {
    /// Where it is.
    pub place: WorkItem,
    /// Entry, command and caller, in words.
    pub what: String,
    /// How it fails.
    pub reason: String,
}

/// The result of applying a node's whole log to a copy of its state.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// The first command that fails.
    pub bad: Option<BadCommand>,
    /// Index of the node's last checkpoint.
    pub checkpoint: u64,
    /// The cluster version at the end.
    pub cluster_version: u32,
}

impl StoppedNode<'_> {
    /// The state is verified completely, so a damaged disk shows here. What the machine writes does not reach the file.
    fn open(&self) -> Result<(History, Machine), HistoryError> {
        let state = Untouched::open(&self.directory.join(STATE_FILE))?;
        let mut history = open(state, self.directory, self.id, Arc::clone(&self.engine))?;
        let machine = history.take_machine()?;
        Ok((history, machine))
    }

    /// Applies the log up to the first command that fails. A command that has twice ended its process without a word is not tried
    /// again.
    ///
    /// # Errors
    /// The files are damaged, in use or unreadable, or need another version of hostd.
    pub fn diagnose(&self) -> Result<Diagnosis, HistoryError> {
        let (history, mut machine) = self.open()?;
        let checkpoint = machine.position().map_or(0, |it| it.index);
        let attempts = Attempts::open(&self.directory.join(ATTEMPT_FILE));
        let aborts = attempts
            .earlier
            .filter(|it| !it.is_reported && it.count > 1);
        machine.observe_work(Some(attempts.observer()));
        let mut bad = None;
        let walked = history.walk_behind(machine.position(), |entry| {
            if bad.is_some() {
                return Ok(());
            }
            let aborts = aborts.filter(|it| it.place.revision.index == entry.log_id.index());
            let (place, reason) = if let Some(Attempt { place, count, .. }) = aborts {
                (
                    place,
                    format!("{count} processes in a row have ended there without a message"),
                )
            } else {
                let reason = match apply(&mut machine, entry, &content(entry)?) {
                    Err(HistoryError::Fault(Fault::Internal(bug))) => {
                        format!("internal error: {bug}")
                    }
                    Err(HistoryError::Fault(fault))
                        if !matches!(fault, Fault::Storage(_) | Fault::Engine(_)) =>
                    {
                        fault.to_string()
                    }
                    other => return other,
                };
                (machine.work_item(), reason)
            };
            let what = describe(entry, place, &machine);
            bad = Some(BadCommand {
                place,
                what,
                reason,
            });
            Ok(())
        });
        attempts.write(attempts.earlier.unwrap_or_default());
        walked?;
        Ok(Diagnosis {
            bad,
            checkpoint,
            cluster_version: machine.cluster_version(),
        })
    }

    /// The commands of the log from a revision on, in words.
    ///
    /// # Errors
    /// As [`StoppedNode::diagnose`].
    pub fn commands_from(&self, from: Revision) -> Result<Vec<(Revision, String)>, HistoryError> {
        let (history, machine) = self.open()?;
        let view = machine.views().latest();
        let mut commands = Vec::new();
        history.walk_from(from.index, |entry| {
            if matches!(content(entry)?, Content::Entry(Entry::Batch(_))) {
                let index = entry.log_id.index();
                let revisions = (0..).map(|position| Revision { index, position });
                let all = revisions.zip(describe_commands(entry, view.catalogue()));
                commands.extend(all.filter(|(revision, _)| *revision >= from));
            }
            Ok(())
        })?;
        Ok(commands)
    }

    /// Writes a snapshot of the state before a command, or before its transaction. Returns the first revision that it lacks.
    ///
    /// # Errors
    /// As [`StoppedNode::diagnose`]; or the log does not have that command, or an earlier one fails.
    pub fn save_before(&self, before: Revision, file: File) -> Result<Revision, HistoryError> {
        let (history, mut machine) = self.open()?;
        let first = machine.position().map_or(0, |it| it.index + 1);
        if !(first..=history.last()).contains(&before.index) {
            return Err(HistoryError::Absent(format!(
                "this node has the states before the entries {first} to {}, and not the one before {before}",
                history.last()
            )));
        }
        let mut end = before;
        history.walk_behind(machine.position(), |entry| {
            if entry.log_id.index() == before.index {
                end = cut(entry, Target::Before(before)).map_err(HistoryError::Absent)?;
            }
            if Revision::start_of(entry.log_id.index()) < end {
                apply(&mut machine, entry, &content(entry)?.before(entry, end))?;
            }
            Ok(())
        })?;
        guarded(|| machine.save())??;
        machine.publish();
        let view = machine.views().latest();
        let (Some(reader), Some(cluster)) = (machine.snapshot()?, view.cluster()) else {
            return Err(HistoryError::Absent(format!(
                "the cluster has no state before {before}"
            )));
        };
        let header = SnapshotHeader {
            cluster: cluster.to_owned(),
            term: reader.position().term,
            index: reader.position().index,
            time: view.date(machine.time()),
            digest: machine.durable().digest,
            version: env!("CARGO_PKG_VERSION").into(),
        };
        write(file, &header, reader)?;
        Ok(end)
    }

    /// Copies the node's files to `into`, and skips the diagnosed command in the copy.
    ///
    /// # Errors
    /// That entry cannot be skipped, or there is no space for the copy. What is in `into` is of no use then.
    pub fn skip(&self, diagnosis: &Diagnosis, into: &Path) -> Result<(), HistoryError> {
        let refuse = |why: &str| Err(HistoryError::Absent(why.into()));
        let Some(BadCommand { place, .. }) = diagnosis.bad else {
            return refuse("no command fails on this node");
        };
        if diagnosis.cluster_version < VERSION_SKIPS {
            return refuse(
                "the cluster's version is too old for a skip. Start the nodes with hostd 0.7.0, or save a snapshot",
            );
        }
        for file in fs::read_dir(self.directory)? {
            let (path, name) = file.map(|it| (it.path(), it.file_name()))?;
            if path.is_file() && name != ATTEMPT_FILE {
                let mut copy = hostd_files::create(&into.join(name))?;
                copy.set_permissions(fs::metadata(&path)?.permissions())?;
                io::copy(&mut File::open(path)?, &mut copy)?;
                copy.sync_all()?;
            }
        }
        let log = LogDisk::open(into, true)?;
        let rewritten = rewrite_log(log, self.id, place.revision, |entry| skip_in(entry, place));
        rewritten.map_err(|error| HistoryError::Absent(error.to_string()))
    }
}

/// Applies an entry, and writes its checkpoint. A panic becomes a fault.
fn apply(machine: &mut Machine, entry: &LogEntry, content: &Content) -> Result<(), HistoryError> {
    guarded(|| {
        let applied = machine.apply(position(&entry.log_id), content.input())?;
        flush(machine, applied)
    })?
}

/// Changes the entry of a place, or a later one, as the skip of that place requires.
fn skip_in(entry: &mut LogEntry, WorkItem { revision, timer }: WorkItem) -> io::Result<()> {
    let is_bad = entry.log_id.index() == revision.index;
    let refuse = || {
        Err(io::Error::other(format!(
            "{revision} cannot be skipped. Save a snapshot instead"
        )))
    };
    let position = revision.position;
    let skip = |part| Command::Skip { position, part };
    let changed = match content(entry)? {
        Content::Entry(Entry::Batch(mut batch)) if is_bad => {
            let least = if timer == 0 {
                Skipped::Work
            } else {
                Skipped::Timer(timer)
            };
            let mut skips = [least, Skipped::All].into_iter().map(skip);
            let Some(next) = skips.find(|it| !batch.commands.contains(it)) else {
                return refuse();
            };
            batch.commands.push(next);
            Entry::Batch(batch)
        }
        Content::Entry(Entry::Checkpoint { time, .. }) if is_bad => Entry::Batch(Batch {
            time,
            seed: [0; 16],
            commands: vec![skip(Skipped::All)],
        }),
        // The digest is from a leader that has applied the command, so every node would find itself diverged.
        Content::Entry(Entry::Checkpoint { time, previous }) => Entry::Checkpoint {
            time,
            previous: previous.filter(|it| it.index < revision.index),
        },
        _ if is_bad => return refuse(),
        _ => return Ok(()),
    };
    entry.payload = EntryPayload::Normal(Payload::new(changed));
    Ok(())
}

#[cfg(test)]
mod tests {
    use hostd_protocol::entry::CheckpointDigest;
    use hostd_replica::types::{CommittedLeaderId, LogId};

    use super::*;

    /// What the skip of entry 7 makes of the checkpoint at `index`, which has the digest of the one at `previous`.
    fn skipped(index: u64, previous: u64) -> Entry {
        let previous = Some(CheckpointDigest {
            index: previous,
            digest: [1; 32],
        });
        let mut entry = LogEntry {
            log_id: LogId::new(CommittedLeaderId::new(1), index),
            payload: EntryPayload::Normal(Payload::new(Entry::Checkpoint { time: 9, previous })),
        };
        let revision = Revision::start_of(7);
        skip_in(&mut entry, WorkItem { revision, timer: 0 }).unwrap();
        let Content::Entry(entry) = content(&entry).unwrap() else {
            panic!("it is an entry of the machine");
        };
        entry
    }

    #[test]
    fn a_skipped_checkpoint_keeps_its_time_and_later_ones_lose_its_digest() {
        assert!(matches!(skipped(7, 3), Entry::Batch(Batch { time: 9, .. })));
        let has_digest = |entry| {
            matches!(
                entry,
                Entry::Checkpoint {
                    previous: Some(_),
                    ..
                }
            )
        };
        assert!(!has_digest(skipped(9, 7)));
        assert!(has_digest(skipped(9, 3)));
    }
}
