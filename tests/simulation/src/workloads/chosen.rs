//! Workloads that a run has only if `--load` names them, and then instead of the usual ones. Their plugins would change
//! the run of every seed that has them.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;

use super::{Workload, calls, outbox};
use crate::world::CLIENTS;

/// A workload that `--load` can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Chosen {
    /// Calls between plugins
    Calls,
    /// HTTP requests of a plugin to an unreliable service
    Outbox,
}

impl Chosen {
    /// Its name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Calls => "calls",
            Self::Outbox => "outbox",
        }
    }

    /// The files of its plugins. Those that are not in `plugins` are made in `directory`.
    pub(crate) fn plugins(self, plugins: &Path, directory: &Path) -> Result<Vec<PathBuf>> {
        match self {
            Self::Calls => calls::plugins(plugins, directory),
            Self::Outbox => Ok(vec![plugins.join("sender.wasm")]),
        }
    }

    /// The workload, and the numbers of its clients.
    pub(super) fn workload(self) -> (Arc<dyn Workload>, RangeInclusive<u64>) {
        match self {
            Self::Calls => (
                Arc::new(calls::Calls::default()),
                CLIENTS + 31..=CLIENTS + 32,
            ),
            Self::Outbox => (
                Arc::new(outbox::Outbox::default()),
                CLIENTS + 33..=CLIENTS + 34,
            ),
        }
    }
}
