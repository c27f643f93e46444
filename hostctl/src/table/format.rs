//! The formats of files with rows, and the words that all data tools share.

use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum FileFormat {
    Csv,
    Jsonl,
    Sqlite,
}

impl FileFormat {
    pub(super) fn of_name(path: &Path) -> Option<Self> {
        match &*path.extension()?.to_str()?.to_ascii_lowercase() {
            "csv" => Some(Self::Csv),
            "jsonl" | "ndjson" => Some(Self::Jsonl),
            "sqlite" | "sqlite3" | "db" => Some(Self::Sqlite),
            _ => None,
        }
    }
}

/// A name in a statement of SQL.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// `1 row`, `2 rows`.
pub(super) fn rows(count: u64) -> String {
    format!("{count} row{}", if count == 1 { "" } else { "s" })
}

/// The end of a line about a table.
pub(super) fn sequence(last_id: Option<impl std::fmt::Display>) -> String {
    last_id.map_or_else(String::new, |id| format!("; its sequence is at {id}"))
}
