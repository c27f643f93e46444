//! Runs named steps: `hostd_schema::steps` says what becomes of a row, and this module lends it
//! the plugin's functions and the stored rows. It also writes seed rows and id sequences.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::steps::{Chain, Environment, FUNCTION_CALL, Work, is_collection};
use hostd_schema::{End, table_prefix};
use hostd_store::{Key, Span, Value, Writes, prefix_end, space_prefix};

use super::Migrator;
use super::convert::{Converter, Pair};
use crate::Fault;
use crate::data::keyspace::databases::Moved;
use crate::data::tables::references::Check;
use crate::plugins::catalogue::{Catalogue, Installed, Record};
use crate::plugins::migrations::halt::{Halt, Restart};
use crate::plugins::migrations::{Accounting, Moving, in_space, patch};
use crate::plugins::writers;
use crate::sandbox::Plugin;

/// The rows that one command converts again because a row that they look up has changed. Fixed by the cluster version.
const DEPENDENTS_MAX: usize = 1_000;

/// The name of a table, and one of its rows in typed JSON.
type JsonRow = (String, serde_json::Value);

fn hash_of(key: &[u8]) -> i64 {
    let mut hash = [0; 8];
    blake3::Hasher::new()
        .update(key)
        .finalize_xof()
        .fill(&mut hash);
    i64::from_le_bytes(hash)
}

/// What one row's conversion may use.
struct Lent<'c, 'a, 'm> {
    converter: &'c mut Converter<'a, 'm>,
    database: usize,
    key: &'c [u8],
    /// Writes that are not part of the state yet.
    pending: &'c Writes,
}

impl<'c, 'a, 'm> Lent<'c, 'a, 'm> {
    fn without_row(converter: &'c mut Converter<'a, 'm>, pending: &'c Writes) -> Self {
        Self {
            converter,
            database: 0,
            key: &[],
            pending,
        }
    }
}

impl Environment<Halt> for Lent<'_, '_, '_> {
    fn call(&mut self, function: u32, input: &[u8]) -> Result<Result<Vec<Vec<u8>>, String>, Halt> {
        let number = function.to_le_bytes();
        // Each function gets other random numbers. Seed rows have no stored key.
        let subject = [
            &number[..],
            if self.key.is_empty() { input } else { self.key },
        ]
        .concat();
        let pair = (number[..].into(), input.into());
        let pairs = self
            .converter
            .call(FUNCTION_CALL, self.database, &subject, pair)?;
        let rows = pairs.map(|all| all.into_iter().map(|it| it.1.to_vec()).collect());
        Ok(rows.map_err(|rejection| rejection.to_string()))
    }

    fn stored(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Halt> {
        let space = self.converter.installed.databases[self.database].space_of(key);
        let value = (self.converter.layers()).get_with(self.pending, &in_space(space, key))?;
        Ok(value.map(|it| it.to_vec()))
    }

    fn allows_loss(&self) -> bool {
        let accounting = self.converter.moving.row.accounting.as_ref();
        accounting.is_some_and(|it| it.options.allow_data_loss)
    }
}

