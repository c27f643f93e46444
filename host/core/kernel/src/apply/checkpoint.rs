//! Hands the state to the disk at checkpoints, and takes it from there or from a snapshot.

use std::sync::Arc;

use hostd_protocol::cluster_version::VERSION_BACKUP;
use hostd_protocol::entry::CheckpointDigest;
use hostd_protocol::{Revision, TimeNs};
use hostd_store::{
    Beside, Checkpoint, FlushJob, Flushed, Frozen, InstallError, Layers, SnapshotReader, Table,
};

use super::Kernel;
use crate::plugins::catalogue::Catalogue;
use crate::state::State;
use crate::state::system::{Bootstrap, PARENT};
use crate::{Fault, Position};

/// A state between two checkpoints, to which [`Kernel::return_to`] goes back.
pub struct Savepoint {
    rows: Layers,
    position: Option<Position>,
    plugins: Arc<Catalogue>,
}

/// What is on disk: the state at the last durable checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durable {
    /// The entry whose application made it; `None` before the first.
    pub position: Option<Position>,
    /// The members at that point.
    pub membership: Option<Vec<u8>>,
    /// Digest of the state.
    pub digest: [u8; 32],
}

impl Durable {
    pub(super) fn new(checkpoint: &Checkpoint, membership: Option<Vec<u8>>) -> Self {
        Self {
            position: checkpoint.position,
            membership,
            digest: checkpoint.digest,
        }
    }
}

impl Kernel {
    /// What is on disk.
    pub fn durable(&self) -> &Durable {
        &self.durable
    }

    /// Begins an entry that orders a checkpoint. `previous` is the leader's digest of the one
    /// before. Returns whether this node's state differs from that.
    #[hostd_planted::site("keep-guest-memory")]
    pub fn begin_checkpoint(&mut self, time: TimeNs, previous: Option<&CheckpointDigest>) -> bool {
        self.state.advance(time);
        // A node that starts from this checkpoint has no instances, and must compute the same.
        if self.engine.drops_instances {
            self.instances.clear();
        }
        previous.is_some_and(|previous| {
            self.durable
                .position
                .is_some_and(|it| it.index == previous.index)
                && self.durable.digest != previous.digest
        })
    }

    /// Freezes the state as it is after the entry at `position`, and hands out its write to disk. Entries are applied meanwhile.
    /// `beside` is written in the same transaction, but is no part of the state.
    pub fn freeze(
        &mut self,
        position: Position,
        beside: Option<Beside>,
    ) -> Result<FlushJob, Fault> {
        if self.state.layers.frozen.is_some() {
            return Err(Fault::Misuse(
                "a checkpoint before the previous one is on disk".into(),
            ));
        }
        let (state, revision) = (&mut self.state, Revision::start_of(position.index));
        let previous = state.checkpoint.replace(position.index);
        assert!(
            previous <= state.checkpoint,
            "checkpoints follow the order of the log"
        );
        let steady = state.system.running.steady;
        state.sessions.sweep(steady, &state.limits);
        state.sessions.save(&mut state.layers, revision)?;
        state.system.save(&mut state.layers, revision);
        self.frozen_membership.clone_from(&state.system.membership);
        Ok(FlushJob::new(
            &self.store,
            &mut state.layers,
            position,
            beside,
        ))
    }

    /// Forgets the entries since the last checkpoint, which has these plugins. The fuzzer has no time for a restart.
    pub fn rewind(&mut self, plugins: &Arc<Catalogue>) -> Result<(), Fault> {
        let (rows, checkpoint) = self.store.retained.newest();
        self.reload(Layers::new(rows), checkpoint.position, plugins)
    }

    /// Keeps the present state in memory, so that the fuzzer need not replay the entries that lead to it.
    pub fn savepoint(&mut self) -> Result<Savepoint, Fault> {
        let state = &mut self.state;
        let revision = Revision::start_of(state.position.map_or(0, |it| it.index));
        state.sessions.save(&mut state.layers, revision)?;
        state.system.save(&mut state.layers, revision);
        Ok(Savepoint {
            rows: state.layers.copy(),
            position: state.position,
            plugins: Arc::clone(&state.catalogue),
        })
    }

    /// Forgets the entries since a savepoint. No checkpoint may have been written since.
    pub fn return_to(&mut self, savepoint: &Savepoint) -> Result<(), Fault> {
        self.reload(
            savepoint.rows.copy(),
            savepoint.position,
            &savepoint.plugins,
        )
    }

    fn reload(
        &mut self,
        rows: Layers,
        position: Option<Position>,
        plugins: &Arc<Catalogue>,
    ) -> Result<(), Fault> {
        let (_, checkpoint) = self.store.retained.newest();
        let keeps_memory = (plugins.installed()).any(|it| it.plugin.keeps_memory(u32::MAX));
        if keeps_memory || !Arc::ptr_eq(plugins, &self.state.catalogue) {
            self.instances.clear();
        }
        // They have the instances for queries.
        let plugins = (!keeps_memory).then(|| Arc::clone(plugins));
        self.state = State::load_with(&self.engine, rows, &checkpoint, plugins)?;
        self.state.position = position;
        Ok(())
    }

