//! Power cuts, full disks and damaged pages, at each step that the store takes on disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use redb::{ReadableDatabase as _, ReadableTable as _, TableHandle as _};

use super::disk::{BLOCK_BYTES, Disk, Image, Mishap};
use super::{MERGES_ALTER, format1};
use crate::lsm::{DISK_PAGE_BYTES, KeyRange, PageWriter, Partition, RunWriter};
use crate::tree::Stored;
use crate::*;
use crate::{Fault, OpenError, Position};

const UNIT_BYTES: u64 = 1 << 10;

/// Reads ask for the keys below this number.
const KEYS: u8 = 44;

pub(super) type Model = BTreeMap<Key, Row>;
type Work = fn(&mut Node) -> Result<(), Fault>;

struct Node {
    disk: Disk,
    store: Store,
    /// The rows of each checkpoint that was begun, by its index.
    models: Vec<Model>,
    /// The last checkpoint that was reported as durable.
    durable: usize,
}

fn key(number: u8) -> Key {
    Table::Data.key(&[&[number]])
}

fn position(index: usize) -> Position {
    let index = index as u64;
    Position { term: 1, index }
}

fn index_of(checkpoint: &Checkpoint) -> usize {
    checkpoint.position.map_or(0, |it| it.index as usize)
}

/// Fails at a wrong answer, and returns the first fault. All reads are made in any case.
fn read_all(base: &Base, model: &Model) -> Result<(), Fault> {
    let tree = base.tree.load_full();
    let get = |key: Key| {
        let row = tree.get(&key)?.map(Stored::read).transpose()?;
        assert!(row.as_ref() == model.get(&key), "{key:?} is wrong");
        Ok(())
    };
    let scan = |(start, end, reverse): (u8, u8, bool)| {
        let mut expected: Vec<_> = model.range(key(start)..key(end)).collect();
        if !reverse {
            expected.reverse();
        }
        let keys = KeyRange::bulk(&key(start), Some(&key(end)));
        for item in Arc::clone(&tree).range(KeyRange { reverse, ..keys }) {
            let (key, row) = item?;
            assert!(
                expected.pop() == Some((&key, &row.read()?)),
                "{key:?} is wrong"
            );
        }
        assert!(expected.is_empty(), "a scan ends early");
        Ok(())
    };
    let mut results: Vec<_> = (0..KEYS).map(key).map(get).collect();
    results.extend([(0, u8::MAX, false), (3, KEYS - 9, true)].map(scan));
    results.into_iter().collect()
}

impl Node {
    fn new() -> Self {
        Self::open(Disk::of(&Image::new()), &[Model::new()], 0).unwrap()
    }

    fn open(disk: Disk, models: &[Model], verify_bytes_max: u64) -> Result<Self, OpenError> {
        let options = StoreOptions {
            verify_bytes_max,
            unit_bytes: UNIT_BYTES,
            file: Some(Box::new(disk.clone())),
            ..StoreOptions::default()
        };
        let store = Store::open(disk.open(), options)?;
        let durable = index_of(&store.retained.newest().1);
        Ok(Self {
            disk,
            store,
            models: models[..=durable].to_vec(),
            durable,
        })
    }

    /// Another node, on what this one leaves if it is killed now.
    fn restarted(&self) -> Self {
        Self::open(Disk::of(&self.disk.image()), &self.models, 0).unwrap()
    }

