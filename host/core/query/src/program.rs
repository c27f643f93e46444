//! A query whose names and types are resolved. It says what the result is, and not how to find it.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::problem::Place;
use crate::table::{Field, Table};
use crate::value::{Kind, Value};

#[derive(Debug, Default)]
pub(crate) struct Program {
    pub(crate) arguments: Vec<Field>,
    /// Each mention of a table has a *slot*, which holds its current row.
    pub(crate) slots: Vec<Slot>,
    /// Each subquery comes before the one that has it, so the last is the whole query.
    pub(crate) selects: Vec<Select>,
}

#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) table: Arc<Table>,
    pub(crate) alias: String,
    pub(crate) is_left: bool,
    /// The fields that the query uses.
    pub(crate) used: BTreeSet<usize>,
    pub(crate) at: Place,
}

/// Some slots, with a bit for each.
pub(crate) type Slots = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Column {
    pub(crate) slot: usize,
    pub(crate) field: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Select {
    /// Its own slots, in the written order.
    pub(crate) from: Vec<usize>,
    pub(crate) conditions: Vec<Condition>,
    /// The arguments of its optional filters.
    pub(crate) optional: Vec<usize>,
    pub(crate) grouping: Option<Grouping>,
    /// `ORDER BY`, and then the keys that break its ties.
    pub(crate) order: Vec<Term>,
    pub(crate) limit: Option<Expr>,
    pub(crate) offset: Option<Expr>,
    /// Whether its user needs only the first rows.
    pub(crate) stops_early: bool,
    pub(crate) output: Output,
    /// The columns of enclosing queries that it uses.
    pub(crate) outer: BTreeSet<Column>,
    pub(crate) at: Place,
}

/// A part of `WHERE` or `ON` that must hold by itself.
#[derive(Debug)]
pub(crate) struct Condition {
    pub(crate) expr: Expr,
    /// The slot whose `LEFT JOIN` it belongs to.
    pub(crate) join: Option<usize>,
    /// For an optional filter, the position of its argument in [`Select::optional`].
    pub(crate) optional: Option<usize>,
    /// The steps of the budget that a copy of it takes. It can be far larger than its text.
    pub(crate) size: usize,
    pub(crate) at: Place,
}

#[derive(Debug, Default)]
pub(crate) struct Grouping {
    pub(crate) keys: Vec<Expr>,
    pub(crate) aggregates: Vec<Aggregate>,
    pub(crate) having: Option<Expr>,
    /// If all that it computes is the `min` or `max` of one table's field: the order whose first value that is.
    pub(crate) extreme: Option<Term>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) function: Function,
    /// `None` for `count(*)`.
    pub(crate) argument: Option<Expr>,
    pub(crate) is_distinct: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Count,
    Sum,
    Min,
    Max,
}

#[derive(Debug)]
pub(crate) struct Term {
    pub(crate) expr: Expr,
    pub(crate) kind: Kind,
    pub(crate) is_descending: bool,
    /// Whether absent values are greater than all others, unlike in an index.
    pub(crate) has_greatest_nulls: bool,
    pub(crate) text: String,
}

