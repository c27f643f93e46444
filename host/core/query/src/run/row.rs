//! The current rows of a run. A field comes from the index entry if that has it, so a row is read only when another field is needed.

use std::cell::{Cell, OnceCell, RefMut};

use hostd_schema::encoding::{key, split_child};
use hostd_store::{Key, SmallBytes};

use super::fetch::Fetcher;
use super::{KEY_FUEL, Ran, Run, Stop, VALUE_FUEL};
use crate::program::{Column, Slots};
use crate::table::{Cover, Order};
use crate::value::{Kind, Value};

/// What a slot holds: a row, an index entry that leads to one, or a total.
#[derive(Clone)]
pub(super) struct Row<'q> {
    pub(super) order: &'q Order,
    pub(super) key: Key,
    /// Where the parts begin in the key.
    pub(super) parts_at: usize,
    /// The primary key of an entry, or the numbers of a total.
    pub(super) value: SmallBytes,
    pub(super) record: OnceCell<SmallBytes>,
    /// Where the record goes on after the field that was read last.
    pub(super) hint: Cell<usize>,
}

impl Row<'_> {
    #[inline]
    pub(super) fn primary_key(&self) -> &[u8] {
        match self.order.index {
            Some(_) => &self.value,
            None => &self.key[self.parts_at..],
        }
    }
}

/// What expressions can see, the innermost first.
pub(super) struct Env<'e, 'q> {
    slot: usize,
    /// `None` if a left join has found no row.
    row: Option<&'e Row<'q>>,
    /// Those of the innermost group.
    pub(super) aggregates: &'e [Value<'static>],
    outer: Option<&'e Env<'e, 'q>>,
}

/// The rows of some slots, kept beyond their loops.
pub(super) type Tuple<'q> = Vec<(usize, Option<Row<'q>>)>;

impl<'e, 'q> Env<'e, 'q> {
    pub(super) const EMPTY: Self = Self {
        slot: usize::MAX,
        row: None,
        aggregates: &[],
        outer: None,
    };

    #[inline]
    pub(super) fn with(&'e self, slot: usize, row: Option<&'e Row<'q>>) -> Self {
        Self {
            slot,
            row,
            aggregates: self.aggregates,
            outer: Some(self),
        }
    }

    /// Calls `visit` with kept rows and aggregates in place.
    pub(super) fn with_kept<T>(
        &self,
        tuple: &[(usize, Option<Row<'q>>)],
        aggregates: &[Value<'static>],
        visit: &mut dyn FnMut(&Env<'_, 'q>) -> T,
    ) -> T {
        match tuple {
            [] => visit(&Env {
                aggregates,
                outer: Some(self),
                ..Env::EMPTY
            }),
            [(slot, row), rest @ ..] => self
                .with(*slot, row.as_ref())
                .with_kept(rest, aggregates, visit),
        }
    }

    #[inline]
    pub(super) fn row(&self, slot: usize) -> Option<&'e Row<'q>> {
        let mut env = self;
        while env.slot != slot {
            env = env.outer?;
        }
        env.row
    }

    #[inline]
    pub(super) fn has_any_row(&self, mut slots: Slots) -> bool {
        while slots != 0 && self.row(slots.trailing_zeros() as usize).is_none() {
            slots &= slots - 1;
        }
        slots != 0
    }

    /// Copies the rows of some slots, and estimates their size.
    pub(super) fn keep(&self, slots: impl Iterator<Item = usize>) -> (Tuple<'q>, usize) {
        let tuple: Tuple<'q> = slots.map(|slot| (slot, self.row(slot).cloned())).collect();
        let contents = tuple
            .iter()
            .flat_map(|it| &it.1)
            .map(|row| row.key.len() + row.record.get().map_or(0, |it| it.len()));
        let bytes = 160 * tuple.len() + contents.sum::<usize>();
        (tuple, bytes)
    }
}

/// Finds a field of a record, beginning at `hint` because fields are usually read in their order. Also returns the steps that this took.
#[inline]
pub(super) fn find_field<'r>(
    record: &'r [u8],
    tag: [u8; 3],
    hint: &Cell<usize>,
) -> (Option<&'r [u8]>, usize) {
    let mut steps = 0;
    let (before, after) = record.split_at(hint.get());
    for (mut rest, end) in [(after, record.len()), (before, before.len())] {
        while let Some((own, tail)) = rest.split_first_chunk::<3>()
            && let Some((value, tail)) = split_child(tail)
        {
            (rest, steps) = (tail, steps + 4);
            if *own == tag {
                hint.set(end - rest.len());
                return (Some(value), steps);
            }
        }
    }
    (None, steps)
}

/// One of the parts of a key.
fn part(mut parts: &[u8], number: usize) -> Option<&[u8]> {
    for _ in 0..number {
        parts = &parts[key::part_bytes(parts)?..];
    }
    parts.get(..key::part_bytes(parts)?)
}

impl<'q> Run<'q> {
    #[inline]
    pub(super) fn column<'a>(&'a self, column: Column, env: &'a Env<'a, '_>) -> Ran<Value<'a>> {
        let Some(row) = env.row(column.slot) else {
            return Ok(Value::Null);
        };
        let field = self.program.field(column);
        let search = if let Kind::Enum(variants) = &field.kind {
            variants.tags.len()
        } else {
            0
        };
        let record = match (row.record.get(), row.order.covers[column.field]) {
            (Some(record), _) => record,
            (None, Some(cover)) if !self.state.reads_rows => {
                let (parts, number) = match cover {
                    Cover::Part(number) => (&row.key[row.parts_at..], number),
                    Cover::PrimaryKey(number) => (&row.value[..], number),
                };
                self.spend(VALUE_FUEL + search + parts.len())?;
                return part(parts, number)
                    .and_then(|part| field.kind.decode_key(part))
                    .ok_or_else(|| self.malformed(column));
            }
            (None, _) => self.fetch(column.slot, row)?,
        };
        let (stored, steps) = find_field(record, field.tag, &row.hint);
        self.spend(search + steps)?;
        field.decode(stored).ok_or_else(|| self.malformed(column))
    }

    #[inline]
    pub(super) fn fetcher(&self, slot: usize) -> RefMut<'_, Fetcher<'q>> {
        let new = || {
            Fetcher::new(
                self.state,
                [
                    &self.spaces[slot],
                    &self.program.slots[slot].table.orders[0].prefix,
                ],
            )
            .into()
        };
        self.fetchers[slot].get_or_init(new).borrow_mut()
    }

    /// Reads the row of an index entry.
    #[inline(never)]
    fn fetch<'r>(&self, slot: usize, row: &'r Row<'_>) -> Ran<&'r SmallBytes> {
        let table = &self.program.slots[slot].table;
        self.fetcher(slot).fetch(row.primary_key(), &row.record)?;
        let record = row.record.get().ok_or_else(|| {
            self.fail(format_args!(
                "has met an index entry of the table '{}' without its row",
                table.name
            ))
        })?;
        self.spend(KEY_FUEL + record.len())?;
        Ok(record)
    }

    #[cold]
    fn malformed(&self, column: Column) -> Box<Stop> {
        let (table, field) = (
            &self.program.slots[column.slot].table.name,
            &self.program.field(column).name,
        );
        self.fail(format_args!("has met a row of the table '{table}' whose `{field}` is not of its type; run `hostctl verify`"))
    }
}
