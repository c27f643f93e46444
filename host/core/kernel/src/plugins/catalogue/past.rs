//! Compares the plugins of two states, and describes an earlier state with today's secrets.

use std::sync::Arc;

use hostd_protocol::database;
use hostd_protocol::past::Secrets;
use hostd_store::{Table, space_prefix};

use super::Catalogue;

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