    /// Makes a checkpoint in which these rows get values that cannot be compressed, or are removed.
    fn write(
        &mut self,
        numbers: impl IntoIterator<Item = u8>,
        value_bytes: Option<usize>,
    ) -> Result<(), Fault> {
        let (index, mut model) = (self.models.len(), self.models[self.durable].clone());
        let revision = Revision::start_of(index as u64);
        let mut layers = Layers::new(self.store.base());
        for number in numbers {
            let value = value_bytes.map(|bytes| {
                let (mut value, mut noise) = (vec![0; bytes], blake3::Hasher::new());
                noise
                    .update(&[number, index as u8])
                    .finalize_xof()
                    .fill(&mut value);
                Value::from(value)
            });
            match value.clone() {
                Some(value) => model.insert(key(number), Row { revision, value }),
                None => model.remove(&key(number)),
            };
            layers.set(key(number), value, revision);
        }
        self.models.push(model);
        let beside: Beside = Box::new(move |transaction| {
            transaction
                .open_table(BESIDE)?
                .insert(0, &[index as u8][..])?;
            Ok(())
        });
        FlushJob::new(&self.store, &mut layers, position(index), Some(beside)).run()?;
        self.note_durable();
        Ok(())
    }

    fn install(&mut self) -> Result<(), Fault> {
        let mut sender = Self::new();
        sender.write(20..28, Some(800))?;
        let (at, (base, checkpoint)) =
            (position(self.models.len()), sender.store.retained.newest());
        self.models.extend(sender.models.pop());
        let chunks = SnapshotReader::new(base, at, checkpoint.digest).map(|it| Ok(it.unwrap()));
        let installed = self.store.install(at, chunks, |_, _| Ok(()));
        installed.map_err(|error| match error {
            InstallError::Fault(fault) => fault,
            other => panic!("{other}"),
        })?;
        self.note_durable();
        Ok(())
    }

    fn note_durable(&mut self) {
        self.check_cuts();
        self.durable = self.models.len() - 1;
        self.store.retained.forget_before(u64::MAX);
    }

    /// Starts from each power cut since the last call.
    fn check_cuts(&self) {
        let cuts = self.disk.files().cuts.as_mut().map(std::mem::take);
        for image in cuts.unwrap_or_default() {
            self.check_start(Disk::of(&image));
        }
    }

    /// A start on this disk has the last durable checkpoint or the one that was begun, and can go on.
    fn check_start(&self, disk: Disk) {
        let mut node = Self::open(disk, &self.models, 0).unwrap();
        assert!(node.durable >= self.durable, "a checkpoint is lost");
        assert!(node.disk.files().copy.is_none());
        node.read().unwrap();
        node.write([1], Some(10)).unwrap();
        node.check_settled();
    }

    /// Maintenance ends, with the right rows and digest, and with no other pages.
    fn check_settled(&self) {
        self.settle().unwrap();
        let (base, checkpoint) = self.store.retained.newest();
        let rows: Model = base.rows(&[], None).map(Result::unwrap).collect();
        assert!(rows == self.models[self.durable] && format1::digest(&rows) == checkpoint.digest);
        let writer = self.store.writer();
        assert_eq!(writer.used_bytes().unwrap(), writer.tree().disk_bytes());
    }

    fn read(&self) -> Result<(), Fault> {
        let (base, checkpoint) = self.store.retained.newest();
        read_all(&base, &self.models[index_of(&checkpoint)])
    }

    fn settle(&self) -> Result<(), Fault> {
        self.maintain_until(|| false)
    }

    fn begin_copy(&self) -> Result<(), Fault> {
        self.maintain_until(|| self.disk.files().copy.is_some())
    }

    fn maintain_until(&self, is_done: impl Fn() -> bool) -> Result<(), Fault> {
        let mut maintenance = Maintenance::new(&self.store);
        for _ in 0..200 {
            if !maintenance.step()? || is_done() {
                return Ok(());
            }
        }
        panic!("maintenance does not end");
    }

    /// Enough pauses for a scrub of all runs, and for another attempt to copy the file.
    fn idle(&self) -> Result<(), Fault> {
        let mut maintenance = Maintenance::new(&self.store);
        (0..100).try_for_each(|_| maintenance.step().map(drop))
    }
}

/// A node with rows of a kilobyte.
fn filled(rows: u8) -> Node {
    let mut node = Node::new();
    node.write(0..rows, Some(1_000)).unwrap();
    node
}

