//! Reads a page of the feed: the present rows of the keys that have changed since a position.

use std::collections::{BTreeMap, BTreeSet};

use hostd_kernel::data::keyspace::databases::Database;
use hostd_protocol::cause::FailureCause;
use hostd_protocol::rows::feed::{FeedPage, FeedPosition, FeedQuery, TableChanges};
use hostd_protocol::{
    CallError, Failure, FailureCode, Rejection, RejectionCode, Revision, database,
};
use hostd_schema::{Projection, Schema};
use hostd_store::Key;

use super::WatchesReader;
use crate::view::View;
use crate::watch::ChangedKeys;

/// A page of this size ends with its entry, where the position can be consistent. At twice the size it ends anywhere.
const PAGE_BYTES: usize = 4 << 20;

/// What each key counts towards that size, also one of another plugin.
const KEY_BYTES: usize = 64;

/// The most entries of a page.
const PAGE_ENTRIES: usize = 8192;

impl WatchesReader<'_> {
    /// A page of the feed, whatever the access rules say.
    ///
    /// # Errors
    /// `compacted` if the changes since the query's position are not known.
    pub fn feed_page(&self, keys: &ChangedKeys, query: &FeedQuery) -> Result<FeedPage, CallError> {
        let end = self.view.position.map_or(0, |position| position.index + 1);
        let compacted =
            |why: &str| Failure::new(FailureCode::Compacted(Revision::start_of(end)), why);
        if self.view.cluster() != Some(&query.cluster) || query.from.index > end {
            return Err(compacted("this is another cluster, as after a restore").into());
        }
        let schema = self.view.tables().schema_named(&query.plugin)?;
        let installed = self
            .view
            .catalogue
            .get(&schema.name)
            .expect("it has a schema");
        let number = database::split(&query.plugin).1.unwrap_or(0);
        let database = installed.databases.get(number as usize);
        let database = database.ok_or_else(|| compacted("the plugin has no such database"))?;
        let mut entries = keys
            .since(database.space, query.from.index, PAGE_ENTRIES + 1)
            .map_err(compacted)?;
        if has_replaced_table(database, schema, query) {
            let cause = FailureCause::TableReplaced(Revision::start_of(end));
            return Err(Failure::from(cause).into());
        }
        entries.retain(|entry| entry.index < end);

        let mut reader = Reader {
            view: self.view,
            query,
            schema,
            database,
            end,
            seen: BTreeSet::new(),
            tables: BTreeMap::new(),
            bytes: 0,
            written_before: query.from.written_before,
        };
        let mut stop = None;
        'page: for (count, entry) in entries.iter().enumerate() {
            for (passed, key) in (0..).zip(entry.keys()) {
                if (entry.index, passed) < (query.from.index, query.from.passed) {
                    continue;
                }
                let bytes_max = if passed == 0 {
                    PAGE_BYTES
                } else {
                    2 * PAGE_BYTES
                };
                if reader.bytes >= bytes_max || count == PAGE_ENTRIES {
                    stop = Some((entry.index, passed));
                    break 'page;
                }
                reader.add(&key)?;
            }
        }

        let (index, passed) = stop.unwrap_or((end, 0));
        let unknown = installed
            .record
            .active
            .filter(|it| Some(*it) != query.component);
        let is_settled = self.view.dates.settled_at() <= self.view.time;
        let tables = reader.tables.into_iter();
        Ok(FeedPage {
            next: FeedPosition {
                index,
                passed,
                written_before: reader.written_before,
            },
            is_last: stop.is_none(),
            schema: unknown.zip(unknown.and_then(|_| serde_json::to_string(schema).ok())),
            time_correction_ns: is_settled.then(|| self.view.dates.correction()),
            tables: tables
                .map(|(name, (_, rows))| (name.into(), rows))
                .collect(),
        })
    }
}

/// Whether one of a query's tables has got other rows than the reader has seen.
#[hostd_planted::site("feed-misses-migration")]
fn has_replaced_table(database: &Database, schema: &Schema, query: &FeedQuery) -> bool {
    let unseen = query.from.index.max(query.from.written_before);
    let mut tables = schema
        .tables
        .iter()
        .filter(|it| query.table.as_ref().is_none_or(|name| *name == it.name));
    tables.any(|it| database.moved_at(&it.prefix()) >= Some(unseen))
}

/// The rows of a page so far.
struct Reader<'a> {
    view: &'a View,
    query: &'a FeedQuery,
    schema: &'a Schema,
    database: &'a Database,
    /// The first entry that the view lacks.
    end: u64,
    seen: BTreeSet<Key>,
    tables: BTreeMap<&'a str, (Projection, TableChanges)>,
    bytes: usize,
    written_before: u64,
}

impl Reader<'_> {
    /// Adds the row of a changed key, if the query is for it.
    fn add(&mut self, key: &Key) -> Result<(), CallError> {
        let (schema, query) = (self.schema, self.query);
        self.bytes += KEY_BYTES;
        let own = self.database.own_key(key);
        let Some((table, primary_key)) = own.and_then(|own| schema.table_of(own)) else {
            return Ok(());
        };
        let is_wanted = query.table.as_ref().is_none_or(|name| *name == table.name);
        if !is_wanted || !self.seen.insert(key.clone()) {
            return Ok(());
        }
        let row = self.view.layers.get(key).map_err(|fault| {
            Failure::new(
                FailureCode::Fault,
                format!("the state cannot be read: {fault}"),
            )
        })?;
        let (projection, changes) = self.tables.entry(&table.name).or_insert_with(|| {
            (
                Projection::new(schema, table, None, query.secrets),
                TableChanges::default(),
            )
        });
        let mut value = Vec::new();
        let (encoded, rows) = match &row {
            Some(row) => (
                projection.push(schema, &row.value, &mut value),
                &mut changes.put,
            ),
            None => (
                schema.push_key_fields(table, primary_key, &mut value),
                &mut changes.deleted,
            ),
        };
        encoded.map_err(|problem| {
            let key = schema.key_text(table, primary_key, self.view.schema_dates());
            let message = format!(
                "the row {}/{} cannot be read: {problem}; `hostctl table delete` removes it",
                table.name,
                key.unwrap_or_default()
            );
            Rejection::new(RejectionCode::Rejected("unreadable_row".into()), message)
        })?;
        rows.push(value.into());
        self.bytes += key.len() + row.as_ref().map_or(0, |row| row.value.len());
        // The state does not say when a row was deleted.
        let written_before = row.map_or(self.end, |row| row.revision.index + 1);
        self.written_before = self.written_before.max(written_before);
        Ok(())
    }
}
