//! Chooses how a table is read, given the conditions and the order that SQLite offers.

use hostd_schema::Type;
use rusqlite::types::ValueRef;
use rusqlite::vtab::{IndexConstraintOp as Op, IndexInfo};

use super::ranges::Operator;
use super::table::Table;
use super::values::Kind;
use crate::DataError;

/// Costs, in rows of a scan: of a look-up, and of a row that is read through an index.
const LOOK_UP_COST: f64 = 10.0;
const INDEXED_ROW_COST: f64 = 3.0;

/// Rows of a larger table are left to SQLite's sorter for grouping, which is faster on disk.
const GROUPED_ROWS_MAX: u64 = 4_000_000;

/// A condition whose value comes when the table is read.
#[derive(Clone, Copy)]
pub(super) struct Term {
    pub(super) column: usize,
    pub(super) operator: Operator,
    is_literal: bool,
}

pub(super) struct Plan {
    /// In the order of their arguments.
    pub(super) terms: Vec<Term>,
    /// The columns to fetch.
    pub(super) fields: Vec<u16>,
    pub(super) path: Path,
    /// The order that SQLite was promised; empty for none.
    pub(super) sorted_by: Vec<usize>,
    pub(super) reverse: bool,
    /// The key of a local copy, if the table is read again and again.
    pub(super) local_key: Vec<usize>,
    pub(super) first_batch_rows: u32,
}

/// The primary key or an index, with what the terms make of it.
pub(super) struct Path {
    pub(super) order: usize,
    /// Its leading columns that have terms.
    pub(super) narrowed: Vec<usize>,
    /// Whether it has the rows in the order that is wanted.
    pub(super) is_sorted: bool,
    rows: f64,
    cost: f64,
}

impl Table {
    pub(super) fn plan(&self, info: &mut IndexInfo) -> Result<Plan, DataError> {
        let query = &self.shared.query;
        let fields = self.fields(info.col_used())?;
        let (terms, limit) = self.terms(info);
        let reverse = info.order_bys().any(|it| it.is_order_by_desc());
        let wanted = info.order_bys().map(|it| {
            let column = usize::try_from(it.column()).ok()?;
            (it.is_order_by_desc() == reverse && self.kinds[column] != Kind::Json).then_some(column)
        });
        let mut sorted_by: Vec<_> = wanted.collect::<Option<_>>().unwrap_or_default();

        // SQLite tells of a limit only in the simplest queries. A wrong guess costs only time.
        let groups = query.has(&["group"]);
        let may_end_early = limit.is_some() || (!groups && query.has(&["limit", "min", "max"]));
        let score = |path: &Path| match (path.is_sorted, may_end_early) {
            (true, true) => path.cost / 10.0,
            (true, false) => path.cost * 0.9,
            _ => path.cost,
        };
        let paths = (0..self.source.layout().orders.len())
            .filter_map(|order| self.path(order, &terms, &sorted_by));
        let path = paths.min_by(|a, b| {
            a.narrowed
                .is_empty()
                .cmp(&b.narrowed.is_empty())
                .then(score(a).total_cmp(&score(b)))
        });
        let path = path.ok_or_else(|| {
            DataError::invalid(format!("the key of {} is secret; add --secrets", self.name))
        })?;
        if !(path.is_sorted || (groups && self.rows() <= GROUPED_ROWS_MAX)) {
            sorted_by.clear();
        }

        let (mut rows, mut cost) = (path.rows, path.cost);
        for term in terms
            .iter()
            .filter(|it| !path.narrowed.contains(&it.column))
        {
            rows /= if term.operator.is_equality() {
                10.0
            } else {
                2.0
            };
            if !term.is_literal && self.is_fixed_by(term) {
                // A join, which looks its rows up in a local copy.
                cost = cost.min(path.cost / 4.0 + 2.0 * LOOK_UP_COST);
            }
        }
        info.set_estimated_rows(rows.max(1.0) as i64);
        info.set_estimated_cost(cost);
        info.set_order_by_consumed(!sorted_by.is_empty());
        Ok(Plan {
            local_key: self.local_key(&terms, &sorted_by),
            first_batch_rows: limit.unwrap_or(if may_end_early { 16 } else { 1024 }),
            reverse: reverse && !sorted_by.is_empty(),
            terms,
            fields,
            path,
            sorted_by,
        })
    }