/// A node whose file is mostly free space. A copy takes two steps.
fn emptied() -> Node {
    let mut node = Node::new();
    // Enough for merges, and too little for a copy.
    node.disk.files().free_bytes = 50_000;
    node.write([99], Some(600_000)).unwrap();
    node.write([99], None).unwrap();
    node.write(0..4, Some(10_000)).unwrap();
    node.settle().unwrap();
    node.restarted()
}

/// Cuts the power at each sync of some work, and lets the disk be full from each. Returns a node that has done it.
fn interrupt(start: &Node, work: Work) -> Node {
    let mut whole = start.restarted();
    let first = whole.disk.files().syncs;
    whole.disk.files().cuts = Some(Vec::new());
    work(&mut whole).unwrap();
    whole.check_cuts();
    whole.disk.files().cuts = None;
    let end = whole.disk.files().syncs;
    for syncs in first..end {
        let mut node = start.restarted();
        node.disk.files().full_after = Some(syncs);
        let result = work(&mut node).and(node.read());
        assert!(
            matches!(result, Ok(()) | Err(Fault::Storage(_))),
            "{result:?}"
        );
        // What is still tried after the fault does no harm.
        node.disk.files().full_after = None;
        drop(node.settle());
        node.store = Store::in_memory();
        node.check_start(node.disk.clone());
    }
    whole
}

#[test]
fn the_first_checkpoint_can_be_interrupted() {
    interrupt(&Node::new(), |node| node.write(0..3, Some(5_000)));
}

#[test]
fn checkpoints_and_merges_can_be_interrupted() {
    let mut start = filled(8);
    for number in 10..17 {
        start.write([number], Some(1)).unwrap();
    }
    interrupt(&start, |node| {
        node.write([2], None)?;
        node.settle()?;
        assert_eq!(node.store.base().metrics().runs_max, 2);
        node.write(3..7, None)?;
        node.settle()?;
        assert_eq!(node.store.base().metrics().garbage_bytes, 0);
        Ok(())
    });
}

/// The models of a state with 30 rows, and files of older releases with that state: in format 1, with a conversion that has
/// moved no row yet, and with one whose runs have changed since.
fn old_files() -> (Vec<Model>, [Image; 3]) {
    let mut converted = filled(10);
    converted.write([2, 7], None).unwrap();
    converted.write([3], Some(5)).unwrap();
    let rest = filled(32).models.remove(1).split_off(&key(10));
    let mut models = converted.models.clone();
    models[3].extend(rest.clone());
    let checkpoint = Checkpoint {
        position: Some(position(3)),
        digest: format1::digest(&models[3]),
    };
    let mut empty = Node::new();
    (0..3).for_each(|_| empty.write([], None).unwrap());
    let half = |node: &Node, start: &[u8], rest| {
        format1::half((&node.store, &node.disk.image()), start, rest)
    };
    let files = [
        format1::whole(checkpoint, &models[3]),
        half(&empty, &[], &models[3]),
        half(&converted, &key(10), &rest),
    ];
    (models, files)
}

#[test]
fn a_conversion_resumes_after_a_power_cut_or_a_full_disk() {
    let (models, files) = old_files();
    for image in files {
        let disk = Disk::of(&image);
        disk.files().cuts = Some(Vec::new());
        let whole = Node::open(disk.clone(), &models, u64::MAX).unwrap();
        assert_eq!(whole.durable, 3);
        assert!(whole.store.writer().tree().partitions.len() > 2);
        whole.check_cuts();
        let tables = whole.store.read_beside(|database| {
            let transaction = database.begin_read()?;
            let tables = transaction.list_tables()?;
            Ok(tables.map(|it| it.name().to_owned()).collect::<Vec<_>>())
        });
        let tables = tables.unwrap();
        assert!(!tables.iter().any(|it| it == "rows" || it == "incoming"));

        let (syncs, mut explained) = (disk.files().syncs, 0);
        for full_after in 0..syncs {
            let disk = Disk::of(&image);
            disk.files().full_after = Some(full_after);
            match Node::open(disk.clone(), &models, 0).err() {
                Some(OpenError::Conversion(_)) => explained += 1,
                // redb also writes when it opens and checks the file.
                Some(OpenError::Storage(_)) if explained == 0 => {}
                other => panic!("after {full_after} syncs: {other:?}"),
            }
            disk.files().full_after = None;
            whole.check_start(disk);
        }
        assert!(explained > 6, "{explained}");
    }
}

