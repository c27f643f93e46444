//! Migrations of plugins' states that are going on.
//!
//! It must not know: how a state is migrated.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::TimeNs;
use serde::{Deserialize, Serialize};

use crate::Fault;
use crate::catalogue::compile;
use crate::databases::Database;
use crate::sandbox::{Engine, Plugin};
use crate::store::{Key, Layers, Table, decode_with, encode_with};

/// A migration's row in the state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Migration {
    /// Digest of the component that is migrated to.
    pub(crate) to: [u8; 32],
    /// The new key space of database 0.
    pub(crate) space: u32,
    pub(crate) phase: Phase,
    /// The last key of the old key space that is done.
    pub(crate) passed: Option<Vec<u8>>,
    /// Where the next step of [`Phase::Steps`] continues.
    pub(crate) cursor: Vec<u8>,
    /// Keys dealt with.
    pub(crate) keys: u64,
    pub(crate) since: TimeNs,
    pub(crate) principal: String,
    /// It follows the other fields in the row.
    #[serde(skip)]
    pub(crate) others: Others,
}

/// What a migration knows of further databases. They are migrated one after another, in each phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Others {
    /// The new key spaces, from database 1 on.
    pub(crate) spaces: Vec<u32>,
    /// The database that `passed` and `cursor` are about.
    pub(crate) database: usize,
}

impl Migration {
    /// The new key spaces, by database.
    pub(crate) fn spaces(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.space).chain(self.others.spaces.iter().copied())
    }

    /// The new key space of a database, if the plugin has it.
    pub(crate) fn space_of(&self, database: usize) -> Option<u32> {
        self.spaces().nth(database)
    }

    /// A plugin's databases with their new key spaces.
    pub(crate) fn databases(&self, old: &[Database]) -> Vec<Database> {
        let all = old.iter().zip(self.spaces());
        all.map(|(old, space)| Database { space, ..*old }).collect()
    }

    pub(crate) fn to_row(&self) -> Vec<u8> {
        let others = Some(&self.others).filter(|others| !others.spaces.is_empty());
        encode_with(self, others)
    }

    pub(crate) fn from_row(row: &[u8]) -> Result<Self, Fault> {
        let (migration, others) = decode_with(row)?;
        let others = others.unwrap_or_default();
        Ok(Self {
            others,
            ..migration
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The new version translates key by key. Writes of the old version are translated with their commands.
    Keys,
    /// The state is copied unchanged. Writes of the old version are copied with their commands.
    Copy,
    /// The new version changes the copy. The older one does not write.
    Steps,
    /// New indexes are filled. It is the only phase of its migration, which has no new key spaces.
    Indexes,
}

/// A migration with the code that it goes to.
#[derive(Clone)]
pub(crate) struct Moving {
    pub(crate) row: Migration,
    pub(crate) plugin: Arc<Plugin>,
}

/// Migrations by plugin.
pub(crate) type Migrations = BTreeMap<u32, Moving>;

/// Loads what the state has.
pub(crate) fn load(engine: &Engine, layers: &Layers) -> Result<Migrations, Fault> {
    let mut migrations = Migrations::new();
    for item in layers.table(Table::Migration)? {
        let (key, row) = item?;
        let id = key[1..]
            .first_chunk()
            .ok_or_else(|| Fault::Corrupt("migration row".into()))?;
        let mut row = Migration::from_row(&row.value)?;
        if planted::active(Bug::MigrateTwice) {
            (row.passed, row.cursor, row.keys) = (None, Vec::new(), 0);
        }
        let plugin = compile(engine, layers, &row.to)?;
        migrations.insert(u32::from_be_bytes(*id), Moving { row, plugin });
    }
    Ok(migrations)
}

pub(crate) fn row_key(plugin: u32) -> Key {
    Table::Migration.key(&[&plugin.to_be_bytes()])
}

/// Whether calls that write to this plugin wait for its migration.
pub(crate) fn writes_wait(migrations: &Migrations, plugin: u32) -> bool {
    let moving = migrations.get(&plugin);
    moving.is_some_and(|moving| moving.row.phase == Phase::Steps)
}
