//! Ownership checks: finds the calls by which an end user or a visitor changes or sees a row that is not theirs. They run on a view
//! of the state before the call, so they have no rows, and change nothing.
//!
//! Except for `commands`, it must not know: the log, threads, and who asks.

mod breach;
mod commands;
pub(crate) mod reads;

use std::sync::Arc;

use hostd_kernel::sandbox::PluginError;
use hostd_schema::Ownership;

pub use breach::{Breach, BreachKind};

use hostd_kernel::sandbox::Plugin;

/// Decides about a row of a table without ownership checks. True allows the access.
pub type Fallback = Arc<dyn Fn(&RowAccess<'_>) -> bool + Send + Sync>;

/// Who judges the calls. By default, each plugin's own functions do.
#[derive(Clone, Default)]
pub struct OwnershipChecks {
    /// Another version of one plugin, whose functions are used instead. Only the calls of that plugin are checked then.
    pub version: Option<Arc<Plugin>>,
    /// For tables without declarations.
    pub fallback: Option<Fallback>,
}

/// What a [`Fallback`] is asked. It is also asked about the rows that a call inserts.
#[derive(Clone, Copy, Debug)]
pub struct RowAccess<'a> {
    /// The plugin's name.
    pub plugin: &'a str,
    /// The table's name.
    pub table: &'a str,
    /// As [`Change::key`](crate::Change::key).
    pub key: &'a [u8],
    /// The stored row.
    pub row: &'a [u8],
    /// The caller's identity.
    pub caller: &'a str,
    /// Whether the caller changes the row. Otherwise the question is whether it may see it.
    pub is_change: bool,
}

/// The ownership checks of a plugin. No cluster version refuses wrong ones. The tools that build or
/// check a plugin do.
pub(crate) fn declared_checks(plugin: &Plugin) -> &Result<Vec<Ownership>, PluginError> {
    plugin.derived(|exported| {
        Ownership::all_in(exported, plugin.schema()).map_err(PluginError::Schema)
    })
}

/// A plugin's ownership checks, in their declared order. Empty if they are wrong.
pub fn ownership_of(plugin: &Plugin) -> &[Ownership] {
    declared_checks(plugin).as_deref().unwrap_or_default()
}