#[test]
fn a_conversion_reuses_the_space_of_the_old_rows() {
    let models = filled(250).models;
    let checkpoint = Checkpoint {
        position: Some(position(1)),
        digest: format1::digest(&models[1]),
    };
    let disk = Disk::of(&format1::whole(checkpoint, &models[1]));
    let before = disk.disk_bytes().unwrap();
    let node = Node::open(disk, &models, 0).unwrap();
    let after = node.disk.disk_bytes().unwrap();
    let runs = node.store.writer().tree().disk_bytes();
    assert!(after < before + runs / 2, "{before} + {runs} = {after}");
    node.check_settled();
}

#[test]
fn an_old_file_without_a_checkpoint_is_converted() {
    let image = format1::whole(Checkpoint::default(), &Model::new());
    Node::new().check_start(Disk::of(&image));
}

#[test]
fn an_old_file_that_lacks_a_row_is_refused_at_each_start() {
    let mut rows = filled(22).models.remove(1);
    let checkpoint = Checkpoint {
        position: Some(position(1)),
        digest: format1::digest(&rows),
    };
    rows.remove(&key(3));
    let disk = Disk::of(&format1::whole(checkpoint, &rows));
    for _ in 0..2 {
        let error = Node::open(disk.clone(), &[Model::new(), rows.clone()], 0).err();
        assert!(matches!(error, Some(OpenError::Corrupt(_))), "{error:?}");
    }
}

#[test]
fn an_installation_can_be_interrupted() {
    interrupt(&filled(3), Node::install);
}

#[test]
fn shrinking_can_be_interrupted() {
    let node = interrupt(&emptied(), |node| {
        node.begin_copy()?;
        // The merge that follows deletes pages that are copied already.
        node.write(0..2, None)?;
        node.settle()
    });
    assert_eq!(node.disk.files().renames, 1);
    node.check_settled();
}

#[test]
fn the_file_shrinks_while_an_old_checkpoint_is_read() {
    let mut node = emptied();
    let (old, model) = (node.store.base(), node.models[node.durable].clone());
    let (mut scan, before) = (old.rows(&[], None), node.disk.disk_bytes().unwrap());
    let first = scan.next();
    node.begin_copy().unwrap();
    node.write(0..4, Some(7)).unwrap();
    node.settle().unwrap();
    assert!(node.disk.disk_bytes().unwrap() < before / 3);
    read_all(&old, &model).unwrap();
    assert!(first.into_iter().chain(scan).map(Result::unwrap).eq(model));
    let beside = node.store.read_beside(|database| {
        let table = database.begin_read()?.open_table(BESIDE)?;
        Ok(table.get(0)?.map(|it| usize::from(it.value()[0])))
    });
    assert_eq!(beside.unwrap(), Some(node.durable));
    drop(old);
    node.check_settled();
}

#[test]
fn a_snapshot_can_be_installed_during_a_copy() {
    let mut node = emptied();
    node.begin_copy().unwrap();
    node.install().unwrap();
    node.settle().unwrap();
    assert!(node.disk.files().copy.is_none());
    node.check_start(Disk::of(&node.disk.image()));
}

#[test]
fn a_copy_gives_way_when_space_runs_out_and_is_made_later() {
    let next_steps: [Work; 2] = [|node| node.idle(), |node| node.write([9], Some(5))];
    for next_step in next_steps {
        let mut node = emptied();
        node.begin_copy().unwrap();
        assert!(node.disk.files().copy.is_some());
        node.disk.files().free_bytes = DISK_PAGE_BYTES;
        next_step(&mut node).unwrap();
        assert!(node.disk.files().copy.is_none());
        assert_eq!(node.disk.files().renames, 0);
        node.disk.files().free_bytes = u64::MAX;
        node.idle().unwrap();
        assert_eq!(node.disk.files().renames, 1);
        node.check_settled();
    }
}

