//! Gives disk space back while the node runs. redb reuses free pages, but can move pages only in a file that nobody reads.
//! So the pages in use are copied to a new file, in steps between checkpoints, and that file takes the place of the old one.
//!
//! Pages never change and their numbers only rise, so what is written meanwhile lies ahead of the copy.

use std::ops::{Bound, Range};
use std::sync::atomic::Ordering::Relaxed;

use redb::{
    ReadableDatabase, ReadableTable as _, ReadableTableMetadata, TableDefinition, WriteTransaction,
};

use crate::Fault;
use crate::database::options::StateFile;
use crate::database::shrinker::{FileCopy, IDLE_PAUSES};
use crate::database::{BESIDE, Writer, begin, builder, optional, record};
use crate::lsm::{DISK_PAGE_BYTES, PAGES};
use crate::tree::Tree;

/// What one step copies, in units.
const STEP_UNITS: u64 = 32;

impl Writer {
    /// Takes the next step, if the file is much larger than what it holds. Returns whether there was one.
    pub(crate) fn shrink(&mut self) -> Result<bool, Fault> {
        let Some(file) = self.options.file.take() else {
            return Ok(false);
        };
        let stepped = match self.copy_some(&*file) {
            Ok(Some(complete)) => self.replace_file(&*file, complete).map(|()| true),
            Ok(None) => Ok(self.shrinker.copy.is_some()),
            // The state is not affected.
            Err(fault) => {
                tracing::warn!("the state's file cannot be made smaller now: {fault}");
                (self.shrinker.copy, self.shrinker.delay) = (None, IDLE_PAUSES);
                file.remove_copy().map(|()| false).map_err(failed)
            }
        };
        self.options.file = Some(file);
        stepped
    }

    /// Gives up the copy if a checkpoint of this size may need its space: the checkpoint would wait for that forever.
    pub(crate) fn make_space(&mut self, bytes: u64) -> Result<(), Fault> {
        let needed = 2 * bytes + STEP_UNITS * self.options.unit_bytes;
        if let (Some(file), Some(_)) = (&self.options.file, &self.shrinker.copy)
            && file.free_bytes().is_ok_and(|free| free < needed)
        {
            (self.shrinker.copy, self.shrinker.delay) = (None, IDLE_PAUSES);
            file.remove_copy().map_err(failed)?;
        }
        Ok(())
    }

    /// Has the file copied whatever its size is. A copy that has begun earlier is given up.
    pub(super) fn force_copy(&mut self) -> Result<(), Fault> {
        (self.shrinker.is_forced, self.shrinker.delay) = (true, 0);
        match (self.shrinker.copy.take(), &self.options.file) {
            (Some(copy), Some(file)) => {
                drop(copy);
                file.remove_copy().map_err(failed)
            }
            _ => Ok(()),
        }
    }

    /// What the pages of all runs take, those of older checkpoints too.
    pub(crate) fn used_bytes(&self) -> Result<u64, Fault> {
        let pages = optional(&self.database.begin_read()?, PAGES)?;
        let count = pages.map_or(Ok(0), |it| it.len())?;
        // redb does not verify its count. A damaged one must not make sums of sizes overflow.
        Ok(count.min(self.tree().pages.next.load(Relaxed)) * DISK_PAGE_BYTES)
    }

    fn is_too_large(&mut self, file: &dyn StateFile) -> Result<bool, Fault> {
        let (tree, used, unit) = (self.tree(), self.used_bytes()?, self.options.unit_bytes);
        let shrinker = &mut self.shrinker;
        shrinker.pauses = shrinker.pauses.saturating_add(1);
        shrinker.delay = shrinker.delay.saturating_sub(1);
        if shrinker.delay > 0 || shrinker.is_forced {
            return Ok(shrinker.delay == 0);
        }
        let bytes = file.disk_bytes().map_err(failed)?;
        if bytes <= shrinker.bytes_max(&tree, used, unit) {
            return Ok(false);
        }
        self.measure_beside()?;
        Ok(bytes > self.shrinker.bytes_max(&tree, used, unit))
    }

    pub(crate) fn measure_beside(&mut self) -> Result<(), Fault> {
        if let Some(beside) = optional(&self.database.begin_read()?, BESIDE)? {
            let it = beside.stats()?;
            self.shrinker.beside_bytes =
                it.stored_bytes() + it.metadata_bytes() + it.fragmented_bytes();
        }
        Ok(())
    }

