//! Finds the columns that a `SELECT` with aggregates reads outside of them and outside of its `GROUP BY` terms.
//!
//! SQLite takes such a column from any row of the group. That is right if all rows agree, as for a customer's name beside the
//! customer's id, so the query checks this for each group.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::sql::analysis::value::{Value, string};

#[derive(Default)]
pub(super) struct Grouping {
    /// The SQL and the name of each column that was read, in order. `None` where the read needs no check.
    reads: Vec<Option<(String, String)>>,
    /// The SQL of each expression, with its reads.
    expressions: Vec<(String, Range<usize>)>,
    /// The number of calls of aggregates.
    pub(super) aggregates: usize,
    /// The SQL of those that are `min` or `max`.
    extremes: BTreeSet<String>,
}

impl Grouping {
    /// The position of the next read.
    pub(super) fn mark(&self) -> usize {
        self.reads.len()
    }

    pub(super) fn read(&mut self, column: &Value) {
        self.reads
            .push(Some((column.sql.clone(), column.written.clone())));
    }

    /// Notes an expression that has made the reads from `mark` on.
    pub(super) fn expression(&mut self, sql: &str, mark: usize) {
        if mark < self.mark() {
            self.expressions.push((sql.into(), mark..self.mark()));
        }
    }

    /// The reads from `mark` on happen before rows are grouped.
    pub(super) fn exempt(&mut self, mark: usize) {
        self.reads[mark..].fill(None);
    }

    pub(super) fn aggregate(&mut self, name: &str, sql: &str, mark: usize) {
        self.exempt(mark);
        self.aggregates += 1;
        if ["min", "max"].contains(&name) {
            self.extremes.insert(sql.into());
        }
    }

    /// The conditions for `HAVING` that fail if a column has several values in a group.
    pub(super) fn checks(mut self, terms: &[String]) -> Vec<String> {
        // Beside one `min` or `max`, SQLite takes the row that has this value.
        if (self.aggregates == 0 && terms.is_empty()) || self.extremes.len() == 1 {
            return Vec::new();
        }
        for (_, reads) in self.expressions.iter().filter(|it| terms.contains(&it.0)) {
            self.reads[reads.clone()].fill(None);
        }
        let bare: BTreeSet<_> = self
            .reads
            .into_iter()
            .flatten()
            .filter(|it| !terms.contains(&it.0))
            .collect();
        bare.iter()
            .map(|(sql, name)| format!("hostd_only_value({sql}, {})", string(name)))
            .collect()
    }
}
