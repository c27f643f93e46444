//! Makes the rows of a migration's new key space from those of the old one: as the migration passes them, and again when
//! the old version writes one that it has passed.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use hostd_protocol::cause::MigrationFailure;
use hostd_protocol::cluster_version::{
    VERSION_COLLECTION_STEPS, VERSION_LISTED_DUPLICATES, VERSION_TURNS,
};
use hostd_protocol::{Access, Rejection};
use hostd_schema::{Language, Ledger, Transition};
use hostd_store::{Key, Layers, Value, Writes, space_prefix};

use super::Migrator;
use crate::Fault;
use crate::data::tables::indexes::{self, Indexes};
use crate::data::tables::refusals;
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::halt::{Halt, Restart};
use crate::plugins::migrations::{self, Accounting, Moving, Phase, in_space};
use crate::sandbox::{CommandTime, Generator, GuestPair};
use crate::state::backoffs::TURN_FUEL;

/// A key and its value.
pub(crate) type Pair = (Key, Value);

/// Converts rows for one step of a migration, or for one command.
pub struct Converter<'a, 'm> {
    migrator: &'a mut Migrator<'m>,

    pub(super) installed: &'a Installed,
    pub(super) moving: &'a Moving,
    transition: Transition<'a>,
    pub(super) ledger: Ledger,
    /// What the new version's code has used.
    fuel: u64,
    /// The changes of the new key spaces.
    pub(super) writes: Writes,
    /// Whether it serves a dry run over days. That converts a row at different times, and the writes of many calls at once.
    pub is_shadow: bool,
    /// Whether a duplicate is noted, and fails the migration only at its end.
    lists_duplicates: bool,
}

impl<'a, 'm> Converter<'a, 'm> {
    /// For one step of a plugin's migration.
    pub fn new(
        migrator: &'a mut Migrator<'m>,

        installed: &'a Installed,
        moving: &'a Moving,
    ) -> Result<Self, Fault> {
        Ok(Self {
            ledger: migrations::report(migrator.cx.layers, installed.id)?.unwrap_or_default(),
            transition: moving.transition(installed),
            migrator,
            installed,
            moving,
            fuel: 0,
            is_shadow: false,
            lists_duplicates: false,
            writes: Writes::new(),
        })
    }

    /// Converts the next rows of the old key space, as far as the fuel of a command or of a turn goes. Returns how many, and the writes.
    pub(crate) fn pass(mut self, rows: &[Pair]) -> Result<(usize, Writes), Halt> {
        let database = self.moving.row.others.database;
        let old_space = self.installed.databases[database].space;
        let maintained = Indexes::of(self.transition.old).prefixes();
        let mut fuel_max = self.installed.limits.fuel_per_command;
        if self.migrator.cx.cluster_version >= VERSION_TURNS {
            fuel_max = fuel_max.min(TURN_FUEL);
        }
        self.lists_duplicates = self.migrator.cx.cluster_version >= VERSION_LISTED_DUPLICATES;
        let (mut passed, mut probed) = (0, None);
        for old in rows {
            passed += 1;
            // Indexes are built anew from the new rows.
            if indexes::is_entry(self.layers(), old_space, &maintained, &old.0)? {
                continue;
            }
            let new = self.convert(database, old, &Writes::new(), 1)?;
            // A counter in the plugin's memory would begin again at each checkpoint.
            let table = self.checked_table(&old.0);
            if table.is_some() && table != probed {
                probed = table;
                if self.convert(database, old, &Writes::new(), 0)? != new {
                    return Err(self.not_repeatable(&old.0));
                }
            }
            self.add(new, Some(&old.0))?;
            if self.fuel >= fuel_max {
                break;
            }
        }
        Ok((passed, self.finish()?))
    }