fn fill_up(disk: &Disk) {
    let mut files = disk.files();
    (files.is_almost_full, files.free_bytes) = (true, 64 * UNIT_BYTES);
}

/// A node with rows of 20 kB, of which every fourth was deleted on an almost full disk.
fn thinned_out(rows: u8) -> Node {
    let mut node = Node::new();
    for first in (0..rows).step_by(10) {
        node.write(first..first + 10, Some(20_000)).unwrap();
        node.settle().unwrap();
    }
    fill_up(&node.disk);
    node.write((0..rows).step_by(4), None).unwrap();
    node
}

#[test]
fn deleted_rows_give_their_space_back_to_a_full_disk() {
    let node = thinned_out(40);
    let bytes = || node.disk.disk_bytes().unwrap();
    let rows_bytes = node.store.writer().tree().disk_bytes();
    node.disk.files().hole_bytes = 64 * UNIT_BYTES;
    node.idle().unwrap();
    assert!(bytes() > rows_bytes, "the holes would take all free space");
    node.disk.files().hole_bytes = 0;
    node.idle().unwrap();
    assert!(bytes() < rows_bytes, "{}", bytes());
    let syncs = node.disk.files().syncs;
    node.idle().unwrap();
    assert_eq!(node.disk.files().syncs, syncs, "it is compacted again");
    node.check_settled();
}

#[test]
fn a_merge_does_not_take_the_last_space_of_a_disk() {
    let mut node = emptied();
    fill_up(&node.disk);
    node.disk.files().free_bytes = 0;
    node.write(0..4, Some(9_000)).unwrap();
    let garbage = |free_bytes| {
        node.disk.files().free_bytes = free_bytes;
        node.settle().unwrap();
        node.store.base().metrics().garbage_bytes
    };
    let partitions = node.store.writer().tree().partitions;
    let smallest = partitions.iter().map(|it| it.live_bytes).min().unwrap();
    assert!(garbage(smallest + UNIT_BYTES) >= 40_000);
    assert!(garbage(64 * UNIT_BYTES) < 20_000);
}

#[test]
fn a_large_file_is_compacted_only_at_a_start() {
    let node = thinned_out(100);
    node.idle().unwrap();
    let disk = Disk::of(&node.disk.image());
    assert!(disk.disk_bytes().unwrap() > 100 * 20_000);
    fill_up(&disk);
    let started = Node::open(disk, &node.models, 0).unwrap();
    assert!(started.disk.disk_bytes().unwrap() < 100 * 20_000);
    started.check_settled();
}

#[test]
fn a_compaction_in_place_can_be_interrupted() {
    let start = emptied();
    let node = interrupt(&start, |node| {
        fill_up(&node.disk);
        node.settle()
    });
    assert_eq!(node.disk.files().renames, 0);
    assert!(node.disk.disk_bytes().unwrap() < start.disk.disk_bytes().unwrap() / 3);
}

#[test]
fn a_merge_does_not_count_on_free_pages_of_the_file() {
    let mut node = emptied();
    node.disk.files().free_bytes = 0;
    node.write(0..4, Some(9_000)).unwrap();
    node.settle().unwrap();
    assert!(node.store.base().metrics().garbage_bytes >= 40_000);
    node.disk.files().free_bytes = 50_000;
    node.settle().unwrap();
    assert!(node.store.base().metrics().garbage_bytes < 20_000);
}

