//! A local copy of rows, sorted by a key that many of them may share. SQLite makes no indexes on virtual tables, and groups
//! by sorting each row. A large copy is in a temporary file that has no name.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use hostd_protocol::rows::read::KeyRange;
use redb::backends::FileBackend;
use redb::{Database, Durability, ReadableDatabase as _, TableDefinition};

/// The most memory for the rows of one copy, and for the pages of its file.
const MEMORY_BYTES: usize = if cfg!(test) { 8 << 10 } else { 128 << 20 };
const CACHE_BYTES: usize = 64 << 20;

/// The memory of a key besides its bytes.
const KEY_BYTES: usize = 96;

/// A key goes on in another chunk after so many bytes.
const CHUNK_BYTES: usize = if cfg!(test) { 256 } else { 60 << 10 };

const CHUNKS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("chunks");

/// Packed rows.
pub(super) type Chunk = Arc<Vec<u8>>;

#[derive(Clone)]
pub(super) enum Local {
    Memory(Arc<Vec<(Vec<u8>, Chunk)>>),
    File(Arc<Database>),
}

#[derive(Default)]
pub(super) struct LocalWriter {
    open: HashMap<Vec<u8>, Vec<u8>>,
    /// Their keys end with their numbers, which begin with a zero and so stay in the key's range.
    full: Vec<(Vec<u8>, Chunk)>,
    chunks: u64,
    bytes: usize,
    file: Option<Database>,
}

impl LocalWriter {
    #[inline]
    pub(super) fn add(&mut self, key: &[u8], row: &[u8]) -> io::Result<()> {
        self.bytes += row.len();
        match self.open.get_mut(key) {
            Some(rows) if rows.len() < CHUNK_BYTES => rows.extend_from_slice(row),
            _ => {
                self.bytes += key.len() + KEY_BYTES;
                if let Some(rows) = self.open.insert(key.into(), row.into()) {
                    self.close(key.into(), rows);
                }
            }
        }
        if self.bytes > MEMORY_BYTES {
            self.spill().map_err(temporary)?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<Local> {
        if self.file.is_some() {
            self.spill().map_err(temporary)?;
        }
        Ok(self.file.take().map_or_else(
            || Local::Memory(self.take_sorted().into()),
            |file| Local::File(file.into()),
        ))
    }

    fn close(&mut self, mut key: Vec<u8>, rows: Vec<u8>) {
        key.extend(self.chunks.to_be_bytes());
        self.chunks += 1;
        self.full.push((key, Arc::new(rows)));
    }

    fn take_sorted(&mut self) -> Vec<(Vec<u8>, Chunk)> {
        for (key, rows) in std::mem::take(&mut self.open) {
            self.close(key, rows);
        }
        self.full.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        self.bytes = 0;
        std::mem::take(&mut self.full)
    }

    fn spill(&mut self) -> Result<(), redb::Error> {
        let file = match self.file.take() {
            Some(file) => file,
            None => Database::builder()
                .set_cache_size(CACHE_BYTES)
                .create_with_backend(FileBackend::new(tempfile::tempfile()?))?,
        };
        let mut transaction = file.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let mut table = transaction.open_table(CHUNKS)?;
        for (key, rows) in self.take_sorted() {
            table.insert(&key[..], &rows[..])?;
        }
        drop(table);
        transaction.commit()?;
        self.file = Some(file);
        Ok(())
    }
}

pub(super) type Chunks = Box<dyn DoubleEndedIterator<Item = io::Result<Chunk>>>;

impl Local {
    /// The rows of sorted ranges.
    pub(super) fn read(&self, ranges: Vec<KeyRange>, reverse: bool) -> Chunks {
        let copy = self.clone();
        let failed = |error| -> Chunks { Box::new(std::iter::once(Err(temporary(error)))) };
        let chunks = ranges
            .into_iter()
            .flat_map(move |range| copy.range(&range).unwrap_or_else(failed));
        if reverse {
            Box::new(chunks.rev())
        } else {
            Box::new(chunks)
        }
    }

    fn range(&self, KeyRange { start, end }: &KeyRange) -> Result<Chunks, redb::Error> {
        Ok(match self.clone() {
            Self::Memory(chunks) => {
                let [start, end] = [start, end].map(|key| chunks.partition_point(|it| it.0 < *key));
                Box::new((start..end).map(move |at| Ok(Arc::clone(&chunks[at].1))))
            }
            Self::File(file) => {
                let chunks = file
                    .begin_read()?
                    .open_table(CHUNKS)?
                    .range_owned(&start[..]..&end[..])?;
                Box::new(chunks.map(move |chunk| {
                    let _stays_open = &file;
                    Ok(Arc::new(chunk.map_err(temporary)?.1.value().to_vec()))
                }))
            }
        })
    }
}

fn temporary(error: impl Into<redb::Error>) -> io::Error {
    io::Error::other(format!(
        "a temporary file: {}; name another directory with TMPDIR",
        error.into()
    ))
}
