//! Adds the features' part to checkpoints and snapshots, and to the state of a new cluster.

use std::sync::Arc;

use hostd_kernel::apply::Savepoint;
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::Revision;
use hostd_store::{FlushJob, Flushed, Frozen, InstallError, SnapshotReader};

use super::Machine;
use crate::features::Features;
use crate::logins::{begin_epoch, issuers};
use crate::outbox::endpoints::Pauses;
use crate::webhooks::deliveries::{self, SWEPT_BY_CHECKPOINT};
use crate::{Fault, Position};

impl Machine {
    /// Removes what has expired, and freezes the state as it is after the entry at `position`.
    pub(super) fn freeze(&mut self, position: Position) -> Result<FlushJob, Fault> {
        let revision = Revision::start_of(position.index);
        self.sweep_logins(revision)?;
        let (now, state) = (self.time(), &mut self.kernel.state);
        deliveries::sweep(&mut state.layers, now, SWEPT_BY_CHECKPOINT, revision)?;
        let cut = self.features.erasure.cut_at(position.index);
        let erased = cut.map_or(0, |cut| cut.entries.index + 1);
        let follows = state.checkpoint.unwrap_or(0);
        let past = self.collector.save(follows, position.index, erased);
        let mut job = self.kernel.freeze(position, past)?;
        job.keep = self.kept_changes.clone().map(|kept| (kept, now));
        Ok(job)
    }

    /// Writes the state to disk as a checkpoint does, but without a log entry. Apply nothing afterwards.
    pub fn save(&mut self) -> Result<(), Fault> {
        if let Some(position) = self
            .position()
            .filter(|it| Some(*it) != self.durable().position)
        {
            let flushed = self.freeze(position)?.run()?;
            self.flushed(flushed);
        }
        Ok(())
    }

    /// Forgets the entries since the last checkpoint, which has these plugins.
    #[doc(hidden)]
    pub fn rewind(&mut self, plugins: &Arc<Catalogue>) -> Result<(), Fault> {
        self.kernel.rewind(plugins)?;
        self.reload()
    }

    /// Keeps the present state in memory.
    #[doc(hidden)]
    pub fn savepoint(&mut self) -> Result<Savepoint, Fault> {
        self.kernel.savepoint()
    }

    /// Forgets the entries since a savepoint. No checkpoint may have been written since.
    #[doc(hidden)]
    pub fn return_to(&mut self, savepoint: &Savepoint) -> Result<(), Fault> {
        self.kernel.return_to(savepoint)?;
        self.reload()
    }

    fn reload(&mut self) -> Result<(), Fault> {
        self.features = Features::load(&self.kernel.state)?;
        self.publish();
        Ok(())
    }

    /// Notes that a checkpoint is on disk, and returns the memory that was frozen for it. The last view that uses it
    /// releases it, so publish before you drop it.
    pub fn flushed(&mut self, flushed: Flushed) -> Frozen {
        self.kernel.flushed(flushed)
    }

    /// A snapshot of the last durable checkpoint; `None` before the first.
    pub fn snapshot(&self) -> Result<Option<SnapshotReader>, Fault> {
        self.kernel.snapshot()
    }

    /// Replaces the whole state by the snapshot of the checkpoint at `expected`. Afterwards, and after any crash or error, the
    /// state is either the old or the new one.
    ///
    /// # Errors
    /// [`InstallError::Damaged`] when the chunks are not exactly this one whole snapshot. A flush
    /// that was handed out must be given back before.
    pub fn install(
        &mut self,
        expected: Position,
        chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>,
    ) -> Result<(), InstallError> {
        self.features = self.kernel.install(expected, chunks, Features::load)?;
        // They may be of a state that was wrong.
        if let Some(kept) = &self.kept_changes {
            kept.release_before(u64::MAX);
        }
        (self.collector).begin_anew(self.kernel.state.checkpoint.unwrap_or(0));
        self.skip_logs();
        self.publish();
        Ok(())
    }

    /// Makes this the state of a new cluster, whose log continues after `position`. All sessions
    /// and logins end.
    ///
    /// Call it right after a durable checkpoint, and apply nothing afterwards: the new state is on disk, and has to be
    /// opened again.
    ///
    /// Returns whether the state has endpoints. Its outbox is paused then.
    pub fn begin_anew(
        &mut self,
        position: Position,
        cluster: &str,
        membership: &[u8],
    ) -> Result<bool, Fault> {
        let (state, revision) = (&mut self.kernel.state, Revision::start_of(position.index));
        // The state may be from before a logout.
        if issuers::any(&state.catalogue) {
            begin_epoch(&mut state.layers, cluster, revision);
        }
        // The old cluster may have sent these requests, and later ones that the new one will make again.
        let is_paused = Pauses::after_restore(&mut state.layers, revision)?;
        self.kernel.begin_anew(position, cluster, membership)?;
        Ok(is_paused)
    }
}
