//! What admins read of a state of the past. The access rules of that time do not count, and the secrets of today do.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hostd_protocol::past::Secrets;
use hostd_protocol::{Revision, TimeNs, database};
use hostd_schema::{COUNTER_TAG, INDEX_TAG, ROW_TAG, SEQUENCE_TAG};
use hostd_store::{ReadSet, Span, Table, space_prefix};

use super::View;
use crate::Fault;
use crate::data::settings::{self, Stored};
use crate::plugins::catalogue::Catalogue;
use crate::time::dates::Dates;

impl View {
    /// The same state with more secrets, another correction of dates, and a clock that shows at least `time`.
    pub fn in_retrospect(&self, secrets: &Secrets, correction: i64, time: TimeNs) -> Self {
        Self {
            catalogue: Arc::new(self.catalogue.hiding(secrets)),
            dates: Dates::fixed(correction),
            time: time.max(self.time),
            engine: Arc::clone(&self.engine),
            failed: self.failed.clone(),
            backoffs: self.backoffs.clone(),
            layers: self.layers.snapshot(),
            limits: Arc::clone(&self.limits),
            policy: Arc::clone(&self.policy),
            kept: Arc::clone(&self.kept),
            erasure: Arc::clone(&self.erasure),
            migrations: Arc::clone(&self.migrations),
            usage: self.usage.clone(),
            sizes: self.sizes.clone(),
            cluster: self.cluster.clone(),
            runs: self.runs.clone(),
            queries: AtomicU64::new(0),
            entropy: self.engine.next_entropy(),
            logs: None,
            ..*self
        }
    }

    /// Whether a query with these reads can have a secret that its reply does not mark: it has read a secret setting, or a
    /// value outside of the tables of a plugin that declares a secret. No schema says which bytes of such a value are secret.
    pub fn has_read_secret(&self, reads: ReadSet) -> Result<bool, Fault> {
        let ranges = reads.into_ranges();
        let was_read = |key: &[u8]| {
            ranges
                .iter()
                .any(|(start, end)| (&start[..]..&end[..]).contains(&key))
        };
        let mut databases = Vec::new();
        for installed in self.catalogue.installed() {
            for setting in installed.plugin.settings.all() {
                let key = settings::key(&installed.name, &setting.name);
                if was_read(&key)
                    && (!self.catalogue.shows_setting(&installed.name, &setting.name)
                        || self
                            .layers
                            .value::<Stored>(&key)?
                            .is_some_and(|it| it.is_secret))
                {
                    return Ok(true);
                }
            }
            if self.catalogue.has_secrets(&installed.name) {
                databases.extend(installed.databases.iter());
            }
        }
        if databases.is_empty() {
            return Ok(false);
        }
        let is_typed =
            |key: &[u8]| matches!(key, [ROW_TAG | INDEX_TAG | COUNTER_TAG | SEQUENCE_TAG, ..]);
        for (start, end) in &ranges {
            for row in self.layers.rows(Span::new(start, end))? {
                let (key, _) = row?;
                if databases
                    .iter()
                    .filter_map(|it| it.own_key(&key))
                    .any(|it| !is_typed(it))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The plugins, to be kept without the rows.
    pub fn shared_catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.catalogue)
    }

    /// The revision and the value of the row at a [stored key](Catalogue::stored_key).
    pub fn stored(&self, key: &[u8]) -> Result<Option<(Revision, Vec<u8>)>, Fault> {
        let row = self.layers.get(key)?;
        Ok(row.map(|row| (row.revision, row.value.to_vec())))
    }
}

impl Catalogue {
    /// Whether a later state runs the same plugins, and none was activated in between.
    pub fn lasts_until(&self, later: &Self) -> bool {
        self.activations().eq(later.activations())
    }

    fn activations(&self) -> impl Iterator<Item = (u32, Option<u64>)> {
        self.installed()
            .map(|it| (it.id, it.record.kept.last().map(|kept| kept.index)))
    }

    /// Adds the plugins that only an earlier state runs. They name calls, but are never [certain](Self::is_certain_at).
    pub fn with_removed_since(&self, earlier: &Self) -> Self {
        let mut all = self.clone();
        for it in earlier
            .installed()
            .filter(|it| self.get(&it.name).is_none())
        {
            let mut record = it.record.clone();
            record.kept.clear();
            all.put(record, Arc::clone(&it.plugin), &it.limits);
        }
        all
    }

    /// Whether the version that describes a command already ran at an earlier entry. The other kept versions prove
    /// nothing: a rollback moves them, and they can be forgotten.
    pub fn is_certain_at(&self, index: u64, plugin: Option<&str>, command: &str) -> bool {
        self.resolve(plugin, command).is_ok_and(|target| {
            let running = target.installed.record.kept.last();
            running.is_some_and(|it| it.index < index)
        })
    }

    /// What the running plugins declare secret. Those without secrets are missing.
    pub fn secret_names(&self) -> Secrets {
        let all = self.installed().filter(|it| self.has_secrets(&it.name));
        let names = all.map(|it| {
            let mut names = it.plugin.secrets.names(it.plugin.schema());
            hostd_schema::Secrets::add_former_names(&mut names, it.plugin.steps.all());
            (it.name.to_string(), names)
        });
        names.collect()
    }

    /// Whether a running plugin declares any field, argument or reply secret.
    pub fn has_secrets(&self, plugin: &str) -> bool {
        self.get(plugin)
            .is_some_and(|it| it.plugin.secrets.has_any(it.plugin.schema()))
    }

    /// The same plugins, which declare these secrets too.
    pub fn hiding(&self, secrets: &Secrets) -> Self {
        let mut hiding = self.clone();
        for (name, names) in secrets {
            if let Some(it) = self.get(name) {
                let plugin = Arc::new(it.plugin.hiding(names));
                hiding.put(it.record.clone(), plugin, &it.limits);
            }
        }
        hiding
    }

    /// Where the state has a key of a plugin, whose name may have a database. The plugin need not run.
    pub fn stored_key(&self, plugin: &str, key: &[u8]) -> Option<Vec<u8>> {
        let (name, number) = database::split(plugin);
        let databases = self.record(name)?.databases();
        let database = databases.get(number.unwrap_or(0) as usize)?;
        let space = match self.plugin(name) {
            Some(running) => database.space_of_any(running.layouts(), key),
            None => database.space_of(key),
        };
        Some([&space_prefix(space), key].concat())
    }

    /// The stored key of the row that changes whenever a plugin's version or its [stored keys](Self::stored_key) do.
    pub fn record_key(plugin: &str) -> Vec<u8> {
        let name = database::split(plugin).0;
        Table::Catalogue.key(&[name.as_bytes()]).to_vec()
    }

    /// The plugins of which a later state has migrated, emptied, exchanged or purged a database or a table.
    pub fn replaced_in<'a>(&'a self, later: &'a Self) -> impl Iterator<Item = &'a str> {
        let replaced = self.records().filter(|(name, record)| {
            let later = later.record(name);
            later.is_none_or(|it| {
                let mut both = it.databases().into_iter().zip(record.databases());
                both.any(|(a, b)| (a.space, a.moved) != (b.space, b.moved))
            })
        });
        replaced.map(|(name, _)| name)
    }

    /// A key of a running plugin and its value as watchers see them, if they do.
    pub fn as_watched(&self, plugin: &str, key: &[u8], value: &[u8]) -> Option<[Vec<u8>; 2]> {
        let part = self.get(plugin)?.plugin.watched().of(key)?;
        let value = part.show_value(value, hostd_schema::Dates::default());
        Some([part.show_key(key)?.into_owned(), value.into_owned()])
    }
}
