//! The tables of a `FROM` clause, and the columns that names stand for.

use std::fmt::Write as _;

use hostd_schema::Type;
use sqlite3_parser::ast::{
    As, Expr, FromClause, JoinConstraint, JoinOperator, JoinType, QualifiedName, SelectTable,
};

use super::{Checker, clause};
use crate::quoted;
use crate::sql::Checked;
use crate::sql::analysis::fields;
use crate::sql::analysis::shape::Shape;
use crate::sql::analysis::unify::{Use, unify};
use crate::sql::analysis::value::{Ty, Value, list};
use crate::sql::query::distinct;

/// The columns of `json_each` and `json_tree`. `*` leaves out the last three.
const JSON_COLUMNS: [(&str, Ty); 11] = [
    ("key", Ty::Any),
    ("value", Ty::Any),
    ("type", Ty::Text),
    ("atom", Ty::Any),
    ("id", Ty::Integer),
    ("parent", Ty::Integer),
    ("fullkey", Ty::Text),
    ("path", Ty::Text),
    ("json", Ty::Json),
    ("root", Ty::Text),
    ("rowid", Ty::Integer),
];

/// All names are in lower case.
#[derive(Clone, Default)]
pub(in crate::sql::analysis) struct Column {
    plugin: String,
    pub(super) table: String,
    pub(super) name: String,
    pub(in crate::sql::analysis) value: Value,
    /// Whether `USING` or `NATURAL` has joined it with another column, so that it needs the name of its table.
    pub(super) is_merged: bool,
    /// Whether `*` leaves it out.
    pub(super) is_hidden: bool,
}

impl Column {
    pub(super) fn new(name: String, value: Value) -> Self {
        Self {
            name,
            value,
            ..Self::default()
        }
    }

    /// Whether SQL that was checked for one of the two is right for the other.
    pub(super) fn has_form_of(&self, Self { value: other, .. }: &Self) -> bool {
        let own = &self.value;
        (own.ty == other.ty || (own.ty.is_decimal() && other.ty.is_decimal()))
            && own.has_placeholder == other.has_placeholder
            && (own.exact.is_some(), own.is_rounded) == (other.exact.is_some(), other.is_rounded)
            && (own.shape.is_none() || own.shape == other.shape)
    }

    fn is_named(&self, expr: &Expr, name: &str) -> bool {
        // SQLite names an expression by its text, whose spaces the parser does not keep.
        let is_same = self.name == name
            || (name.contains(['(', ' ', '+', '-', '*', '/'])
                && self.name.replace(' ', "") == name.replace(' ', ""));
        is_same
            && match expr {
                Expr::Qualified(table, _) => self.table == plain(table.0),
                Expr::DoublyQualified(plugin, table, _) => {
                    self.table == plain(table.0) && self.plugin == plain(plugin.0)
                }
                _ => !self.is_merged,
            }
    }
}

/// A name without quotes, and in lower case.
pub(super) fn plain(name: &str) -> String {
    rusqlite::vtab::dequote(name).to_ascii_lowercase()
}

pub(super) fn alias((As::As(name) | As::Elided(name)): &As) -> String {
    plain(name.0)
}

/// The name of a result's column that has no alias.
pub(super) fn column_name(expr: &Expr) -> String {
    match expr {
        Expr::Id(name) => plain(name.0),
        Expr::Name(name) | Expr::Qualified(_, name) | Expr::DoublyQualified(_, _, name) => {
            plain(name.0)
        }
        Expr::Collate(inner, _) => column_name(inner),
        Expr::Parenthesized(inner) => column_name(&inner[0]),
        _ => expr.to_string().to_ascii_lowercase(),
    }
}

/// The columns of a checked `SELECT`, as a query around it reads them.
pub(super) fn read_as(columns: Vec<Column>, table: &str) -> Vec<Column> {
    let read = |(it, number): (Column, usize)| {
        Column::new(it.name, it.value.read_by(format!("{table}.column{number}")))
    };
    columns.into_iter().zip(1..).map(read).collect()
}

/// Joins the columns with this name, and returns the condition.
fn merge(
    earlier: &mut Vec<Column>,
    joined: &mut [Column],
    name: &str,
    kind: JoinType,
) -> Checked<String> {
    let find = |all: &[Column]| all.iter().position(|it| it.name == name && !it.is_merged);
    let (left, right) = find(earlier)
        .zip(find(joined))
        .ok_or_else(|| format!("join the columns named {name} with ON"))?;
    let both = [earlier[left].value.clone(), joined[right].value.clone()];
    let (mut compared, mut chosen) = (both.clone(), both);
    unify(&mut compared, Use::Equality)?;
    joined[right].is_merged = true;
    // Only in such a join can a row lack the left column.
    if kind.contains(JoinType::RIGHT) {
        let value = unify(&mut chosen, Use::Choice)?.like(format!("coalesce({})", list(&chosen)));
        earlier[left].is_merged = true;
        earlier.insert(left, Column::new(name.into(), value));
    }
    Ok(format!("{} = {}", compared[0].sql, compared[1].sql))
}

