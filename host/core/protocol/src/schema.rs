//! Requests that depend on a plugin's schema: reading its tables, and checking an upgrade.
//!
//! Rows and findings travel as JSON text. Their types are defined by `hostd-schema`, which this crate must not know.

use serde::{Deserialize, Serialize};

use crate::Consistency;

/// Which rows of a table to read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableQuery {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// The index by which rows are selected and sorted; `None` for the primary key.
    pub index: Option<String>,
    /// The values of the leading fields, written as arguments of a call are.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub key: Vec<String>,
    /// The next field is at least this.
    pub from: Option<String>,
    /// The next field is less than this.
    pub to: Option<String>,
    /// Begin with the last row.
    pub reverse: bool,
    /// The most rows. A node sends fewer if they are many or large, and at least one if there is one.
    pub limit: u32,
    /// Continue after the page that had this [`TablePage::next`].
    pub after: Option<String>,
    /// How fresh the rows must be.
    pub consistency: Consistency,
}

/// Rows of a table, all from the same state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePage {
    /// Each row as a JSON object, without its secret fields.
    pub rows: Vec<String>,
    /// The cursor of the next page; `None` after the last row.
    pub next: Option<String>,
}

/// A version of a plugin that is to be checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Candidate {
    /// The digest of one that was uploaded or is kept. All nodes compile it, so that its activation does not have to wait.
    /// As an activation does, the check discards an upload that is not a plugin.
    Stored([u8; 32]),
    /// A component. Only the answering node compiles it.
    Component(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// How a version's schema differs from those that callers and stored data rely on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeCheck<Report = String> {
    /// The plugin.
    pub plugin: String,
    /// The version that was checked.
    pub version: String,
    /// The tables that it or the running version declares.
    pub tables: Vec<String>,
    /// The findings: a `hostd_schema::Report`, which is JSON on the wire.
    pub report: Report,
}
