//! What data tools read of tables: rows as `json` or in `batches`, and their `sizes`. `edits` computes what an admin's write
//! would change, for a `trial` and for the command that commits it.

mod batches;
pub(crate) mod edits;
mod json;
mod recount;
mod sizes;
mod trial;

use crate::view::View;

/// Reads the rows and sizes of tables, and what a write would change.
pub struct TablesReader<'a> {
    pub(crate) view: &'a View,
}