impl<'q> Checker<'q> {
    /// The value of a name. The innermost `SELECT` comes first, and there a column before an alias.
    pub(super) fn name(&mut self, expr: &Expr) -> Checked<Value> {
        let name = column_name(expr);
        for (depth, level) in self.levels.iter_mut().rev().enumerate() {
            if let Some(column) = level.columns.iter().find(|it| it.is_named(expr, &name)) {
                level.grouping.read(&column.value);
                return Ok(column.value.clone());
            }
            match level.results.iter().find(|it| it.0.is_named(expr, &name)) {
                Some((_, true)) if depth > 0 => {
                    return Err(format!(
                        "a subquery cannot read the aggregate {expr}; compute it with WITH"
                    ));
                }
                Some((Column { value, .. }, _)) => return Ok(value.clone().in_parentheses()),
                None => {}
            }
        }
        match &*name {
            // SQLite needs these words after `IS`.
            "true" | "false" => Ok(Value {
                sql: name.clone(),
                ..Value::constant((name == "true").into(), Ty::Boolean)
            }),
            _ => Err(format!(
                "hostctl cannot tell which column {expr} is; join its table earlier, or give it an alias with AS"
            )),
        }
    }

    /// The SQL of the clause, and the columns of all its tables.
    pub(super) fn from(&mut self, from: &'q FromClause<'q>) -> Checked<(String, Vec<Column>)> {
        let (mut sql, mut all) = self.source(from.select.ok_or("FROM needs a table")?, &[])?;
        for join in from.joins.iter().flatten() {
            let (table, mut columns) = self.source(&join.table, &all)?;
            let kind = if let JoinOperator::TypedJoin(Some(kind)) = join.operator {
                kind
            } else {
                JoinType::INNER
            };
            let names: Vec<_> = match &join.constraint {
                Some(JoinConstraint::Using(names)) => names.iter().map(|it| plain(it.0)).collect(),
                _ if kind.contains(JoinType::NATURAL) => {
                    let is_shared = |it: &&Column| {
                        !it.is_hidden
                            && !it.is_merged
                            && all.iter().any(|own| !own.is_hidden && own.name == it.name)
                    };
                    columns
                        .iter()
                        .filter(is_shared)
                        .map(|it| it.name.clone())
                        .collect()
                }
                _ => Vec::new(),
            };
            let mut conditions = names
                .iter()
                .map(|it| merge(&mut all, &mut columns, it, kind))
                .collect::<Checked<Vec<_>>>()?;
            all.extend(columns);
            if let Some(JoinConstraint::On(condition)) = &join.constraint {
                conditions.push(
                    self.seeing(&all, |checker| checker.expr(condition))?
                        .condition()?
                        .sql,
                );
            }
            let operator = match (
                kind.contains(JoinType::LEFT),
                kind.contains(JoinType::RIGHT),
            ) {
                (true, true) => "FULL JOIN",
                (true, false) => "LEFT JOIN",
                (false, true) => "RIGHT JOIN",
                _ if kind.contains(JoinType::CROSS) => "CROSS JOIN",
                _ => "JOIN",
            };
            _ = write!(
                sql,
                " {operator} {table}{}",
                clause("ON", &conditions, " AND ")
            );
        }
        Ok((sql, all))
    }

    /// Checks something with further columns in scope.
    fn seeing<T>(
        &mut self,
        columns: &[Column],
        check: impl FnOnce(&mut Self) -> Checked<T>,
    ) -> Checked<T> {
        let count = self.level().columns.len();
        self.level().columns.extend_from_slice(columns);
        let checked = check(self)?;
        self.level().columns.truncate(count);
        Ok(checked)
    }

    /// A table's alias in the SQL, which is its name if no other table has that.
    pub(super) fn new_alias(&mut self, name: &str) -> String {
        let alias = if self.aliases.contains(name) {
            format!("{name}#{}", self.aliases.len())
        } else {
            name.into()
        };
        if self.aliases.insert(alias.clone()) {
            quoted(&alias)
        } else {
            self.new_alias(&format!("{alias}#"))
        }
    }

