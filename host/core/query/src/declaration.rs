//! A query as a plugin's schema declares it.

use hostd_schema::Type;
use serde::Deserialize;

/// The argument of a paged query that has its cursor.
pub(crate) const CURSOR_ARGUMENT: &str = "after";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Document {
    pub(crate) planner: u32,
    pub(crate) queries: Vec<Declaration>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Declaration {
    pub(crate) name: String,
    pub(crate) sql: String,
    /// A record, or `unit` for none.
    pub(crate) arguments: Type,
    pub(crate) row: Type,
    pub(crate) returns: Returns,
    /// The tables that it may read whole.
    #[serde(default)]
    pub(crate) scans: Vec<String>,
}

/// The type of a query's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Returns {
    /// A list of rows.
    Rows,
    /// An option of a row.
    One,
    /// A record of `rows` and the optional cursor `next`.
    Page,
}
