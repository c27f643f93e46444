//! Refuses a query that takes a time for a number. Times are text in SQLite, which computes with the first digits of text.
//!
//! This file follows values through aliases, subqueries and common table expressions; `rules` judges each use.

mod rules;

use fallible_iterator::FallibleIterator as _;
use sqlite3_parser::ast::{
    As, Cmd, CommonTableExpr, Expr, FrameBound, FrameMode, FromClause, FunctionCallOrder,
    FunctionTail, JoinConstraint, OneSelect, Operator, Over, QualifiedName, ResultColumn, Select,
    SelectTable, Stmt, UnaryOperator, Window,
};
use sqlite3_parser::lexer::sql::Parser;

use self::rules::{Checked, Meaning, Operand};
use super::table::Shared;
use super::values::Kind;
use crate::DataError;

/// Stack for the deepest expression that SQLite accepts, also in a build that is not optimised.
const STACK_BYTES: usize = 64 << 20;

/// SQLite must have accepted the query, which limits the depth of its expressions.
pub(super) fn check(shared: &Shared) -> Result<(), DataError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let ended = thread.spawn_scoped(scope, || walk(shared))?.join();
        ended
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(DataError::invalid)
    })
}

fn walk(shared: &Shared) -> Checked<()> {
    let mut walk = Walk {
        shared,
        scope: Vec::new(),
        common: Vec::new(),
    };
    match Parser::new(shared.query.text().as_bytes()).next() {
        Ok(Some(Cmd::Stmt(Stmt::Select(select)))) => {
            walk.select(&select, None)?;
        }
        Ok(_) => {}
        Err(_) => walk.warn("this query cannot be checked for times that are used as numbers"),
    }
    Ok(())
}

#[derive(Clone, Default)]
struct Column {
    table: String,
    name: String,
    meaning: Meaning,
}

struct Walk<'a> {
    shared: &'a Shared,
    /// The columns that an expression can name. Later ones hide earlier ones.
    scope: Vec<Column>,
    /// Common table expressions by name, the innermost last.
    common: Vec<(String, Vec<Column>)>,
}

fn plain(name: &str) -> String {
    rusqlite::vtab::dequote(name).to_ascii_lowercase()
}

fn alias((As::As(name) | As::Elided(name)): &As) -> String {
    plain(&name.0)
}

/// The name of a result's column that has no alias.
fn column_name(expr: &Expr) -> String {
    match expr {
        Expr::Id(name) => plain(&name.0),
        Expr::Name(name) | Expr::Qualified(_, name) | Expr::DoublyQualified(_, _, name) => {
            plain(&name.0)
        }
        Expr::Collate(inner, _) => column_name(inner),
        Expr::Parenthesized(inner) => column_name(&inner[0]),
        _ => String::new(),
    }
}

/// Adds a further part of a compound `SELECT`, or a further row of `VALUES`.
fn unite(columns: &mut Vec<Column>, further: Vec<Column>) {
    if columns.is_empty() {
        *columns = further;
    } else if columns.len() == further.len() {
        for (column, other) in columns.iter_mut().zip(further) {
            column.meaning = column.meaning.or(other.meaning);
        }
    }
}

