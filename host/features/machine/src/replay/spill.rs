//! Lets a replay spill its rows to a temporary database, so that a migration of any size needs bounded memory.
//!
//! It must not know: where that database is.

use std::io;
use std::sync::Arc;

use hostd_store::{FlushJob, Store, StoreOptions};
use redb::StorageBackend;

use crate::Fault;
use crate::machine::Machine;

/// Makes empty temporary databases. Cloning is cheap.
#[derive(Clone)]
pub struct Scratch(Arc<dyn Fn() -> Result<Store, Fault> + Send + Sync>);

impl Scratch {
    /// `create` makes an empty file that is deleted when it is dropped.
    pub fn new<B: StorageBackend>(
        create: impl Fn() -> io::Result<B> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move || {
            Store::open(create().map_err(failed)?, StoreOptions::default()).map_err(failed)
        }))
    }

    /// Databases without files.
    pub fn in_memory() -> Self {
        Self(Arc::new(|| Ok(Store::in_memory())))
    }
}

/// Where the changes of a replay go.
pub(super) enum Spill {
    Never,
    Allowed(Scratch),
    Begun(Store),
}

impl Spill {
    /// Moves a machine's changes to the database, if that is allowed.
    pub(super) fn run(&mut self, machine: &mut Machine) -> Result<(), Fault> {
        if let Self::Allowed(scratch) = &*self {
            let store = scratch.0()?;
            if let Some(rows) = machine.snapshot()? {
                let position = rows.position();
                let chunks = rows.map(|chunk| chunk.map_err(io::Error::other));
                let copied = store.install(position, chunks, |_, _| Ok(()));
                copied.map_err(failed)?;
            }
            *self = Self::Begun(store);
        }
        if let (Self::Begun(store), Some(position)) = (&*self, machine.position()) {
            let layers = &mut machine.kernel.state.layers;
            layers.unfreeze();
            let flushed = FlushJob::new(store, layers, position, None).run()?;
            (layers.base, layers.frozen) = (flushed.base, None);
            store.retained.forget_before(u64::MAX);
            // The last view has the changes too.
            machine.publish();
        }
        Ok(())
    }
}

fn failed(error: impl std::fmt::Display) -> Fault {
    Fault::Storage(format!("a temporary copy of the state: {error}"))
}