#[test]
fn a_start_after_a_crash_reads_little() {
    let mut node = Node::new();
    node.write(0..200, Some(20_000)).unwrap();
    node.disk.files().cuts = Some(Vec::new());
    database::free_replaced(&node.store.writer().database).unwrap();
    let cuts = node.disk.files().cuts.take().unwrap();
    for image in cuts {
        let started = Node::open(Disk::of(&image), &node.models, 0).unwrap();
        let bytes = started.disk.files().read_bytes;
        assert!(bytes < 100_000, "{bytes}");
    }
}

/// A node's file, each time with one block lost, stale, misplaced or with a flipped bit.
fn damaged_images(node: &Node) -> Vec<Image> {
    let image = node.disk.image();
    let stale: BTreeMap<_, _> = node.disk.files().overwritten.iter().cloned().collect();
    let written: Vec<_> = (0..image.len()).filter(|at| image[*at].is_some()).collect();
    let mut images = Vec::new();
    for (&at, &next) in written.iter().zip(written.iter().cycle().skip(1)) {
        let flipped = |byte: usize| {
            let mut block = image[at].clone()?;
            Arc::make_mut(&mut block)[byte] ^= 1 << (at % 8);
            Some(block)
        };
        let mut blocks = vec![None, stale[&at].clone(), image[next].clone()];
        // The first bytes of a page are redb's.
        blocks.extend([at % 16, 16 + at * 37 % 200, at * 997 % BLOCK_BYTES].map(flipped));
        blocks.dedup();
        images.extend(blocks.into_iter().map(|block| {
            let mut image = image.clone();
            image[at] = block;
            image
        }));
    }
    images
}

#[test]
fn damage_is_never_served_and_the_scrub_finds_it() {
    let mut node = Node::new();
    node.write([7], Some(9_000)).unwrap();
    node.write((0..40).step_by(2), Some(3_000)).unwrap();
    node.settle().unwrap();
    // No read meets the large value any more.
    node.write([4, 7, 30], None).unwrap();
    node.write([8, 31], Some(50)).unwrap();
    node.settle().unwrap();
    let (mut refused, mut met, mut unread) = (0, 0, 0);
    for image in damaged_images(&node) {
        let open = |verify_bytes_max| Node::open(Disk::of(&image), &node.models, verify_bytes_max);
        // A stale page can have the record of an older checkpoint. The log continues it, or the node does not start.
        let damaged = match open(0) {
            Ok(damaged) => damaged,
            Err(error) => {
                assert!(matches!(error, OpenError::Corrupt(_)), "{error:?}");
                refused += 1;
                continue;
            }
        };
        let read = damaged.read();
        assert!(
            read.is_ok() || damaged.settle().is_err(),
            "the node goes on"
        );
        let unread_one = open(0).unwrap();
        let scrubbed = unread_one.idle();
        for node in [damaged, unread_one] {
            // redb commits when it is closed, and panics if its list of free pages is damaged.
            node.disk.files().is_off = true;
        }
        let Err(fault) = scrubbed else {
            assert!(read.is_ok(), "the scrub has missed {read:?}");
            continue;
        };
        assert!(matches!(fault, Fault::Corrupt(_)), "{fault:?}");
        // `--recover` opens the file so.
        assert!(
            matches!(open(u64::MAX), Err(OpenError::Corrupt(_))),
            "{fault}"
        );
        met += u32::from(read.is_err());
        unread += u32::from(read.is_ok());
    }
    assert!(
        refused > 0 && met > 20 && unread > 0,
        "{refused} {met} {unread}"
    );
}

/// The blocks that have these bytes near their start, and where.
fn blocks_with(image: &Image, bytes: &[u8]) -> Vec<(usize, usize)> {
    let find = |block: &[u8]| block.windows(bytes.len()).position(|it| it == bytes);
    (0..image.len())
        .filter_map(|at| Some((at, find(&image[at].as_ref()?[..200])?)))
        .collect()
}

/// Flips a bit at an offset from each place that has these bytes near the start of a block.
fn flip(image: &mut Image, bytes: &[u8], offset: usize) {
    let places = blocks_with(image, bytes);
    assert!(!places.is_empty());
    for (at, start) in places {
        Arc::make_mut(image[at].as_mut().unwrap())[start + offset] ^= 0x40;
    }
}

