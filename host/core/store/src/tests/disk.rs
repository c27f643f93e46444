//! A disk in memory with the state's file and its copy. It knows what a power cut would leave.

use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use redb::{BackendError, Builder, Database, DatabaseError, StorageBackend};

use crate::StateFile;

pub(super) const BLOCK_BYTES: usize = 4096;

/// `None` if it was never written.
pub(super) type Block = Option<Arc<[u8; BLOCK_BYTES]>>;

/// The contents of a file. Clones share their blocks.
pub(super) type Image = Vec<Block>;

pub(super) type Mishap = fn() -> io::Result<()>;

#[derive(Clone, Debug)]
pub(super) struct Disk(Arc<Mutex<Files>>);

#[derive(Debug, Default)]
pub(super) struct Files {
    /// What can be read of each file that was ever made, and what is synced.
    contents: Vec<(Image, Image)>,
    state: usize,
    pub(super) copy: Option<usize>,
    pub(super) renames: usize,
    pub(super) syncs: usize,
    pub(super) read_bytes: usize,
    /// What it reports as free.
    pub(super) free_bytes: u64,
    pub(super) is_almost_full: bool,
    pub(super) hole_bytes: u64,
    /// After so many syncs, writes fail.
    pub(super) full_after: Option<usize>,
    /// Whether reads fail.
    pub(super) is_off: bool,
    /// What happens to the one read that follows so many others.
    pub(super) bad_read: Option<(usize, Mishap)>,
    /// If set, it collects what a power cut at each sync and rename could leave of the state's file.
    pub(super) cuts: Option<Vec<Image>>,
    /// The blocks that were overwritten, by number.
    pub(super) overwritten: Vec<(usize, Block)>,
}

impl Files {
    pub(super) fn state(&mut self) -> &mut Image {
        &mut self.contents[self.state].0
    }

    fn note_cut(&mut self) {
        let Some(cuts) = &mut self.cuts else { return };
        let (seen, synced) = &self.contents[self.state];
        let mut partly = synced.clone();
        partly.resize(seen.len(), None);
        // The header comes first, so it is kept without some of the pages.
        let changed = partly
            .iter_mut()
            .zip(seen)
            .filter(|(old, new)| *old != *new);
        for (old, new) in changed.step_by(2 + self.syncs % 3) {
            old.clone_from(new);
        }
        cuts.extend([synced.clone(), partly]);
        cuts.dedup();
    }

    fn check_space(&self) -> io::Result<()> {
        match self.full_after {
            Some(syncs) if self.syncs >= syncs => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
    }
}

impl Disk {
    pub(super) fn of(image: &Image) -> Self {
        Self(Arc::new(Mutex::new(Files {
            contents: vec![(image.clone(), image.clone())],
            free_bytes: u64::MAX,
            ..Files::default()
        })))
    }

    pub(super) fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock()
    }

    /// What a process that is killed now leaves.
    pub(super) fn image(&self) -> Image {
        self.files().state().clone()
    }

    pub(super) fn open(&self) -> impl StorageBackend + use<> {
        OpenFile(self.clone(), self.files().state)
    }
}

impl StateFile for Disk {
    fn disk_bytes(&self) -> io::Result<u64> {
        Ok((self.files().state().iter().flatten().count() * BLOCK_BYTES) as u64)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.files().free_bytes)
    }

    fn is_almost_full(&self) -> bool {
        self.files().is_almost_full
    }

    fn hole_bytes(&self, _: u64) -> io::Result<u64> {
        Ok(self.files().hole_bytes)
    }

    fn create_copy(&self, builder: &Builder) -> Result<Database, DatabaseError> {
        let number = self.files().contents.len();
        self.files().contents.push(Default::default());
        self.files().copy = Some(number);
        builder.create_with_backend(OpenFile(self.clone(), number))
    }

    fn replace_by_copy(&self) -> io::Result<()> {
        let mut files = self.files();
        files.check_space()?;
        files.note_cut();
        files.state = files.copy.take().ok_or(io::ErrorKind::NotFound)?;
        files.renames += 1;
        files.note_cut();
        Ok(())
    }

    fn remove_copy(&self) -> io::Result<()> {
        self.files().copy = None;
        Ok(())
    }
}

/// redb's reads and writes all begin at a block.
#[derive(Debug)]
struct OpenFile(Disk, usize);

impl StorageBackend for OpenFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok((self.0.files().contents[self.1].0.len() * BLOCK_BYTES) as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let mut files = self.0.files();
        if files.is_off {
            return Err(io::Error::from(io::ErrorKind::NotConnected).into());
        }
        match files.bad_read.take() {
            Some((0, mishap)) => mishap()?,
            later => files.bad_read = later.map(|(reads, mishap)| (reads - 1, mishap)),
        }
        files.read_bytes += out.len();
        for (number, part) in (block_at(offset)..).zip(out.chunks_mut(BLOCK_BYTES)) {
            let block = files.contents[self.1].0.get(number);
            let block = block
                .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?
                .as_deref();
            part.copy_from_slice(&block.unwrap_or(&[0; BLOCK_BYTES])[..part.len()]);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.0.files().contents[self.1]
            .0
            .resize(block_at(length), None);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut files = self.0.files();
        files.note_cut();
        files.syncs += 1;
        let (seen, synced) = &mut files.contents[self.1];
        synced.clone_from(seen);
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        let files = &mut *self.0.files();
        files.check_space()?;
        for (number, part) in (block_at(offset)..).zip(bytes.chunks(BLOCK_BYTES)) {
            let block = files.contents[self.1].0.get_mut(number);
            let block = block.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
            let mut new = *block.as_deref().unwrap_or(&[0; BLOCK_BYTES]);
            new[..part.len()].copy_from_slice(part);
            files.overwritten.push((number, block.replace(new.into())));
        }
        Ok(())
    }
}

fn block_at(offset: u64) -> usize {
    assert!(offset.is_multiple_of(BLOCK_BYTES as u64));
    offset as usize / BLOCK_BYTES
}
