//! How many rows and bytes the tables of a plugin have.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The rows of a table, or the entries of an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Their number.
    pub count: u64,
    /// Their keys and values before compression, as the plugin's quota counts them.
    pub bytes: u64,
}

/// The sizes of a table at one revision. Each is exact, or `None` while the node counts it for the first time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSize {
    /// The table's name.
    pub table: String,
    /// Its rows, without the indexes.
    pub rows: Option<Size>,
    /// The name and the entries of each index.
    pub indexes: Vec<(String, Option<Size>)>,
}

impl TableSize {
    /// The bytes of all indexes together.
    pub fn index_bytes(&self) -> Option<u64> {
        let sizes = self.indexes.iter();
        sizes.map(|(_, size)| size.map(|it| it.bytes)).sum()
    }

    /// Whether no figure is missing.
    pub fn is_counted(&self) -> bool {
        self.rows.is_some() && self.index_bytes().is_some()
    }

    /// As `GET /v1/data/{plugin}` shows it.
    pub fn to_json(&self) -> Value {
        let indexes = self.indexes.iter().map(|(name, size)| {
            let (entries, bytes) = size.map(|it| (it.count, it.bytes)).unzip();
            json!({ "name": name, "entries": entries, "bytes": bytes })
        });
        json!({
            "name": self.table,
            "rows": self.rows.map(|it| it.count),
            "bytes": self.rows.map(|it| it.bytes),
            "index_bytes": self.index_bytes(),
            "indexes": indexes.collect::<Value>(),
        })
    }
}
