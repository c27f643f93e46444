//! Writes the rows of a snapshot beside those of the state, and lets them take their place.

use std::sync::Arc;

use crate::database::{BESIDE, Writer, begin};
use crate::lsm::{PageWriter, Partition, RunWriter, partition_bytes, row_bytes};
use crate::tree::Tree;
use crate::{Base, Checkpoint, Fault, InstallError, Key, Position, Row, Store, read_rows};

impl Store {
    /// Goes back to the state before the first entry. Only for a scratch file: the position on disk stays wrong until the
    /// next checkpoint.
    pub fn clear(&self) -> std::io::Result<()> {
        let empty = Self::in_memory();
        let (rows, checkpoint) = empty.retained.newest();
        let position = Position { term: 0, index: 0 };
        let chunks = crate::SnapshotReader::new(rows, position, checkpoint.digest);
        let chunks = chunks.map(|chunk| chunk.map_err(std::io::Error::other));
        let rows = self.install(position, chunks, |rows, _| Ok(rows));
        let rows = rows.map_err(std::io::Error::other)?;
        self.retained.reset_to(rows, checkpoint);
        Ok(())
    }

    /// Replaces the state by the snapshot of the checkpoint at `expected`, if `load` accepts its rows.
    ///
    /// # Errors
    /// [`InstallError::Damaged`] when the chunks are not exactly this one whole snapshot.
    pub fn install<T>(
        &self,
        expected: Position,
        chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>,
        load: impl FnOnce(Arc<Base>, &Checkpoint) -> Result<T, Fault>,
    ) -> Result<T, InstallError> {
        let mut writer = self.writer();
        // The new state's indexes need this memory while the old ones are still there.
        writer.retained.newest().0.clear_caches();
        // An earlier attempt may have left rows.
        writer.drop_incoming()?;
        let received = writer
            .receive(expected, chunks)
            .and_then(|(base, checkpoint)| {
                Ok((load(Arc::clone(&base), &checkpoint)?, base, checkpoint))
            });
        let (loaded, base, checkpoint) = match received {
            Ok(received) => received,
            Err(error) => {
                // The first error says more.
                drop(writer.drop_incoming());
                return Err(error);
            }
        };
        writer.take_received(base, checkpoint)?;
        Ok(loaded)
    }
}

impl Writer {
    fn receive(
        &self,
        expected: Position,
        chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>,
    ) -> Result<(Arc<Base>, Checkpoint), InstallError> {
        let unit = self.options.unit_bytes;
        let mut tree = self.tree().emptied();
        let (mut rows, mut space) = (Vec::new(), unit);
        let mut write = |rows: &[(Key, Row)]| -> Result<u64, Fault> {
            self.write_received(&mut tree, rows)?;
            Ok(partition_bytes(&tree.partitions, unit).max(4 * unit))
        };
        let mut received = 0;
        let summed = read_rows(expected, chunks, |key, row, _| {
            if space == 0 {
                space = write(&rows)?;
                rows.clear();
            }
            let bytes = row_bytes(key, Some(row.value.len()));
            space = space.saturating_sub(bytes);
            received += bytes;
            rows.push((key.into(), row));
            Ok(())
        })?;
        write(&rows)?;
        let written: u64 = tree.partitions.iter().map(|it| it.live_bytes).sum();
        assert_eq!(
            written, received,
            "the rows of a snapshot have changed their size"
        );
        Ok((Base::new(tree), Checkpoint::new(expected, summed.digest)))
    }

    /// Commits the next rows. No record names them yet.
    fn write_received(&self, tree: &mut Tree, rows: &[(Key, Row)]) -> Result<(), Fault> {
        let transaction = begin(&self.database)?;
        let mut out = PageWriter::new(&transaction, &tree.pages)?;
        let mut run = RunWriter::new(&mut out);
        for (key, row) in rows {
            run.push(key, Some((row.revision, &row.value)))?;
        }
        let first = rows.first().filter(|_| !tree.partitions.is_empty());
        let start = first.map(|(key, _)| key.clone()).unwrap_or_default();
        tree.partitions.push(Partition::of(start, run.finish()?));
        drop(out);
        transaction.commit()?;
        self.read_last_commit(tree)
    }

    fn take_received(&self, base: Arc<Base>, checkpoint: Checkpoint) -> Result<(), Fault> {
        let transaction = begin(&self.database)?;
        transaction.delete_table(BESIDE)?;
        self.commit(transaction, &checkpoint, &base.tree.load())?;
        self.retained.reset_to(base, checkpoint);
        Ok(())
    }

    fn drop_incoming(&mut self) -> Result<(), Fault> {
        while self.delete_unused()? {}
        Ok(())
    }
}