impl Converter<'_, '_> {
    /// The pairs of the new key space that an old pair becomes. It counts `sign` times in the report.
    pub(super) fn convert_by_steps(
        &mut self,
        chain: &Chain,
        accounting: &Accounting,
        database: usize,
        old: &Pair,
        pending: &Writes,
        sign: i64,
    ) -> Result<Vec<Pair>, Halt> {
        // A chain fills in the defaults itself, and must see whether a stored row lacks one.
        let input = match accounting.rewritten_table(&old.0) {
            Some(_) => self.rewrite(accounting, old, sign)?,
            None => Some(old.clone()),
        };
        let Some((key, value)) = input else {
            return Ok(Vec::new());
        };
        let table = chain.old().table_of(&old.0).map(|it| &*it.0.name);
        let table = table.or_else(|| chain.collection_of(&old.0));
        // A copy of all data also meets keys that no step knows.
        if self.moving.row.partial.is_none() && table.or_else(|| chain.subject_of(&old.0)).is_none()
        {
            return Ok(vec![(key, value)]);
        }
        let mut lent = Lent {
            converter: self,
            database,
            key: &old.0,
            pending,
        };
        let converted = chain
            .convert((&key, &value), &mut lent)
            .map_err(|halt| match halt {
                Halt::Failed(reason) => format!("{reason} ({})", self.place(&old.0)).into(),
                other => other,
            })?;
        if chain.is_guarded() && sign != 0 && !accounting.options.allow_data_loss {
            let own = converted.own.as_ref().map(|it| (&it.0[..], &it.1[..]));
            let mut lent = Lent {
                converter: self,
                database,
                key: &old.0,
                pending,
            };
            let again = own
                .map(|it| chain.made_again(Some(it), &mut lent))
                .transpose()?;
            let row = (!converted.losses.is_empty()).then(|| self.place(&old.0));
            let obstacles = &mut self.ledger.obstacles;
            for place in &converted.losses {
                obstacles.count_loss(place, sign, row.as_deref());
            }
            for (table, key) in again.iter().flatten() {
                obstacles.count_remade(table, hash_of(key), -sign);
            }
            if let Some(table) = chain.remade_table(&old.0) {
                obstacles.count_remade(table, hash_of(&old.0), sign);
            }
        }
        let pair = |(key, value): (Vec<u8>, Vec<u8>)| -> Pair { (key.into(), value.into()) };
        let own: Vec<_> = converted.own.into_iter().map(pair).collect();
        let mut new: Vec<_> = converted.filled.into_iter().map(pair).collect();
        self.check_sizes(&own, &old.0)?;
        self.check_sizes(&new, &old.0)?;
        self.count(accounting, [&[], &new], sign);
        let is_replaced = self.moving.row.replaces(&old.0);
        if table.is_some_and(|it| is_replaced || chain.work_of(it) == Work::Patch) {
            self.count(accounting, [std::slice::from_ref(old), &own], sign);
        }
        if is_replaced || !converted.is_unchanged {
            match own.into_iter().next() {
                Some(own) if is_replaced || own.0 == old.0 => new.push(own),
                Some(_) => return Err(Halt::Restart(Restart::Copy)),
                None if is_replaced => {}
                None => new.push((old.0.clone(), Value::default())),
            }
        }
        Ok(new)
    }

    /// The stored keys of the passed rows that look up what these writes change.
    #[hostd_planted::site("forget-dependents")]
    pub(super) fn dependents(&self, chain: &Chain, writes: &Writes) -> Result<BTreeSet<Key>, Halt> {
        let (mut keys, layouts) = (BTreeSet::new(), self.installed.plugin.layouts());
        let limit = if self.is_shadow {
            usize::MAX - 1
        } else {
            DEPENDENTS_MAX
        };
        for (key, write) in writes {
            let own = self
                .installed
                .own_key(key)
                .filter(|it| chain.looks_up(it.1));
            let Some((number, own)) = own else { continue };
            let before = self.layers().get(key)?;
            let tables = chain.dependents(
                own,
                [before.as_ref().map(|it| &*it.value), write.as_deref()],
            );
            let database = &self.installed.databases[number];
            let check = Check {
                layers: self.layers(),
                layouts,
                space_of: &|table| database.table_space(table),
                is_wanted: &|_| true,
            };
            for (link, _, parent) in layouts.links_at(own).filter(|it| it.1 == End::Parent) {
                let prefix = table_prefix(link.child_name());
                if tables.contains(&link.child_name())
                    && self.moving.row.has_passed(number, &prefix)
                {
                    let children = check.stored_children(link, parent, limit + 1)?;
                    let children = children.iter().map(|it| [&prefix[..], it].concat());
                    keys.extend(children.map(|it| in_space(database.space_of(&it), &it)));
                }
                if keys.len() > limit {
                    return Err(Halt::Restart(Restart::Dependents));
                }
            }
        }
        Ok(keys)
    }

