//! The ranges of keys that have all rows for which some conditions hold.

use hostd_protocol::rows::read::{AFTER_ALL, KeyRange};
use hostd_schema::{Cell, Type, decimal, uuid};
use rusqlite::types::ValueRef;

use super::decimal::{Decimal, Rounding};
use super::table::Table;
use super::values::{DAY_NS, EXACT_FLOATS, Kind, NAN, big_integer, item_text, text_of, unranked};

/// With more ranges than this, a scan is faster.
pub(super) const RANGES_MAX: usize = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    /// As `Equal`, and NULL is NULL.
    Is,
    IsNull,
    In,
    /// A list has the item.
    Match,
    Above,
    AtLeast,
    Below,
    AtMost,
}

impl Operator {
    pub(super) fn is_equality(self) -> bool {
        !matches!(
            self,
            Self::Above | Self::AtLeast | Self::Below | Self::AtMost
        )
    }
}

/// A condition with its values.
pub(super) struct Condition {
    pub(super) column: usize,
    pub(super) operator: Operator,
    /// The [place](Table::place) of each value; `None` if one has none.
    pub(super) places: Option<Vec<KeyRange>>,
}

impl Table {
    /// Where a value is among the keys of a column: those before the range are less, and those after it greater. Those
    /// inside are equal, unless they are floats. `None` if that depends on how SQLite converts types.
    pub(super) fn place(&self, number: usize, value: ValueRef<'_>) -> Option<KeyRange> {
        let (column, kind) = (&self.columns[number], self.kinds[number]);
        let at = |cell: Cell<'_>| {
            let mut key = Vec::new();
            column.push_key(&cell, &mut key).ok()?;
            Some(KeyRange::prefix(&key))
        };
        let before = |cell| {
            at(cell).map(|it| KeyRange {
                end: it.start.clone(),
                ..it
            })
        };
        match (kind, value) {
            (_, ValueRef::Null) => at(Cell::Absent),
            (Kind::Text, _) => at(Cell::Text(text_of(value)?)),
            (Kind::Uuid, _) => at(Cell::Uuid(uuid::parse(text_of(value)?)?)),
            (Kind::Ranked, ValueRef::Blob(blob)) => at(Cell::Text(unranked(blob)?)),
            (Kind::Decimal, ValueRef::Blob(blob)) => {
                let (&Type::Decimal(scale), number) = (&column.ty, Decimal::decode(blob)?) else {
                    return None;
                };
                let next = Cell::Decimal(
                    number
                        .round(scale.into(), Rounding::Ceiling)?
                        .units_at(scale)?,
                    scale,
                );
                if number.scale <= scale {
                    at(next)
                } else {
                    before(next)
                }
            }
            (Kind::Blob, ValueRef::Blob(bytes)) => at(Cell::Bytes(bytes)),
            (Kind::Boolean, ValueRef::Integer(number @ (0 | 1))) => at(Cell::Bool(number == 1)),
            (Kind::Integer | Kind::Duration, _) => match value {
                ValueRef::Integer(number) => at(Cell::Integer(number.into())),
                ValueRef::Blob(digits) => at(Cell::Integer(big_integer(digits)?.into())),
                ValueRef::Real(number) if number.abs() >= EXACT_FLOATS => None,
                ValueRef::Real(number) if number.fract() == 0.0 => {
                    at(Cell::Integer(number as i128))
                }
                ValueRef::Real(number) => before(Cell::Integer(number.ceil() as i128)),
                ValueRef::Text([] | [b'A'..=u8::MAX, ..]) => before(Cell::Integer(1 << 63)),
                _ => at(Cell::Integer(text_of(value)?.parse::<i64>().ok()?.into())),
            },
            (Kind::Real, _) => {
                let number = match value {
                    ValueRef::Integer(number) => number as f64,
                    ValueRef::Real(number) => number,
                    ValueRef::Text(NAN) => {
                        return Some(KeyRange {
                            start: at(Cell::Float(f64::INFINITY))?.end,
                            end: vec![AFTER_ALL],
                        });
                    }
                    _ => return None,
                };
                // The neighbours take in -0, a rounded integer, and what an `f32` has for its digits.
                let (least, most) = match column.ty {
                    Type::F32 => (
                        (number as f32).next_down().into(),
                        (number as f32).next_up().into(),
                    ),
                    _ => (number.next_down(), number.next_up()),
                };
                Some(KeyRange {
                    start: at(Cell::Float(least))?.start,
                    end: at(Cell::Float(most))?.end,
                })
            }
            (Kind::Timestamp | Kind::Date, _) => {
                let instant = Cell::parse_instant(text_of(value)?)?;
                let day = instant.div_euclid(DAY_NS) as i32;
                match column.ty {
                    Type::Date if instant % DAY_NS == 0 => at(Cell::Date(day)),
                    Type::Date => before(Cell::Date(day + 1)),
                    // With a correction, several times have the first or the last date.
                    Type::Time if !(1..u64::MAX.into()).contains(&instant) => None,
                    _ => at(Cell::Timestamp(instant)),
                }
            }
            (Kind::Json, _) => {
                let (Type::List(ty), item) = (&column.ty, item_text(value)?) else {
                    return None;
                };
                match self.source.schema.resolve(ty) {
                    Type::Decimal(scale) => at(Cell::Integer(decimal::parse(&item, *scale)?)),
                    Type::Uuid => at(Cell::Uuid(uuid::parse(&item)?)),
                    ty @ Type::Enum(variants) if ty.is_ordered_enum() => at(Cell::Integer(
                        variants.iter().position(|it| it.name == item)? as i128,
                    )),
                    Type::Text | Type::Enum(_) => at(Cell::Text(&item)),
                    ty if ty.integers().is_some() => {
                        at(Cell::Integer(item.parse::<i64>().ok()?.into()))
                    }
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Sorted ranges that do not overlap, for keys that are made of these columns. `None` if an equality cannot be used.
    pub(super) fn ranges(
        &self,
        columns: &[usize],
        conditions: &[Condition],
    ) -> Option<Vec<KeyRange>> {
        let (mut prefixes, mut last) = (vec![Vec::new()], vec![KeyRange::prefix(&[])]);
        for &column in columns {
            let own = || conditions.iter().filter(|it| it.column == column);
            let is_float = self.kinds[column] == Kind::Real;
            let equalities = own().filter(|it| it.operator.is_equality());
            if let Some(equality) = equalities.min_by_key(|it| it.operator == Operator::In) {
                let places = equality
                    .places
                    .as_ref()
                    .filter(|it| it.len() * prefixes.len() <= RANGES_MAX)?;
                if !is_float {
                    let keys = places.iter().filter(|it| it.start < it.end);
                    prefixes = keys
                        .flat_map(|key| prefixes.iter().map(|it| [&it[..], &key.start].concat()))
                        .collect();
                    continue;
                }
                last.clone_from(places);
            } else {
                last = Vec::from_iter(own().try_fold(KeyRange::prefix(&[]), |range, it| {
                    narrow(range, it, is_float)
                }));
            }
            if is_float && last.iter().any(|it| it.end == [AFTER_ALL]) {
                // An index with the encoding 0 has negative NaNs before all numbers.
                let end = self.place(column, ValueRef::Real(f64::NEG_INFINITY))?.start;
                last.push(KeyRange {
                    start: PRESENT.into(),
                    end,
                });
            }
            break;
        }
        let ranges = prefixes.iter().flat_map(|prefix| {
            last.iter().map(|it| KeyRange {
                start: [&prefix[..], &it.start].concat(),
                end: [&prefix[..], &it.end].concat(),
            })
        });
        let mut ranges: Vec<_> = ranges.filter(|it| it.start < it.end).collect();
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.start <= kept.end;
            if overlaps && next.end > kept.end {
                kept.end = std::mem::take(&mut next.end);
            }
            overlaps
        });
        Some(ranges)
    }
}

/// The first key after those of absent values.
const PRESENT: [u8; 1] = [1];

/// The part of a range for which an inequality can hold. It holds for no row if its value is NULL.
fn narrow(range: KeyRange, condition: &Condition, is_float: bool) -> Option<KeyRange> {
    let (mut start, mut end) = (range.start.max(PRESENT.into()), range.end);
    if let Some(places) = &condition.places {
        let place = places.first()?.clone();
        match condition.operator {
            Operator::Above if !is_float => start = start.max(place.end),
            Operator::Below if !is_float => end = end.min(place.start),
            Operator::Above | Operator::AtLeast => start = start.max(place.start),
            _ => end = end.min(place.end),
        }
    }
    Some(KeyRange { start, end })
}
