//! What the planner assumes of data that it never sees. Only the ranking of plans depends on these numbers.

use super::restriction::{Restriction, Test};
use super::{Access, Bound, Key};
use crate::program::{Expr, Set};
use crate::table::Table;
use crate::value::Kind;

const TABLE_ROWS: f64 = 1e6;
/// The rows that a limit asks for.
pub(super) const WANTED_ROWS: f64 = 30.0;
/// The rows that have the value of a joined row. Without this, a selective filter on the other table would seem worthless.
const JOINED_ROWS: f64 = 10.0;
/// The cost of finding a key, where the next row of a range costs 1.
pub(super) const SEEK_COST: f64 = 4.0;

/// The share of rows that have one value. The first field of an index tells most rows apart.
fn equal_share(kind: &Kind, is_first: bool) -> f64 {
    match kind {
        Kind::Bool => 0.5,
        Kind::Enum(variants) => 1.0 / variants.names.len().max(1) as f64,
        Kind::Compound(_) => 0.01,
        _ if is_first => 0.001,
        _ => 0.03,
    }
}

/// The share of rows on one side of a bound. A number in the SQL, as in `stock > 0`, usually leaves out only a few.
fn range_share(kind: &Kind, bound: &Expr) -> f64 {
    if matches!(bound, Expr::Constant(_)) && (kind.scale().is_some() || *kind == Kind::Float) {
        0.6
    } else {
        0.3
    }
}

fn set_size(set: &Set) -> f64 {
    if let Set::Values(values) = set {
        values.len() as f64
    } else {
        20.0
    }
}

/// The share of rows that meet a condition.
pub(super) fn condition_share(
    table: &Table,
    restrictions: &[Restriction<'_>],
    condition: usize,
) -> f64 {
    let Some(Restriction { field, test, .. }) =
        restrictions.iter().find(|it| it.condition == condition)
    else {
        return 0.5;
    };
    let equal = equal_share(&table.fields[*field].kind, true);
    match test {
        Test::Equal(_) | Test::EqualInLowercase(_) | Test::Item(_) => equal,
        Test::In(set) => (equal * set_size(set)).min(0.9),
        Test::Like(..) => 0.001,
        Test::From(bound, _) | Test::To(bound, _) => range_share(&table.fields[*field].kind, bound),
        Test::Absent | Test::Present => 0.5,
    }
}

/// The ranges that an access reads, and the keys in all of them.
pub(super) fn access(table: &Table, access: &Access) -> (f64, f64) {
    let order = &table.orders[access.order];
    let (mut ranges, mut rows) = (
        1.0,
        TABLE_ROWS * order.conditions.iter().map(|_| 0.4).product::<f64>(),
    );
    for (key, part) in access.keys.iter().zip(&order.parts) {
        let (kind, is_first) = (&table.fields[part.field].kind, rows > TABLE_ROWS / 100.0);
        rows *= match (key, kind) {
            (Key::Absent, _) => 0.5,
            (Key::Equal(Expr::Column(_)), Kind::Integer | Kind::Text | Kind::Uuid) if is_first => {
                JOINED_ROWS / TABLE_ROWS
            }
            _ => equal_share(kind, is_first),
        };
        if let Key::In(set) = key {
            ranges *= set_size(set);
        }
    }
    for bound in &access.bounds {
        rows *= match bound {
            Bound::Present => 0.5,
            Bound::From(bound, _) | Bound::To(bound, _) if access.bounds.len() == 1 => {
                range_share(&order.parts[access.keys.len()].kind, bound)
            }
            Bound::From(..) | Bound::To(..) => 0.1,
            Bound::Prefix(..) => 0.001,
        };
    }
    let keys = match &access.totals {
        Some(totals) if totals.depth == access.keys.len() => 0.5,
        _ if access.is_unique => 1.0,
        Some(_) => (rows / 100.0).max(2.0),
        None => rows.max(2.0),
    };
    (ranges, ranges * keys)
}
