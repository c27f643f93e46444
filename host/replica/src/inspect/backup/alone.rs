//! A snapshot from a node without a majority: its last checkpoint with everything applied that it has applied since.

use std::io;

use futures_util::future::BoxFuture;
use hostd_machine::{Machine, SnapshotReader};
use hostd_protocol::{Failure, FailureCode, SnapshotInfo};
use parking_lot::Mutex;

use super::format::UNCOMPRESSED;
use super::restore::STATE_GROWTH_BYTES;
use super::survivor::apply_rest;
use crate::{
    files::{open_database, spool::SpoolFile},
    inspect::history::{History, HistoryError},
    replica::Replica,
};

impl Replica {
    /// Keeps a snapshot of everything that this node has applied, without asking the others. It lacks
    /// what only they have, though that may have been acknowledged.
    ///
    /// # Errors
    /// As [`Replica::take_snapshot`].
    #[inline(never)]
    pub fn take_snapshot_alone(&self) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        self.keep_applied(UNCOMPRESSED)
    }

    pub(super) fn keep_applied(&self, format: u32) -> BoxFuture<'_, Result<SnapshotInfo, Failure>> {
        Box::pin(async move {
            let turn = self.one_snapshot()?;
            let newest = self.snapshot_directory().newest_index(format);
            // It is as of an entry behind the last one.
            if newest.is_some_and(|newest| newest > self.applied_index()) {
                return Err(super::take::nothing_new());
            }
            let durable = self.inner().apply.run(|applier| applier.snapshot()).await;
            let durable = durable
                .map_err(io::Error::from)
                .and_then(|durable| durable)
                .map_err(|error| Failure::new(FailureCode::Fault, error.to_string()))?;
            let checkpoint = Mutex::new(Some(durable.map(|(reader, _)| reader)));
            let engine = self.inner().replay_source.engine();
            let scratch = SpoolFile::to_make(&self.inner().config.spool);
            let cluster = self.cluster().unwrap_or_default();
            let time = self.date();
            let snapshots = self.snapshot_directory();
            let replica = self.clone();
            self.with_history(move |history| {
                let _turn = &turn;
                let mut checkpoint = checkpoint.lock();
                let checkpoint = checkpoint.take().ok_or(HistoryError::Moved)?;
                let state = open_database(scratch.path(), false, STATE_GROWTH_BYTES)?;
                let mut machine = Machine::open(engine.clone(), state)?;
                let reader = play(&replica, history, &mut machine, checkpoint)?;
                let added = snapshots
                    .add(&cluster, time, reader, format, |chunk| {
                        replica.count_chunk(chunk)
                    })
                    .map_err(io::Error::other);
                Ok(added?)
            })
            .await
        })
    }
}

/// Brings an empty machine to where this node is, and reads it.
fn play(
    replica: &Replica,
    history: &History,
    machine: &mut Machine,
    checkpoint: Option<SnapshotReader>,
) -> Result<SnapshotReader, HistoryError> {
    if let Some(reader) = checkpoint {
        let chunks = reader.position();
        let installed = machine.install(chunks, reader.map(|chunk| replica.count_chunk(chunk)));
        installed.map_err(io::Error::other)?;
    }
    apply_rest(history, machine)?;
    let reader = machine.snapshot()?;
    reader.ok_or_else(|| HistoryError::Absent("this node has applied nothing".into()))
}
