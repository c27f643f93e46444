//! Rows that are kept beside a plugin's tables for a limited time, so that an admin's change can be prepared or undone. They are in
//! key spaces that no plugin can name, and must follow when a plugin clears a database or is migrated.

mod commands;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_protocol::rows::bulk::Kind;
use hostd_protocol::rows::write::Step;
use hostd_protocol::{Revision, TimeNs};
use hostd_schema::table_prefix;
use hostd_store::{Key, Layers, Span, Table, decode, prefix_end, space_prefix};
use serde::{Deserialize, Serialize};

use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::tables::references::Progress;

const ROWS: &[u8] = b"kept ";

/// What one staging, swap or import keeps.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: Revision,
    pub(crate) kind: Kind,
    pub(crate) plugin: u32,
    pub(crate) database: usize,
    /// The database's key space and the state's version. The entry does not outlast them.
    pub(crate) origin: (u32, u32),
    /// An import has one.
    pub(crate) tables: Vec<KeptTable>,
    pub(crate) import: Step,
    pub(crate) expires: TimeNs,
    /// The first write to the tables that a swap has brought in.
    pub(crate) written: Option<Revision>,
    /// The check of references before a swap, or how a write has broken them meanwhile.
    pub(crate) check: Option<Result<Progress, String>>,
    pub(crate) journal: Journal,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct KeptTable {
    pub(crate) name: String,
    /// The key space with its rows, or with the journal.
    pub(crate) space: u32,
    /// The key space that has replaced it.
    pub(crate) successor: Option<u32>,
    /// The entry does not outlast it.
    pub(crate) form: Form,
    /// The rows about the shapes in which it was written. An upgrade removes them while the table is empty.
    pub(crate) writers: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) sequence: Option<i64>,
}

/// The digest of a table's shape, and the prefixes of its keys.
pub(crate) type Form = (Option<[u8; 16]>, Vec<Vec<u8>>);

/// The length of an import's journal, and how far its revert is.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Journal {
    pub(crate) batches: u64,
    pub(crate) is_checked: bool,
    /// The batches that are checked or reverted, from the last one on.
    pub(crate) passed: u64,
    pub(crate) rows: u64,
    pub(crate) left: u64,
    /// The positions of the next batch's rows that cannot be put back.
    pub(crate) refused: BTreeSet<usize>,
}

/// A copy of the rows of all entries.
#[derive(Clone, Default)]
pub(crate) struct KeptRows {
    pub(crate) entries: BTreeMap<Revision, Arc<Entry>>,
    /// The entries that must see the writes of their plugin, each after that plugin.
    pub(crate) watching: BTreeSet<(u32, Revision)>,
}

impl KeptRows {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let (mut kept, start) = (Self::default(), Table::System.key(&[ROWS]));
        for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
            kept.insert(decode(&item?.1.value)?);
        }
        Ok(kept)
    }

    #[inline]
    pub(crate) fn watches_writes(&self) -> bool {
        !self.watching.is_empty()
    }

    fn insert(&mut self, entry: Entry) {
        self.remove(&entry);
        if entry.is_unwritten() || matches!(entry.check, Some(Ok(_))) {
            self.watching.insert((entry.plugin, entry.id));
        }
        self.entries.insert(entry.id, Arc::new(entry));
    }

    fn remove(&mut self, entry: &Entry) {
        self.watching.remove(&(entry.plugin, entry.id));
        self.entries.remove(&entry.id);
    }

    /// The oldest entry that is wanted.
    pub(crate) fn find(&self, is_wanted: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let found = self.entries.values().find(|it| is_wanted(it));
        found.map(|it| Entry::clone(it))
    }

    /// How many kept tables are in a key space.
    pub(crate) fn tables_in(&self, space: u32) -> usize {
        let tables = self.entries.values().flat_map(|it| &it.tables);
        tables.filter(|it| it.space == space).count()
    }
}

impl KeptTable {
    /// Whether a staged or replaced table has any row.
    pub(crate) fn has_rows(&self, layers: &Layers) -> Result<bool, Fault> {
        let start = [&space_prefix(self.space)[..], &table_prefix(&self.name)].concat();
        layers.has_rows(&start, &prefix_end(&start))
    }
}

impl Entry {
    /// The number of its database, unless that was replaced by an empty one.
    pub(crate) fn position_in(&self, databases: &[Database]) -> Option<usize> {
        databases.iter().position(|it| it.space == self.origin.0)
    }

    fn key(&self) -> Key {
        Table::System.key(&[ROWS, self.id.to_string().as_bytes()])
    }

    pub(crate) fn is_unwritten(&self) -> bool {
        self.kind == Kind::Replaced && self.written.is_none()
    }

    pub(crate) fn table(&self, name: &str) -> Option<&KeptTable> {
        self.tables.iter().find(|it| it.name == name)
    }
}