    /// Notes that a checkpoint is on disk, and returns the memory that was frozen for it. The last view that uses it
    /// releases it, so publish before you drop it.
    pub fn flushed(&mut self, flushed: Flushed) -> Frozen {
        let Flushed { checkpoint, base } = flushed;
        let layers = &mut self.state.layers;
        layers.base = base;
        let frozen = Frozen(layers.frozen.take());
        self.durable = Durable::new(&checkpoint, self.frozen_membership.take());
        frozen
    }

    /// A snapshot of the last durable checkpoint; `None` before the first.
    pub fn snapshot(&self) -> Result<Option<SnapshotReader>, Fault> {
        let Some(position) = self.durable.position else {
            return Ok(None);
        };
        // The database may already have a newer checkpoint that [`Kernel::flushed`] has not taken over yet.
        let rows = Arc::clone(&self.state.layers.base);
        Ok(Some(SnapshotReader::new(
            rows,
            position,
            self.durable.digest,
        )))
    }

    /// Replaces the whole state by the snapshot of the checkpoint at `expected`. Its rows are
    /// written beside the current ones, and take their place in one transaction once they are known
    /// to be a state that this node can load: afterwards, and after any crash or error, the state
    /// is either the old or the new one. `load_more` reads what the caller needs of it, and can
    /// still refuse it.
    ///
    /// # Errors
    /// [`InstallError::Damaged`] when the chunks are not exactly this one whole snapshot. A flush
    /// that was handed out must be given back before.
    pub fn install<T>(
        &mut self,
        expected: Position,
        chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>,
        load_more: impl Fn(&State) -> Result<T, Fault>,
    ) -> Result<T, InstallError> {
        let load = |rows, checkpoint: &Checkpoint| {
            let state = State::load(&self.engine, rows, checkpoint)?;
            Ok((load_more(&state)?, state, *checkpoint))
        };
        let (more, state, checkpoint) = self.store.install(expected, chunks, load)?;
        self.durable = Durable::new(&checkpoint, state.system.membership.clone());
        self.state = state;
        self.instances.clear();
        self.frozen_membership = None;
        Ok(more)
    }

    /// Changes the cluster to which this state belongs, its position in the log, and its target to that of the engine.
    /// All sessions end. Idempotency keys stay, because they say which calls this state includes.
    ///
    /// Call it right after a durable checkpoint, and apply nothing afterwards: the new state is on disk, and has to be
    /// opened again.
    #[hostd_planted::site("restore-forgets-time", "restore-keeps-sessions")]
    pub fn begin_anew(
        &mut self,
        position: Position,
        cluster: &str,
        membership: &[u8],
    ) -> Result<(), Fault> {
        let last = self.state.position.map_or(0, |position| position.index);
        let names_parent = self.cluster_version() >= VERSION_BACKUP;
        let State {
            system,
            layers,
            sessions,
            ..
        } = &mut self.state;
        let bootstrap = system.bootstrap.as_deref().cloned();
        let bootstrap = bootstrap.ok_or_else(|| {
            Fault::Corrupt("the state is of a cluster that was not founded".into())
        })?;
        let parent = (bootstrap.cluster.clone(), last);
        let bootstrap = Bootstrap {
            cluster: cluster.to_owned(),
            ..bootstrap
        };
        let revision = Revision::start_of(position.index);
        // The client of an old session may have had writes acknowledged that this state lacks. This is no log entry, so it
        // is the same in every cluster version.
        sessions.close_all();
        sessions.save(layers, revision)?;
        system.skip_sessions(position.index, layers, revision);
        if names_parent {
            layers.set_value(Table::System.key(&[PARENT]), &parent, revision);
        }
        system.rename(bootstrap, layers, revision);
        if let Some(runs) = system.engine().cloned() {
            let own = self.engine.with_own_target(&runs);
            if own != *runs {
                system.set_engine(own, layers, revision);
            }
        }
        system.set_membership(membership, layers, revision);
        FlushJob::new(&self.store, layers, position, None).run()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Limits;

    use super::*;
    use crate::sandbox::Engine;
    use crate::state::system::System;
    use hostd_store::{Layers, Store};

    /// A state that another build of hostd wrote is not opened.
    #[test]
    fn a_state_of_another_engine_is_refused() {
        let open = |ahead| {
            let store = Store::in_memory();
            let mut layers = Layers::new(store.base());
            let mut engine = Engine::identity();
            engine.rules += ahead;
            let bootstrap = Bootstrap {
                cluster: "test".into(),
                engine,
                limits: Limits::default(),
                time: 1,
            };
            let mut system = System::load(&layers).unwrap();
            system.bootstrap(bootstrap, &mut layers, Revision::default());
            let position = Position { term: 1, index: 1 };
            let job = FlushJob::new(&store, &mut layers, position, None);
            let checkpoint = job.run().unwrap().checkpoint;
            let engine = Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
            State::load(&engine, store.base(), &checkpoint).map(|_| ())
        };
        open(0).unwrap();
        assert!(matches!(open(1), Err(Fault::Engine(_))));
    }
}