    /// Converts the writes of a command of the old version, as far as the migration has passed their keys. Adds the entries
    /// of the new indexes of other tables.
    pub fn mirror(mut self, writes: &Writes) -> Result<Writes, Halt> {
        let row = &self.moving.row;
        let maintained = Indexes::of(self.transition.old).prefixes();
        // Added last, because a row can get the key that another row of this command has had.
        let mut added = Vec::new();
        let chain = self.moving.chain.as_ref();
        // The guard may have subtracted the row that was there, so each such write counts as a loss.
        let own = writes.keys().filter_map(|key| self.installed.own_key(key));
        for table in own.filter_map(|it| chain?.remade_table(it.1)) {
            self.ledger.obstacles.count_loss(table, 1, None);
        }
        let dependents = chain.map(|it| self.dependents(it, writes)).transpose()?;
        let dependents = dependents.unwrap_or_default();
        for key in self.affected_by(writes).union(&dependents) {
            let own = self.installed.own_key(key).filter(|it| row.passes(it.1));
            let Some((database, own)) = own.filter(|(number, own)| row.has_passed(*number, own))
            else {
                continue;
            };
            let layers = self.layers();
            let old_space = self.installed.databases[database].space;
            if indexes::is_entry(layers, old_space, &maintained, own)? {
                continue;
            }
            let after = layers.get_with(writes, key)?;
            if row.phase == Phase::Copy && row.accounting.is_none() {
                self.writes.insert(self.new_key(database, own), after);
                continue;
            }
            if let Some(before) = layers.get(key)? {
                for (key, value) in
                    self.convert(database, &(own.into(), before.value), &Writes::new(), -1)?
                {
                    // Otherwise the row that was made before would stay, and another one would be deleted.
                    if self.checked_table(own).is_some()
                        && self
                            .layers()
                            .get(&key)?
                            .is_none_or(|made| made.value != value && !self.is_shadow)
                    {
                        return Err(self.not_repeatable(own));
                    }
                    self.writes.insert(key, None);
                }
            }
            if let Some(after) = after {
                if row.patches() {
                    // A seed row gives way to one that is written.
                    self.writes.insert(self.new_key(database, own), None);
                }
                for (key, value) in self.convert(database, &(own.into(), after), writes, 1)? {
                    if self.must_be_new(&key) {
                        added.push((key, value));
                    } else {
                        self.writes.insert(key, Some(value));
                    }
                }
            }
            if self.fuel > self.installed.limits.fuel_per_command && !self.is_shadow {
                if !dependents.is_empty() {
                    return Err(Halt::Restart(Restart::Dependents));
                }
                let reason = if chain.is_some() {
                    "the steps need too much fuel for the rows of one command; raise fuel_per_command with `hostctl plugin limits`"
                } else {
                    "a command wrote more than can be translated with it"
                };
                return Err(MigrationFailure::OutOfFuel(reason).to_string().into());
            }
        }
        self.add(added, None)?;
        let entries = self
            .migrator
            .new_entries(self.installed, self.moving, writes)?;
        let mut all = self.finish()?;
        all.extend(entries);
        Ok(all)
    }

    /// The pairs that one old pair becomes, with keys as the plugin knows them. `joined` has the rows that are joined to it.
    pub fn alone(
        &mut self,
        database: usize,
        old: &Pair,
        joined: &Writes,
    ) -> Result<Vec<Pair>, Halt> {
        let new = self.convert(database, old, joined, 0)?.into_iter();
        Ok(new.map(|it| (own_part(&it.0).into(), it.1)).collect())
    }