impl Walk<'_> {
    fn warn(&self, text: &str) {
        self.shared
            .report()
            .notes
            .insert(format!("warning: {text}"));
    }

    /// The columns of the result. If it `defines` a common table, its later parts can read that.
    fn select(
        &mut self,
        select: &Select,
        defines: Option<&CommonTableExpr>,
    ) -> Checked<Vec<Column>> {
        let (scope, common, mut columns) = (self.scope.len(), self.common.len(), Vec::new());
        for table in select.with.iter().flat_map(|it| &it.ctes) {
            let columns = self.select(&table.select, Some(table))?;
            self.common.push((plain(&table.tbl_name.0), columns));
        }
        let further = select.body.compounds.iter().flatten().map(|it| &it.select);
        for part in [&select.body.select].into_iter().chain(further) {
            self.scope.truncate(scope);
            unite(&mut columns, self.part(part)?);
            if let Some(table) = defines {
                for (column, given) in columns.iter_mut().zip(table.columns.iter().flatten()) {
                    column.name = plain(&given.col_name.0);
                }
                self.common
                    .push((plain(&table.tbl_name.0), columns.clone()));
            }
        }
        self.all(select.order_by.iter().flatten().map(|it| &it.expr))?;
        self.scope.truncate(scope);
        self.common.truncate(common);
        Ok(columns)
    }

    /// Leaves its names in scope, for `ORDER BY`.
    fn part(&mut self, part: &OneSelect) -> Checked<Vec<Column>> {
        let (start, mut result, mut conditions) = (self.scope.len(), Vec::new(), Vec::new());
        match part {
            OneSelect::Values(rows) => {
                for row in rows {
                    let cells = self.all(row)?.into_iter().zip(1..);
                    let columns = cells.map(|((_, meaning), number)| Column {
                        name: format!("column{number}"),
                        meaning,
                        ..Column::default()
                    });
                    unite(&mut result, columns.collect());
                }
            }
            OneSelect::Select {
                columns,
                from,
                where_clause,
                group_by,
                having,
                window_clause,
                ..
            } => {
                if let Some(from) = from {
                    let tables = self.join(from, &mut conditions)?;
                    self.scope.extend(tables);
                }
                for column in columns {
                    let all = self.scope[start..].iter();
                    match column {
                        ResultColumn::Star => result.extend(all.cloned()),
                        ResultColumn::TableStar(table) => {
                            result.extend(all.filter(|it| it.table == plain(&table.0)).cloned());
                        }
                        ResultColumn::Expr(expr, name) => result.push(Column {
                            name: name.as_ref().map_or_else(|| column_name(expr), alias),
                            meaning: self.expr(expr)?,
                            ..Column::default()
                        }),
                    }
                }
                // A table's column hides an alias.
                self.scope.splice(start..start, result.iter().cloned());
                conditions.extend(where_clause.as_deref().into_iter().chain(having.as_deref()));
                self.all(conditions.into_iter().chain(group_by.iter().flatten()))?;
                for definition in window_clause.iter().flatten() {
                    self.window(&definition.window)?;
                }
            }
        }
        Ok(result)
    }

    /// The columns of all its tables. `later` gets the expressions that need them in scope.
    fn join<'e>(
        &mut self,
        from: &'e FromClause,
        later: &mut Vec<&'e Expr>,
    ) -> Checked<Vec<Column>> {
        let (joins, mut all) = (from.joins.iter().flatten(), Vec::new());
        for join in joins.clone() {
            if let Some(JoinConstraint::On(condition)) = &join.constraint {
                later.push(condition);
            }
        }
        for table in from
            .select
            .as_deref()
            .into_iter()
            .chain(joins.map(|it| &it.table))
        {
            let (columns, name) = match table {
                SelectTable::Table(table, name, _) => (
                    self.table(table),
                    Some(name.as_ref().map_or_else(|| plain(&table.name.0), alias)),
                ),
                SelectTable::Select(select, name) => {
                    (self.select(select, None)?, name.as_ref().map(alias))
                }
                SelectTable::Sub(from, name) => (self.join(from, later)?, name.as_ref().map(alias)),
                SelectTable::TableCall(_, arguments, _) => {
                    later.extend(arguments.iter().flatten());
                    continue;
                }
            };
            all.extend(columns.into_iter().map(|it| Column {
                table: name.clone().unwrap_or(it.table),
                ..it
            }));
        }
        Ok(all)
    }

    fn table(&self, table: &QualifiedName) -> Vec<Column> {
        let name = match &table.db_name {
            Some(plugin) => format!("{}.{}", plain(&plugin.0), plain(&table.name.0)),
            None => plain(&table.name.0),
        };
        if let Some((_, columns)) = self.common.iter().rfind(|it| it.0 == name) {
            return columns.clone();
        }
        let found = self.shared.source.all_tables().iter().find(|it| {
            name.eq_ignore_ascii_case(&it.name)
                || name.eq_ignore_ascii_case(&format!("{}.{}", it.plugin, it.name))
        });
        let fields = found.into_iter().flat_map(|it| &it.columns);
        let visible = fields.filter(|it| self.shared.secrets || !it.is_secret);
        let columns = visible.map(|field| Column {
            name: field.name.to_ascii_lowercase(),
            meaning: match Kind::of(field) {
                Kind::Timestamp | Kind::Date => Meaning::Instant,
                Kind::Duration => Meaning::Duration,
                Kind::Integer | Kind::Real => Meaning::Declared,
                _ => Meaning::Other,
            },
            ..Column::default()
        });
        columns.collect()
    }

    fn column(&self, table: Option<&str>, expr: &Expr) -> Meaning {
        let (table, name) = (table.map(plain), column_name(expr));
        let is_it =
            |it: &&Column| it.name == name && table.as_ref().is_none_or(|table| *table == it.table);
        self.scope
            .iter()
            .rfind(is_it)
            .map_or(Meaning::Other, |it| it.meaning)
    }

    fn all<'e>(&mut self, all: impl IntoIterator<Item = &'e Expr>) -> Checked<Vec<Operand<'e>>> {
        all.into_iter().map(|it| self.operand(it)).collect()
    }

    /// Without `COLLATE`, which hostctl may have added, so that messages quote what the user wrote.
    fn operand<'e>(&mut self, expr: &'e Expr) -> Checked<Operand<'e>> {
        match expr {
            Expr::Collate(inner, _) => self.operand(inner),
            _ => Ok((expr, self.expr(expr)?)),
        }
    }

    /// The values of `(a, b)` or of a subquery, or a single one.
    fn row<'e>(&mut self, expr: &'e Expr) -> Checked<Vec<Operand<'e>>> {
        match expr {
            Expr::Parenthesized(all) => self.all(all),
            Expr::Subquery(select) => Ok(self
                .select(select, None)?
                .iter()
                .map(|it| (expr, it.meaning))
                .collect()),
            _ => self.all([expr]),
        }
    }

    fn compare<'e>(&mut self, left: &Expr, others: impl IntoIterator<Item = &'e Expr>) -> Checked {
        let row = self.row(left)?;
        for other in others {
            for (&left, right) in row.iter().zip(self.row(other)?) {
                rules::compare(left, right)?;
                for ((expr, meaning), (bound, _)) in [(left, right), (right, left)] {
                    if meaning == Meaning::Duration
                        && rules::literal(bound) == Meaning::Number
                        && rules::integer(bound) != Some(0)
                    {
                        self.warn(&format!("{expr} is compared with {bound} nanoseconds; for seconds, write duration('{bound}s')"));
                    }
                }
            }
        }
        Ok(Meaning::Other)
    }

    fn expr(&mut self, expr: &Expr) -> Checked {
        use Operator::{Equals, Greater, GreaterEquals, Is, IsNot, Less, LessEquals, NotEquals};
        match expr {
            Expr::Id(_) | Expr::Name(_) => Ok(self.column(None, expr)),
            Expr::Qualified(table, _) | Expr::DoublyQualified(_, table, _) => {
                Ok(self.column(Some(&table.0), expr))
            }
            Expr::Binary(
                left,
                Equals | NotEquals | Is | IsNot | Less | LessEquals | Greater | GreaterEquals,
                right,
            ) => self.compare(left, [&**right]),
            Expr::Between {
                lhs, start, end, ..
            } => self.compare(lhs, [&**start, &**end]),
            Expr::InList { lhs, rhs, .. } => self.compare(lhs, rhs.iter().flatten()),
            Expr::InSelect { lhs, rhs, .. } => self.compare(lhs, [&Expr::Subquery(rhs.clone())]),
            Expr::Binary(left, operator, right) => {
                rules::binary(self.operand(left)?, *operator, self.operand(right)?)
            }
            Expr::Collate(inner, _) | Expr::Unary(UnaryOperator::Positive, inner) => {
                self.expr(inner)
            }
            Expr::Unary(UnaryOperator::Not, inner)
            | Expr::IsNull(inner)
            | Expr::NotNull(inner)
            | Expr::InTable { lhs: inner, .. } => self.expr(inner).map(|_| Meaning::Other),
            Expr::Unary(_, inner) => rules::number(self.operand(inner)?),
            Expr::Like { lhs, rhs, .. } => self.all([&**lhs, &**rhs]).map(|_| Meaning::Other),
            Expr::Exists(select) => self.select(select, None).map(|_| Meaning::Other),
            Expr::Parenthesized(_) | Expr::Subquery(_) => {
                Ok(self.row(expr)?.first().map_or(Meaning::Other, |it| it.1))
            }
            Expr::Cast { expr, type_name } => rules::cast(
                self.operand(expr)?,
                &plain(type_name.as_ref().map_or("", |it| &it.name)),
            ),
            Expr::Case {
                base,
                when_then_pairs,
                else_expr,
            } => {
                let conditions = when_then_pairs.iter().map(|it| &it.0);
                match base {
                    Some(base) => self.compare(base, conditions).map(drop)?,
                    None => self.all(conditions).map(drop)?,
                }
                let results = self.all(
                    when_then_pairs
                        .iter()
                        .map(|it| &it.1)
                        .chain(else_expr.as_deref()),
                )?;
                Ok(rules::one_of(&results))
            }
            Expr::FunctionCall {
                name,
                args,
                order_by,
                filter_over,
                ..
            } => {
                if let Some(FunctionCallOrder::SortList(order)) = order_by {
                    self.all(order.iter().map(|it| &it.expr))?;
                }
                self.filter_and_window(filter_over.as_ref())?;
                rules::function(&plain(&name.0), &self.all(args.iter().flatten())?)
            }
            Expr::FunctionCallStar { filter_over, .. } => self
                .filter_and_window(filter_over.as_ref())
                .map(|()| Meaning::Number),
            Expr::Literal(_) | Expr::Raise(..) | Expr::Variable(_) => Ok(rules::literal(expr)),
        }
    }

    fn filter_and_window(&mut self, tail: Option<&FunctionTail>) -> Checked<()> {
        self.all(tail.and_then(|it| it.filter_clause.as_deref()))?;
        match tail.and_then(|it| it.over_clause.as_deref()) {
            Some(Over::Window(window)) => self.window(window),
            _ => Ok(()),
        }
    }

    /// `RANGE 7 PRECEDING` subtracts from the values that it is ordered by.
    fn window(&mut self, window: &Window) -> Checked<()> {
        self.all(window.partition_by.iter().flatten())?;
        let order = self.all(window.order_by.iter().flatten().map(|it| &it.expr))?;
        let range = window
            .frame_clause
            .iter()
            .filter(|it| it.mode == FrameMode::Range);
        let mut bounds = range.flat_map(|it| it.end.iter().chain([&it.start]));
        if bounds.any(|it| matches!(it, FrameBound::Preceding(_) | FrameBound::Following(_))) {
            order.first().copied().map(rules::number).transpose()?;
        }
        Ok(())
    }
}
