//! The feed of changed rows. An admin asks any node which rows of a plugin have changed since a position, and gets them as
//! they are now. Nodes keep nothing for a reader, so the next query can go to another one.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::text::shortened;

/// The message of `compacted` if only some tables must be read again; queries for single tables tell which. The reader takes
/// them from a read snapshot, and goes on from its old position with the snapshot's end as `written_before`.
pub const TABLE_REPLACED: &str = "a table was migrated or replaced";

/// How far a reader has come. It means the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPosition {
    /// The first log entry of which the reader lacks changes.
    pub index: u64,
    /// The number of that entry's changed rows that it has passed.
    pub passed: u32,
    /// Its rows were all written before this entry.
    pub written_before: u64,
}

impl FeedPosition {
    /// The position of a reader that has the state before this entry.
    pub fn before(index: u64) -> Self {
        Self {
            index,
            passed: 0,
            written_before: index,
        }
    }

    /// Whether the reader's rows are exactly the state before [`Self::index`]. Otherwise they may have a part of a command.
    pub fn is_consistent(&self) -> bool {
        self.passed == 0 && self.written_before <= self.index
    }
}

/// Asks for the next page. The error is `compacted` if the reader has to begin with a read snapshot again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedQuery {
    /// The identity of the cluster that the position is of.
    pub cluster: String,
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// `None` for all of its tables.
    pub table: Option<String>,
    /// Whether rows have their secret fields.
    pub secrets: bool,
    /// Where the page begins.
    pub from: FeedPosition,
    /// The digest of the component whose schema the reader knows.
    pub component: Option<[u8; 32]>,
}

impl FeedQuery {
    /// Its words in the audit log.
    pub fn audit(&self) -> String {
        let names = std::iter::once(&self.plugin).chain(&self.table);
        let names: Vec<_> = names.map(|name| shortened(name, 64)).collect();
        let secrets = if self.secrets { " --secrets" } else { "" };
        format!("table export {} --follow{secrets}", names.join(" "))
    }
}

/// Changed rows. No key is there twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPage {
    /// Where the next page begins.
    pub next: FeedPosition,
    /// Whether the node had no more changes. The position is then consistent.
    pub is_last: bool,
    /// The digest of the running component and its schema as JSON, unless the reader knows them.
    pub schema: Option<([u8; 32], String)>,
    /// What to add to a time of the cluster's clock for its date; `None` while that is changing.
    pub time_correction_ns: Option<i64>,
    /// The changes by table.
    pub tables: std::collections::BTreeMap<String, TableChanges>,
}

/// The changed rows of one table, in the value encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChanges {
    /// Rows that exist.
    pub put: Vec<ByteBuf>,
    /// Rows that do not, with only the fields of their primary keys.
    pub deleted: Vec<ByteBuf>,
}
