//! What the program's tasks share with the task that talks to a node.

use hostd_protocol::CallError;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::table::Table;

#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) table: Mutex<Table>,
    /// Wakes the task when the table has requests.
    pub(crate) changed: Notify,
    /// Follows [`Table::synced`].
    pub(crate) synced: watch::Sender<u64>,
    /// The address of the node that serves the queries.
    pub(crate) node: Mutex<Option<String>>,
    /// Why none does.
    pub(crate) trouble: Mutex<Option<CallError>>,
}

impl Shared {
    /// Changes the table, and has its requests sent.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let result = change(&mut self.table.lock());
        self.changed.notify_one();
        result
    }
}