#[test]
fn a_damaged_format_is_not_taken_for_a_newer_one() {
    let node = filled(1);
    let mut image = node.disk.image();
    flip(&mut image, b"checkpoint\x02", 10);
    let opened = Node::open(Disk::of(&image), &node.models, 0);
    assert!(matches!(opened, Err(OpenError::Corrupt(_))));
}

#[test]
fn a_copy_that_lacks_pages_does_not_replace_the_file() {
    let node = emptied();
    let tree = node.store.writer().tree();
    let mut pages: Vec<_> = tree.runs().flat_map(|it| it.record.pages.clone()).collect();
    // A start checks the last one.
    pages.pop();
    for page in pages {
        let mut image = node.disk.image();
        // The end of its value, and its number.
        let header = [&4096_u32.to_le_bytes()[..], &page.to_le_bytes()].concat();
        flip(&mut image, &header, 7);
        let damaged = Node::open(Disk::of(&image), &node.models, 0).unwrap();
        assert!(matches!(damaged.idle(), Err(Fault::Corrupt(_))));
        assert_eq!(damaged.disk.files().renames, 0, "page {page}");
    }
}

/// redb gives a copied page a new checksum, whatever is in it.
#[test]
fn a_verifying_start_finds_copied_damage_in_a_replaced_value() {
    let mut node = emptied();
    let value = node.models[node.durable][&key(0)].value.clone();
    node.write([0], None).unwrap();
    let mut image = node.disk.image();
    flip(&mut image, &value[..16], 0);
    let damaged = Node::open(Disk::of(&image), &node.models, 0).unwrap();
    assert!(matches!(damaged.idle(), Err(Fault::Corrupt(_))));
    assert_eq!(damaged.disk.files().renames, 1);
    let opened = Node::open(Disk::of(&damaged.disk.image()), &node.models, u64::MAX);
    assert!(matches!(opened, Err(OpenError::Corrupt(_))));
}

/// The faults of a start, reads, a checkpoint, a merge and a scrub, if one read of the disk after another goes wrong.
fn faults_after(mishap: Mishap) -> Vec<Fault> {
    let start = filled(12);
    let mut faults = Vec::new();
    for verify_bytes_max in [0, u64::MAX] {
        for reads in 0.. {
            let disk = Disk::of(&start.disk.image());
            disk.files().bad_read = Some((reads, mishap));
            faults.extend(
                match Node::open(disk.clone(), &start.models, verify_bytes_max) {
                    Ok(mut node) => {
                        let done = node.write(0..6, None).and_then(|()| node.idle());
                        let done = done.and_then(|()| node.read());
                        disk.files().is_off = true;
                        done.err()
                    }
                    Err(OpenError::Storage(detail)) => Some(Fault::Storage(detail)),
                    Err(OpenError::Fault(fault)) => Some(fault),
                    Err(other) => panic!("read {reads}: {other}"),
                },
            );
            if disk.files().bad_read.is_some() {
                break;
            }
        }
    }
    assert!(faults.len() > 20, "{faults:?}");
    faults
}

#[test]
fn a_failed_read_is_not_damage() {
    for fault in faults_after(|| Err(std::io::ErrorKind::TimedOut.into())) {
        assert!(matches!(fault, Fault::Storage(_)), "{fault:?}");
    }
}

#[test]
fn a_panic_outside_of_redb_is_not_damage() {
    for fault in faults_after(|| panic!("a bug")) {
        assert!(
            matches!(&fault, Fault::Internal(it) if it == "a bug"),
            "{fault:?}"
        );
    }
}

