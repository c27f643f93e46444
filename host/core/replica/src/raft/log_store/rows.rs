//! `log.redb`: entries that the journal has no space for, and the log's identity.
//!
//! While the log is kept for another member, this file can have gigabytes. A start does not read such a *long* file.
//!
//! redb does not verify the pages that it reads, so each entry is checked against the [`Terms`]. They share one row and one
//! checksum with the journal's [`Start`]. If that row is stale itself, the journal either still has every commit since then,
//! or is refused.

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use hostd_machine::Fault;
use parking_lot::{Mutex, RwLock};
use redb::{
    Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, StorageBackend,
    TableDefinition, WriteTransaction,
};
use serde::de::DeserializeOwned;

use super::{
    error::{Problem, io_error},
    journal::{GroupIndex, JournalIndex, Start},
    record::{FORMAT, Identity, LogKey, Meta, read_entry, read_row, write_row},
    terms::Terms,
};
use crate::{files::Tracked, types::LogEntry};

/// Memory that redb may use for pages. The tail serves almost every read, so little is needed.
const CACHE_BYTES: usize = 8 << 20;

/// A file with more bytes of entries than this is long.
const LONG_BYTES: u64 = 24 << 20;
/// In steady use, a file is less than this many times as large as its entries: pages are half full, and redb doubles it.
const OVERHEAD_MAX: u64 = 8;
/// Bytes of purged entries after which a sweep lets commits go on.
const SWEEP_BYTES: u64 = 4 << 20;

const ROWS: TableDefinition<LogKey, &[u8]> = TableDefinition::new("log");
const META: LogKey = (u64::MAX, 0);
const IDENTITY: LogKey = (u64::MAX, 1);
const START: LogKey = (u64::MAX, 2);
/// Size of the entries. It is an estimate: hostd 0.3 neither writes nor reads this row.
const SIZE: LogKey = (u64::MAX, 3);
/// The number of rows that are not entries.
const OTHER_ROWS: u64 = 4;

/// The row [`START`], with the journal's horizon. hostd 0.3 reads only the first part, and drops the others whenever it
/// adds or truncates entries here.
type StartRow = (Start, u64, Terms);

/// What the log's file says of itself.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) identity: Identity,
    /// The log's metadata at the time when this was written.
    pub(super) meta: Meta,
    /// None in format 1.
    pub(super) start: Option<Start>,
}

#[derive(Debug)]
pub(super) struct Rows {
    database: RwLock<Database>,
    pub(super) file: Tracked,
    bytes: AtomicU64,
    terms: Mutex<Arc<Terms>>,
    /// Size of the file when it was opened.
    file_bytes: u64,
    is_verified: bool,
}