    fn source(
        &mut self,
        source: &'q SelectTable<'q>,
        earlier: &[Column],
    ) -> Checked<(String, Vec<Column>)> {
        let (table, arguments, given) = match source {
            SelectTable::Table(table, given, _) => (table, Vec::new(), given),
            SelectTable::TableCall(table, arguments, given) => (
                table,
                self.seeing(earlier, |checker| {
                    checker.all(arguments.unwrap_or_default())
                })?,
                given,
            ),
            SelectTable::Select(select, given) => {
                let (rows, name) = (self.select(select, None, &[])?, given.as_ref().map(alias));
                let own = self.new_alias(name.as_deref().unwrap_or("subquery"));
                return Ok((
                    format!("({}) AS {own}", rows.sql),
                    of_table(read_as(rows.columns, &own), "", &name.unwrap_or_default()),
                ));
            }
            SelectTable::Sub(from, given) => {
                let (sql, mut columns) = self.from(from)?;
                // SQLite gives these columns another order, and their names come from SQLite.
                if self.shared.query.has_star() && columns.iter().any(|it| it.is_merged) {
                    return Err(
                        "write this join in parentheses as a subquery, or name its columns".into(),
                    );
                }
                if let Some(given) = given {
                    let hidden: Vec<_> = columns
                        .iter()
                        .map(|it| Column {
                            is_hidden: true,
                            is_merged: true,
                            ..it.clone()
                        })
                        .collect();
                    for column in &mut columns {
                        column.table = alias(given);
                    }
                    columns.extend(hidden);
                }
                return Ok((format!("({sql})"), columns));
            }
        };
        self.table(table, arguments, given.as_ref().map(alias))
    }

    /// A common table, a plugin's table, or a function that gives a table.
    pub(super) fn table(
        &mut self,
        table: &QualifiedName,
        arguments: Vec<Value>,
        given: Option<String>,
    ) -> Checked<(String, Vec<Column>)> {
        let (plugin, name) = (
            table.db_name.as_ref().map(|it| plain(it.0)),
            plain(table.name.0),
        );
        let (whole, given) = (
            plugin
                .as_ref()
                .map_or_else(|| name.clone(), |it| format!("{it}.{name}")),
            given.unwrap_or(name),
        );
        let (own, mut sql) = (self.new_alias(&given), table.to_string());
        let common = if plugin.is_none() {
            self.common_table(&whole)?
        } else {
            None
        };
        let columns = if let Some(columns) = common {
            read_as(columns, &own)
        } else if let Some(columns) = self.fields(&whole, &own).filter(|_| arguments.is_empty()) {
            columns
        } else if ["json_each", "json_tree"].contains(&&*whole) {
            let columns = json_columns(&whole, &arguments, &own)?;
            _ = write!(
                sql,
                "({})",
                list(&arguments.into_iter().map(Value::shown).collect::<Vec<_>>())
            );
            columns
        } else {
            return Err(format!(
                "hostctl does not know the types of {table}; `hostctl sql --tables` lists the tables"
            ));
        };
        Ok((
            format!("{sql} AS {own}"),
            of_table(columns, &plugin.unwrap_or_default(), &given),
        ))
    }

    /// The columns of the plugin's table with this name, which the SQL calls `own`.
    fn fields(&self, name: &str, own: &str) -> Option<Vec<Column>> {
        let mut tables = self.shared.source.all_tables().iter();
        let table = tables.find(|it| {
            name.eq_ignore_ascii_case(&it.name)
                || name.eq_ignore_ascii_case(&format!("{}.{}", it.plugin, it.name))
        })?;
        let fields = table
            .columns
            .iter()
            .zip(distinct(table.columns.iter().map(|it| &*it.name)));
        let columns = fields
            .filter(|it| self.shared.secrets || !it.0.is_secret)
            .map(|(field, name)| {
                Column::new(
                    name.to_ascii_lowercase(),
                    fields::stored(
                        Shape::new(table, &field.ty),
                        format!("{own}.{}", quoted(&name)),
                    ),
                )
            });
        Some(columns.collect())
    }
}

fn of_table(columns: Vec<Column>, plugin: &str, table: &str) -> Vec<Column> {
    let own = |it: Column| {
        let value = Value {
            written: it.name.clone(),
            is_column: true,
            ..it.value
        };
        Column {
            plugin: plugin.into(),
            table: table.into(),
            value,
            ..it
        }
    };
    columns.into_iter().map(own).collect()
}

fn json_columns(function: &str, arguments: &[Value], own: &str) -> Checked<Vec<Column>> {
    let shape = match (function, arguments) {
        ("json_each", [document]) => document.shape.clone(),
        ("json_each", [document, path]) => document.shape_at(path),
        _ => None,
    };
    let (item, is_list) = (
        shape.as_ref().and_then(Shape::item),
        shape.is_some_and(|it| matches!(*it.ty, Type::List(_))),
    );
    let column = |(at, (name, ty)): (usize, (&str, Ty))| {
        let sql = format!("{own}.{}", quoted(name));
        let value = match (name, &item) {
            ("value" | "atom", Some(item)) => fields::in_json(item.clone(), sql)?,
            ("value" | "atom", None) => Value {
                json_text: Some(format!(
                    "iif({own}.type IN ('true', 'false'), {own}.type, {sql})"
                )),
                ..Value::new(sql, ty)
            },
            ("key", Some(_)) => Value::new(sql, if is_list { Ty::Integer } else { Ty::Text }),
            _ => Value::new(sql, ty),
        };
        Ok(Column {
            is_hidden: at + 3 >= JSON_COLUMNS.len(),
            ..Column::new(name.into(), value)
        })
    };
    JSON_COLUMNS.into_iter().enumerate().map(column).collect()
}
