//! A table as SQL sees it, and what all tables of a query share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hostd_schema::{Column, Invalid};
use tokio::runtime::Handle;

use super::query::{Query, distinct};
use super::values::Kind;
use crate::DataError;
use crate::quoted;
use crate::source::{Source, SourceTable};

/// The rows that a table is taken to have if the node has not counted them.
const ROWS_GUESSED: u64 = 200_000;

pub(super) struct Shared {
    pub(super) source: Source,
    pub(super) runtime: Handle,
    pub(super) query: Query,
    pub(super) secrets: bool,
    pub(super) report: Mutex<Report>,
}

/// What a query has to tell besides its rows.
#[derive(Debug, Default)]
pub struct Report {
    /// Messages for the user.
    pub notes: BTreeSet<String>,
    /// Rows and requests, by table and index.
    pub fetched: BTreeMap<String, (u64, u64)>,
    /// Why a callback has failed. SQLite passes on only text.
    pub(super) error: Option<DataError>,
}

impl Shared {
    pub(super) fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Table {
    pub(super) shared: Arc<Shared>,
    pub(super) source: Arc<SourceTable>,
    /// `plugin.table`.
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    /// What SQL calls them.
    pub(super) names: Vec<String>,
    pub(super) kinds: Vec<Kind>,
}

impl Table {
    pub(super) fn new(shared: &Arc<Shared>, source: &Arc<SourceTable>) -> Self {
        let mut columns = source.columns.clone();
        for column in &mut columns {
            // Text is greater than any number, so `item ->> 'price' > 5` would always hold.
            column.has_json_numbers = true;
        }
        Self {
            shared: Arc::clone(shared),
            source: Arc::clone(source),
            name: format!("{}.{}", source.plugin, source.name),
            names: distinct(columns.iter().map(|it| &*it.name)),
            kinds: columns.iter().map(|it| Kind::of(&it.ty)).collect(),
            columns,
        }
    }

    pub(super) fn declaration(&self) -> String {
        let columns = self.kinds.iter().enumerate().map(|(column, kind)| {
            let hidden = if self.is_hidden(column) {
                " HIDDEN"
            } else {
                ""
            };
            format!(
                "{} {}{hidden} COLLATE {}",
                quoted(&self.names[column]),
                kind.declared(),
                kind.collation()
            )
        });
        let key = self
            .positions(&self.source.table().key)
            .map(|it| quoted(&self.names[it]));
        let (columns, key): (Vec<_>, Vec<_>) = (columns.collect(), key.collect());
        format!(
            "CREATE TABLE t({}, PRIMARY KEY({})) WITHOUT ROWID",
            columns.join(", "),
            key.join(", ")
        )
    }

    pub(super) fn positions(&self, names: &[String]) -> impl Iterator<Item = usize> {
        names
            .iter()
            .filter_map(|name| self.columns.iter().position(|it| it.name == *name))
    }

    pub(super) fn rows(&self) -> u64 {
        self.source.rows.unwrap_or(ROWS_GUESSED)
    }

    pub(super) fn is_hidden(&self, column: usize) -> bool {
        self.columns[column].is_secret && !self.shared.secrets
    }

    /// `shop.orders by index by_customer`.
    pub(super) fn access(&self, order: usize, is_narrowed: bool) -> String {
        match &self.source.layout().orders[order].index {
            Some(index) => format!("{} by index {}", self.name, index.name),
            None if is_narrowed => format!("{} by key", self.name),
            None => format!("{} by scan", self.name),
        }
    }

    pub(super) fn column_name(&self, column: usize) -> String {
        format!("{}.{}", self.name, self.names[column])
    }

    pub(super) fn note(&self, note: String) {
        self.shared.report().notes.insert(note);
    }

    #[cold]
    pub(super) fn unreadable(&self, error: Invalid) -> DataError {
        let SourceTable { plugin, name, .. } = &*self.source;
        DataError::Failed(format!(
            "a row of {plugin}.{name} cannot be read: {error}; `hostctl data {plugin} {name}` names it"
        ))
    }
}
