//! Tests of the log's files: random changes, crashes and damage. The content is compared with a
//! simple model, a map.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use openraft::EntryPayload;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use redb::{BackendError, ReadableDatabase, ReadableTable as _, StorageBackend, TableDefinition};

use super::{
    Change, Fact, LogDatabase, OpenLogError,
    journal::Frame,
    record::{GroupMeta, Identity, LogKey, Meta, Record, write_row},
};
use crate::{
    files::{LogDisk, Tracked},
    types::{LogEntry, Payload, Vote, log_id, term_and_index},
};

const RING_BYTES: u64 = 32 << 10;
const SECTOR_BYTES: usize = 512;
const BLOCK_BYTES: usize = 4096;
const GROUPS: u64 = 2;

/// Random numbers that a seed determines.
struct Chance(SplitMix64);

impl Chance {
    fn below(&mut self, limit: u64) -> u64 {
        self.0.next_u64() % limit
    }
}

/// What happens to writes that were not synced.
#[derive(Clone, Copy, Debug)]
enum Power {
    /// Only the process crashed, so they are all kept.
    Stays,
    Fails,
    /// Each sector is lost or kept.
    FailsAtRandom(u64),
    /// Each block that was being written is garbled. redb's header is spared: see the test about it.
    Garbles,
}

/// The log's three files, on a computer that goes off after a number of writes and syncs.
#[derive(Clone, Debug, Default)]
struct Disk(Arc<Mutex<Computer>>);

#[derive(Debug, Default)]
struct Computer {
    files: [File; 3],
    left: Option<u64>,
    /// The journal's next sync fails, and its writes count as done, as in Linux.
    sync_fails: bool,
}

#[derive(Clone, Debug, Default)]
struct File {
    seen: Vec<u8>,
    safe: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
}

const ROWS: usize = 0;
const JOURNAL: usize = 1;
const MARK: usize = 2;

#[derive(Debug)]
struct Opened(Disk, usize);

impl Disk {
    fn lock(&self) -> MutexGuard<'_, Computer> {
        self.0.lock().unwrap()
    }

    fn log(&self) -> LogDisk {
        LogDisk {
            backend: Box::new(Opened(self.clone(), ROWS)),
            journal: Box::new(Opened(self.clone(), JOURNAL)),
            journal_bytes: RING_BYTES,
            mark: Some(Box::new(Opened(self.clone(), MARK))),
            name: "disk/log.redb".into(),
        }
    }

    fn open(&self) -> Result<LogDatabase, OpenLogError> {
        LogDatabase::open(self.log(), 1, || 42)
    }

    /// An empty redb file, as [`LogDisk::open`] makes one before it gets its name.
    fn with_database() -> Self {
        let disk = Self::default();
        let backend = Tracked::new(disk.log().backend);
        drop(redb::Database::builder().create_with_backend(backend));
        disk
    }

    fn restart(&self, power: Power) {
        let mut files = self.lock();
        files.left = None;
        for (which, file) in files.files.iter_mut().enumerate() {
            let mut chance = match power {
                Power::FailsAtRandom(seed) => Some(Chance(SplitMix64::seed_from_u64(seed))),
                _ => None,
            };
            for (offset, bytes) in std::mem::take(&mut file.unsynced) {
                if matches!(power, Power::Garbles) && (which, offset) != (ROWS, 0) {
                    let blocks = file.safe.chunks_mut(BLOCK_BYTES);
                    let blocks = blocks.take((offset + bytes.len()).div_ceil(BLOCK_BYTES));
                    blocks
                        .skip(offset / BLOCK_BYTES)
                        .for_each(|block| block.fill(0xa5));
                }
                let sectors = bytes.chunks(SECTOR_BYTES).enumerate();
                for (number, sector) in sectors {
                    let kept = match (&mut chance, power) {
                        (Some(chance), _) => chance.below(2) == 0,
                        (None, power) => matches!(power, Power::Stays),
                    };
                    let at = offset + number * SECTOR_BYTES;
                    if kept && at + sector.len() <= file.safe.len() {
                        file.safe[at..at + sector.len()].copy_from_slice(sector);
                    }
                }
            }
            file.seen = file.safe.clone();
        }
    }
}

