//! Builds the state of a past checkpoint from a snapshot and the rows that later checkpoints changed. No plugin runs for
//! that, so it works on any processor.
//!
//! It must not know: where the rows come from.

use std::io;
use std::sync::Arc;

use hostd_kernel::sandbox::Engine;
use hostd_protocol::Revision;
use hostd_store::{ChangedRows, FlushJob, InstallError, Layers, Store, StoreOptions};
use redb::StorageBackend;

use crate::machine::Machine;
use crate::replay::ReplaySource;
use crate::{Fault, OpenError, Position};

/// Changes of several checkpoints are written together, up to this size.
const PENDING_BYTES: u64 = 32 << 20;

/// A state that is being rebuilt.
pub struct Rebuild {
    source: ReplaySource,
    /// Changes that are not written yet, with the position and the digest that they must lead to.
    pending: Option<(Layers, Position, [u8; 32])>,
}

impl Rebuild {
    /// Begins with the empty state, in an empty database.
    pub fn new(engine: &Engine, backend: impl StorageBackend) -> Result<Self, OpenError> {
        let source = ReplaySource {
            engine: Arc::new(engine.clone().for_restore()),
            store: Store::open(backend, StoreOptions::default())?,
        };
        Ok(Self {
            source,
            pending: None,
        })
    }

    /// Index of the first entry that the state lacks.
    pub fn end(&self) -> u64 {
        let pending = self.pending.as_ref().map(|(_, position, _)| *position);
        let position = pending.or(self.source.store.retained.newest().1.position);
        position.map_or(0, |position| position.index + 1)
    }

    /// Goes back to the empty state.
    pub fn clear(&mut self) -> io::Result<()> {
        self.pending = None;
        self.source.store.clear()
    }

    /// Replaces the state by a snapshot. After an error it is as before.
    pub fn install(
        &mut self,
        position: Position,
        chunks: impl Iterator<Item = io::Result<Vec<u8>>>,
    ) -> Result<(), InstallError> {
        let store = &self.source.store;
        store.install(position, chunks, |_, _| Ok(()))?;
        self.pending = None;
        Ok(())
    }

    /// Goes on to the next checkpoint, with all parts of its [encoded](ChangedRows::encode) rows.
    pub fn merge<'a>(
        &mut self,
        position: Position,
        digest: [u8; 32],
        parts: impl Iterator<Item = &'a [u8]>,
    ) -> Result<(), Fault> {
        let mut layers = match self.pending.take() {
            Some((layers, ..)) => layers,
            None => Layers::new(self.source.store.retained.newest().0),
        };
        for part in parts {
            ChangedRows::decode(part, |key, row| match row {
                Some((revision, value)) => layers.set(key.into(), Some(value.into()), revision),
                None => layers.set(key.into(), None, Revision::default()),
            })?;
        }
        let is_full = layers.overlay_bytes() >= PENDING_BYTES;
        self.pending = Some((layers, position, digest));
        if is_full { self.flush() } else { Ok(()) }
    }

    /// Writes the merged rows, and compares the state's digest with that of their last checkpoint.
    pub fn flush(&mut self) -> Result<(), Fault> {
        let Some((mut layers, position, digest)) = self.pending.take() else {
            return Ok(());
        };
        let job = FlushJob::new(&self.source.store, &mut layers, position, None);
        if job.run()?.checkpoint.digest != digest {
            return Err(Fault::Corrupt(format!(
                "the rows do not add up to the digest of checkpoint {}",
                position.index
            )));
        }
        self.source.forget_before(u64::MAX);
        Ok(())
    }

    /// Where replays on this state begin. They leave it as it is.
    pub fn replay_source(&mut self) -> Result<ReplaySource, Fault> {
        self.flush()?;
        Ok(self.source.clone())
    }

    /// A machine on this state, even if that is [of another target](Machine::is_of_other_target). The checkpoints that it
    /// writes become this state.
    pub fn machine(&mut self) -> Result<Machine, Fault> {
        self.replay_source()?.machine(u64::MAX)
    }
}
