//! The log on disk. Every commit is written to the journal. Entries for which the journal has no space are in
//! `log.redb`.

pub(super) mod erase;

use std::{collections::BTreeMap, io, ops::Range};

use hostd_machine::catch_panic;
use hostd_protocol::NodeId;
use parking_lot::{Mutex, RwLock};

use super::{
    error::{OpenLogError, Problem, io_error, lost, with_advice},
    journal::{Boundary, Frame, Journal, JournalIndex, LastFrame, RowLocation, Space, Start},
    record::{FORMAT, Fact, GroupMeta, Identity, LogKey, Meta, Record, read_entry},
    rows::{Head, Rows},
};
use crate::{
    files::{LogDisk, Mark},
    observe,
    types::{GROUP, LogEntry, LogId, Vote},
};

/// Bytes that move to a long `log.redb` at once, because each of its commits costs more.
const LONG_MOVE_BYTES: u64 = 2 << 20;

/// One change of a commit. They take effect in order.
#[derive(Debug)]
pub(crate) enum Change {
    /// Adds or replaces an entry.
    Put { group: u64, record: Record },
    /// Removes the entry at an index and all after it.
    Truncate { group: u64, from: u64 },
    /// Saves a vote.
    Vote { group: u64, vote: Vote },
    /// Saves up to where the log is known to be committed.
    Committed {
        group: u64,
        committed: Option<LogId>,
    },
    /// Sets or clears a fact about the node.
    Note { group: u64, fact: Fact, on: bool },
    /// Purges the entries up to an index. [`LogDatabase::sweep`] removes those in `log.redb` later.
    Purge { group: u64, purged: LogId },
}

/// An open log. One database holds the logs of all groups.
#[derive(Debug)]
pub(crate) struct LogDatabase {
    rows: Rows,
    journal: Journal,
    file: String,
    mark: Option<Mark>,
    identity: Identity,
    /// Held while something is written.
    writing: Mutex<Writing>,
    /// Held only for short moments.
    durable: Mutex<Durable>,
    /// Held while entries are read from the journal, so that their space is not reused meanwhile.
    reading: RwLock<()>,
}

#[derive(Debug)]
struct Writing {
    /// Includes the commit that is being made.
    meta: Meta,
    frame: Frame,
    space: Space,
    /// A commit has failed, so it is unknown what is on the disk.
    has_failed: bool,
}

/// As of the last commit.
#[derive(Debug)]
struct Durable {
    meta: Meta,
    journal_index: JournalIndex,
}

impl LogDatabase {
    /// Opens the log of `node`, or makes a new one with an incarnation that `random` gives. A log
    /// without a journal gets one.
    ///
    /// Every page is verified, unless `log.redb` is long: then each entry is verified when it is read.
    pub(crate) fn open(
        disk: LogDisk,
        node: NodeId,
        random: impl Fn() -> u64,
    ) -> Result<Self, OpenLogError> {
        Self::open_guarded(disk, node, Some(&random))
    }

    /// Opens the log of `node` to read it, as it is. [`LogDisk::look`] has a disk for that.
    pub(crate) fn open_read_only(disk: LogDisk, node: NodeId) -> Result<Self, OpenLogError> {
        Self::open_guarded(disk, node, None)
    }

    fn open_guarded(
        disk: LogDisk,
        node: NodeId,
        random: Option<&dyn Fn() -> u64>,
    ) -> Result<Self, OpenLogError> {
        let file = disk.name.clone();
        catch_panic(|| Self::open_verified(disk, node, random))
            .unwrap_or_else(|fault| Err(Problem::of_rows(io_error(fault))))
            .map_err(|problem| problem.of(file, node))
    }

