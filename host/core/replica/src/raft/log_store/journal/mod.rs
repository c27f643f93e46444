//! The journal in front of `log.redb`: one file, written as a ring, where every group commit is one
//! write and one sync.
//!
//! Each frame is one group commit with everything that the log remembers beside its entries, so no
//! frame needs an older one. A row of `log.redb`, [`Start`], says where the first frame lies that is
//! not in `log.redb` yet; it changes in the transaction that takes entries over, and only then is
//! their space used again.
//!
//! The log ends where the next frame is missing or not whole. Usually that is an interrupted write.
//! But frames are written one at a time and each is synced before the next, so if any later frame is
//! there, something was lost that had been acknowledged, and the log is refused. `log.mark` tells
//! the same of the last frame. A damaged entry that nobody needs any more does no harm.
//!
//! Lost writes leave a gap of any size. So that a start need not search the whole ring for later frames, [`Start`] has a
//! *horizon*, which is raised durably before a frame passes it.
//!
//! No block that holds an acknowledged frame is written again before the frame's space is freed.

mod frame;
mod index;
mod scan;
mod space;

use std::{
    collections::BTreeSet,
    io,
    sync::atomic::{AtomicU64, Ordering},
};

pub(crate) use frame::Frame;
use frame::SECTOR_BYTES;
pub(crate) use index::{GroupIndex, JournalIndex, RowLocation};
use parking_lot::Mutex;
use redb::StorageBackend;
use scan::Scan;
use serde::{Deserialize, Serialize};
pub(crate) use space::{Boundary, Space};

use super::record::Meta;
use crate::files::zero::zero_some;

/// Where the log continues in the journal, after the entries in `log.redb`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    /// A random number, with which the checksums of this journal differ from those of others.
    pub(crate) key: u64,
    /// Size of the ring.
    pub(crate) ring_bytes: u64,
    pub(crate) from: Boundary,
    /// No frame ends after this position. It is stored apart, because the row of hostd 0.3 has none.
    #[serde(skip)]
    pub(crate) horizon: u64,
}

impl Start {
    /// Of a new journal, which continues after commit `number`.
    pub(crate) fn new(key: u64, ring_bytes: u64, number: u64) -> Self {
        Self {
            key,
            ring_bytes,
            from: Boundary {
                position: 0,
                number,
            },
            horizon: space::slack(ring_bytes),
        }
    }
}

/// The journal's file.
#[derive(Debug)]
pub(crate) struct Journal {
    file: Box<dyn StorageBackend>,
    key: u64,
    ring_bytes: u64,
    horizon: AtomicU64,
    /// What [`Journal::replay`] has read, and the position up to which that stays true.
    scanned: Mutex<Option<(Scan, u64)>>,
}

/// The content of a journal when it is opened.
#[derive(Debug)]
pub(crate) struct Replayed {
    pub(crate) space: Space,
    /// The log's metadata; `None` if there is no frame.
    pub(crate) meta: Option<Meta>,
    pub(crate) last: LastFrame,
}

/// The offset and the bytes of the last frame that was found, if there is one.
#[derive(Debug)]
pub(crate) struct LastFrame(Option<(u64, Vec<u8>)>);

impl Journal {
    pub(crate) fn new(file: Box<dyn StorageBackend>, start: &Start) -> Self {
        Self {
            file,
            key: start.key,
            ring_bytes: start.ring_bytes,
            horizon: AtomicU64::new(start.horizon),
            scanned: Mutex::default(),
        }
    }