    /// The columns that the query can read.
    fn fields(&self, used: u64) -> Result<Vec<u16>, DataError> {
        let (query, mut fields) = (&self.shared.query, Vec::new());
        let has_star = query.has_star();
        // SQLite always marks the key as used, and has one bit for all columns from the 64th on. These read unnamed columns.
        let reads_unnamed = has_star || query.has(&["or", "in", "right", "full", "natural"]);
        for (number, column) in self.columns.iter().enumerate() {
            let (is_used, is_named) = (
                used >> number.min(63) & 1 == 1,
                query.has(&[&self.names[number]]),
            );
            let name = || self.column_name(number);
            if self.is_hidden(number) {
                if is_used && is_named {
                    return Err(DataError::invalid(format!(
                        "{} is secret; add --secrets to read it",
                        name()
                    )));
                }
                if has_star {
                    self.note(format!(
                        "{} is secret, and left out without --secrets",
                        name()
                    ));
                }
            } else if is_used && (is_named || reads_unnamed) {
                fields.push(number as u16);
                if column.has_secret && !self.shared.secrets {
                    self.note(format!(
                        "{} has secret fields, which are left out without --secrets",
                        name()
                    ));
                }
            }
        }
        Ok(fields)
    }

    /// Asks for the values of the conditions that compare as keys do. Also returns the sum of LIMIT and OFFSET.
    fn terms(&self, info: &mut IndexInfo) -> (Vec<Term>, Option<u32>) {
        let (mut terms, mut limit) = (Vec::new(), None::<u32>);
        let offered: Vec<_> = info
            .constraints()
            .map(|it| (it.column(), it.operator(), it.is_usable()))
            .collect();
        for (number, (column, operator, is_usable)) in offered.into_iter().enumerate() {
            let literal = info.rhs_value(number).ok().flatten();
            let operator = match operator {
                Op::SQLITE_INDEX_CONSTRAINT_EQ
                    if info.is_in_constraint(number).unwrap_or(false) =>
                {
                    Some(Operator::In)
                }
                Op::SQLITE_INDEX_CONSTRAINT_EQ => Some(Operator::Equal),
                Op::SQLITE_INDEX_CONSTRAINT_IS => Some(Operator::Is),
                Op::SQLITE_INDEX_CONSTRAINT_ISNULL => Some(Operator::IsNull),
                Op::SQLITE_INDEX_CONSTRAINT_MATCH => Some(Operator::Match),
                Op::SQLITE_INDEX_CONSTRAINT_GT => Some(Operator::Above),
                Op::SQLITE_INDEX_CONSTRAINT_GE => Some(Operator::AtLeast),
                Op::SQLITE_INDEX_CONSTRAINT_LT => Some(Operator::Below),
                Op::SQLITE_INDEX_CONSTRAINT_LE => Some(Operator::AtMost),
                Op::SQLITE_INDEX_CONSTRAINT_NE | Op::SQLITE_INDEX_CONSTRAINT_ISNOT => None,
                Op::SQLITE_INDEX_CONSTRAINT_LIMIT | Op::SQLITE_INDEX_CONSTRAINT_OFFSET => {
                    if let Some(ValueRef::Integer(rows)) = literal {
                        limit = Some(
                            limit
                                .unwrap_or(0)
                                .saturating_add(rows.try_into().unwrap_or(u32::MAX)),
                        );
                    }
                    continue;
                }
                _ => continue,
            };
            let Ok(column) = usize::try_from(column) else {
                continue;
            };
            let kind = self.kinds[column];
            let has_own_collation = match operator {
                None | Some(Operator::IsNull | Operator::Match) => true,
                // SQLite does not tell of a collation inside the subquery.
                Some(Operator::In)
                    if kind != Kind::Integer && self.shared.query.has(&["collate"]) =>
                {
                    false
                }
                _ => info
                    .collation(number)
                    .is_ok_and(|it| it.eq_ignore_ascii_case(kind.collation())),
            };
            let fits = |operator: &Operator| (*operator == Operator::Match) == (kind == Kind::Json);
            if is_usable
                && has_own_collation
                && let Some(operator) = operator.filter(fits)
            {
                terms.push(Term {
                    column,
                    operator,
                    is_literal: literal.is_some() || operator == Operator::IsNull,
                });
                info.constraint_usage(number)
                    .set_argv_index(terms.len() as i32);
                // It takes all values of an IN at once.
                _ = info.set_in_constraint(number, true);
            }
        }
        (terms, limit)
    }

