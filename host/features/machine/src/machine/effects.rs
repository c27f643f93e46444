//! Records what calls have changed, with the values before. A dry run compares these effects.
//!
//! It must not know: how effects are converted, compared or shown.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_kernel::apply::Part;
use hostd_kernel::data::tables::indexes::Indexes;
use hostd_kernel::sandbox::{Event, Plugin};
use hostd_schema::{INDEX_TAG, Transition};
use hostd_store::{Layers, Table, Writes, space_prefix};

use crate::Fault;

pub(crate) type Changes = BTreeMap<Changed, [Option<Vec<u8>>; 2]>;

/// The plugin, the topic and the payload of an event.
type Publication = (Arc<str>, Arc<str>, Arc<[u8]>);

/// What a call and its nested calls have done. It is empty unless [`Replay::record_effects`](crate::Replay::record_effects) was called.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The values before and after the call. They are equal if it wrote an equal value, and for a row that a conversion joins.
    pub changes: Changes,
    /// Its events, as subscribers get them.
    pub events: Vec<Publication>,
    /// Whether it has drawn cryptographic bytes, from which it may have made a token.
    pub has_drawn_secret: bool,
}

/// A place that a call has written. Index entries follow from the rows, and are left out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Changed {
    /// The plugin's name.
    pub plugin: Arc<str>,
    /// The number of its database.
    pub database: usize,
    /// What the key and the values mean.
    pub kind: ChangedKind,
    /// See [`ChangedKind`].
    pub key: Vec<u8>,
}

/// What a [`Changed`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangedKind {
    /// A key of the plugin's state.
    Key,
    /// A timer by its id. The value is its due time, big-endian, or empty if it has failed.
    Timer,
    /// A login by its id. The value is its expiry, big-endian, and then its user and claims as text.
    Login,
    /// The whole database. The key is empty, and the value is a text.
    Database,
}

/// The way from a running version's rows to those of the next one, if that converts them one by one.
pub(crate) fn transition<'a>(running: &'a Plugin, next: &'a Plugin) -> Option<Transition<'a>> {
    let (from, described) = (running.description().state_version, next.description());
    let converts = described.migrates_by_key && described.migrates_state_versions.contains(&from);
    (converts && !next.reads_rows_of(running)).then(|| Transition {
        old: running.schema(),
        new: next.schema(),
        from: Some(from),
    })
}

impl Effects {
    /// Notes a plugin's part of the writes, before they are merged.
    pub(crate) fn note(
        &mut self,
        part: &Part<'_>,
        layers: &Layers,
        writes: &Writes,
        next: &Plugin,
    ) -> Result<(), Fault> {
        let (installed, databases) = (part.installed, part.databases());
        let mut add = |database, kind, key: &[u8], values| {
            let (plugin, key) = (Arc::clone(&installed.name), key.to_vec());
            let place = Changed {
                plugin,
                database,
                kind,
                key,
            };
            self.changes.insert(place, values);
        };
        let values = |key: &[u8]| -> Result<_, Fault> {
            let before = layers.get(key)?.map(|row| row.value);
            Ok([before, layers.get_with(writes, key)?].map(|it| it.map(|value| value.to_vec())))
        };
        let indexes = Indexes::of(installed.plugin.schema()).prefixes();
        let is_entry = |key: &[u8]| {
            key.first() == Some(&INDEX_TAG) && indexes.iter().any(|it| key.starts_with(it))
        };
        let joins = transition(&installed.plugin, next)
            .filter(|_| next.description().name == *installed.name);
        for (number, database) in databases.iter().enumerate() {
            if installed.databases.get(number).map(|it| it.space) != Some(database.space) {
                let was = (installed.databases.iter()).position(|it| it.space == database.space);
                let text = was.map_or("emptied".into(), |it| format!("swapped with database {it}"));
                add(
                    number,
                    ChangedKind::Database,
                    &[],
                    [None, Some(text.into())],
                );
            }
            let timers = Table::TimerById.key(&[&database.timers.to_be_bytes()]);
            for stored in writes.keys() {
                if let Some(id) = stored.strip_prefix(&*timers) {
                    let due = |row: Vec<u8>| row.get(..8).unwrap_or_default().to_vec();
                    let dues = values(stored)?.map(|it| it.map(due));
                    add(number, ChangedKind::Timer, id, dues);
                } else if let Some(key) = database.own_key(stored).filter(|it| !is_entry(it)) {
                    let mut keys = vec![key.to_vec()];
                    if let Some(joins) = joins {
                        keys.extend(joins.joining(key));
                        keys.extend(keys.clone().iter().flat_map(|it| joins.joined_to(it)));
                    }
                    for key in keys {
                        let stored = [&space_prefix(database.space_of(&key))[..], &key].concat();
                        add(number, ChangedKind::Key, &key, values(&stored)?);
                    }
                }
            }
        }
        if let Some(logins) = crate::logins::Logins::of(installed) {
            for stored in writes.keys() {
                if let Some(id) = logins.id_in(stored) {
                    let described = values(stored)?.map(|it| crate::logins::described(&it?));
                    add(0, ChangedKind::Login, id, described);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn note_events(&mut self, events: &[Event]) {
        let all = events.iter().cloned();
        self.events
            .extend(all.map(|it| (it.plugin, it.topic, it.payload)));
    }
}