impl Rows {
    /// Opens the file, and verifies it unless it is long and has its terms.
    pub(super) fn open(backend: Box<dyn StorageBackend>, file: &str) -> Result<Self, Problem> {
        let file_bytes = backend.len().map_err(|error| Problem::Io(error.into()))?;
        let is_repaired = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_repaired);
        let tracked = Tracked::new(backend);
        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_repair_callback(move |_| flag.store(true, Ordering::Relaxed))
            .create_with_backend(tracked.clone())
            .map_err(open_problem)?;
        let mut rows = Self {
            database: RwLock::new(database),
            file: tracked,
            bytes: AtomicU64::new(0),
            terms: Mutex::default(),
            file_bytes,
            // A repair verifies every page.
            is_verified: is_repaired.load(Ordering::Relaxed),
        };
        if file_bytes <= LONG_BYTES
            || rows.saved::<u64>(SIZE)? <= Some(LONG_BYTES)
            || rows.saved::<StartRow>(START)?.is_none()
        {
            rows.verify(file)?;
        }
        rows.bytes = rows.saved::<u64>(SIZE)?.unwrap_or(0).into();
        Ok(rows)
    }

    /// Verifies every page, unless that was done.
    pub(super) fn verify(&mut self, file: &str) -> Result<(), Problem> {
        if !self.is_verified {
            let intact = self.database.get_mut().check_integrity();
            if !intact.map_err(open_problem)? {
                tracing::info!(%file, "the log was not closed; its free space was found anew");
            }
            self.is_verified = true;
        }
        Ok(())
    }

    /// Gives back the space of a file that was long. redb needs the file alone for that, so only a start does it.
    pub(super) fn shrink(&mut self) -> Result<(), Problem> {
        if !self.is_long() && self.file_bytes > LONG_BYTES + OVERHEAD_MAX * self.bytes() {
            self.database
                .get_mut()
                .compact(redb::CompactionMode::Balanced)
                .map_err(open_problem)?;
        }
        Ok(())
    }

    pub(super) fn is_verified(&self) -> bool {
        self.is_verified
    }

    /// Size of the entries.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn is_long(&self) -> bool {
        self.bytes() > LONG_BYTES
    }

    /// `None` if the row is missing or has another form.
    fn saved<T: DeserializeOwned>(&self, key: LogKey) -> Result<Option<T>, Problem> {
        let transaction = self.database.read().begin_read().map_err(open_problem)?;
        let table = match transaction.open_table(ROWS) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
            table => table.map_err(open_problem)?,
        };
        let row = table.get(key).map_err(open_problem)?;
        Ok(row.and_then(|row| read_row(key, row.value()).ok()))
    }

    /// Commits a transaction after which the entries have `bytes`.
    fn commit(&self, mut transaction: WriteTransaction, mut bytes: u64) -> io::Result<()> {
        {
            let mut table = transaction.open_table(ROWS).map_err(io_error)?;
            if table.len().map_err(io_error)? <= OTHER_ROWS {
                bytes = 0;
            }
            table
                .insert(SIZE, write_row(SIZE, &bytes).as_slice())
                .map_err(io_error)?;
        }
        self.bytes.store(bytes, Ordering::Relaxed);
        // It costs a second sync. Without it, redb reads the whole file after a crash.
        transaction.set_quick_repair(self.is_long());
        transaction.commit().map_err(io_error)
    }

    /// Also loads the terms. `None` in a file in which nothing was written yet.
    pub(super) fn load(&self) -> Result<Option<Head>, Problem> {
        let transaction = self.database.read().begin_read().map_err(open_problem)?;
        let table = match transaction.open_table(ROWS) {
            Ok(table) => table,
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(error) => return Err(open_problem(error)),
        };
        let find = |key: LogKey| table.get(key).map_err(open_problem);
        let row = |key: LogKey| {
            find(key)?.ok_or_else(|| Problem::Damaged("a row that every log has is missing".into()))
        };
        let identity: Identity = read_row(IDENTITY, row(IDENTITY)?.value()).map_err(damage)?;
        if identity.format > FORMAT {
            // The rest may have another layout.
            return Err(Problem::NewerFormat(identity.format));
        }
        let meta: Meta = read_row(META, row(META)?.value()).map_err(damage)?;
        let mut start: Option<Start> = match identity.format {
            1 => None,
            _ => Some(read_row(START, row(START)?.value()).map_err(damage)?),
        };
        let terms = match (self.saved::<StartRow>(START)?, &mut start) {
            (None, _) => self.scan_terms().map_err(open_problem)?,
            (Some((_, horizon, terms)), Some(start)) if meta.sequence >= start.from.number => {
                start.horizon = horizon;
                terms
            }
            _ => return Err(Problem::Damaged("some of its rows are stale".into())),
        };
        *self.terms.lock() = Arc::new(terms);
        Ok(Some(Head {
            identity,
            meta,
            start,
        }))
    }

    /// Reads all entries of a verified file that an older hostd wrote, for their terms and their size.
    fn scan_terms(&self) -> Result<Terms, redb::Error> {
        let table = self.database.read().begin_read()?.open_table(ROWS)?;
        let (mut terms, mut bytes) = (Terms::default(), 0);
        for row in table.range((0, 0)..META)? {
            let (key, row) = row?;
            let entry = read_entry(key.value(), row.value()).map_err(redb::Error::Io)?;
            terms.push(key.value().0, entry.log_id);
            bytes += row.value().len() as u64;
        }
        self.bytes.store(bytes, Ordering::Relaxed);
        Ok(terms)
    }

    fn terms(&self) -> Arc<Terms> {
        Arc::clone(&self.terms.lock())
    }

    /// Makes this the file of a log with a journal, whether it was empty or in format 1.
    pub(super) fn begin(
        &self,
        identity: &Identity,
        meta: &Meta,
        start: &Start,
    ) -> Result<(), Problem> {
        let write = || -> Result<(), redb::Error> {
            let transaction = self.database.read().begin_write()?;
            {
                let mut table = transaction.open_table(ROWS)?;
                table.insert(IDENTITY, write_row(IDENTITY, identity).as_slice())?;
                table.insert(META, write_row(META, meta).as_slice())?;
                table.insert(START, start_row(start, &self.terms()).as_slice())?;
                table.insert(SIZE, write_row(SIZE, &self.bytes()).as_slice())?;
            }
            transaction.commit()?;
            Ok(())
        };
        write().map_err(open_problem)
    }

    pub(super) fn set_identity(&self, identity: &Identity) -> io::Result<()> {
        let write = || -> Result<(), redb::Error> {
            let transaction = self.database.read().begin_write()?;
            let row = write_row(IDENTITY, identity);
            transaction
                .open_table(ROWS)?
                .insert(IDENTITY, row.as_slice())?;
            Ok(transaction.commit()?)
        };
        write().map_err(io_error)
    }

    /// Where the entries of each group in this file end.
    pub(super) fn journal_index(&self) -> JournalIndex {
        let mut journal_index = JournalIndex::default();
        for (group, end) in self.terms().ends() {
            journal_index.0.insert(group, GroupIndex::new(end));
        }
        journal_index
    }

    /// The entries of a group from `indexes`, as of now, in order. Rows that are missing are
    /// left out; a row that is damaged or stale is an error.
    pub(super) fn entries(
        &self,
        group: u64,
        indexes: Range<u64>,
    ) -> io::Result<impl Iterator<Item = io::Result<LogEntry>> + Send + use<>> {
        let transaction = self.database.read().begin_read().map_err(io_error)?;
        let table = transaction.open_table(ROWS).map_err(io_error)?;
        let rows = table
            .range_owned((group, indexes.start)..(group, indexes.end.max(indexes.start)))
            .map_err(io_error)?;
        let terms = self.terms();
        Ok(rows.map(move |row| {
            let (key, value) = row.map_err(io_error)?;
            let index = key.value().1;
            let entry = read_entry((group, index), value.value())?;
            if indexes.contains(&index) && terms.contains(group, entry.log_id) {
                return Ok(entry);
            }
            Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {index} of the log is stale"),
            ))
        }))
    }

    /// Adds entries from the journal, which begins at `start` from then on. `ends` has the end of
    /// each group's rows in this file. Rows after that were truncated, and are removed.
    pub(super) fn take_over(
        &self,
        ends: &[LogKey],
        rows: impl Iterator<Item = io::Result<(LogKey, Vec<u8>)>>,
        meta: &Meta,
        start: &Start,
    ) -> io::Result<()> {
        let transaction = self.database.read().begin_write().map_err(io_error)?;
        let mut bytes = self.bytes();
        let mut terms = Terms::clone(&self.terms());
        {
            let mut table = transaction.open_table(ROWS).map_err(io_error)?;
            for (group, end) in ends {
                terms.truncate(*group, *end);
                table
                    .retain_in((*group, *end)..=(*group, u64::MAX), |_, row| {
                        bytes = bytes.saturating_sub(row.len() as u64);
                        false
                    })
                    .map_err(io_error)?;
            }
            for row in rows {
                let (key, row) = row?;
                terms.push(key.0, read_entry(key, &row)?.log_id);
                bytes += row.len() as u64;
                table.insert(key, row.as_slice()).map_err(io_error)?;
            }
            terms.purge(meta);
            for (key, row) in [
                (META, write_row(META, meta)),
                (START, start_row(start, &terms)),
            ] {
                table.insert(key, row.as_slice()).map_err(io_error)?;
            }
        }
        self.commit(transaction, bytes)?;
        *self.terms.lock() = Arc::new(terms);
        Ok(())
    }

    /// Writes all rows to new pages, since a page keeps bytes of the rows that were removed from it. Then has redb read all pages
    /// in use from the file, so that [`Tracked::zero_unused`] spares them. No transaction may be open.
    pub(super) fn find_used_pages(&self) -> io::Result<()> {
        let mut database = self.database.write();
        let rewrite = || -> Result<(), redb::Error> {
            let old = database.begin_read()?.open_table(ROWS)?;
            let mut transaction = database.begin_write()?;
            // After a wrong read, redb must not go back to the commit before, whose pages are to be zeroed.
            transaction.set_two_phase_commit(true);
            transaction.delete_table(ROWS)?;
            let mut new = transaction.open_table(ROWS)?;
            for row in old.iter()? {
                let (key, row) = row?;
                new.insert(key.value(), row.value())?;
            }
            if new.len()? != old.len()? {
                return Err(redb::Error::Corrupted(
                    "some of its rows are missing".into(),
                ));
            }
            drop((old, new));
            Ok(transaction.commit()?)
        };
        rewrite().map_err(io_error)?;
        self.file.track();
        // It clears redb's cache, and then verifies the checksum of every page of the last commit.
        database.check_integrity().map(drop).map_err(io_error)
    }

    /// redb does not promise that its check reads every page in use. So a copy with only those pages must open as after a crash,
    /// pass the check, and have the same rows. Otherwise this fails, and [`Tracked::zero_unused`] spares all pages.
    pub(super) fn confirm_used_pages(&self) -> io::Result<()> {
        let compare = |copy| -> Result<(), redb::Error> {
            let mut copy = Database::builder()
                .set_cache_size(CACHE_BYTES)
                .create_with_backend(copy)?;
            copy.check_integrity()?;
            let copied = copy.begin_read()?.open_table(ROWS)?;
            let live = self.database.read().begin_read()?.open_table(ROWS)?;
            let mut is_same = copied.len()? == live.len()?;
            for row in live.iter()? {
                let (key, row) = row?;
                is_same &= (copied.get(key.value())?).is_some_and(|it| it.value() == row.value());
            }
            let differs = || redb::Error::Corrupted("the rows differ".into());
            is_same.then_some(()).ok_or_else(differs)
        };
        self.file.confirm(|copy| {
            compare(copy).map_err(|error| {
                io::Error::other(format!(
                    "erasure has zeroed no page, because a copy without the unused ones fails its check: {error}"
                ))
            })
        })
    }

    /// Removes at most `count` entries that were purged. Returns whether there may be more.
    pub(super) fn sweep(&self, purged: &BTreeMap<u64, u64>, count: usize) -> io::Result<bool> {
        let (mut left, mut swept_bytes) = (count, 0);
        let transaction = self.database.read().begin_write().map_err(io_error)?;
        {
            let mut table = transaction.open_table(ROWS).map_err(io_error)?;
            for (group, through) in purged {
                let rows = table
                    .extract_if((*group, 0)..=(*group, *through), |_, _| true)
                    .map_err(io_error)?;
                for row in rows.take(left) {
                    swept_bytes += row.map_err(io_error)?.1.value().len() as u64;
                    left -= 1;
                    if swept_bytes >= SWEEP_BYTES {
                        left = 0;
                        break;
                    }
                }
            }
        }
        if left == count {
            transaction.abort().map_err(io_error)?;
            return Ok(false);
        }
        self.commit(transaction, self.bytes().saturating_sub(swept_bytes))?;
        Ok(left == 0)
    }
}

/// Encodes a [`StartRow`].
fn start_row(start: &Start, terms: &Terms) -> Vec<u8> {
    write_row(START, &(start, start.horizon, terms))
}

fn open_problem(error: impl Into<Fault>) -> Problem {
    Problem::of_rows(io_error(error))
}

fn damage(error: io::Error) -> Problem {
    Problem::Damaged(error.to_string())
}
