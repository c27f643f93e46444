//! Rows that are kept beside a plugin's tables for a limited time, so that an admin's change can be
//! prepared or undone. They are in key spaces that no plugin can name, and must follow when a
//! plugin clears a database or is migrated.
//!
//! Except for `commands`, it must not know: which plugins there are, and who asks.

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
pub struct Entry {
    /// The command that has made it.
    pub id: Revision,
    /// What it keeps.
    pub kind: Kind,
    /// The id of its plugin.
    pub plugin: u32,
    /// The number of its database.
    pub database: usize,
    /// The database's key space and the state's version. The entry does not outlast them.
    pub origin: (u32, u32),
    /// An import has one.
    pub tables: Vec<KeptTable>,
    /// How far its import is.
    pub import: Step,
    /// When it is discarded.
    pub expires: TimeNs,
    /// The first write to the tables that a swap has brought in.
    pub written: Option<Revision>,
    /// The check of references before a swap, or how a write has broken them meanwhile.
    pub check: Option<Result<Progress, String>>,
    /// Empty unless it is an import's.
    pub journal: Journal,
}

/// A table of an [`Entry`].
#[derive(Clone, Serialize, Deserialize)]
pub struct KeptTable {
    /// The table's name.
    pub name: String,
    /// The key space with its rows, or with the journal.
    pub space: u32,
    /// The key space that has replaced it.
    pub successor: Option<u32>,
    /// The entry does not outlast it.
    pub form: Form,
    /// The rows about the shapes in which it was written. An upgrade removes them while the table is empty.
    pub writers: Vec<(Vec<u8>, Vec<u8>)>,
    /// The value that its sequence gets with a swap, if any.
    pub sequence: Option<i64>,
}

/// The digest of a table's shape, and the prefixes of its keys.
pub type Form = (Option<[u8; 16]>, Vec<Vec<u8>>);

/// The length of an import's journal, and how far its revert is.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Journal {
    /// Number of batches.
    pub batches: u64,
    /// Whether a revert has checked all of them.
    pub is_checked: bool,
    /// The batches that are checked or reverted, from the last one on.
    pub passed: u64,
    /// Rows that a revert has put back.
    pub rows: u64,
    /// Rows that a revert leaves as they are.
    pub left: u64,
    /// The positions of the next batch's rows that cannot be put back.
    pub refused: BTreeSet<usize>,
}

/// A copy of the rows of all entries.
#[derive(Clone, Default)]
pub struct KeptRows {
    /// By their ids.
    pub entries: BTreeMap<Revision, Arc<Entry>>,
    /// The entries that must see the writes of their plugin, each after that plugin.
    pub watching: BTreeSet<(u32, Revision)>,
}

impl KeptRows {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let (mut kept, start) = (Self::default(), Table::System.key(&[ROWS]));
        for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
            kept.insert(decode(&item?.1.value)?);
        }
        Ok(kept)
    }

    /// Whether any entry must see the writes of its plugin.
    #[inline]
    pub fn watches_writes(&self) -> bool {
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
    pub fn find(&self, is_wanted: impl Fn(&Entry) -> bool) -> Option<Entry> {
        let found = self.entries.values().find(|it| is_wanted(it));
        found.map(|it| Entry::clone(it))
    }

    /// How many kept tables are in a key space.
    pub fn tables_in(&self, space: u32) -> usize {
        let tables = self.entries.values().flat_map(|it| &it.tables);
        tables.filter(|it| it.space == space).count()
    }
}

impl KeptTable {
    /// Whether a staged or replaced table has any row.
    pub fn has_rows(&self, layers: &Layers) -> Result<bool, Fault> {
        let start = [&space_prefix(self.space)[..], &table_prefix(&self.name)].concat();
        layers.has_rows(&start, &prefix_end(&start))
    }
}

impl Entry {
    /// The number of its database, unless that was replaced by an empty one.
    pub fn position_in(&self, databases: &[Database]) -> Option<usize> {
        databases.iter().position(|it| it.space == self.origin.0)
    }

    fn key(&self) -> Key {
        Table::System.key(&[ROWS, self.id.to_string().as_bytes()])
    }

    /// Whether it has replaced tables whose successors are unchanged.
    pub fn is_unwritten(&self) -> bool {
        self.kind == Kind::Replaced && self.written.is_none()
    }

    /// Its table with this name.
    pub fn table(&self, name: &str) -> Option<&KeptTable> {
        self.tables.iter().find(|it| it.name == name)
    }
}

impl Journal {
    /// Forgets how far a revert has come.
    pub fn rewind(&mut self) {
        *self = Self {
            batches: self.batches,
            ..Self::default()
        };
    }
}