    fn open_verified(
        disk: LogDisk,
        node: NodeId,
        random: Option<&dyn Fn() -> u64>,
    ) -> Result<Self, Problem> {
        let mark = disk.mark.map(Mark::new);
        let promised = match &mark {
            Some(mark) => mark.load().map_err(Problem::Io)?,
            None => 0,
        };
        let mut rows = Rows::open(disk.backend, &disk.name)?;
        let head = match (rows.load()?, random) {
            (Some(head), _) => head,
            (None, Some(random)) if promised == 0 => Head {
                identity: Identity {
                    format: FORMAT,
                    node,
                    incarnation: random(),
                },
                meta: Meta::default(),
                start: None,
            },
            (None, _) => return Err(Problem::Damaged(lost(0, promised))),
        };
        let Head {
            mut identity,
            mut meta,
            start,
        } = head;
        if identity.node != node {
            return Err(Problem::OtherNode(identity.node));
        }
        let known_start = start.unwrap_or_else(|| {
            let key = random.map_or(0, |random| random());
            Start::new(key, disk.journal_bytes, meta.sequence)
        });
        let journal = Journal::new(disk.journal, &known_start);
        if start.is_some() {
            journal.expect().map_err(Problem::of_journal)?;
        } else if meta.sequence < promised {
            return Err(Problem::Damaged(lost(meta.sequence, promised)));
        } else if random.is_some() {
            // An older hostd must refuse the log before anything is only in the journal.
            journal.prepare(0).map_err(Problem::Io)?;
            identity.format = FORMAT;
            rows.begin(&identity, &meta, &known_start)?;
        }
        let mut journal_index = rows.journal_index();
        let replayed = journal
            .replay(known_start.from, promised, &mut journal_index)
            .map_err(Problem::of_journal)?;
        let promised = promised.max(meta.sequence);
        let found = replayed.space.end().number;
        if found < promised {
            return Err(Problem::DamagedJournal(lost(found, promised)));
        }
        meta = replayed.meta.unwrap_or(meta);
        journal_index.purge(&meta);
        let is_suspect = meta
            .groups
            .values()
            .any(|group| group.facts.has(Fact::Suspect));
        if is_suspect || random.is_none() {
            rows.verify(&disk.name)?;
        }
        if random.is_some() {
            rows.shrink()?;
        }
        for group in meta.groups.values_mut() {
            group.facts.set(Fact::Suspect, false);
        }
        let database = Self {
            rows,
            journal,
            file: disk.name,
            mark,
            identity,
            writing: Mutex::new(Writing {
                meta: meta.clone(),
                frame: Frame::default(),
                space: replayed.space,
                has_failed: false,
            }),
            durable: Mutex::new(Durable {
                meta,
                journal_index,
            }),
            reading: RwLock::default(),
        };
        if random.is_some() {
            database.settle(&replayed.last).map_err(Problem::of_rows)?;
        }
        Ok(database)
    }

    /// Prepares the journal for the first commit. If that would share a block with an acknowledged frame, the entries
    /// move to `log.redb`, and the journal continues at the next block.
    fn settle(&self, last: &LastFrame) -> io::Result<()> {
        let space = &mut self.writing.lock().space;
        if let Some(start) = space.realigned() {
            self.take_over(start, |location| self.journal.read(location))?;
            space.take(start);
            space.free(start);
        }
        self.journal.settle(last, space.end())
    }

    /// Frees the journal's entries, which stay in memory after opening so that a start reads them only once.
    pub(crate) fn finish_start(&self) {
        self.journal.drop_scanned();
    }

    /// Random number made with this log.
    pub(crate) fn incarnation(&self) -> u64 {
        self.identity.incarnation
    }

    /// Sets the incarnation that the log has when it is opened again.
    pub(crate) fn set_incarnation(&self, incarnation: u64) -> io::Result<()> {
        let _writing = self.writing.lock();
        let identity = Identity {
            incarnation,
            ..self.identity
        };
        self.explained(|| self.rows.set_identity(&identity))
    }

    /// Vote, commit index and other values of a group, after the last commit.
    pub(crate) fn group_meta(&self, group: u64) -> GroupMeta {
        let durable = self.durable.lock();
        durable.meta.groups.get(&group).cloned().unwrap_or_default()
    }

    /// Size of the entries in `log.redb`.
    pub(crate) fn moved_bytes(&self) -> u64 {
        self.rows.bytes()
    }