    fn seed_rows(&mut self, chain: &Chain) -> Result<Vec<Pair>, Halt> {
        let rows = chain.seeds(&mut Lent::without_row(self, &Writes::new()));
        let rows = rows.map_err(|halt| match halt {
            Halt::Failed(reason) => format!("{reason} (in a seed row)").into(),
            other => other,
        })?;
        let mut seen = BTreeSet::new();
        let rows = rows.into_iter().filter(|it| seen.insert(it.0.clone()));
        let rows: Vec<Pair> = rows.map(|it| (it.0.into(), it.1.into())).collect();
        for row in &rows {
            self.check_sizes(std::slice::from_ref(row), &row.0)?;
        }
        Ok(rows)
    }
}

impl Migrator<'_> {
    /// Adds the seed rows whose keys are free, once all rows are converted.
    pub(super) fn add_seeds(&mut self, installed: &Installed, moving: &Moving) -> Result<(), Halt> {
        let both = moving.chain.as_ref().zip(moving.row.accounting.as_ref());
        let Some((chain, accounting)) = both.filter(|it| it.0.has_seeds() || it.0.is_guarded())
        else {
            return Ok(());
        };
        let mut converter = Converter::new(self, installed, moving)?;
        let pending = Writes::new();
        let again = chain.made_again(None, &mut Lent::without_row(&mut converter, &pending))?;
        for (table, key) in again {
            converter
                .ledger
                .obstacles
                .count_remade(&table, hash_of(&key), -1);
        }
        for pair in converter.seed_rows(chain)? {
            let key = in_space(moving.row.space, &pair.0);
            let stored = in_space(installed.databases[0].space_of(&pair.0), &pair.0);
            let is_taken = converter.layers().revision(&key)?.is_some()
                || (!moving.row.replaces(&pair.0)
                    && converter.layers().revision(&stored)?.is_some());
            if !is_taken {
                converter.count(accounting, [&[], std::slice::from_ref(&pair)], 1);
                converter.writes.insert(key, Some(pair.1));
            }
        }
        let writes = converter.finish()?;
        self.write_new(installed, moving, writes)
    }

    /// Lets a version take over a plugin without data, with the seed rows of a chain.
    pub(crate) fn run_with_seeds(
        &mut self,
        (mut record, plugin, principal): (Record, Arc<Plugin>, String),
        chain: Arc<Chain>,
    ) -> Result<Result<(), Rejection>, Fault> {
        let mut catalogue = Catalogue::clone(self.catalogue);
        catalogue.put(record.clone(), Arc::clone(&plugin), self.cx.limits);
        let installed = catalogue.by_id(record.id).expect("it was just put there");
        let written = self.with_chain(installed, chain, |converter, chain| {
            let rows = converter
                .seed_rows(chain)?
                .into_iter()
                .map(|it| (it.0.to_vec(), it.1));
            Ok(patch::complete(
                converter.layers(),
                installed,
                &installed.databases[0],
                &plugin,
                rows.collect(),
            )??)
        })?;
        let mut writes = match written {
            Ok(writes) => writes,
            Err(reason) => {
                let code = RejectionCode::Rejected("migration_failed".into());
                return Ok(Err(Rejection::new(code, reason)));
            }
        };
        self.plugins().switch_schema(&record, &plugin, None)?;
        self.note_patch(&mut record, installed, &plugin, &mut writes);
        self.plugins().run_version(record, plugin, principal)?;
        self.cx.write(writes).map(Ok)
    }

    /// Runs a step of a plugin on these rows, and returns all rows after it. The inner error says why the step fails.
    pub fn try_step(
        &mut self,
        plugin: &str,
        step: &str,
        rows: &[JsonRow],
    ) -> Result<Result<Vec<JsonRow>, String>, Fault> {
        let Some(installed) = self.catalogue.get(plugin).cloned() else {
            return Ok(Err(format!("no plugin named '{plugin}' runs")));
        };
        match installed
            .plugin
            .steps
            .alone(step, installed.plugin.schema())
        {
            Ok(chain) => self.with_chain(&installed, Arc::new(chain), |converter, chain| {
                chain.try_rows(rows, &mut Lent::without_row(converter, &Writes::new()))
            }),
            Err(reason) => Ok(Err(reason)),
        }
    }

    /// Runs the functions of a chain outside of a migration. The inner error says why that fails.
    fn with_chain<T>(
        &mut self,
        installed: &Installed,
        chain: Arc<Chain>,
        run: impl FnOnce(&mut Converter<'_, '_>, &Chain) -> Result<T, Halt>,
    ) -> Result<Result<T, String>, Fault> {
        let options = UpgradeOptions::default();
        let accounting = Accounting::new(&self.cx.moment, self.cx.dates(), options, Vec::new());
        let moving = Moving::detached(
            installed,
            &installed.plugin,
            accounting,
            Some(Arc::clone(&chain)),
        );
        let result = run(&mut Converter::new(self, installed, &moving)?, &chain);
        self.runner.instances.remove(&moving.row.space);
        result.map_or_else(|halt| halt.into_reason().map(Err), |it| Ok(Ok(it)))
    }

    /// Adds the shapes of a patch's rows to its writes. Watchers read a table again if its entry in the record changes.
    pub(super) fn note_patch(
        &self,
        record: &mut Record,
        installed: &Installed,
        next: &Plugin,
        writes: &mut Writes,
    ) {
        let rows = writes.keys().filter_map(|key| {
            let (database, own) = installed.own_key(key)?;
            Some((database, next.schema().table_of(own)?.0.prefix()))
        });
        let (mut databases, index) = (record.databases(), self.cx.moment.revision.index);
        for (number, prefix) in rows.collect::<BTreeSet<_>>() {
            writers::note_shape(record.id, next, &prefix, writes);
            let space = databases[number].space_of(&prefix);
            if record.active.is_some() {
                databases[number]
                    .moved
                    .insert(prefix, Moved { space, index });
            }
        }
        record.set_databases(databases);
    }

    /// Whether a patch has become too large for one command.
    pub(super) fn outgrows_patch(&self, moving: &Moving) -> bool {
        let usages = moving
            .row
            .spaces()
            .filter_map(|it| self.cx.usage().get(&it));
        let (rows, bytes) = usages.fold((0, 0), |sum, it| (sum.0 + it.keys, sum.1 + it.bytes));
        moving.row.patches() && (rows > patch::ROWS_MAX || bytes > patch::BYTES_MAX)
    }

    /// The id sequences of the tables that a chain copies into a key space.
    pub(super) fn sequences_after_steps(
        &self,
        chain: &Chain,
        moving: &Moving,
        old: &crate::data::keyspace::databases::Database,
        space: u32,
    ) -> Result<Writes, Fault> {
        let (layers, mut writes) = (&self.cx.layers, Writes::new());
        for table in chain
            .schema
            .tables
            .iter()
            .filter(|it| moving.row.replaces(&it.prefix()) && !is_collection(&it.name))
        {
            let (origin, makes_ids) = chain.sequence_of(&table.name);
            let key = origin
                .and_then(|it| chain.old().table(it))
                .unwrap_or(table)
                .sequence_key();
            let stored = layers.get(&in_space(old.space_of(&key), &key))?;
            let mut id = patch::last_id(stored.as_ref().map(|it| &it.value));
            let start = in_space(space, &table.prefix());
            let end = prefix_end(&start);
            let backwards = Span {
                reverse: true,
                ..Span::new(&start, &end)
            };
            if makes_ids && let Some((last, _)) = layers.rows(backwards)?.next().transpose()? {
                let largest = chain.schema.id_of(&last[space_prefix(space).len()..]);
                id = id.max(largest.map_or(0, |it| it.1));
            }
            if id != 0 {
                writes.insert(
                    in_space(space, &table.sequence_key()),
                    Some(id.to_le_bytes()[..].into()),
                );
            }
        }
        Ok(writes)
    }
}
