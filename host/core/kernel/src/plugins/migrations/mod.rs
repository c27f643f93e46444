//! Migrations of plugins' states that are going on.
//!
//! Except for `commands`, it must not know: how a state is migrated.

pub mod chains;
pub mod commands;
pub mod halt;
pub mod patch;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use hostd_protocol::TimeNs;
use hostd_protocol::migration::UpgradeOptions;
use hostd_schema::steps::{Chain, Direction, Work, is_collection, stored_prefix};
use hostd_schema::{Job, Ledger, Obstacles, Transition, table_prefix};
use hostd_store::{Key, Layers, Table, Writes, decode_first, decode_with, encode, encode_with};
use serde::{Deserialize, Serialize};

use super::catalogue::{Catalogue, Installed, Record, compile};
use crate::Fault;
use crate::data::keyspace::databases::{Database, Moved};
use crate::data::keyspace::placement::prefixes_of;
use crate::data::tables::references::Progress;
use crate::sandbox::{Engine, Plugin};
use crate::time::Moment;
use crate::time::dates::Dates;

/// A migration's row in the state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Migration {
    /// Digest of the component that is migrated to.
    pub to: [u8; 32],
    /// The new key space of database 0.
    pub(crate) space: u32,
    /// What its steps do now.
    pub phase: Phase,
    /// The last key of the old key space that is done.
    pub(crate) passed: Option<Vec<u8>>,
    /// Where the next step of [`Phase::Steps`] continues.
    pub(crate) cursor: Vec<u8>,
    /// Keys dealt with.
    pub keys: u64,
    /// When it began.
    pub since: TimeNs,
    pub(crate) principal: String,
    /// It follows the other fields in the row.
    #[serde(skip)]
    pub(crate) others: Others,
    /// `None` if it has begun before cluster version 13. It follows `others` in the row.
    #[serde(skip)]
    pub accounting: Option<Accounting>,
    /// `None` if no invariants are checked. It follows `accounting` in the row.
    #[serde(skip)]
    pub gate: Option<Gate>,
    /// `None` if it replaces all keys, or only fills indexes. It is stored with `gate`.
    #[serde(skip)]
    pub partial: Option<Partial>,
    /// In which database the check of references is, and where, once it has begun. It is stored with `gate`.
    #[serde(skip)]
    pub(crate) references: Option<(usize, Progress)>,
    /// `None` unless it runs a chain of steps. It follows all other fields in the row.
    #[serde(skip)]
    pub(crate) stepping: Option<Stepping>,
}

/// How a migration runs its chain of steps. The chain itself follows from the two versions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stepping {
    /// Whether it changes tables by a [patch], and copies none.
    pub(crate) patches: bool,
    /// The prefixes of the tables whose rows it passes, although they stay where they are.
    pub(crate) in_place: BTreeSet<Vec<u8>>,
    /// How often a write has made it begin again.
    pub(crate) restarts: u8,
    /// Whether its chain has a guard. It follows the other fields in the row, if it is set.
    #[serde(skip)]
    pub(crate) is_guarded: bool,
}

/// What a migration replaces, if all other keys stay where they are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Partial {
    /// Those of tables, their sequences, and collections.
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
    /// Whether it still fills the new indexes of other tables. It converts nothing until then.
    pub is_filling: bool,
}

