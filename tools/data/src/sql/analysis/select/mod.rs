//! Checks a `SELECT` with its common tables, its parts and their clauses.
//!
//! In the SQL that it writes, each table has an alias of its own, and the columns of a result are `column1`, `column2` and so on.
//! So SQLite cannot resolve a name in another way than the checker has.

mod expression;
mod from;
mod grouping;

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use sqlite3_parser::ast::fmt::ToTokens;
use sqlite3_parser::ast::{
    CommonTableExpr, Distinctness, Expr, Limit, Literal, Materialized, OneSelect, ResultColumn,
    Select, SortedColumn, UnaryOperator, With,
};

use self::from::{Column, alias, column_name, plain};
use self::grouping::Grouping;
use crate::sql::Checked;
use crate::sql::analysis::unify::{Use, unify};
use crate::sql::analysis::value::{Value, list, with_exact};
use crate::sql::query::distinct;
use crate::sql::table::Shared;

/// The most rounds in which the types of a recursive table may change before it is refused.
const ROUNDS_MAX: usize = 8;

pub(super) struct Checker<'q> {
    shared: &'q Shared,
    /// The `SELECT`s around the present expression, the innermost last.
    levels: Vec<Level>,
    /// The common tables in scope, the innermost last.
    common: Vec<Common<'q>>,
    /// The aliases that tables have got, in lower case.
    aliases: BTreeSet<String>,
}

/// The names of one `SELECT`.
#[derive(Default)]
struct Level {
    columns: Vec<Column>,
    /// Its results that have aliases, and whether each has an aggregate.
    results: Vec<(Column, bool)>,
    grouping: Grouping,
}

/// A common table is checked when it is first needed, because it may use a later one.
struct Common<'q> {
    table: &'q CommonTableExpr<'q>,
    /// The lengths of `levels` and `common` where it is defined.
    scope: (usize, usize),
    is_begun: bool,
    /// While it is checked, these are the columns that its recursive parts read.
    columns: Option<Vec<Column>>,
    is_read: bool,
    sql: String,
}

/// A checked `SELECT`. The values of its columns have no SQL.
pub(super) struct Rows {
    pub(super) sql: String,
    pub(super) columns: Vec<Column>,
    /// Whether it cannot have more than one row.
    is_single: bool,
}

/// One part of a compound `SELECT`, whose values may still be converted.
#[derive(Clone, Default)]
struct Part {
    names: Vec<String>,
    /// One row for a `SELECT`, and any number for `VALUES`.
    rows: Vec<Vec<Value>>,
    /// The SQL before and after the values of a `SELECT`. `None` for `VALUES`.
    around: Option<(&'static str, String)>,
    is_single: bool,
}

impl Part {
    fn sql(&self) -> String {
        let Some((head, tail)) = &self.around else {
            let rows: Vec<_> = self
                .rows
                .iter()
                .map(|it| format!("({})", list(it)))
                .collect();
            return format!("VALUES {}", rows.join(", "));
        };
        let values: Vec<_> = self.rows[0]
            .iter()
            .zip(1..)
            .map(|(it, number)| format!("{} AS column{number}", it.sql))
            .collect();
        format!("{head} {}{tail}", values.join(", "))
    }
}

/// The SQL of syntax that has no expression to check.
fn tokens(node: &impl ToTokens) -> String {
    fmt::from_fn(|out| node.to_fmt(out)).to_string()
}

/// A keyword with its items, or nothing if there are none.
fn clause(keyword: &str, items: &[String], separator: &str) -> String {
    if items.is_empty() {
        String::new()
    } else {
        format!(" {keyword} {}", items.join(separator))
    }
}

fn direction(term: &SortedColumn) -> String {
    let words = term
        .order
        .iter()
        .map(tokens)
        .chain(term.nulls.iter().map(tokens));
    words.fold(String::new(), |all, it| all + " " + &it)
}

/// A term of `GROUP BY` or `ORDER BY` without parentheses, and its `COLLATE`.
fn bare<'q>(term: &'q Expr<'q>) -> (&'q Expr<'q>, String) {
    match term {
        Expr::Parenthesized(all) if all.len() == 1 => bare(&all[0]),
        Expr::Collate(inner, name) => (bare(inner).0, format!(" COLLATE {name}")),
        _ => (term, String::new()),
    }
}

/// The position of the result that a term such as `2` stands for, from 0.
fn position(term: &Expr) -> Option<usize> {
    match bare(term).0 {
        Expr::Literal(Literal::Numeric(digits)) => usize::try_from(digits.parse::<i32>().ok()?)
            .ok()?
            .checked_sub(1),
        Expr::Unary(UnaryOperator::Positive, inner) => position(inner),
        _ => None,
    }
}