    /// The written keys, and those of the rows to which they are joined.
    fn affected_by(&self, writes: &Writes) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        for key in writes.keys() {
            if let Some((database, own)) = self.installed.own_key(key) {
                let database = &self.installed.databases[database];
                keys.extend(
                    self.transition
                        .joining(own)
                        .iter()
                        .map(|own| in_space(database.space_of(own), own)),
                );
                keys.insert(key.clone());
            }
        }
        keys
    }

    /// The writes, with their index entries and the report.
    pub(super) fn finish(mut self) -> Result<Writes, Halt> {
        let mut writes = self.writes;
        if !self.moving.row.patches() {
            let entries = self
                .migrator
                .all_entries(self.installed, self.moving, &writes)?;
            writes.extend(if self.lists_duplicates {
                self.ledger.obstacles.duplicates.extend(entries.duplicates);
                entries.writes
            } else {
                entries.without_duplicates()?
            });
        }
        if self.moving.row.accounting.is_some() || !self.ledger.obstacles.duplicates.is_empty() {
            let layers = &self.migrator.cx.layers;
            migrations::set_report(layers, self.installed.id, Some(&self.ledger), &mut writes)?;
        }
        Ok(writes)
    }

    /// The rows of the new key space that an old pair becomes. It counts `sign` times in the report. `pending` has writes
    /// that are not part of the state yet.
    fn convert(
        &mut self,
        database: usize,
        old: &Pair,
        pending: &Writes,
        sign: i64,
    ) -> Result<Vec<Pair>, Halt> {
        let is_by_key = self.moving.row.phase == Phase::Keys;
        let new = match &self.moving.row.accounting {
            Some(accounting) if let Some(chain) = &self.moving.chain => {
                self.convert_by_steps(chain, accounting, database, old, pending, sign)?
            }
            Some(accounting) if !self.transition.old.is_sequence(&old.0) => {
                let mut rows = vec![old.clone()];
                for key in self.transition.joined_to(&old.0) {
                    let space = self.installed.databases[database].space_of(&key);
                    let value = self.layers().get_with(pending, &in_space(space, &key))?;
                    rows.extend(value.map(|value| (key.into(), value)));
                }
                self.convert_and_count(accounting, database, &rows, sign)?
            }
            // Several sequences can become one, so they are converted at the end.
            Some(_) if is_by_key => Vec::new(),
            None if is_by_key => self.translate(database, old)?,
            _ => vec![old.clone()],
        };
        let new = new.into_iter();
        Ok(new
            .map(|(key, value)| (self.new_key(database, &key), value))
            .collect())
    }

    /// `old` is a pair, and then the rows that are joined to it.
    fn convert_and_count(
        &mut self,
        accounting: &Accounting,
        database: usize,
        old: &[Pair],
        sign: i64,
    ) -> Result<Vec<Pair>, Halt> {
        let transition = self.transition;
        let Some(mut input) = self.rewrite(accounting, &old[0], sign)? else {
            return Ok(Vec::new());
        };
        for joined in &old[1..] {
            if let Some((key, value)) = self.rewrite(accounting, joined, 0)? {
                let mut row = input.1.to_vec();
                transition
                    .join(&mut row, (&key, &value))
                    .map_err(|invalid| invalid.to_string())?;
                input.1 = row.into();
            }
        }
        let new = match transition.old.table_of(&input.0) {
            _ if self.moving.row.phase != Phase::Keys => vec![input],
            Some((table, _)) if transition.is_absorbed(&table.name) => Vec::new(),
            _ => self.translate(database, &input)?,
        };
        self.count(accounting, [old, &new], sign);
        Ok(new)
    }

    /// Counts old pairs and those that they become `sign` times in the report.
    pub(super) fn count(&mut self, accounting: &Accounting, pairs: [&[Pair]; 2], sign: i64) {
        let ([mut before, mut after], dates) = (pairs.map(borrowed), accounting.correction());
        let chain = self
            .moving
            .chain
            .as_ref()
            .filter(|it| it.covers_collections);
        let rows = chain.map(|it| it.as_rows([&before, &after]));
        if let Some([old, new]) = &rows {
            [before, after] = [old, new].map(|it| borrowed(it));
        }
        let loses = self
            .transition
            .count(&mut self.ledger, &before, &after, sign, dates);
        // Only the guard knows which rows of such a table the next deploy would make again.
        let is_remade = |it: &Pair| chain.is_some_and(|chain| chain.remade_table(&it.0).is_some());
        if accounting.takes_samples && sign > 0 && pairs[0].first().is_some_and(|it| !is_remade(it))
        {
            self.transition
                .sample(&mut self.ledger.report, [&before, &after], loses, dates);
        }
    }

    /// A pair after hostd's own changes; `None` if it is erased.
    pub(super) fn rewrite(
        &mut self,
        accounting: &Accounting,
        pair: &Pair,
        sign: i64,
    ) -> Result<Option<Pair>, Halt> {
        let Some(name) = accounting.rewritten_table(&pair.0) else {
            let filled = self.transition.with_defaults((&pair.0, &pair.1));
            let value = filled.map_or_else(|| pair.1.clone(), Value::from);
            return Ok(Some((pair.0.clone(), value)));
        };
        let (pair, erased) = match self.transition.old.table(name) {
            None => (None, 1),
            Some(table) => {
                let keeps = accounting.options.keep_old_values;
                let rewritten =
                    self.transition
                        .rewrite(table, &pair.1, accounting.correction(), keeps);
                let (key, value, erased) =
                    rewritten.map_err(|invalid| format!("{invalid} ({})", self.place(&pair.0)))?;
                (Some((key.into(), value.into())), erased)
            }
        };
        if erased > 0 {
            self.ledger
                .report
                .tables
                .entry(name.to_owned())
                .or_default()
                .erased += sign * erased;
        }
        Ok(pair)
    }

    /// Calls the export `migrate-key`. Its random numbers depend on `database` and `key`.
    pub(super) fn call(
        &mut self,
        from: u32,
        database: usize,
        key: &[u8],
        pair: (Arc<[u8]>, Arc<[u8]>),
    ) -> Result<Result<Vec<Pair>, Rejection>, Halt> {
        let (installed, moving) = (self.installed, self.moving);
        let mut pairs: Vec<GuestPair> = Vec::new();
        let before = self.migrator.cx.fuel();
        let mut has_drawn = false;
        let finished =
            self.migrator
                .migrating(installed, moving, Access::Read, |instance, mut task| {
                    // Each row has random numbers of its own, and gets the same ones and the same time whenever it is converted.
                    if let Some(accounting) = &moving.row.accounting {
                        task.generator = Generator::new(&accounting.seed_of(database, key), 0, 0);
                        task.time =
                            CommandTime::new(accounting.time, accounting.time, accounting.dates);
                    }
                    let finished = instance.migrate_key(task, from, pair, &mut pairs);
                    has_drawn = finished.has_drawn;
                    finished
                })?;
        // The crate `rand` seeds a generator once for each instance. The other SDKs can seed theirs for each row.
        if has_drawn
            && moving.row.accounting.is_some()
            && moving.code(installed).language() == Language::Rust
            && moving
                .code(installed)
                .keeps_memory(self.migrator.cx.cluster_version)
        {
            self.migrator.runner.instances.remove(&moving.row.space);
        }
        let ran = finished.map_err(|rejection| rejection.to_string())?;
        self.fuel += self.migrator.cx.fuel() - before;
        let pairs = pairs
            .into_iter()
            .map(|(key, value)| (key.into(), value.into()));
        Ok(ran.outcome.map(|_| pairs.collect()))
    }

    /// Fails if a pair that was made of the old `key` is too large.
    pub(super) fn check_sizes(&self, pairs: &[Pair], key: &[u8]) -> Result<(), Halt> {
        let limits = &self.installed.limits;
        let large = pairs.iter().any(|(key, value)| {
            key.len() as u64 > limits.key_bytes_max || value.len() as u64 > limits.value_bytes_max
        });
        if large {
            let layouts = self.moving.plugin.layouts();
            let named = (pairs.iter())
                .find_map(|(key, value)| refusals::large_pair(layouts, key, value, limits))
                .filter(|_| self.moving.row.accounting.is_some());
            let problem = named.map_or("a key or value is over the limit".into(), |it| it.message);
            return Err(format!("{problem} ({})", self.place(key)).into());
        }
        Ok(())
    }

    /// Adds converted rows to the writes. One must not take the place of another, which would be lost.
    fn add(&mut self, rows: Vec<Pair>, old_key: Option<&[u8]>) -> Result<(), Halt> {
        let schema = self.transition.new;
        for (key, value) in rows {
            if self.must_be_new(&key) && self.layers().get_with(&self.writes, &key)?.is_some() {
                let name = match schema.table_of(own_part(&key)) {
                    Some((table, primary)) => indexes::row_name(schema, table, primary),
                    None => (self.moving.chain.as_ref())
                        .and_then(|it| it.new_key_name(own_part(&key)))
                        .unwrap_or_else(|| own_part(&key).escape_ascii().to_string()),
                };
                let problem = format!("the migration gives two rows the key {name}");
                let Some(old_key) = old_key.filter(|_| self.lists_duplicates) else {
                    return Err(problem.into());
                };
                let listed = format!("{problem} ({})", self.place(old_key));
                self.ledger.obstacles.duplicates.push(listed);
                continue;
            }
            self.writes.insert(key, Some(value));
        }
        Ok(())
    }

    /// Whether another converted row may have this key already. Before there was accounting, only tables were checked.
    fn must_be_new(&self, key: &[u8]) -> bool {
        let row = &self.moving.row;
        match row.accounting {
            Some(_) => true,
            None => {
                row.phase == Phase::Keys && self.transition.new.table_of(own_part(key)).is_some()
            }
        }
    }

    /// The table or collection of an old row whose conversion is checked for giving the same result
    /// each time.
    fn checked_table(&self, key: &[u8]) -> Option<&'a str> {
        let Moving { row, chain, .. } = self.moving;
        let table = self.transition.old.table_of(key).map(|it| &*it.0.name);
        let name = table.or_else(|| chain.as_ref()?.collection_of(key))?;
        (row.accounting.is_some() && row.phase == Phase::Keys).then_some(name)
    }

    fn not_repeatable(&self, key: &[u8]) -> Halt {
        let advice = match self.migrator.cx.cluster_version {
            VERSION_COLLECTION_STEPS.. => "",
            _ => ". To number rows, migrate as a whole",
        };
        Halt::Failed(format!(
            "a conversion gives another result when it is repeated ({}); it may use its row, the time and random numbers, but \
             no other data and no global variable{advice}",
            self.place(key)
        ))
    }

    /// Where an old key is, for a message.
    pub(super) fn place(&self, key: &[u8]) -> String {
        let schema = self.installed.plugin.schema();
        match schema
            .table_of(key)
            .filter(|_| self.moving.row.accounting.is_some())
        {
            Some((table, primary)) => {
                format!("at the row {}", indexes::row_name(schema, table, primary))
            }
            None if let Some(name) = self
                .moving
                .chain
                .as_ref()
                .and_then(|it| it.old_key_name(key)) =>
            {
                format!("at {name}")
            }
            None => format!("at the key {}", key.escape_ascii()),
        }
    }

    pub(super) fn layers(&self) -> &Layers {
        self.migrator.cx.layers
    }

    fn new_key(&self, database: usize, key: &[u8]) -> Key {
        in_space(
            self.moving
                .row
                .space_of(database)
                .expect("it is being migrated"),
            key,
        )
    }
}

