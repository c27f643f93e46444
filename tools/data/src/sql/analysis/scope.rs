//! The columns that an expression can name, with their meanings.

use hostd_schema::Type;
use sqlite3_parser::ast::{As, Expr, JoinConstraint, JoinOperator, JoinType, QualifiedName};

use super::meaning::{Checked, Meaning, plain};
use crate::sql::exact::Enums;
use crate::sql::query::distinct;
use crate::sql::table::Shared;
use crate::sql::values::Kind;

/// The columns of `json_each` and `json_tree`.
const JSON_COLUMNS: [&str; 8] = [
    "key", "value", "type", "atom", "id", "parent", "fullkey", "path",
];

#[derive(Clone, Default)]
pub(super) struct Column {
    pub(super) plugin: String,
    pub(super) table: String,
    pub(super) name: String,
    pub(super) meaning: Meaning,
    /// Whether `USING` or `NATURAL` has joined it with an earlier column, so that `*` leaves it out.
    pub(super) is_merged: bool,
}

impl Column {
    pub(super) fn new(name: String, meaning: Meaning) -> Self {
        Self {
            name,
            meaning,
            ..Self::default()
        }
    }
}

pub(super) fn alias((As::As(name) | As::Elided(name)): &As) -> String {
    plain(&name.0)
}

/// The name of a result's column that has no alias.
pub(super) fn column_name(expr: &Expr) -> String {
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
pub(super) fn unite(columns: &mut Vec<Column>, further: Vec<Column>) {
    if columns.is_empty() {
        *columns = further;
    } else if columns.len() == further.len() {
        for (column, other) in columns.iter_mut().zip(further) {
            column.meaning = column.meaning.or(other.meaning);
        }
    }
}

/// Renames the columns whose names have come before, as SQLite does.
pub(super) fn name_apart(columns: &mut [Column]) {
    let names = distinct(columns.iter().map(|it| &*it.name));
    for (column, name) in columns.iter_mut().zip(names) {
        column.name = name;
    }
}

/// The meaning of a column's name. Later columns hide earlier ones.
pub(super) fn find(scope: &[Column], expr: &Expr) -> Option<Meaning> {
    let name = column_name(expr);
    let mut named = scope.iter().filter(|it| it.name == name);
    let found = match expr {
        Expr::Qualified(table, _) => named.rfind(|it| it.table == plain(&table.0)),
        Expr::DoublyQualified(plugin, table, _) => {
            named.rfind(|it| it.table == plain(&table.0) && it.plugin == plain(&plugin.0))
        }
        _ => named.rfind(|it| !it.is_merged),
    };
    let is_builtin = ["true", "false", "rowid", "json", "root"].contains(&&*name);
    found
        .map(|it| it.meaning)
        .or(is_builtin.then_some(Meaning::Other))
}

/// Marks the columns of a joined table that are compared with earlier ones by their names.
pub(super) fn merge(
    earlier: &[Column],
    joined: &mut [Column],
    operator: JoinOperator,
    constraint: Option<&JoinConstraint>,
) -> Checked<()> {
    for column in joined {
        let is_compared = match (constraint, operator) {
            (Some(JoinConstraint::Using(names)), _) => {
                names.iter().any(|it| plain(&it.0) == column.name)
            }
            (_, JoinOperator::TypedJoin(Some(kind))) => kind.contains(JoinType::NATURAL),
            _ => false,
        };
        if is_compared && let Some(twin) = earlier.iter().find(|it| it.name == column.name) {
            if !twin.meaning.is_like(column.meaning) {
                return Err(format!(
                    "the columns named {} have different types; join them with ON",
                    column.name
                ));
            }
            column.is_merged = true;
        }
    }
    Ok(())
}

/// The columns of a plugin's table, or of a function that gives a table.
pub(super) fn table(shared: &Shared, enums: &Enums, table: &QualifiedName) -> Option<Vec<Column>> {
    let plugin = table.db_name.as_ref().map(|it| plain(&it.0));
    let name = match &plugin {
        Some(plugin) => format!("{plugin}.{}", plain(&table.name.0)),
        None => plain(&table.name.0),
    };
    let found = shared.source.all_tables().iter().find(|it| {
        name.eq_ignore_ascii_case(&it.name)
            || name.eq_ignore_ascii_case(&format!("{}.{}", it.plugin, it.name))
    });
    let Some(found) = found else {
        let is_json = ["json_each", "json_tree", "jsonb_each", "jsonb_tree"].contains(&&*name);
        return is_json.then(|| {
            JSON_COLUMNS
                .map(|it| Column::new(it.into(), Meaning::Other))
                .into()
        });
    };
    let fields = found
        .columns
        .iter()
        .zip(distinct(found.columns.iter().map(|it| &*it.name)));
    let columns = fields
        .filter(|it| shared.secrets || !it.0.is_secret)
        .map(|(field, name)| {
            let meaning = match (Kind::of(field), &field.ty) {
                (Kind::Timestamp | Kind::Date, _) => Meaning::Instant,
                (Kind::Duration, _) => Meaning::Duration,
                (Kind::Integer | Kind::Real, _) => Meaning::Declared,
                (_, Type::List(item)) => enums
                    .exact(found.schema.resolve(item))
                    .map_or(Meaning::Other, Meaning::Items),
                (_, ty) => enums.exact(ty).map_or(Meaning::Other, Meaning::Exact),
            };
            Column {
                plugin: plugin.clone().unwrap_or_default(),
                ..Column::new(name.to_ascii_lowercase(), meaning)
            }
        });
    Some(columns.collect())
}