impl Partial {
    /// That of a migration that begins, if it is certain what its conversions change.
    pub(crate) fn of(installed: &Installed, moving: &Moving) -> Option<Self> {
        match moving.row.phase {
            _ if moving
                .chain
                .as_ref()
                .is_some_and(|it| it.reads_plain_keys()) =>
            {
                return None;
            }
            Phase::Rewrite => {}
            Phase::Keys if moving.plugin.converts_only_listed || moving.chain.is_some() => {}
            _ => return None,
        }
        let transition = moving.transition(installed);
        let mut tables: Vec<_> = moving.row.accounting.as_ref()?.rewritten.iter().collect();
        let mut prefixes = BTreeSet::new();
        if let Some(chain) = &moving.chain {
            let least = if moving.row.patches() {
                Work::Copy
            } else {
                Work::Patch
            };
            tables.extend(chain.work.iter().filter(|it| *it.1 >= least).map(|it| it.0));
        }
        let conversions = transition
            .new
            .conversions
            .iter()
            .filter(|_| moving.chain.is_none());
        for one in conversions.filter(|it| transition.from.is_some_and(|from| it.converts(from))) {
            // A table that is joined and goes on is only read.
            let old = one.table.iter().chain(&one.tables);
            tables.extend(
                old.filter(|name| transition.is_converted(name))
                    .chain(&one.into),
            );
            prefixes.extend(one.job.clone().map(|name| {
                Job {
                    name,
                    ..Job::default()
                }
                .prefix()
            }));
        }
        for name in tables {
            let table = hostd_schema::Table {
                name: name.clone(),
                ..Default::default()
            };
            prefixes.insert(stored_prefix(name));
            prefixes.extend((!is_collection(name)).then(|| table.sequence_key()));
        }
        Some(Self {
            prefixes,
            is_filling: false,
        })
    }

    /// The key spaces and prefixes of the rows and index entries that it replaces.
    pub fn left_behind(&self, installed: &Installed) -> Vec<(u32, Vec<Vec<u8>>)> {
        let mut all = Vec::new();
        for prefix in &self.prefixes {
            let table = installed.plugin.layouts().of_key(prefix);
            let prefixes = table.map_or_else(|| vec![prefix.clone()], |it| prefixes_of(it.0));
            all.extend(
                installed
                    .databases
                    .iter()
                    .map(|it| (it.space_of(prefix), prefixes.clone())),
            );
        }
        all
    }
}

/// Where a migration is on its way to the check of the new version's invariants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Gate {
    /// Rows are left to convert.
    Ahead,
    /// It waits for the verdict. Writes of the old version are treated as in its last phase.
    Reached,
}

/// What is fixed when a migration begins, so that a row is converted alike whenever that happens.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Accounting {
    pub(crate) options: UpgradeOptions,
    /// The time that conversions see.
    pub time: TimeNs,
    pub(crate) dates: Dates,
    seed: [u8; 32],
    /// The tables in which hostd converts times or erases leftovers.
    pub(crate) rewritten: Vec<String>,
    /// Whether the report gets sample rows. Only a dry run sets it.
    #[serde(skip)]
    pub takes_samples: bool,
}

impl Accounting {
    /// For a migration that begins at this moment.
    pub fn new(
        moment: &Moment<'_>,
        dates: Dates,
        options: UpgradeOptions,
        rewritten: Vec<String>,
    ) -> Self {
        let material = [&moment.seed[..], &moment.revision.position.to_le_bytes()].concat();
        Self {
            options,
            time: moment.now,
            dates,
            seed: blake3::derive_key("hostd migration seed", &material),
            rewritten,
            takes_samples: false,
        }
    }

    /// The one correction with which all times become timestamps.
    pub(crate) fn correction(&self) -> hostd_schema::Dates {
        hostd_schema::Dates(self.dates.correction_at(self.time))
    }