/// Breaks the partitions in memory as a bug would. Then `work` must fail as a bug, and leave the disk as it was.
fn check_assertion(break_them: fn(&mut Vec<Arc<Partition>>), work: Work, message: &str) {
    let mut node = filled(12);
    node.settle().unwrap();
    let mut tree = node.store.writer().tree();
    break_them(&mut tree.partitions);
    node.store.base().tree.store(tree.into());
    let on_disk = |node: &Node| {
        let store = node.restarted().store;
        let (base, checkpoint) = store.retained.newest();
        let records: Vec<_> = base
            .tree
            .load()
            .partitions
            .iter()
            .map(|it| it.record())
            .collect();
        (checkpoint, encode(&records))
    };
    let before = on_disk(&node);
    // Nodes write checkpoints and merge on another thread than the one that has opened the store.
    let result = std::thread::scope(|scope| scope.spawn(|| work(&mut node)).join().unwrap());
    assert!(
        matches!(&result, Err(Fault::Internal(it)) if it.contains(message)),
        "{result:?}"
    );
    assert_eq!(on_disk(&node), before);
    node.restarted().read().unwrap();
}

#[test]
fn a_checkpoint_with_overlapping_partitions_is_a_bug_and_is_not_committed() {
    check_assertion(
        |partitions| partitions.insert(0, Arc::default()),
        |node| node.write([1], Some(10)),
        "do not join",
    );
}

#[test]
fn a_merge_that_changes_the_size_of_the_rows_is_a_bug_and_is_not_committed() {
    // All of it seems to be garbage, so a merge is due.
    check_assertion(
        |partitions| {
            for it in partitions {
                *it = it.with(it.runs.len(), None, 0);
            }
        },
        |node| node.settle(),
        "changed the size",
    );
}

#[test]
fn a_merge_that_alters_a_value_is_a_bug_and_is_not_committed() {
    // With its last run twice, a partition has the same rows, and a merge is due.
    check_assertion(
        |partitions| {
            for it in partitions {
                *it = it.with(it.runs.len(), it.runs.last().cloned(), it.live_bytes);
            }
        },
        |node| {
            MERGES_ALTER.set(true);
            node.settle()
        },
        "changed the checksum",
    );
}

#[test]
fn a_merge_of_newer_runs_checks_small_and_large_values() {
    for (value_bytes, alters) in [(10, false), (10, true), (5_000, false), (5_000, true)] {
        let mut node = Node::new();
        node.write([1], Some(value_bytes)).unwrap();
        let writer = node.store.writer();
        let (tree, transaction) = (writer.tree(), writer.database.begin_write().unwrap());
        let mut out = PageWriter::new(&transaction, &tree.pages).unwrap();
        MERGES_ALTER.set(alters);
        let result = catch_panic(|| tree.partitions[0].merge_newer(0, &mut out).unwrap());
        MERGES_ALTER.set(false);
        let is_bug = matches!(&result, Err(Fault::Internal(it)) if it.contains("the checksum"));
        assert_eq!((is_bug, result.is_ok()), (alters, !alters));
    }
}

#[test]
fn keys_out_of_order_in_a_run_are_a_bug() {
    // The second key is in the block of the first, or begins another.
    for (second, value_bytes) in [(1, 10), (2, 10), (1, 4_000), (2, 4_000)] {
        let store = Store::in_memory();
        let (writer, value) = (store.writer(), vec![0; value_bytes]);
        let result = catch_panic(|| {
            let transaction = writer.database.begin_write()?;
            let mut out = PageWriter::new(&transaction, &writer.tree().pages)?;
            let mut run = RunWriter::new(&mut out);
            let row = Some((Revision::default(), &*value));
            run.push(&key(2), row)?;
            run.push(&key(second), row)
        });
        assert!(
            matches!(&result, Err(Fault::Internal(it)) if it.contains("out of order")),
            "{result:?}"
        );
    }
}

#[test]
fn a_failed_read_of_a_query_stops_the_node() {
    let node = filled(12).restarted();
    node.disk.files().bad_read = Some((0, || Err(std::io::Error::other("no cable"))));
    assert!(node.read().is_err());
    assert!(matches!(node.settle(), Err(Fault::Storage(it)) if it.contains("no cable")));
}