impl Computer {
    fn effect(&mut self) -> io::Result<()> {
        match &mut self.left {
            Some(0) => Err(io::Error::other("the computer is off")),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl StorageBackend for Opened {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.lock().files[self.1].seen.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let files = self.0.lock();
        let bytes = files.files[self.1]
            .seen
            .get(offset as usize..offset as usize + out.len());
        out.copy_from_slice(bytes.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut files = self.0.lock();
        files.effect()?;
        let file = &mut files.files[self.1];
        file.seen.resize(len as usize, 0);
        file.safe.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut files = self.0.lock();
        files.effect()?;
        if self.1 == JOURNAL && std::mem::take(&mut files.sync_fails) {
            files.files[JOURNAL].unsynced.clear();
            return Err(io::Error::other("the disk has failed").into());
        }
        let file = &mut files.files[self.1];
        for (offset, bytes) in std::mem::take(&mut file.unsynced) {
            if let Some(safe) = file.safe.get_mut(offset..offset + bytes.len()) {
                safe.copy_from_slice(&bytes);
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut files = self.0.lock();
        files.effect()?;
        let file = &mut files.files[self.1];
        let offset = offset as usize;
        file.seen[offset..offset + data.len()].copy_from_slice(data);
        file.unsynced.push((offset, data.to_vec()));
        Ok(())
    }
}

#[derive(Clone, Debug)]
enum Deed {
    Put { term: u64, index: u64, size: usize },
    Truncate { from: u64 },
    Vote { term: u64 },
    Committed { term: u64, index: u64 },
    Purge { term: u64, index: u64 },
    Note,
}

fn entry(term: u64, index: u64, size: usize) -> LogEntry {
    let bytes = vec![(term + index) as u8; size];
    LogEntry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(Payload::from_bytes(Bytes::from(bytes))),
    }
}

impl Deed {
    fn change(&self, group: u64) -> Change {
        match *self {
            Self::Put { term, index, size } => Change::Put {
                group,
                record: Record::new(&entry(term, index, size)),
            },
            Self::Truncate { from } => Change::Truncate { group, from },
            Self::Vote { term } => Change::Vote {
                group,
                vote: Vote::new(term, 1),
            },
            Self::Committed { term, index } => Change::Committed {
                group,
                committed: Some(log_id(term, index)),
            },
            Self::Purge { term, index } => Change::Purge {
                group,
                purged: log_id(term, index),
            },
            Self::Note => Change::Note {
                group,
                fact: Fact::Joined,
                on: true,
            },
        }
    }
}

/// The expected content of one group.
#[derive(Clone, Debug, Default, PartialEq)]
struct Group {
    entries: BTreeMap<u64, LogEntry>,
    meta: GroupMeta,
}

type Model = BTreeMap<u64, Group>;

impl Group {
    fn last(&self) -> (u64, Option<u64>) {
        let purged = self.meta.purged.as_ref().map(term_and_index);
        let last = self.entries.values().next_back();
        let last = last.map(|entry| term_and_index(&entry.log_id)).max(purged);
        (last.map_or(0, |last| last.0), last.map(|last| last.1))
    }

    fn apply(&mut self, deed: &Deed) {
        match *deed {
            Deed::Put { term, index, size } => {
                self.entries.insert(index, entry(term, index, size));
            }
            Deed::Truncate { from } => drop(self.entries.split_off(&from)),
            Deed::Vote { term } => self.meta.vote = Some(Vote::new(term, 1)),
            Deed::Committed { term, index } => self.meta.committed = Some(log_id(term, index)),
            Deed::Purge { term, index } => {
                self.entries = self.entries.split_off(&(index + 1));
                self.meta.purged = Some(log_id(term, index));
            }
            Deed::Note => self.meta.facts.set(Fact::Joined, true),
        }
    }

    /// Something that Raft could do next.
    fn random(&self, chance: &mut Chance) -> Deed {
        let (term, last) = self.last();
        let next = last.map_or(0, |last| last + 1);
        let first = self.entries.keys().next().copied().unwrap_or(next);
        match chance.below(20) {
            0 if next > first => Deed::Truncate {
                from: first + chance.below(next - first),
            },
            1 if next > first => {
                let index = first + chance.below(next - first);
                let (term, index) = term_and_index(&self.entries[&index].log_id);
                Deed::Purge { term, index }
            }
            // A snapshot was installed.
            2 if chance.below(4) == 0 => Deed::Purge {
                term: term + 1,
                index: next + chance.below(50),
            },
            3 => Deed::Vote { term: term + 1 },
            4 => Deed::Committed { term, index: next },
            5 => Deed::Note,
            _ => Deed::Put {
                term: term + chance.below(10) / 9,
                index: next,
                size: match chance.below(40) {
                    0 => 12_000 + chance.below(40_000) as usize,
                    1..4 => 4_000,
                    _ => chance.below(700) as usize,
                },
            },
        }
    }
}

fn random_commit(model: &mut Model, chance: &mut Chance) -> Vec<Change> {
    let mut changes = Vec::new();
    for _ in 0..=chance.below(4) {
        let id = chance.below(GROUPS);
        let group = model.entry(id).or_default();
        let deed = group.random(chance);
        group.apply(&deed);
        changes.push(deed.change(id));
    }
    model.retain(|_, group| *group != Group::default());
    changes
}

fn read(database: &LogDatabase) -> Result<Model, OpenLogError> {
    let mut model = Model::new();
    for id in 0..GROUPS {
        let mut group = Group {
            meta: database.group_meta(id),
            ..Group::default()
        };
        database.verify_group(id, |entry| {
            group.entries.insert(entry.log_id.index(), entry);
        })?;
        if group != Group::default() {
            model.insert(id, group);
        }
    }
    Ok(model)
}

/// Opens the log. The computer goes off a few times meanwhile.
fn reopen(disk: &Disk, chance: &mut Chance) -> LogDatabase {
    loop {
        disk.lock().left = (chance.below(3) == 0).then(|| chance.below(20));
        let opened = disk.open();
        let survived = disk.lock().left != Some(0);
        if survived {
            disk.lock().left = None;
            return opened.unwrap();
        }
        drop(opened);
        disk.restart(random_power(chance));
    }
}

fn random_power(chance: &mut Chance) -> Power {
    match chance.below(5) {
        0 => Power::Stays,
        1 => Power::Fails,
        2 => Power::Garbles,
        _ => Power::FailsAtRandom(chance.below(u64::MAX)),
    }
}

#[test]
fn random_histories_are_the_same_as_a_plain_map_after_every_crash() {
    for seed in 0..80 {
        let chance = &mut Chance(SplitMix64::seed_from_u64(seed));
        let disk = Disk::with_database();
        let mut database = disk.open().unwrap();
        let mut model = Model::new();
        for step in 0..150 {
            let mut after = model.clone();
            let dies = chance.below(12) == 0;
            if dies {
                disk.lock().left = Some(chance.below(14));
            }
            let done = match chance.below(10) {
                0 => database.tidy().map(drop),
                1 => database.sweep(3).map(drop),
                _ => database.commit(random_commit(&mut after, chance)),
            };
            if !dies {
                done.unwrap();
                model = after;
                if chance.below(8) == 0 {
                    assert_eq!(read(&database).unwrap(), model, "seed {seed}, step {step}");
                }
                continue;
            }
            drop(database);
            disk.restart(random_power(chance));
            database = reopen(&disk, chance);
            let found = read(&database).unwrap();
            // An interrupted commit is there completely, or not at all.
            if done.is_ok() || found != model {
                assert_eq!(found, after, "seed {seed}, step {step}");
            }
            model = found;
        }
    }
}

/// The expected content, and the other possible content while a commit is under way.
#[derive(Clone, Debug, Default)]
struct Expected {
    acknowledged: Model,
    begun: Model,
}

/// A short history with every special case: a full ring, entries that are moved, and a commit that
/// is too large.
fn history(database: &LogDatabase, expected: &mut Expected) -> io::Result<()> {
    let put = |index, size| Deed::Put {
        term: 1,
        index,
        size,
    };
    let mut commits: Vec<Vec<Deed>> = (0..12).map(|index| vec![put(index, 3_000)]).collect();
    commits.push(vec![Deed::Vote { term: 2 }, Deed::Truncate { from: 4 }]);
    commits.push(vec![put(4, 20_000), put(5, 10)]);
    commits.push(vec![Deed::Purge { term: 1, index: 2 }]);
    commits.extend((6..14).map(|index| vec![put(index, 3_000)]));
    for deeds in commits {
        for deed in &deeds {
            expected.begun.entry(0).or_default().apply(deed);
        }
        database.commit(deeds.iter().map(|deed| deed.change(0)).collect())?;
        expected.acknowledged = expected.begun.clone();
        database.tidy()?;
        database.sweep(2)?;
    }
    Ok(())
}

#[test]
fn a_crash_at_any_write_or_sync_loses_nothing_that_was_acknowledged() {
    for power in [|_| Power::Fails, |_| Power::Garbles, Power::FailsAtRandom] {
        for effects in 0.. {
            let power = power(effects);
            let disk = Disk::with_database();
            disk.lock().left = Some(effects);
            let mut expected = Expected::default();
            let opened = disk.open();
            let finished = opened.is_ok_and(|database| history(&database, &mut expected).is_ok());
            disk.restart(power);
            let found = read(&disk.open().unwrap()).unwrap();
            assert!(
                found == expected.acknowledged || found == expected.begun,
                "{power:?} after {effects} effects: {found:?}"
            );
            if finished {
                assert!(effects > 100, "only {effects} effects");
                break;
            }
        }
    }
}

/// A log whose journal has small frames with these `unit_bytes`. Those of hostd 0.2 have 512.
fn with_frames(count: u64, unit_bytes: u64) -> (Disk, Model) {
    let disk = Disk::with_database();
    drop(disk.open().unwrap());
    let journal = disk.log().journal;
    journal.set_len(RING_BYTES).unwrap();
    let (mut group, mut frame) = (Group::default(), Frame::default());
    for index in 0..count {
        group.entries.insert(index, entry(1, index, 10));
        frame.begin();
        frame.put(0, &Record::new(&entry(1, index, 10)));
        let meta = Meta {
            sequence: index + 1,
            ..Meta::default()
        };
        frame.end_aligned(&meta, unit_bytes);
        let position = index * unit_bytes;
        journal.write(position, frame.seal(42, position)).unwrap();
    }
    disk.restart(Power::Stays);
    (disk, Model::from([(0, group)]))
}

#[test]
fn a_garbled_block_at_or_after_a_start_takes_no_acknowledged_frame_with_it() {
    // The frames end within a block, at the end of one, and within the ring's last block.
    for (count, unit_bytes) in [(3, 4096), (11, 512), (16, 512), (63, 512)] {
        for effects in 0.. {
            let (disk, before) = with_frames(count, unit_bytes);
            let deed = Deed::Put {
                term: 1,
                index: count,
                size: 10,
            };
            let mut after = before.clone();
            after.entry(0).or_default().apply(&deed);
            disk.lock().left = Some(effects);
            let opened = disk.open();
            let done = opened.is_ok_and(|database| database.commit(vec![deed.change(0)]).is_ok());
            disk.restart(Power::Garbles);
            let found = read(&disk.open().unwrap()).unwrap();
            assert!(
                found == after || (found == before && !done),
                "{count} frames, {effects} effects: {found:?}"
            );
            if done {
                break;
            }
        }
    }
}

#[test]
fn a_frame_that_is_found_after_failed_syncs_is_made_durable() {
    let (disk, _) = with_frames(3, 4096);
    let database = disk.open().unwrap();
    disk.lock().sync_fails = true;
    let vote = Deed::Vote { term: 2 };
    database.commit(vec![vote.change(0)]).unwrap_err();
    drop(database);
    disk.lock().sync_fails = true;
    disk.open().unwrap_err();
    let found = read(&disk.open().unwrap()).unwrap();
    assert_eq!(found[&0].meta.vote, Some(Vote::new(2, 1)));
    disk.restart(Power::Fails);
    assert_eq!(read(&disk.open().unwrap()).unwrap(), found);
}

/// redb has both of its commit slots in its first block, and writes that block in place.
#[test]
fn a_garbled_header_of_redb_is_refused_by_name() {
    let (disk, _) = with_frames(3, 4096);
    disk.lock().files[ROWS].seen[..BLOCK_BYTES].fill(0xa5);
    let refused = disk.open().unwrap_err().to_string();
    assert!(refused.starts_with("disk/log.redb is damaged"), "{refused}");
}

#[test]
fn a_flipped_bit_anywhere_in_the_journal_is_harmless_or_refused() {
    let disk = Disk::with_database();
    let mut expected = Expected::default();
    history(&disk.open().unwrap(), &mut expected).unwrap();
    disk.restart(Power::Stays);
    let whole = disk.lock().files.clone();
    let mut refused = 0;
    for at in (0..whole[JOURNAL].safe.len()).step_by(7) {
        let flipped = Disk::default();
        flipped.lock().files = whole.clone();
        flipped.lock().files[JOURNAL].seen[at] ^= 1 << (at % 8);
        match flipped.open() {
            Ok(database) => assert_eq!(read(&database).unwrap(), expected.acknowledged, "{at}"),
            Err(error) => {
                let error = error.to_string();
                assert!(error.starts_with("disk/log.journal is damaged"), "{error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 500, "only {refused} damaged files were refused");
}

#[test]
fn a_journal_that_is_missing_is_refused_by_name() {
    let disk = Disk::with_database();
    drop(disk.open().unwrap());
    disk.lock().files[JOURNAL] = File::default();
    let refused = disk.open().err().unwrap().to_string();
    assert!(
        refused.contains("log.journal is damaged: it is missing"),
        "{refused}"
    );
}

/// A client knows how a frame looks, but not the journal's key.
#[test]
fn an_entry_that_looks_like_a_later_frame_is_not_one() {
    let disk = Disk::with_database();
    let database = disk.open().unwrap();
    let mut frame = Frame::default();
    frame.begin();
    frame.end(&Meta {
        sequence: 1_000_000,
        ..Meta::default()
    });
    let forged = frame.seal(7, 0);
    let count = SECTOR_BYTES as u64;
    // For one of these, the row begins at the start of a sector.
    for index in 0..count {
        let mut bytes = vec![0; index as usize];
        bytes.extend_from_slice(forged);
        let record = Record::new(&LogEntry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(Payload::from_bytes(bytes.into())),
        });
        let change = Change::Put { group: 0, record };
        database.commit(vec![change]).unwrap();
    }
    drop(database);
    let found = read(&disk.open().unwrap()).unwrap();
    assert_eq!(found[&0].entries.len() as u64, count);
}

const TABLE: TableDefinition<LogKey, &[u8]> = TableDefinition::new("log");
const META: LogKey = (u64::MAX, 0);
const IDENTITY: LogKey = (u64::MAX, 1);

/// A log in the format of the first hostd, which had no journal.
fn of_format_1() -> (Disk, Model) {
    let disk = Disk::with_database();
    let database = redb::Database::builder()
        .create_with_backend(Tracked::new(disk.log().backend))
        .unwrap();
    let mut group = Group::default();
    group.apply(&Deed::Vote { term: 3 });
    group.apply(&Deed::Purge { term: 1, index: 9 });
    let mut meta = Meta {
        sequence: 70,
        ..Meta::default()
    };
    *meta.group(0) = group.meta.clone();
    let identity = Identity {
        format: 1,
        node: 1,
        incarnation: 5,
    };
    let transaction = database.begin_write().unwrap();
    {
        let mut table = transaction.open_table(TABLE).unwrap();
        let mut insert = |key, row: &[u8]| drop(table.insert(key, row).unwrap());
        insert(IDENTITY, &write_row(IDENTITY, &identity));
        insert(META, &write_row(META, &meta));
        for index in 10..40 {
            let mut row = Vec::new();
            Record::new(&entry(2, index, 100)).write((0, index), &mut row);
            insert((0, index), &row);
            group.entries.insert(index, entry(2, index, 100));
        }
    }
    transaction.commit().unwrap();
    drop(database);
    disk.restart(Power::Stays);
    (disk, Model::from([(0, group)]))
}

/// The format of a file, read as the first hostd reads it.
fn format(disk: &Disk) -> u32 {
    let database = redb::Database::builder()
        .create_with_backend(Tracked::new(disk.log().backend))
        .unwrap();
    let table = database.begin_read().unwrap().open_table(TABLE).unwrap();
    let row = table.get(IDENTITY).unwrap().unwrap();
    let identity: Identity = super::record::read_row(IDENTITY, row.value()).unwrap();
    identity.format
}

#[test]
fn a_log_of_format_1_is_converted_before_anything_is_acknowledged() {
    for effects in 0.. {
        let (disk, mut model) = of_format_1();
        disk.lock().left = Some(effects);
        let opened = disk.open();
        let committed = opened.as_ref().is_ok_and(|database| {
            assert_eq!(database.incarnation(), 5);
            let deed = Deed::Put {
                term: 3,
                index: 40,
                size: 100,
            };
            let committed = database.commit(vec![deed.change(0)]).is_ok();
            model.entry(0).or_default().apply(&deed);
            committed
        });
        drop(opened);
        disk.restart(Power::Fails);
        if committed {
            // An older hostd refuses it.
            assert_eq!(format(&disk), 2);
            assert_eq!(read(&disk.open().unwrap()).unwrap(), model);
            return;
        }
        disk.open().unwrap();
    }
}

#[test]
fn reading_a_log_changes_nothing() {
    let (old, model) = of_format_1();
    let new = Disk::with_database();
    let mut expected = Expected::default();
    history(&new.open().unwrap(), &mut expected).unwrap();
    for (disk, model) in [(old, model), (new, expected.acknowledged)] {
        let before = disk.lock().files[JOURNAL].seen.clone();
        let format_before = format(&disk);
        let found = read(&LogDatabase::open_read_only(disk.log(), 1).unwrap()).unwrap();
        assert_eq!(found, model);
        assert_eq!(disk.lock().files[JOURNAL].seen, before);
        assert_eq!(format(&disk), format_before);
    }
}