/// The SQL of a term of `GROUP BY` or `ORDER BY`, which SQLite must not take for a position.
fn term_sql(value: Value) -> String {
    if value.constant.is_some() {
        "''".into()
    } else {
        value.sql
    }
}

/// Gives each column one type in all parts.
fn unite(parts: &mut [Part], decimals: &[bool]) -> Checked<Vec<Column>> {
    let names = distinct(parts[0].names.iter().map(String::as_str));
    if parts
        .iter()
        .flat_map(|it| &it.rows)
        .any(|it| it.len() != names.len())
    {
        return Err("the parts of a compound SELECT need the same number of columns".into());
    }
    let unite_column = |(at, name)| {
        let mut slots: Vec<&mut Value> = parts
            .iter_mut()
            .flat_map(|it| &mut it.rows)
            .map(|it| &mut it[at])
            .collect();
        let mut values: Vec<_> = slots.iter_mut().map(|it| std::mem::take(*it)).collect();
        if decimals.get(at) == Some(&true) {
            values = values.into_iter().map(Value::exactly).collect();
        }
        let common = with_exact(values.clone(), |mut all| unify(&mut all, Use::Choice))?;
        unify(&mut values, Use::Choice)?;
        for (slot, value) in slots.into_iter().zip(values) {
            *slot = value;
        }
        Ok(Column::new(name, common))
    };
    names.into_iter().enumerate().map(unite_column).collect()
}

/// The `ORDER BY` of a compound `SELECT`, whose terms name results of any part.
fn compound_order(order: &[SortedColumn], parts: &[Part]) -> Checked<String> {
    let terms = order.iter().map(|term| {
        let (expr, collation) = bare(&term.expr);
        let (name, written) = (column_name(expr), expr.to_string());
        let find = |part: &Part| {
            let by_name = part
                .names
                .iter()
                .position(|it| *it == name)
                .filter(|_| matches!(expr, Expr::Id(_) | Expr::Name(_)));
            let by_text = || {
                part.rows[0]
                    .iter()
                    .position(|it| it.written.eq_ignore_ascii_case(&written))
            };
            by_name
                .or_else(by_text)
                .or_else(|| part.names.iter().position(|it| *it == name))
        };
        let at = position(expr).or_else(|| parts.iter().find_map(find));
        let at = at.ok_or_else(|| format!("write the number of a column for ORDER BY {expr}"))?;
        Ok(format!("{}{collation}{}", at + 1, direction(term)))
    });
    Ok(clause(
        "ORDER BY",
        &terms.collect::<Checked<Vec<_>>>()?,
        ", ",
    ))
}

impl<'q> Checker<'q> {
    pub(super) fn new(shared: &'q Shared) -> Self {
        Self {
            shared,
            levels: vec![Level::default()],
            common: Vec::new(),
            aliases: BTreeSet::new(),
        }
    }

    fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("the outermost level stays")
    }

    /// `defines` is the position of the common table that it is. `decimals` says which of its columns are compared with decimals.
    pub(super) fn select(
        &mut self,
        select: &'q Select<'q>,
        defines: Option<usize>,
        decimals: &[bool],
    ) -> Checked<Rows> {
        let outer = self.common.len();
        let mut sql = select
            .with
            .as_ref()
            .map_or(Ok(String::new()), |it| self.with(it))?;
        let (further, order) = (
            select.body.compounds.as_deref().unwrap_or_default(),
            select.order_by.unwrap_or_default(),
        );
        let (parts, columns) = self.parts(select, defines, decimals)?;
        sql += &parts[0].sql();
        for (compound, part) in further.iter().zip(&parts[1..]) {
            _ = write!(sql, " {} {}", tokens(&compound.operator), part.sql());
        }
        if !further.is_empty() {
            sql += &compound_order(order, &parts)?;
        }
        let mut is_single = further.is_empty() && parts[0].is_single;
        if let Some(Limit { expr, offset }) = &select.limit {
            let count = self.expr(expr)?.whole()?;
            is_single |= matches!(count.integer(), Some(0 | 1));
            _ = write!(sql, " LIMIT {}", count.sql);
            if let Some(offset) = offset {
                _ = write!(sql, " OFFSET {}", self.expr(offset)?.whole()?.sql);
            }
        }
        self.common.truncate(outer);
        Ok(Rows {
            sql,
            columns,
            is_single,
        })
    }

    /// A recursive part can change the types that it reads, so the parts are checked until these stay the same.
    fn parts(
        &mut self,
        select: &'q Select<'q>,
        defines: Option<usize>,
        decimals: &[bool],
    ) -> Checked<(Vec<Part>, Vec<Column>)> {
        let further = select.body.compounds.as_deref().unwrap_or_default();
        let order = select
            .order_by
            .filter(|_| further.is_empty())
            .unwrap_or_default();
        let mut assumed: Option<Vec<Column>> = None;
        for _ in 0..ROUNDS_MAX {
            let mut parts = vec![self.part(&select.body.select, order)?];
            for compound in further {
                if let Some(at) = defines
                    && !self.common[at].is_read
                {
                    let columns = assumed
                        .clone()
                        .map_or_else(|| unite(&mut parts.clone(), &[]), Ok)?;
                    self.common[at].columns = Some(columns);
                }
                parts.push(self.part(&compound.select, &[])?);
            }
            let columns = unite(&mut parts, decimals)?;
            let read = defines.and_then(|at| {
                std::mem::take(&mut self.common[at].is_read)
                    .then(|| self.common[at].columns.take())?
            });
            if read.is_none_or(|read| {
                read.iter()
                    .zip(&columns)
                    .all(|(one, other)| one.has_form_of(other))
            }) {
                return Ok((parts, columns));
            }
            assumed = Some(columns);
        }
        Err("the types of a recursive table keep changing; write a CAST for each column of its first SELECT".into())
    }

    /// Brings the tables into scope, and returns the SQL of the clause.
    fn with(&mut self, with: &'q With<'q>) -> Checked<String> {
        let start = self.common.len();
        let scope = (self.levels.len(), start + with.ctes.len());
        self.common.extend(with.ctes.iter().map(|table| Common {
            table,
            scope,
            is_begun: false,
            columns: None,
            is_read: false,
            sql: String::new(),
        }));
        (start..scope.1).try_for_each(|at| self.define(at))?;
        let tables: Vec<_> = self.common[start..].iter().map(|it| &*it.sql).collect();
        Ok(format!(
            "WITH {}{} ",
            if with.recursive { "RECURSIVE " } else { "" },
            tables.join(", ")
        ))
    }

    fn define(&mut self, at: usize) -> Checked<()> {
        let Common { table, scope, .. } = self.common[at];
        if std::mem::replace(&mut self.common[at].is_begun, true) {
            return Ok(());
        }
        let (levels, common) = (
            self.levels.split_off(scope.0),
            self.common.split_off(scope.1),
        );
        let rows = self.select(table.select, Some(at), &[])?;
        self.levels.extend(levels);
        self.common.extend(common);
        let materialized = match table.materialized {
            Materialized::Any => "",
            Materialized::Yes => "MATERIALIZED ",
            Materialized::No => "NOT MATERIALIZED ",
        };
        self.common[at].sql = format!("{} AS {materialized}({})", table.tbl_name, rows.sql);
        self.common[at].columns = Some(rows.columns);
        Ok(())
    }

    /// The columns of the common table with this name, if there is one.
    fn common_table(&mut self, name: &str) -> Checked<Option<Vec<Column>>> {
        let Some(at) = self
            .common
            .iter()
            .rposition(|it| plain(it.table.tbl_name.0) == name)
        else {
            return Ok(None);
        };
        self.define(at)?;
        let common = &mut self.common[at];
        common.is_read = true;
        let mut columns = common
            .columns
            .clone()
            .ok_or_else(|| format!("{name} reads itself; begin it with a SELECT that does not"))?;
        for (column, given) in columns
            .iter_mut()
            .zip(common.table.columns.unwrap_or_default())
        {
            column.name = plain(given.col_name.0);
        }
        Ok(Some(columns))
    }

    fn part(&mut self, part: &'q OneSelect<'q>, order: &'q [SortedColumn<'q>]) -> Checked<Part> {
        self.levels.push(Level::default());
        let part = match part {
            OneSelect::Values(rows) => Part {
                names: (1..=rows[0].len())
                    .map(|it| format!("column{it}"))
                    .collect(),
                rows: rows.iter().map(|it| self.all(it)).collect::<Checked<_>>()?,
                around: None,
                is_single: rows.len() == 1,
            },
            OneSelect::Select {
                distinctness,
                columns,
                from,
                where_clause,
                group_by,
                having,
                window_clause,
            } => {
                let mut tail = String::new();
                if let Some(from) = from {
                    let (sql, columns) = self.from(from)?;
                    (tail, self.level().columns) = (format!(" FROM {sql}"), columns);
                    self.level().grouping.exempt(0);
                }
                let (mut part, aliases) = self.results(columns)?;
                let mark = self.level().grouping.mark();
                if let Some(condition) = where_clause {
                    _ = write!(tail, " WHERE {}", self.expr(condition)?.condition()?.sql);
                }
                let (groups, terms) =
                    self.groups(group_by.as_deref().unwrap_or_default(), &part.rows[0])?;
                self.level().grouping.exempt(mark);
                let having = having
                    .iter()
                    .map(|it| Ok(format!("({})", self.expr(it)?.condition()?.sql)));
                let mut having = having.collect::<Checked<Vec<_>>>()?;
                let windows = window_clause
                    .unwrap_or_default()
                    .iter()
                    .map(|it| Ok(format!("{} AS {}", it.name, self.window(&it.window)?)));
                let windows = windows.collect::<Checked<Vec<_>>>()?;
                let (mark, order) = (self.level().grouping.mark(), self.order(order, &aliases)?);
                // Without groups, aggregates give one row, whose order does not matter.
                if terms.is_empty() {
                    self.level().grouping.exempt(mark);
                }
                let grouping = std::mem::take(&mut self.level().grouping);
                part.is_single = from.is_none() || (grouping.aggregates > 0 && terms.is_empty());
                having.extend(grouping.checks(&terms));
                tail.extend([
                    groups,
                    clause("HAVING", &having, " AND "),
                    clause("WINDOW", &windows, ", "),
                    order,
                ]);
                let head = if *distinctness == Some(Distinctness::Distinct) {
                    "SELECT DISTINCT"
                } else {
                    "SELECT"
                };
                Part {
                    around: Some((head, tail)),
                    ..part
                }
            }
        };
        self.levels.pop();
        Ok(part)
    }

    /// Brings the aliases of the results into scope. Also returns the alias of each result.
    fn results(&mut self, results: &'q [ResultColumn<'q>]) -> Checked<(Part, Vec<Option<String>>)> {
        let (mut columns, mut aliases, mut named) = (Vec::new(), Vec::new(), Vec::new());
        for result in results {
            if let ResultColumn::Expr(expr, given) = result {
                let (aggregates, given) =
                    (self.level().grouping.aggregates, given.as_ref().map(alias));
                let column = Column::new(
                    given.clone().unwrap_or_else(|| column_name(expr)),
                    self.expr(expr)?,
                );
                named.extend(given.is_some().then(|| {
                    (
                        column.clone(),
                        self.level().grouping.aggregates > aggregates,
                    )
                }));
                columns.push(column);
                aliases.push(given);
                continue;
            }
            let level = self.level();
            let is_meant = |it: &&Column| match result {
                ResultColumn::TableStar(table) => it.table == plain(table.0),
                _ => !it.is_merged,
            };
            for column in level
                .columns
                .iter()
                .filter(|it| !it.is_hidden)
                .filter(is_meant)
            {
                level.grouping.read(&column.value);
                columns.push(column.clone());
                aliases.push(Some(column.name.clone()));
            }
        }
        self.level().results = named;
        let (names, values) = columns.into_iter().map(|it| (it.name, it.value)).unzip();
        Ok((
            Part {
                names,
                rows: vec![values],
                ..Part::default()
            },
            aliases,
        ))
    }

    /// The SQL of `GROUP BY`, and that of the expressions which it groups by.
    fn groups(
        &mut self,
        terms: &'q [Expr<'q>],
        results: &[Value],
    ) -> Checked<(String, Vec<String>)> {
        let (mut all, mut grouped) = (Vec::new(), Vec::new());
        for term in terms {
            let (expr, collation) = bare(term);
            let mut value = position(expr)
                .and_then(|it| results.get(it))
                .cloned()
                .map_or_else(|| self.expr(expr), Ok)?;
            if !collation.is_empty() {
                grouped.push(value.sql.clone());
                value = value.shown();
            }
            // An alias stands for its expression in parentheses.
            grouped.extend(
                results
                    .iter()
                    .map(|it| it.sql.clone())
                    .filter(|it| value.sql == format!("({it})")),
            );
            grouped.push(value.sql.clone());
            all.push(format!("({}){collation}", term_sql(value)));
        }
        Ok((clause("GROUP BY", &all, ", "), grouped))
    }

    /// Here an alias hides a column of the same name.
    fn order(
        &mut self,
        terms: &'q [SortedColumn<'q>],
        aliases: &[Option<String>],
    ) -> Checked<String> {
        let terms = terms.iter().map(|term| {
            let (expr, collation) = bare(&term.expr);
            let name = matches!(expr, Expr::Id(_) | Expr::Name(_)).then(|| column_name(expr));
            let sql = match position(expr).or_else(|| aliases.iter().position(|it| it.is_some() && *it == name)) {
                Some(at) => format!("{}{collation}", at + 1),
                None if matches!(expr, Expr::Literal(Literal::String(_))) => {
                    return Err(format!("ORDER BY {expr} sorts nothing; write a name without quotes, or in double quotes"));
                }
                None => term_sql(self.expr(&term.expr)?),
            };
            Ok(sql + &direction(term))
        });
        Ok(clause(
            "ORDER BY",
            &terms.collect::<Checked<Vec<_>>>()?,
            ", ",
        ))
    }
}
