//! Tables as files: CSV, JSONL and SQLite. It must not know SQL queries or PostgreSQL.
//!
//! `save` writes tables to files. `read` turns the text of a file into rows, and `load` checks these and writes them to a table.

pub(crate) mod csv;
pub mod load;
pub mod read;
pub mod save;

use std::path::Path;

/// The format of a file with rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// Cells with a delimiter between them, in one of several dialects.
    Csv,
    /// One JSON object on each line.
    Jsonl,
    /// A database of SQLite.
    Sqlite,
}

impl FileFormat {
    /// The format that the extension of a name stands for.
    pub fn of_name(path: &Path) -> Option<Self> {
        match &*path.extension()?.to_str()?.to_ascii_lowercase() {
            "csv" => Some(Self::Csv),
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            "sqlite" | "sqlite3" | "db" => Some(Self::Sqlite),
            _ => None,
        }
    }
}
