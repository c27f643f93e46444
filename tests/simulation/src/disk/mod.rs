//! The simulated disk of one node, with its faults.
//!
//! A write can be read at once, and is safe after the next sync of its file. At a power cut, each write that is not safe is
//! kept, lost, or cut off at the end of a sector, at random. A power cut during a sync garbles blocks that are being written.

mod file;
mod state_file;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

pub(crate) use file::DiskFile;
pub(crate) use state_file::SimStateFile;

use hostd_replica::{DiskSpace, LOG_FILE, STATE_FILE};

use crate::chance::Chance;
use crate::process::Process;
use crate::trace::Counters;

/// The unit that a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;

/// The unit in which the kernel writes, even if only one byte of it has changed.
const BLOCK_BYTES: usize = 4096;

/// The disk of one node. Clones are the same one.
#[derive(Clone, Debug)]
pub(crate) struct Disk(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    files: BTreeMap<String, File>,
    faults: DiskFaults,
    /// Longest time that a sync of a healthy disk takes.
    usual_sync_ms: u64,
    flipped: bool,
    /// Bytes that no write may have, and whether one has had them.
    forbidden: Option<(&'static [u8], bool)>,
    /// The power was cut during a sync, and the computer has not been switched off yet.
    interrupted: bool,
    chance: Chance,
    counters: Counters,
}

/// The present faults of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskFaults {
    /// Writes that fail, in a million.
    pub(crate) write_error_ppm: u32,
    /// Syncs that fail, in a million.
    pub(crate) sync_error_ppm: u32,
    /// Syncs during which the power is cut, in a million.
    pub(crate) power_cut_ppm: u32,
    /// Reads that give a flipped bit, in a million.
    pub(crate) flip_ppm: u32,
    /// The size of the disk; 0 for no limit.
    pub(crate) capacity_bytes: u64,
    /// The disk reports less free space than hostd keeps in reserve, and writes succeed.
    pub(crate) almost_full: bool,
    /// The longest additional time of a sync.
    pub(crate) sync_ms_max: u64,
    /// The additional time of a checkpoint.
    pub(crate) checkpoint_ms: u64,
}

#[derive(Debug, Default)]
struct File {
    /// What those who have it open know it by, also after a rename.
    inode: Arc<()>,
    /// The contents that can be read.
    seen: Vec<u8>,
    /// The contents that survive a power cut.
    safe: Vec<u8>,
    /// Changes since the last sync, in order.
    unsafe_changes: Vec<Change>,
}

#[derive(Debug)]
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Resize(usize),
}

impl Change {
    /// The numbers of the blocks that the kernel writes for it.
    fn blocks(&self) -> Range<usize> {
        match self {
            Self::Write { offset, bytes } => {
                offset / BLOCK_BYTES..(offset + bytes.len()).div_ceil(BLOCK_BYTES)
            }
            Self::Resize(_) => 0..0,
        }
    }
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::Write {
            offset,
            bytes: written,
        } => {
            let end = offset + written.len();
            if bytes.len() < end {
                resize(bytes, end);
            }
            bytes[*offset..end].copy_from_slice(written);
        }
        Change::Resize(length) => resize(bytes, *length),
    }
}

fn contains(all: &[u8], bytes: &[u8]) -> bool {
    memchr::memmem::find(all, bytes).is_some()
}

/// Unless it is fully optimised, `Vec::resize` writes megabytes one byte at a time.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    let zeros = vec![0; length.saturating_sub(bytes.len())];
    bytes.truncate(length);
    bytes.extend_from_slice(&zeros);
}

