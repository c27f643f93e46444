//! Values of the whole cluster that are part of the state: bootstrap, engine, limits, members, counters.
//!
//! It must not know: plugins, and who may change what.

use std::sync::Arc;

use hostd_protocol::{EngineIdentity, Limits, TimeNs};
use hostd_store::{Key, Layers, Revision, Table};
use serde::{Deserialize, Serialize};

use super::removals::Removals;
use crate::Fault;
use crate::data::keyspace::usage::Usages;
use crate::time::dates::Dates;

/// What the cluster's first command fixed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The cluster's identity.
    pub cluster: String,
    pub(crate) engine: EngineIdentity,
    pub(crate) limits: Limits,
    /// Time of the bootstrap command.
    pub time: TimeNs,
}

/// Running values. Kept as one row that each checkpoint writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// Time of the last command.
    pub time: TimeNs,
    /// Rises with `time`, but by a bounded step at each command: the clock by which retries are
    /// remembered and forgotten.
    pub steady: TimeNs,
    /// Fuel used by all commands since the bootstrap. It is state so that the digest also compares
    /// fuel, which is the first thing to differ when two engines differ.
    pub fuel: u64,
    /// Number of the next plugin, or key space.
    pub next_plugin: u32,
    /// Number of the next session.
    pub next_session: u64,
    /// Keys, bytes and timers of each plugin.
    pub usage: Usages,
    /// Removed key spaces whose rows are still to be deleted.
    pub dropping: Vec<Dropping>,
}

/// A key space whose rows are being removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropping {
    /// The key space's number.
    pub space: u32,
    /// Rows up to this key are removed. The next step begins here, and need not pass them again.
    pub(crate) passed: Vec<u8>,
}

impl Dropping {
    pub(crate) fn new(space: u32) -> Self {
        Self {
            space,
            passed: Vec::new(),
        }
    }
}

/// The machine's own values.
pub struct System {
    /// `None` before the cluster's first command.
    pub bootstrap: Option<Arc<Bootstrap>>,
    /// Values that change with most commands.
    pub running: Running,
    pub(crate) membership: Option<Vec<u8>>,
    /// The limits in force: the bootstrap's until they are changed.
    limits: Option<Limits>,
    /// The engine in force: the bootstrap's until it is changed.
    engine: Option<Arc<EngineIdentity>>,
    /// When rows were last removed.
    pub removals: Removals,
    /// What turns the cluster's time into dates.
    pub dates: Dates,
}

const DATES: &[u8] = b"dates";
/// The name of the row with the engine, once that has changed.
pub const ENGINE: &[u8] = b"engine";
const LIMITS: &[u8] = b"limits";
/// The name of the row with the cluster's first values.
pub const BOOTSTRAP: &[u8] = b"founding";
/// The cluster from which this one was restored, and the log index at which.
pub const PARENT: &[u8] = b"parent";
const REMOVALS: &[u8] = b"removals";
/// The name of the row with [`Running`].
pub const RUNNING: &[u8] = b"running";
/// The name of the row with the members.
pub const MEMBERSHIP: &[u8] = b"membership";

fn key(name: &[u8]) -> Key {
    Table::System.key(&[name])
}

impl System {
    /// Reads them from the rows.
    pub fn load(layers: &Layers) -> Result<Self, Fault> {
        let bootstrap: Option<Bootstrap> = layers.value(&key(BOOTSTRAP))?;
        let changed: Option<EngineIdentity> = layers.value(&key(ENGINE))?;
        let bootstrapped = bootstrap.as_ref().map(|bootstrap| bootstrap.engine.clone());
        Ok(Self {
            dates: layers.value(&key(DATES))?.unwrap_or_default(),
            engine: changed.or(bootstrapped).map(Arc::new),
            bootstrap: bootstrap.map(Arc::new),
            running: layers.value(&key(RUNNING))?.unwrap_or_default(),
            membership: layers.get(&key(MEMBERSHIP))?.map(|row| row.value.to_vec()),
            limits: layers.value(&key(LIMITS))?,
            removals: layers.value(&key(REMOVALS))?.unwrap_or_default(),
        })
    }

    pub(crate) fn bootstrap(
        &mut self,
        bootstrap: Bootstrap,
        layers: &mut Layers,
        revision: Revision,
    ) {
        self.engine = Some(Arc::new(bootstrap.engine.clone()));
        self.rename(bootstrap, layers, revision);
    }

    /// Replaces the bootstrap values. The engine in force stays.
    pub(crate) fn rename(&mut self, bootstrap: Bootstrap, layers: &mut Layers, revision: Revision) {
        layers.set_value(key(BOOTSTRAP), &bootstrap, revision);
        self.bootstrap = Some(Arc::new(bootstrap));
    }

    pub(crate) fn set_membership(&mut self, bytes: &[u8], layers: &mut Layers, revision: Revision) {
        layers.set(key(MEMBERSHIP), Some(bytes.into()), revision);
        self.membership = Some(bytes.to_vec());
    }

    /// Puts the running values into the state. Called when a checkpoint freezes it.
    pub(crate) fn save(&self, layers: &mut Layers, revision: Revision) {
        layers.set_value(key(RUNNING), &self.running, revision);
        if !self.removals.is_empty() {
            layers.set_value(key(REMOVALS), &self.removals, revision);
        }
    }

    /// Lets new sessions have numbers above `last`.
    pub(crate) fn skip_sessions(&mut self, last: u64, layers: &mut Layers, revision: Revision) {
        self.running.next_session = self.running.next_session.max(last);
        layers.set_value(key(RUNNING), &self.running, revision);
    }

    pub(crate) fn set_limits(&mut self, limits: Limits, layers: &mut Layers, revision: Revision) {
        layers.set_value(key(LIMITS), &limits, revision);
        self.limits = Some(limits);
    }

    pub(crate) fn set_engine(
        &mut self,
        engine: EngineIdentity,
        layers: &mut Layers,
        revision: Revision,
    ) {
        layers.set_value(key(ENGINE), &engine, revision);
        self.engine = Some(Arc::new(engine));
    }

    pub(crate) fn set_dates(&mut self, dates: Dates, layers: &mut Layers, revision: Revision) {
        layers.set_value(key(DATES), &dates, revision);
        self.dates = dates;
    }

    /// The engine in force; `None` before the bootstrap.
    pub fn engine(&self) -> Option<&Arc<EngineIdentity>> {
        self.engine.as_ref()
    }

    /// The cluster version in force; 0 before the bootstrap.
    #[inline]
    pub fn cluster_version(&self) -> u32 {
        self.engine().map_or(0, |engine| engine.rules)
    }

    /// The limits in force; the defaults before the bootstrap.
    pub(crate) fn limits(&self) -> Limits {
        let bootstrap = self.bootstrap.as_ref();
        self.limits
            .clone()
            .or_else(|| bootstrap.map(|bootstrap| bootstrap.limits.clone()))
            .unwrap_or_default()
    }
}