    /// Whether a term leaves its column one key.
    fn is_fixed_by(&self, term: &Term) -> bool {
        term.operator.is_equality()
            && term.operator != Operator::In
            && self.kinds[term.column] != Kind::Real
    }

    /// `None` if this order cannot be used.
    fn path(&self, order: usize, terms: &[Term], wanted: &[usize]) -> Option<Path> {
        let index = self.source.layout().orders[order].index.as_ref();
        // Such an index lacks rows, or has them in another order than SQL compares in.
        if index.is_some_and(|it| !it.is_plain()) {
            return None;
        }
        let own = index.map_or(&[][..], |it| &it.fields);
        let columns: Vec<_> = self
            .positions(own)
            .chain(self.positions(&self.source.table().key))
            .collect();
        // The entries of a unique index end before the primary key, unless a field is absent.
        let in_key = if index.is_some_and(|it| it.unique) {
            own.len()
        } else {
            columns.len()
        };
        let (mut narrowed, mut fixed) = (Vec::new(), Vec::new());
        let (mut rows, mut look_ups) = (self.rows().max(1000) as f64, 1.0);
        for &column in &columns[..in_key] {
            let own = || terms.iter().filter(|it| it.column == column);
            narrowed.extend(own().next().map(|_| column));
            if !own().any(|it| it.operator.is_equality()) {
                rows /= 4f64.powi(own().take(2).count() as i32);
                break;
            }
            let has_few_values = matches!(self.columns[column].ty, Type::Bool | Type::Enum(_))
                || own().any(|it| it.operator == Operator::IsNull);
            rows = match (narrowed.len() == in_key, has_few_values) {
                (_, true) => rows / 4.0,
                (true, false) => 1.0,
                (false, false) => (rows / 4.0).clamp(2.0, 10.0),
            };
            if self.kinds[column] == Kind::Real {
                break;
            }
            if own().any(|it| self.is_fixed_by(it)) {
                fixed.push(column);
            } else {
                look_ups *= 3.0;
            }
        }
        // An index over a list has each row once only among the entries of one item.
        if columns
            .iter()
            .any(|it| self.is_hidden(*it) || (self.kinds[*it] == Kind::Json && !fixed.contains(it)))
        {
            return None;
        }
        let sorts = |column: &&usize| {
            self.kinds[**column] != Kind::Real || index.is_some_and(|it| it.encoding > 0)
        };
        let mut free = columns
            .iter()
            .filter(|it| !fixed.contains(it))
            .take_while(sorts);
        let mut rest = wanted.iter().filter(|it| !fixed.contains(it));
        let row_cost = index.map_or(1.0, |_| INDEXED_ROW_COST);
        Some(Path {
            order,
            narrowed,
            is_sorted: !wanted.is_empty() && rest.all(|column| free.next() == Some(column)),
            rows: rows * look_ups,
            cost: LOOK_UP_COST + rows * look_ups * row_cost,
        })
    }

    /// The columns that have one value, and then the promised order, or else one more column with a term.
    fn local_key(&self, terms: &[Term], sorted_by: &[usize]) -> Vec<usize> {
        let terms = terms.iter().filter(|it| it.operator != Operator::Match);
        let (fixed, others): (Vec<&Term>, Vec<_>) = terms.partition(|it| self.is_fixed_by(it));
        let other = others
            .into_iter()
            .min_by_key(|it| (it.is_literal, !it.operator.is_equality()));
        let terms = fixed
            .into_iter()
            .chain(other.filter(|_| sorted_by.is_empty()));
        terms
            .map(|it| it.column)
            .chain(sorted_by.iter().copied())
            .collect()
    }
}