    /// Runs work on the log's files. If it fails or panics, the error says what the operator should do.
    pub(super) fn explained<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let done = catch_panic(work).unwrap_or_else(|fault| Err(io_error(fault)));
        done.map_err(|error| {
            let message = format!("{} or its journal: {}", self.file, with_advice(&error));
            io::Error::new(error.kind(), message)
        })
    }

    /// Runs work that reads `log.redb`. If it fails in a long file, the next start verifies the file.
    /// Otherwise a damaged node would start and fail for ever, and `--recover` would find nothing wrong.
    pub(super) fn guarded<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let done = self.explained(work);
        if done.is_err() && (!self.rows.is_verified() || self.rows.is_long()) {
            let note = Change::Note {
                group: GROUP,
                fact: Fact::Suspect,
                on: true,
            };
            // The first error is the one to report.
            drop(catch_panic(|| self.commit(vec![note])));
        }
        done
    }

    /// Reads the log of a group and makes sure that no entry is missing or damaged. Of a long `log.redb`, it reads only
    /// the last entry.
    pub(crate) fn verify_group(
        &self,
        group: u64,
        mut visit: impl FnMut(LogEntry),
    ) -> Result<(), OpenLogError> {
        let purged = self.group_meta(group).purged;
        let mut expected = purged.map_or(0, |purged| purged.index() + 1);
        let rows_end = {
            let durable = self.durable.lock();
            durable
                .journal_index
                .0
                .get(&group)
                .map_or(0, |in_journal| in_journal.first)
        };
        if !self.rows.is_verified() {
            expected = expected.max(rows_end.saturating_sub(1));
        }
        let verify = || -> io::Result<()> {
            for entry in self.entries(group, expected..u64::MAX)? {
                let entry = entry?;
                let index = entry.log_id.index();
                if index != expected {
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("entry {expected} is missing; the next one is {index}"),
                    ));
                }
                expected += 1;
                visit(entry);
            }
            if expected < rows_end {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("entry {expected} is missing"),
                ));
            }
            Ok(())
        };
        catch_panic(verify)
            .unwrap_or_else(|fault| Err(io_error(fault)))
            .map_err(|error| Problem::of_rows(error).of(self.file.clone(), self.identity.node))
    }

    /// What is wrong with this log.
    pub(crate) fn damaged(&self, reason: String) -> OpenLogError {
        OpenLogError::Damaged {
            file: self.file.clone(),
            reason,
        }
    }

    /// The entries of a group from `indexes`, as of now, in order. Rows that are missing are
    /// left out; a row that is damaged is an error.
    ///
    /// The writer may have to wait until the iterator is dropped.
    pub(crate) fn entries(
        &self,
        group: u64,
        indexes: Range<u64>,
    ) -> io::Result<impl Iterator<Item = io::Result<LogEntry>>> {
        let reading = self.reading.read();
        let (rows, locations) = {
            let durable = self.durable.lock();
            let group_index = durable.journal_index.0.get(&group);
            let first = group_index.map_or(0, |group_index| group_index.first);
            let locations: Vec<(u64, RowLocation)> = group_index
                .into_iter()
                .flat_map(|group_index| group_index.locations(indexes.start, indexes.end))
                .collect();
            let rows = indexes.start..indexes.end.min(first);
            (self.rows.entries(group, rows)?, locations)
        };
        let in_journal = locations.into_iter().map(move |(index, location)| {
            // The closure has to own the lock.
            let () = *reading;
            read_entry((group, index), &self.journal.read(location)?)
        });
        Ok(rows.chain(in_journal))
    }

    /// Makes changes durable, all or none.
    #[hostd_planted::site("mark-first")]
    pub(crate) fn commit(&self, changes: Vec<Change>) -> io::Result<()> {
        let writing = &mut *self.writing.lock();
        if std::mem::replace(&mut writing.has_failed, true) {
            return Err(io::Error::other("an earlier commit has failed"));
        }
        let events = durable_events(&changes);
        writing.begin(changes);
        let number = writing.meta.sequence;
        assert_eq!(
            number,
            writing.space.end().number + 1,
            "commits must be numbered without a gap, or a start would not find this one"
        );
        let length = writing.frame.bytes().len() as u64;
        if writing.space.can_hold(length) {
            let position = loop {
                if let Some(position) = writing.space.find(length) {
                    break position;
                }
                self.release_oldest(&mut writing.space)?;
            };
            if self.journal.raise_horizon(position + length) {
                self.release_unneeded(&mut writing.space)?;
            }
            self.journal.write(&mut writing.frame, position)?;
            writing.space.skip_to(position);
            writing.space.take(Boundary {
                position: position + length,
                number,
            });
            self.durable.lock().apply(position, writing);
        } else {
            self.commit_to_rows(writing)?;
        }
        if let Some(mark) = &self.mark {
            mark.store(number)?;
        }
        writing.has_failed = false;
        observe::durable(events);
        Ok(())
    }

    /// Commits a change that is too large for the journal to `log.redb`, together with everything that the journal has.
    fn commit_to_rows(&self, writing: &mut Writing) -> io::Result<()> {
        while !writing.space.is_empty() {
            self.release_oldest(&mut writing.space)?;
        }
        let begin = writing.space.end().position;
        let frame = writing.frame.bytes();
        let start = Boundary {
            position: begin + frame.len() as u64,
            number: writing.meta.sequence,
        };
        self.durable.lock().apply(begin, writing);
        self.take_over(start, |location| {
            let at = (location.position - begin) as usize;
            Ok(frame[at..at + location.bytes as usize].to_vec())
        })?;
        assert!(
            self.durable.lock().journal_index.needed().is_none(),
            "all entries must be in `log.redb` before the whole journal is freed"
        );
        writing.space.take(start);
        writing.space.free(start);
        Ok(())
    }

    /// Does one small step of maintenance between two commits that callers wait for. Returns whether there may be more
    /// to do.
    pub(crate) fn tidy(&self) -> io::Result<bool> {
        self.guarded(|| self.tidy_unguarded())
    }

    fn tidy_unguarded(&self) -> io::Result<bool> {
        let space = &mut self.writing.lock().space;
        if space.is_scarce() {
            self.release_oldest(space)?;
            return Ok(true);
        }
        let needed = self.durable.lock().journal_index.needed();
        if space.has_much_unneeded(needed) {
            self.release_unneeded(space)?;
            return Ok(true);
        }
        match self.journal.prepare(space.end().position) {
            // The next commits may fit into the prepared part, and the disk may have space again when more is needed.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                ) =>
            {
                Ok(false)
            }
            // Returns `false`, because one attempt is enough. A simulated disk that accepts no more writes would
            // otherwise be asked for ever.
            prepared => prepared.map(|_| false),
        }
    }

    /// Frees the oldest part of the journal. Entries in it that are still needed are moved to `log.redb`.
    fn release_oldest(&self, space: &mut Space) -> io::Result<()> {
        let needed = self.durable.lock().journal_index.needed();
        let batch = if self.rows.is_long() {
            LONG_MOVE_BYTES
        } else {
            0
        };
        let start = space.next_start(needed.map(|position| position + batch));
        self.release(space, start)
    }

    /// Frees the frames before the first entry that is needed, so that a start does not read them.
    fn release_unneeded(&self, space: &mut Space) -> io::Result<()> {
        let start = space.needed_start(self.durable.lock().journal_index.needed());
        self.release(space, start)
    }

    /// Frees the journal before `start`, and saves its horizon.
    #[hostd_planted::site("reuse-journal")]
    fn release(&self, space: &mut Space, start: Boundary) -> io::Result<()> {
        self.take_over(start, |location| self.journal.read(location))?;
        space.free(start);
        Ok(())
    }

    /// Moves the entries before a place in the journal to `log.redb`. `read` gives their rows.
    fn take_over(
        &self,
        start: Boundary,
        read: impl Fn(RowLocation) -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        let (ends, locations, meta) = {
            let durable = self.durable.lock();
            let journal_index = &durable.journal_index;
            let ends = journal_index
                .0
                .iter()
                .map(|(group, group_index)| (*group, group_index.first));
            (
                ends.collect::<Vec<LogKey>>(),
                journal_index.before(start.position),
                durable.meta.clone(),
            )
        };
        let rows = locations
            .into_iter()
            .map(|(key, location)| Ok((key, read(location)?)));
        self.rows
            .take_over(&ends, rows, &meta, &self.journal.start(start))?;
        self.durable.lock().journal_index.moved(start.position);
        // Waits for readers that began before the entries were moved.
        drop(self.reading.write());
        Ok(())
    }

    /// Removes at most `count` purged entries from `log.redb`. Returns whether there may be more.
    pub(crate) fn sweep(&self, count: usize) -> io::Result<bool> {
        let purged: BTreeMap<u64, u64> = {
            let durable = self.durable.lock();
            let groups = durable.meta.groups.iter();
            groups
                .filter_map(|(group, meta)| Some((*group, meta.purged.as_ref()?.index())))
                .collect()
        };
        self.guarded(|| {
            // An erasure on another thread must not meet this transaction.
            let _writing = self.writing.lock();
            self.rows.sweep(&purged, count)
        })
    }
}