impl Migrator<'_> {
    /// What the writes of a command of the old version mean for its plugin's migration, if it has one.
    ///
    /// The inner error says why the migration cannot go on. The command takes effect in any case.
    #[hostd_planted::site("forget-mirror")]
    pub(crate) fn mirrored(
        &mut self,
        installed: &Installed,
        writes: &Writes,
    ) -> Result<Result<Writes, Halt>, Fault> {
        let Some(moving) = self.migrations.get(&installed.id).cloned() else {
            return Ok(Ok(Writes::new()));
        };
        let mirrored = match moving.row.phase {
            Phase::Indexes => self.new_entries(installed, &moving, writes),
            _ => Converter::new(self, installed, &moving)?.mirror(writes),
        };
        match mirrored {
            Err(Halt::Fault(fault)) => Err(fault),
            other => Ok(other),
        }
    }
}

fn borrowed<T: Deref<Target = [u8]>>(
    pairs: &[(impl Deref<Target = [u8]>, T)],
) -> Vec<hostd_schema::Pair<'_>> {
    pairs
        .iter()
        .map(|(key, value)| (&**key, &**value))
        .collect()
}

/// A row's key as the plugin knows it.
fn own_part(row_key: &[u8]) -> &[u8] {
    &row_key[space_prefix(0).len()..]
}