    /// The seed of the random numbers with which a key is converted.
    pub(crate) fn seed_of(&self, database: usize, key: &[u8]) -> [u8; 16] {
        let mut hasher = blake3::Hasher::new_keyed(&self.seed);
        let hash = hasher
            .update(&(database as u32).to_le_bytes())
            .update(key)
            .finalize();
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// The table of a row, if hostd rewrites it.
    pub(crate) fn rewritten_table(&self, key: &[u8]) -> Option<&str> {
        let mut names = self.rewritten.iter().map(String::as_str);
        names.find(|name| key.starts_with(&table_prefix(name)))
    }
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
    /// Whether it waits for the leader's check of the invariants.
    pub fn awaits_verdict(&self) -> bool {
        self.gate == Some(Gate::Reached)
    }

    /// Whether no further step converts this key of the old version.
    #[hostd_planted::site("forget-while-checked")]
    pub(crate) fn has_passed(&self, database: usize, key: &[u8]) -> bool {
        let passed = (self.others.database, self.passed.as_deref());
        self.awaits_verdict()
            || self.references.is_some()
            || (!self.is_filling() && (database, Some(key)) <= passed)
    }

    /// Whether its steps fill the indexes of tables that stay where they are.
    pub(crate) fn is_filling(&self) -> bool {
        self.phase == Phase::Indexes || self.partial.as_ref().is_some_and(|it| it.is_filling)
    }

    /// Whether a key, or a table with this prefix, gets a new key space.
    pub fn replaces(&self, key: &[u8]) -> bool {
        match &self.partial {
            Some(partial) => partial.prefixes.iter().any(|it| key.starts_with(it)),
            None => self.phase != Phase::Indexes,
        }
    }

    /// Whether it reads a key, or a table with this prefix.
    pub fn passes(&self, key: &[u8]) -> bool {
        let mut in_place = self.stepping.iter().flat_map(|it| &it.in_place);
        self.replaces(key) || in_place.any(|it| key.starts_with(it))
    }

    pub(crate) fn patches(&self) -> bool {
        self.stepping.as_ref().is_some_and(|it| it.patches)
    }

    /// The new key spaces, by database.
    pub fn spaces(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.space).chain(self.others.spaces.iter().copied())
    }

    /// The new key space of a database, if the plugin has it.
    pub(crate) fn space_of(&self, database: usize) -> Option<u32> {
        self.spaces().nth(database)
    }

    /// A plugin's databases with only the key spaces to which the migration writes.
    pub(crate) fn databases(&self, old: &[Database]) -> Vec<Database> {
        if self.is_filling() {
            return old.to_vec();
        }
        let all = old.iter().zip(self.spaces());
        all.map(|(old, space)| Database {
            space,
            moved: BTreeMap::new(),
            ..*old
        })
        .collect()
    }

    /// A plugin's databases if the migration ends with the log entry at `index`.
    pub fn databases_after(&self, old: &[Database], index: u64) -> Vec<Database> {
        let Some(partial) = &self.partial else {
            return self.databases(old);
        };
        let mut all = old.to_vec();
        for (database, space) in all.iter_mut().zip(self.spaces()) {
            let prefixes = partial.prefixes.iter().cloned();
            database
                .moved
                .extend(prefixes.map(|it| (it, Moved { space, index })));
        }
        all
    }

    pub(crate) fn to_row(&self) -> Vec<u8> {
        if let Some(accounting) = &self.accounting {
            let has_rest = self.gate.is_some()
                || self.partial.is_some()
                || self.references.is_some()
                || self.stepping.is_some();
            let rest = has_rest.then_some((self.gate, &self.partial, &self.references));
            let mut row = encode_with(&(self, &self.others, accounting), rest.as_ref());
            let encode = |it: &Stepping| encode_with(it, it.is_guarded.then_some(&true));
            row.extend(self.stepping.iter().flat_map(encode));
            return row;
        }
        let others = Some(&self.others).filter(|others| !others.spaces.is_empty());
        encode_with(self, others)
    }

    /// Decodes its row.
    pub fn from_row(row: &[u8]) -> Result<Self, Fault> {
        let (mut migration, mut rest): (Self, _) = decode_first(row)?;
        if !rest.is_empty() {
            (migration.others, rest) = decode_first(rest)?;
        }
        if !rest.is_empty() {
            let accounting;
            (accounting, rest) = decode_first(rest)?;
            migration.accounting = Some(accounting);
        }
        if !rest.is_empty() {
            (
                (migration.gate, migration.partial, migration.references),
                rest,
            ) = decode_first(rest)?;
        }
        if !rest.is_empty() {
            let (stepping, is_guarded): (Stepping, _) = decode_with(rest)?;
            migration.stepping = Some(Stepping {
                is_guarded: is_guarded.unwrap_or_default(),
                ..stepping
            });
        }
        Ok(migration)
    }
}

