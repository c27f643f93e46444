//! Opens the state database, and refuses it if it is damaged.

use std::ops::Range;

use redb::{Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, StorageBackend};

use super::convert::convert;
use super::options::StoreOptions;
use super::record::{self, Checkpoint, FORMAT, Record};
use super::retained::RetainedCheckpoints;
use super::shrinker::Shrinker;
use super::{Writer, begin, builder, delete_pages, free_replaced, optional};
use crate::lsm::{DISK_PAGE_BYTES, PAGES, Pages};
use crate::tree::{Manifest, Tree};
use crate::{Base, Fault, OpenError, StateDigest, Store, catch_panic};

/// A file up to this size is never compacted.
const COMPACT_ABOVE_BYTES: u64 = 64 << 20;

impl Store {
    /// Opens or creates the database. A file of format 1 is converted, so a tool that only reads must open a copy.
    pub fn open(backend: impl StorageBackend, options: StoreOptions) -> Result<Self, OpenError> {
        match catch_panic(|| open(backend, options)).unwrap_or_else(|fault| Err(fault.into())) {
            Err(OpenError::Fault(Fault::Corrupt(detail))) => Err(OpenError::Corrupt(detail)),
            Err(OpenError::Fault(Fault::Storage(detail))) => Err(OpenError::Storage(detail)),
            opened => opened,
        }
    }

    /// An empty store without a file.
    pub fn in_memory() -> Self {
        let backend = redb::backends::InMemoryBackend::new();
        Self::open(backend, StoreOptions::default()).expect("memory does not fail")
    }
}

fn open(backend: impl StorageBackend, options: StoreOptions) -> Result<Store, OpenError> {
    let length = backend.len().map_err(storage)?;
    if let Some(file) = &options.file {
        file.remove_copy().map_err(storage)?;
    }
    let mut database = builder()
        .create_with_backend(backend)
        .map_err(Fault::from)?;
    let verifies = length <= options.verify_bytes_max;
    let read = |database: &Database| record::read(&database.begin_read()?);
    // Only runs have checksums that lead to the record. For all else, redb has to check its own.
    let unverified = (!verifies).then(|| read(&database));
    if !matches!(&unverified, Some(Ok(Record::Known(_, it))) if it.unconverted.is_none()) {
        // After a failed read, redb only says that there was one.
        let first = unverified.and_then(Result::err);
        database
            .check_integrity()
            .map_err(|error| first.unwrap_or_else(|| error.into()))?;
    }
    let (checkpoint, mut manifest) = loop {
        match read(&database)? {
            Record::Known(checkpoint, manifest) => break (checkpoint, manifest),
            Record::Missing => initialize(&database)?,
            Record::Newer { format } => {
                return Err(OpenError::NewerFormat {
                    found: format,
                    known: FORMAT,
                });
            }
        }
    };
    let pages = pages(&database, &manifest)?;
    if let Some(bytes) = size_to_compact(length, &options)
        && count(&manifest.pages()) * DISK_PAGE_BYTES * 3 < bytes
    {
        compact(&mut database, &pages, bytes)?;
    }
    let unconverted = manifest.unconverted.take();
    let mut tree = Tree::open(manifest, pages.into())?;
    if let Some(rows) = unconverted {
        let converted = convert(&database, &checkpoint, &mut tree, rows, options.unit_bytes);
        converted.map_err(|fault| match fault {
            Fault::Storage(detail) => OpenError::Conversion(detail),
            fault => fault.into(),
        })?;
    }
    let table = optional(&database.begin_read().map_err(Fault::from)?, PAGES)?;
    tree.pages.set_table(table);
    let base = Base::new(tree);
    if verifies {
        verify(&base, &checkpoint)?;
    }
    let mut writer = Writer {
        database,
        retained: RetainedCheckpoints::new(base, checkpoint, options.unit_bytes).into(),
        options,
        shrinker: Shrinker::default(),
        erasing: None,
        was_verified: verifies,
    };
    writer.compact(u64::MAX)?;
    Ok(Store::new(writer))
}

fn initialize(database: &Database) -> Result<(), Fault> {
    let transaction = begin(database)?;
    record::write(&transaction, &Checkpoint::default(), &Manifest::empty())?;
    Ok(transaction.commit()?)
}

/// The database's pages. Those that no run has are unused: they were of older checkpoints, or of a part of a snapshot.
#[hostd_planted::site("delete-named-pages")]
fn pages(database: &Database, manifest: &Manifest) -> Result<Pages, Fault> {
    let Some(table) = optional(&database.begin_read()?, PAGES)? else {
        return Ok(Pages::new(0));
    };
    let used = manifest.pages();
    let stored_end = table
        .last()?
        .map_or(0, |(number, _)| number.value().saturating_add(1));
    // So many pages take millions of terabytes, and their offsets still fit into 64 bits.
    if stored_end > 1 << 50 || used.last().is_some_and(|last| last.end > stored_end) {
        return Err(Fault::Corrupt("its last page has a wrong number".into()));
    }
    let pages = Pages::new(stored_end);
    if table.len()? != count(&used) {
        let starts = std::iter::once(0).chain(used.iter().map(|it| it.end));
        let ends = used.iter().map(|it| it.start).chain([stored_end]);
        let between = starts.zip(ends).map(|(start, end)| start..end);
        *pages.unused.lock() = between.filter(|it| !it.is_empty()).collect();
    }
    Ok(pages)
}

fn count(pages: &[Range<u64>]) -> u64 {
    pages.iter().map(|it| it.end - it.start).sum()
}

fn verify(base: &Base, checkpoint: &Checkpoint) -> Result<(), Fault> {
    // Damage in replaced values stops a node too, so `--recover` must find it.
    base.tree.load().runs().try_for_each(|run| run.scrub())?;
    let mut digest = StateDigest::default();
    for item in base.rows(&[], None) {
        let (key, row) = item?;
        digest.add(&row.hash(&key));
    }
    if digest.to_bytes() == checkpoint.digest {
        return Ok(());
    }
    let detail = "its rows do not add up to the digest it was written with";
    Err(Fault::Corrupt(detail.into()))
}

/// The size of the file, if it can shrink only now: the disk may have no space for a smaller copy.
fn size_to_compact(length: u64, options: &StoreOptions) -> Option<u64> {
    let bytes = match &options.file {
        None => options.compacts.then_some(length)?,
        Some(file) => {
            let bytes = file.disk_bytes().ok()?;
            (file.free_bytes().ok()? < bytes / 2).then_some(bytes)?
        }
    };
    (bytes > COMPACT_ABOVE_BYTES).then_some(bytes)
}

/// Makes a file of this size smaller in place, if less than a third of it is in use.
fn compact(database: &mut Database, pages: &Pages, bytes: u64) -> Result<(), Fault> {
    delete_pages(database, &mut pages.unused.lock(), u64::MAX)?;
    free_replaced(database)?;
    let transaction = database.begin_write()?;
    let used = transaction.stats()?.allocated_pages() * DISK_PAGE_BYTES;
    transaction.abort()?;
    if used * 3 < bytes {
        tracing::info!(
            "{} MiB of the {} MiB of the state database are in use; making the file smaller",
            used >> 20,
            bytes >> 20,
        );
        database.compact(redb::CompactionMode::Balanced)?;
    }
    Ok(())
}

fn storage(error: impl ToString) -> OpenError {
    OpenError::Storage(error.to_string())
}