    /// Fails with [`io::ErrorKind::InvalidData`] when there is no file.
    pub(crate) fn expect(&self) -> io::Result<()> {
        if self.file.len()? > 0 {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it is missing or empty",
        ))
    }

    /// The row of `log.redb` that says where the log continues.
    pub(crate) fn start(&self, from: Boundary) -> Start {
        Start {
            key: self.key,
            ring_bytes: self.ring_bytes,
            from,
            horizon: self.horizon.load(Ordering::Relaxed),
        }
    }

    /// Raises the horizon if a frame that ends at `end` would pass it. Returns whether it did: then [`Journal::start`] must be
    /// saved before the frame is written.
    pub(crate) fn raise_horizon(&self, end: u64) -> bool {
        let passes = end > self.horizon.load(Ordering::Relaxed);
        if passes {
            self.horizon
                .store(end + space::slack(self.ring_bytes), Ordering::Relaxed);
        }
        passes
    }

    /// The position up to which later frames are searched, if the log seems to end at `end`.
    ///
    /// The horizon may be stale, and hostd 0.3 ignores it. So it counts only if the mark confirms the end. The mark of a
    /// process that was killed can be one commit behind.
    fn search_limit(&self, end: Boundary, marked: u64) -> u64 {
        let horizon = self.horizon.load(Ordering::Relaxed);
        let is_confirmed = marked > 0 && matches!(end.number.checked_sub(marked), Some(0 | 1));
        if is_confirmed && end.position <= horizon {
            horizon
        } else {
            end.position + self.ring_bytes
        }
    }

    /// Fills a part of the ring after a position with zeros before it is needed, because a sync is faster if the file
    /// does not grow. Returns whether there was something to do.
    pub(crate) fn prepare(&self, position: u64) -> io::Result<bool> {
        let ahead = position % self.ring_bytes + space::part(self.ring_bytes);
        self.grow(ahead.min(self.ring_bytes))
    }

    fn grow(&self, end: u64) -> io::Result<bool> {
        if end <= self.file.len()? {
            return Ok(false);
        }
        let length = end.next_multiple_of(space::part(self.ring_bytes));
        match self
            .file
            .set_len(length.min(self.ring_bytes))
            .map_err(io::Error::from)
        {
            // There may still be space for the part that is needed now.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => self.file.set_len(end)?,
            grown => grown?,
        }
        Ok(true)
    }

    /// Writes a frame. It is durable when this returns.
    #[hostd_planted::site("skip-sync")]
    pub(crate) fn write(&self, frame: &mut Frame, position: u64) -> io::Result<()> {
        let bytes = frame.seal(self.key, position);
        let offset = position % self.ring_bytes;
        let length = bytes.len() as u64;
        assert!(
            length.is_multiple_of(SECTOR_BYTES),
            "a frame must fill whole sectors, because a start looks for the next one only there"
        );
        assert!(
            offset + length <= self.ring_bytes,
            "a frame must not pass the end of the ring"
        );
        assert!(
            position + length <= self.horizon.load(Ordering::Relaxed),
            "the horizon must be raised before a frame passes it"
        );
        self.grow(offset + length)?;
        self.file.write(offset, bytes)?;
        self.sync(offset, bytes)
    }

    /// Syncs the newest frame, which has these `bytes`.
    ///
    /// After a failed sync, Linux keeps the pages in memory but counts them as written. The next start would find the
    /// frame, and its sync would leave it out. So the frame is written again.
    fn sync(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let synced = self.file.sync_data().map_err(io::Error::from);
        synced.inspect_err(|_| drop(self.file.write(offset, bytes)))
    }

    /// Zeroes some of the free blocks from `offset` on. Returns where to go on, or `None` at the end.
    pub(crate) fn zero_free(&self, space: &Space, offset: u64) -> io::Result<Option<u64>> {
        zero_some(&*self.file, offset, |block| space.is_free(block))
    }

    /// Reads an entry's row. Decoding it verifies it.
    pub(crate) fn read(&self, location: RowLocation) -> io::Result<Vec<u8>> {
        if let Some((scan, end)) = &mut *self.scanned.lock()
            && location.position < *end
        {
            return scan.read(&*self.file, location.position, location.bytes.into());
        }
        let mut row = vec![0; location.bytes as usize];
        self.file
            .read(location.position % self.ring_bytes, &mut row)?;
        Ok(row)
    }

    /// Frees the entries that [`Journal::replay`] has kept in memory.
    pub(crate) fn drop_scanned(&self) {
        *self.scanned.lock() = None;
    }

    /// Reads every frame from `from` on, and applies it to `journal_index`. Fails with [`io::ErrorKind::InvalidData`] if an
    /// acknowledged frame is missing. `marked` is the number in `log.mark`.
    pub(crate) fn replay(
        &self,
        from: Boundary,
        marked: u64,
        journal_index: &mut JournalIndex,
    ) -> io::Result<Replayed> {
        let mut scan = Scan::new(self.start(from), self.file.len()?);
        let mut replayed = Replayed {
            space: Space::new(self.ring_bytes, from),
            meta: None,
            last: LastFrame(None),
        };
        let mut last = None;
        let mut damaged = BTreeSet::new();
        loop {
            let space = &mut replayed.space;
            let number = space.end().number + 1;
            let Some((position, frame)) = self.find(space.next(), number, &mut scan)? else {
                break;
            };
            let end = position + frame.length;
            if !frame.damaged.is_empty() {
                let next = [end, end.next_multiple_of(self.ring_bytes)];
                if self.find(next, number + 1, &mut scan)?.is_none() {
                    // It is the last one, and was interrupted.
                    break;
                }
                damaged.extend(&frame.damaged);
            }
            journal_index.apply(position, &frame.steps, &frame.meta);
            scan.drop_before(journal_index.needed().unwrap_or(position));
            space.skip_to(position);
            space.take(Boundary {
                position: end,
                number,
            });
            last = Some((position, frame.length));
            replayed.meta = Some(frame.meta);
        }
        let end = replayed.space.end();
        let missing = end.number + 1;
        let later = scan.newest(&*self.file, end.position..self.search_limit(end, marked))?;
        if later > missing {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("write {missing} is missing or damaged, though write {later} is there"),
            ));
        }
        if !damaged.is_empty() {
            check(&damaged, journal_index)?;
        }
        if let Some((position, length)) = last {
            let bytes = scan.read(&*self.file, position, length)?;
            replayed.last = LastFrame(Some((position % self.ring_bytes, bytes)));
        }
        *self.scanned.lock() = Some((scan, replayed.space.end().position));
        Ok(replayed)
    }

    /// The frame with this number, at one of two positions in the ring.
    fn find(
        &self,
        positions: [u64; 2],
        number: u64,
        scan: &mut Scan,
    ) -> io::Result<Option<(u64, frame::Read)>> {
        for position in positions {
            let header = scan.read(&*self.file, position, SECTOR_BYTES)?;
            let Some(length) = frame::length(self.key, number, &header) else {
                continue;
            };
            let bytes = scan.read(&*self.file, position, length)?;
            if let Some(frame) = frame::read(self.key, position, number, &bytes) {
                return Ok(Some((position, frame)));
            }
        }
        Ok(None)
    }

    /// Makes sure that the frames that were found are on disk, and that the next start finds the same ones.
    ///
    /// The last frame may have been read from the system's memory. What is left of an interrupted frame at the `end`
    /// loses its header.
    pub(crate) fn settle(&self, last: &LastFrame, end: Boundary) -> io::Result<()> {
        let offset = end.position % self.ring_bytes;
        if offset + SECTOR_BYTES <= self.file.len()? {
            self.file.write(offset, &[0; SECTOR_BYTES as usize])?;
        }
        match &last.0 {
            Some((offset, bytes)) => self.sync(*offset, bytes),
            None => Ok(self.file.sync_data()?),
        }
    }
}

/// Fails if an entry at one of these positions is still needed.
fn check(damaged: &BTreeSet<u64>, journal_index: &JournalIndex) -> io::Result<()> {
    let mut needed = journal_index.before(u64::MAX).into_iter();
    match needed.find(|(_, location)| damaged.contains(&location.position)) {
        None => Ok(()),
        Some((key, _)) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("entry {} is not as it was written", key.1),
        )),
    }
}