/// What the steps of a migration do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The new version translates key by key. Writes of the old version are translated with their commands.
    Keys,
    /// The state is copied unchanged. Writes of the old version are copied with their commands.
    Copy,
    /// The new version changes the copy. The older one does not write.
    Steps,
    /// New indexes are filled. It is the only phase of its migration, which has no new key spaces.
    Indexes,
    /// As [`Phase::Copy`], for a version that has no migration of its own, and whose tables hostd rewrites.
    Rewrite,
}

/// A migration with the code that it goes to.
#[derive(Clone)]
pub struct Moving {
    /// Its row in the state.
    pub row: Migration,
    /// The version that is to take over.
    pub plugin: Arc<Plugin>,
    /// The steps that it runs or takes back.
    pub chain: Option<Arc<Chain>>,
}

impl Moving {
    /// A migration key by key that is not part of the state. It only converts the rows that it is given.
    pub fn detached(
        old: &Installed,
        next: &Arc<Plugin>,
        accounting: Accounting,
        chain: Option<Arc<Chain>>,
    ) -> Self {
        // No key space has this number, under which the instance is kept.
        let space = u32::MAX;
        let row = Migration {
            to: next.digest(),
            space,
            phase: Phase::Keys,
            passed: None,
            cursor: Vec::new(),
            keys: 0,
            since: accounting.time,
            principal: String::new(),
            others: Others {
                spaces: vec![space; old.databases.len() - 1],
                database: 0,
            },
            accounting: Some(accounting),
            gate: None,
            partial: None,
            references: None,
            stepping: chain.as_ref().map(|_| Stepping::default()),
        };
        let plugin = Arc::clone(next);
        let mut moving = Self { row, plugin, chain };
        moving.choose_tables(old);
        moving
    }

    /// Decides, when it begins, which tables it replaces and which it only reads.
    fn choose_tables(&mut self, installed: &Installed) {
        self.row.partial = Partial::of(installed, self);
        let tables = self.chain.iter().flat_map(|it| it.work.keys());
        let in_place = tables
            .map(|it| stored_prefix(it))
            .filter(|it| !self.row.replaces(it));
        let in_place = in_place.collect();
        if let Some(stepping) = &mut self.row.stepping {
            stepping.in_place = in_place;
        }
    }

    /// Whether it may change rows of a table.
    pub(crate) fn changes(&self, table: &hostd_schema::Table) -> bool {
        let work = self.chain.as_ref().map(|it| it.work_of(&table.name));
        self.row.replaces(&table.prefix()) || work == Some(Work::Patch)
    }

    /// Whether it takes steps back.
    pub(crate) fn is_reverse(&self) -> bool {
        (self.chain.as_ref()).is_some_and(|it| it.direction == Direction::Down)
    }

    /// The version whose code converts the rows. Only the one that runs has the steps that a rollback takes back.
    pub(crate) fn code<'a>(&'a self, installed: &'a Installed) -> &'a Arc<Plugin> {
        if self.is_reverse() {
            &installed.plugin
        } else {
            &self.plugin
        }
    }

    /// The way to its version from the one that runs.
    pub(crate) fn transition<'a>(&'a self, installed: &'a Installed) -> Transition<'a> {
        let runs_code = !matches!(self.row.phase, Phase::Indexes | Phase::Rewrite);
        let chain = self.chain.as_deref();
        Transition {
            old: chain.map_or(installed.plugin.schema(), Chain::old),
            new: chain.map_or(self.plugin.schema(), |it| &it.schema),
            from: runs_code.then_some(installed.record.state_version),
        }
    }
}