    /// Returns the copy once it is complete.
    fn copy_some(&mut self, file: &dyn StateFile) -> Result<Option<FileCopy>, Fault> {
        let begun = self.shrinker.copy.take();
        if begun.is_none() && !self.is_too_large(file)? {
            return Ok(None);
        }
        let step = STEP_UNITS * self.options.unit_bytes;
        let all = self.used_bytes()? + self.shrinker.beside_bytes;
        let needed = all.saturating_sub(begun.as_ref().map_or(0, |it| it.copied_bytes)) + step;
        // A forced copy may free nothing, so it must not take the space that writes need.
        let is_in_the_way = self.shrinker.is_forced && file.is_almost_full();
        if is_in_the_way || file.free_bytes().map_err(failed)? < needed {
            return Err(Fault::Storage(format!(
                "a copy needs {} MiB of free space. Until then, new rows reuse the space in the file",
                needed.div_ceil(1 << 20)
            )));
        }
        let mut copy = match begun {
            Some(copy) => copy,
            None => FileCopy {
                database: file.create_copy(&builder()).map_err(failed)?,
                next_page: 0,
                copied_bytes: 0,
                deleted: Vec::new(),
            },
        };
        let transaction = begin(&copy.database)?;
        let pages = step.div_ceil(DISK_PAGE_BYTES) as usize;
        let (copied, next) = self.copy_table(PAGES, copy.next_page, pages, &transaction)?;
        check_copied(
            &self.tree(),
            copy.next_page..next.unwrap_or(u64::MAX),
            &copied,
        )?;
        if let Some(next) = next {
            transaction.commit()?;
            copy.next_page = next;
            copy.copied_bytes += step;
            self.shrinker.copy = Some(copy);
            return Ok(None);
        }
        self.copy_table(BESIDE, 0, usize::MAX, &transaction)?;
        let checkpoint = self.retained.newest().1;
        record::write(&transaction, &checkpoint, &self.tree().manifest())?;
        transaction.commit()?;
        Ok(Some(copy))
    }

    /// Copies so many values from the key `first` on. Returns their keys, and the next one if there are more.
    fn copy_table(
        &self,
        table: TableDefinition<u64, &'static [u8]>,
        first: u64,
        count: usize,
        to: &WriteTransaction,
    ) -> Result<(Vec<u64>, Option<u64>), Fault> {
        let Some(old) = optional(&self.database.begin_read()?, table)? else {
            return Ok((Vec::new(), None));
        };
        let (mut values, mut new) = (old.range(first..)?, to.open_table(table)?);
        let mut end = new.lower_bound_mut(Bound::Included(first))?;
        let mut keys = Vec::new();
        for item in values.by_ref().take(count) {
            let (key, value) = item?;
            end.insert_before(key.value(), value.value())?;
            keys.push(key.value());
        }
        end.close()?;
        Ok((keys, values.next().transpose()?.map(|(key, _)| key.value())))
    }

    fn replace_file(&mut self, file: &dyn StateFile, copy: FileCopy) -> Result<(), Fault> {
        let before = file.disk_bytes().unwrap_or(0);
        file.replace_by_copy().map_err(failed)?;
        let old = std::mem::replace(&mut self.database, copy.database);
        let tree = self.tree();
        self.read_last_commit(&tree)?;
        drop(old);
        tree.pages.unused.lock().extend(copy.deleted);
        if std::mem::take(&mut self.shrinker.is_forced) {
            return Ok(());
        }
        let after = file.disk_bytes().unwrap_or(0);
        // A file system that counts space in its own way must not cause one copy after another.
        if after > before / 10 * 9 {
            self.shrinker.delay = IDLE_PAUSES * IDLE_PAUSES;
        }
        let (before, after) = (before >> 20, after >> 20);
        tracing::info!("the state's file has shrunk from {before} MiB to {after} MiB");
        Ok(())
    }
}

/// Checks that all of a tree's pages in a range were copied. redb does not verify what it reads, so one wrong bit in a
/// page's number could leave out all later pages.
fn check_copied(tree: &Tree, range: Range<u64>, copied: &[u64]) -> Result<(), Fault> {
    let runs = tree.runs().map(|run| &run.record.pages);
    let mut needed = runs.flat_map(|it| it.start.max(range.start)..it.end.min(range.end));
    if range.is_empty() || needed.any(|page| copied.binary_search(&page).is_err()) {
        return Err(Fault::Corrupt("some of its pages are missing".into()));
    }
    Ok(())
}

fn failed(error: impl ToString) -> Fault {
    Fault::Storage(error.to_string())
}