impl Writing {
    /// Applies the changes of the next commit in memory, and builds its frame.
    #[hostd_planted::site("forget-vote")]
    fn begin(&mut self, changes: Vec<Change>) {
        let Self { meta, frame, .. } = self;
        meta.sequence += 1;
        frame.begin();
        for change in changes {
            match change {
                Change::Put { group, record } => frame.put(group, &record),
                Change::Truncate { group, from } => frame.truncate(group, from),
                Change::Vote { group, vote } => meta.group(group).vote = Some(vote),
                Change::Committed { group, committed } => {
                    meta.group(group).committed = committed;
                }
                Change::Note { group, fact, on } => meta.group(group).facts.set(fact, on),
                Change::Purge { group, purged } => meta.group(group).purged = Some(purged),
            }
        }
        frame.end(meta);
    }
}

impl Durable {
    /// Takes over the last commit, whose frame is at `position`.
    fn apply(&mut self, position: u64, writing: &Writing) {
        self.meta.clone_from(&writing.meta);
        self.journal_index
            .apply(position, writing.frame.steps(), &self.meta);
    }
}

/// The events to report once these changes are durable, in order: the first index that was truncated, the written
/// indexes, and up to which index the log was purged.
fn durable_events(changes: &[Change]) -> Vec<(&'static str, u64)> {
    if !observe::listening() {
        return Vec::new();
    }
    let events = |change: &Change| match change {
        Change::Put { record, .. } => Some(("durable", record.index)),
        Change::Truncate { from, .. } => Some(("truncated", *from)),
        Change::Purge { purged, .. } => Some(("purged", purged.index())),
        _ => None,
    };
    changes.iter().filter_map(events).collect()
}