/// A migration that is to begin.
pub(crate) struct Plan {
    pub(crate) record: Record,
    pub(crate) plugin: Arc<Plugin>,
    pub(crate) phase: Phase,
    pub(crate) accounting: Option<Accounting>,
    pub(crate) checks_invariants: bool,
    pub(crate) steps: Option<(Arc<Chain>, Stepping)>,
    pub(crate) principal: String,
}

/// Migrations by plugin. Only `commands` changes them.
#[derive(Clone, Default)]
pub struct Migrations(BTreeMap<u32, Moving>);

impl Deref for Migrations {
    type Target = BTreeMap<u32, Moving>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Loads what the state has.
#[hostd_planted::site("migrate-twice")]
pub(crate) fn load(
    engine: &Engine,
    layers: &Layers,
    catalogue: &Catalogue,
) -> Result<Migrations, Fault> {
    let mut migrations = BTreeMap::new();
    for item in layers.table(Table::Migration)? {
        let (key, row) = item?;
        let id = key[1..]
            .first_chunk()
            .ok_or_else(|| Fault::Corrupt("migration row".into()))?;
        let row = Migration::from_row(&row.value)?;
        let plugin = compile(engine, layers, &row.to)?;
        let id = u32::from_be_bytes(*id);
        let chain = row.stepping.as_ref().map(|stepping| {
            let chain = catalogue
                .by_id(id)
                .and_then(|it| chains::chain_between(&it.plugin, &plugin, stepping.is_guarded));
            chain
                .map(Arc::new)
                .ok_or_else(|| Fault::Corrupt("a migration without its steps".into()))
        });
        let chain = chain.transpose()?;
        migrations.insert(id, Moving { row, plugin, chain });
    }
    Ok(Migrations(migrations))
}

fn row_key(plugin: u32) -> Key {
    Table::Migration.key(&[&plugin.to_be_bytes()])
}

/// Whether calls that write to this plugin wait for its migration.
pub fn writes_wait(migrations: &Migrations, plugin: u32) -> bool {
    let moving = migrations.get(&plugin);
    moving.is_some_and(|moving| moving.row.phase == Phase::Steps)
}

fn report_key(plugin: u32) -> Key {
    Table::MigrationReport.key(&[&plugin.to_be_bytes()])
}

/// The report of a plugin's migration. It stays until the next one begins.
pub fn report(layers: &Layers, plugin: u32) -> Result<Option<Ledger>, Fault> {
    let Some(row) = layers.get(&report_key(plugin))? else {
        return Ok(None);
    };
    let (report, rest) = decode_first(&row.value)?;
    let (wipes, obstacles) = (!rest.is_empty())
        .then(|| decode_with(rest))
        .transpose()?
        .unzip();
    let obstacles = obstacles.flatten().unwrap_or_default();
    Ok(Some(Ledger {
        report,
        wipes,
        obstacles,
    }))
}

fn report_row(ledger: &Ledger) -> Vec<u8> {
    if ledger.obstacles == Obstacles::default() {
        return encode_with(&ledger.report, ledger.wipes.as_ref());
    }
    let wipes = ledger.wipes.clone().unwrap_or_default();
    encode(&(&ledger.report, wipes, &ledger.obstacles))
}

/// Sets what [`report`] returns.
pub(crate) fn set_report(
    layers: &Layers,
    plugin: u32,
    ledger: Option<&Ledger>,
    writes: &mut Writes,
) -> Result<(), Fault> {
    let (key, row) = (report_key(plugin), ledger.map(|it| report_row(it).into()));
    if layers.get_with(writes, &key)? != row {
        writes.insert(key, row);
    }
    Ok(())
}

/// The key of a plugin's row in a key space.
pub fn in_space(space: u32, key: &[u8]) -> Key {
    let mut buffer = Vec::with_capacity(5 + key.len());
    hostd_store::data_key(&mut buffer, space, key);
    buffer.as_slice().into()
}