impl Term {
    #[inline]
    pub(crate) fn compare(&self, one: &Value<'_>, other: &Value<'_>) -> Ordering {
        let is_flipped = self.has_greatest_nulls && one.is_null() != other.is_null();
        if is_flipped == self.is_descending {
            one.cmp(other)
        } else {
            other.cmp(one)
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    Constant(Value<'static>),
    Argument(usize),
    Column(Column),
    /// By its position in [`Grouping::aggregates`].
    Aggregate(usize),
    Not(Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Compare(Comparison, Box<[Expr; 2]>),
    IsNull(Box<Expr>),
    In(Box<Expr>, Set),
    Exists(usize),
    Subquery(usize),
    /// Conditions and results in turn, and then the result without any.
    Case(Vec<Expr>),
    Coalesce(Vec<Expr>),
    Arithmetic(Operator, Box<[Expr; 2]>),
    /// With the escape character.
    Like(Box<[Expr; 2]>, Option<u8>),
    Concat(Box<[Expr; 2]>),
    Lower(Box<Expr>),
    Absolute(Box<Expr>),
    /// The float of an integer.
    Float(Box<Expr>),
    /// The day of a timestamp, in UTC.
    Date(Box<Expr>),
    /// The start of a timestamp's period, in UTC.
    Truncate(Period, Box<Expr>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Period {
    /// Its length. Periods are counted from a Monday, so that weeks begin on one.
    Seconds(u32),
    Months(u8),
}

/// What stands after `IN`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Set {
    Values(Vec<Expr>),
    /// With the kind of its items.
    List(Box<Expr>, Kind),
    Select(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    #[inline]
    pub(crate) fn holds(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::Unequal => ordering.is_ne(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }

    /// The same with its sides swapped.
    pub(crate) fn mirrored(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            same => same,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    /// Integers are truncated.
    Divide,
    /// Of integers, with halves away from zero.
    DivideRounded,
    Remainder,
}

/// How a row, or a part of one, is written in the value encoding.
#[derive(Debug, Default)]
pub(crate) enum Output {
    /// For `EXISTS`.
    #[default]
    Nothing,
    /// For `IN`, and for a subquery inside an expression.
    Operand(Expr),
    /// With the name of its field, for a value that does not fit.
    Value(Expr, Encoding, String),
    /// A field whose stored bytes are those of the result.
    Copy(Column),
    Record(Vec<([u8; 3], Output)>),
    /// Absent if left joins have found no row for any of these slots.
    IfJoined(Slots, Box<Output>),
    /// With the `01` of an option, or empty.
    Option(Box<Output>),
    /// All rows of a subquery.
    List(usize),
    /// The only row of a subquery.
    One(usize),
}

#[derive(Debug)]
pub(crate) enum Encoding {
    Bool,
    Integer(RangeInclusive<i128>),
    F32,
    F64,
    /// With the length that it must have.
    Bytes(Option<usize>),
    /// The bytes for each variant.
    Variants(Vec<Vec<u8>>),
}

impl Expr {
    pub(crate) fn compare(comparison: Comparison, one: Self, other: Self) -> Self {
        Self::Compare(comparison, [one, other].into())
    }

    /// The expressions directly inside it, and the subquery that it runs.
    pub(crate) fn parts(&self) -> (Vec<&Self>, Option<usize>) {
        match self {
            Self::Constant(_) | Self::Argument(_) | Self::Column(_) | Self::Aggregate(_) => {
                (Vec::new(), None)
            }
            Self::Not(one)
            | Self::IsNull(one)
            | Self::Lower(one)
            | Self::Absolute(one)
            | Self::Float(one)
            | Self::Date(one)
            | Self::Truncate(_, one) => (vec![one], None),
            Self::And(all) | Self::Or(all) | Self::Case(all) | Self::Coalesce(all) => {
                (all.iter().collect(), None)
            }
            Self::Compare(_, both)
            | Self::Arithmetic(_, both)
            | Self::Like(both, _)
            | Self::Concat(both) => (both.iter().collect(), None),
            Self::Exists(select) | Self::Subquery(select) => (Vec::new(), Some(*select)),
            Self::In(value, set) => {
                let (mut parts, select) = set.parts();
                parts.push(value);
                (parts, select)
            }
        }
    }
}

impl Set {
    pub(crate) fn parts(&self) -> (Vec<&Expr>, Option<usize>) {
        match self {
            Self::Values(values) => (values.iter().collect(), None),
            Self::List(list, _) => (vec![list], None),
            Self::Select(select) => (Vec::new(), Some(*select)),
        }
    }
}

impl Output {
    /// Its expressions, with the columns that it copies, and the subqueries that fill it.
    pub(crate) fn parts(&self, expressions: &mut Vec<Expr>, selects: &mut Vec<usize>) {
        match self {
            Self::Nothing => {}
            Self::Operand(expr) | Self::Value(expr, ..) => expressions.push(expr.clone()),
            Self::Copy(column) => expressions.push(Expr::Column(*column)),
            Self::Record(fields) => fields
                .iter()
                .for_each(|(_, it)| it.parts(expressions, selects)),
            Self::IfJoined(_, inner) | Self::Option(inner) => inner.parts(expressions, selects),
            Self::List(select) | Self::One(select) => selects.push(*select),
        }
    }
}

impl Select {
    pub(crate) fn slots(&self) -> Slots {
        self.from.iter().fold(0, |slots, slot| slots | 1 << slot)
    }

    /// What it computes of each row or group that passes its conditions. A subquery that fills a field counts as `EXISTS`.
    pub(crate) fn results(&self) -> Vec<Expr> {
        let (mut expressions, mut selects) = (Vec::new(), Vec::new());
        self.output.parts(&mut expressions, &mut selects);
        expressions.extend(selects.into_iter().map(Expr::Exists));
        expressions.extend(self.order.iter().map(|term| term.expr.clone()));
        expressions.extend(self.grouping.iter().filter_map(|it| it.having.clone()));
        expressions
    }
}

impl Program {
    pub(crate) fn field(&self, column: Column) -> &Field {
        &self.slots[column.slot].table.fields[column.field]
    }

    /// The columns on which an expression depends, also through subqueries, but not through aggregates.
    pub(crate) fn columns(&self, expr: &Expr) -> BTreeSet<Column> {
        match expr {
            Expr::Column(column) => [*column].into(),
            _ => self.columns_of_parts(expr.parts()),
        }
    }

    pub(crate) fn columns_of_parts(
        &self,
        (parts, select): (Vec<&Expr>, Option<usize>),
    ) -> BTreeSet<Column> {
        let inner = select
            .iter()
            .flat_map(|select| &self.selects[*select].outer)
            .copied();
        parts
            .into_iter()
            .flat_map(|part| self.columns(part))
            .chain(inner)
            .collect()
    }

    pub(crate) fn slots_of(&self, expr: &Expr) -> Slots {
        slots_of(&self.columns(expr))
    }
}

pub(crate) fn slots_of(columns: &BTreeSet<Column>) -> Slots {
    columns
        .iter()
        .fold(0, |slots, column| slots | 1 << column.slot)
}