impl Disk {
    /// An empty disk, whose syncs take up to `usual_sync_ms`.
    pub(crate) fn new(seed: u64, name: &str, usual_sync_ms: u64, counters: Counters) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            files: BTreeMap::new(),
            faults: DiskFaults::default(),
            usual_sync_ms,
            flipped: false,
            forbidden: None,
            interrupted: false,
            chance: Chance::new(seed, &format!("disk {name}")),
            counters,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0
            .lock()
            .expect("nothing panics while it holds the lock")
    }

    /// Opens a file for a process, creating it if it is missing.
    pub(crate) fn open(&self, name: &str, process: &Process) -> DiskFile {
        let inode = Arc::clone(&self.lock().files.entry(name.to_owned()).or_default().inode);
        DiskFile::new(self.clone(), inode, process.clone())
    }

    /// Opens a database as [`Disk::open`] does, but completes a new one before it gets its name, as
    /// `hostd_replica::open_database` does.
    pub(crate) fn open_database(&self, name: &str, process: &Process) -> io::Result<DiskFile> {
        if !self.lock().files.contains_key(name) {
            let scratch = Disk::new(0, name, 0, Counters::default());
            let file = scratch.open(name, &Process::new());
            drop(
                redb::Database::builder()
                    .create_with_backend(file)
                    .map_err(io::Error::other)?,
            );
            let made = std::mem::take(&mut scratch.lock().files);
            if process.effect() {
                self.lock().files.extend(made);
            }
        }
        Ok(self.open(name, process))
    }

    /// Copies the safe contents to files in a directory.
    pub(crate) fn save(&self, directory: &Path) -> io::Result<()> {
        std::fs::create_dir_all(directory)?;
        for (name, file) in &self.lock().files {
            std::fs::write(directory.join(name), &file.safe)?;
        }
        Ok(())
    }

    /// The names of the files that have these bytes, now or after a power cut.
    pub(crate) fn files_with(&self, bytes: &[u8]) -> Vec<String> {
        let has = |all: &[u8]| contains(all, bytes);
        let inner = self.lock();
        let found = inner.files.iter();
        let found = found
            .filter(|(_, file)| has(&file.seen) || (file.safe != file.seen && has(&file.safe)));
        found.map(|(name, _)| name.clone()).collect()
    }

    /// Searches each write from now on for these bytes.
    pub(crate) fn forbid(&self, bytes: &'static [u8]) {
        self.lock().forbidden = Some((bytes, false));
    }

    /// Whether a write has had the bytes of [`Self::forbid`].
    pub(crate) fn has_written_forbidden(&self) -> bool {
        self.lock().forbidden.is_some_and(|it| it.1)
    }

    /// Takes the files of a directory.
    pub(crate) fn load(&self, directory: &Path) -> io::Result<()> {
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            let safe = std::fs::read(entry.path())?;
            let file = File {
                seen: safe.clone(),
                safe,
                ..File::default()
            };
            self.lock()
                .files
                .insert(entry.file_name().display().to_string(), file);
        }
        Ok(())
    }

    /// Replaces all files by those that another disk has at this moment, as a snapshot of its file system does.
    pub(crate) fn copy_from(&self, other: &Self) {
        let copy = |(name, file): (&String, &File)| {
            let (seen, safe) = (file.seen.clone(), file.seen.clone());
            (
                name.clone(),
                File {
                    seen,
                    safe,
                    ..File::default()
                },
            )
        };
        let files = other.lock().files.iter().map(copy).collect();
        self.lock().files = files;
    }

    /// Removes all files, as if they were moved away.
    pub(crate) fn set_aside(&self) {
        self.lock().files.clear();
    }

    /// Changes the faults.
    pub(crate) fn change_faults(&self, change: impl FnOnce(&mut DiskFaults)) {
        change(&mut self.lock().faults);
    }

    /// The present faults.
    pub(crate) fn faults(&self) -> DiskFaults {
        self.lock().faults
    }

    /// Whether any read has returned a flipped bit.
    pub(crate) fn has_flipped(&self) -> bool {
        self.lock().flipped
    }

    /// How long the next sync takes.
    pub(crate) fn sync_ms(&self) -> u64 {
        let mut inner = self.lock();
        let longest = inner.usual_sync_ms + inner.faults.sync_ms_max;
        inner.chance.within(0..=longest)
    }

    /// Whether the process has died because the power was cut during a sync.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.lock().interrupted
    }

    /// Cuts the power. Writes that are not safe are kept, lost or cut off.
    pub(crate) fn crash(&self) {
        let inner = &mut *self.lock();
        let interrupted = std::mem::take(&mut inner.interrupted);
        for (name, file) in &mut inner.files {
            let mut garbled = BTreeSet::new();
            if interrupted {
                garbled.extend(file.unsafe_changes.iter().flat_map(Change::blocks));
                // redb writes its header in place, and does not survive its loss. The node then refuses the file, as
                // with the faults `damaged-log` and `damaged-state`.
                if [LOG_FILE, STATE_FILE].contains(&name.as_str()) {
                    garbled.remove(&0);
                }
            }
            if !file.unsafe_changes.is_empty() {
                inner.counters.add("crashes with unsynced writes", 1);
            }
            // Most often all unsafe writes are lost or all are kept, and sometimes only a part of them.
            let kept_percent = match inner.chance.below(4) {
                0 => 0,
                1 => 100,
                _ => inner.chance.below(101),
            };
            for change in std::mem::take(&mut file.unsafe_changes) {
                let kept = inner.chance.percent(kept_percent as u32);
                match change {
                    Change::Write { offset, bytes } if kept => {
                        apply(&mut file.safe, &Change::Write { offset, bytes });
                    }
                    Change::Write { offset, bytes } => {
                        let sectors = bytes.len() / SECTOR_BYTES;
                        if sectors > 1 && inner.chance.percent(30) {
                            inner.counters.add("torn writes", 1);
                            let whole = inner.chance.below(sectors as u64) as usize;
                            let bytes = bytes[..whole * SECTOR_BYTES].to_vec();
                            apply(&mut file.safe, &Change::Write { offset, bytes });
                        }
                    }
                    // The file system's own journal protects the lengths of files.
                    resize @ Change::Resize(_) => apply(&mut file.safe, &resize),
                }
            }
            for (number, block) in file.safe.chunks_mut(BLOCK_BYTES).enumerate() {
                if garbled.contains(&number) && inner.chance.percent(70) {
                    inner.counters.add("garbled blocks", 1);
                    block.fill(inner.chance.below(256) as u8);
                }
            }
            file.seen = file.safe.clone();
        }
    }

    /// Keeps all writes, because only the process died and not the computer.
    pub(crate) fn survive(&self) {
        for file in self.lock().files.values_mut() {
            for change in std::mem::take(&mut file.unsafe_changes) {
                apply(&mut file.safe, &change);
            }
        }
    }

    /// Flips one bit in the used part of a file. Returns whether there is a used part.
    pub(crate) fn damage(&self, name: &str) -> bool {
        let inner = &mut *self.lock();
        let Some(file) = inner.files.get_mut(name) else {
            return false;
        };
        let used: Vec<usize> = (0..file.safe.len())
            .filter(|at| file.safe[*at] != 0)
            .collect();
        let Some(&at) = inner.chance.pick(&used) else {
            return false;
        };
        let bit = 1 << inner.chance.below(8);
        file.safe[at] ^= bit;
        file.seen[at] ^= bit;
        true
    }

    /// The free space; `None` if there is no limit.
    pub(crate) fn room(&self) -> Option<DiskSpace> {
        let inner = self.lock();
        let used_bytes = inner.used_bytes();
        let total_bytes = if inner.faults.almost_full {
            // hostd keeps a tenth.
            used_bytes + used_bytes / 12
        } else {
            inner.faults.capacity_bytes
        };
        let limited = total_bytes > 0;
        limited.then(|| DiskSpace {
            free_bytes: total_bytes.saturating_sub(used_bytes),
            total_bytes,
        })
    }

    /// Bytes of all files.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.lock().used_bytes()
    }
}

impl Inner {
    fn used_bytes(&self) -> u64 {
        self.files.values().map(|file| file.seen.len() as u64).sum()
    }
}
