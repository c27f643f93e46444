//! The range of keys that the conditions of a query select, and positions in it.

use std::ops::Range;

use super::cursor::{self, Origin};
use super::table::{Fields, Layout, Order, Part};
use super::totals::TOTALS_TAG;
use crate::value::{Tag, malformed, push_child, take_child};
use crate::{Invalid, Type, key};

/// No part of a key begins with this byte.
const AFTER_ALL: u8 = 0xff;

/// The keys of a query.
#[derive(Debug)]
pub struct Selection<'a> {
    /// Its table.
    pub layout: &'a Layout,
    /// Its index.
    pub order: &'a Order,
    /// The first key.
    pub start: Vec<u8>,
    /// The first key after them.
    pub end: Vec<u8>,
    /// Whether it goes from the last key to the first.
    pub reverse: bool,
    /// The size of what comes before the plugin's own key.
    outside: usize,
    /// How many bytes all keys share, and for how many fields.
    fixed: usize,
    fixed_parts: usize,
    /// Items that a row's list must have, in the key encoding.
    items: Vec<Vec<u8>>,
    /// If a row can have several entries in the range: `start` before any cursor has moved it.
    first: Option<Vec<u8>>,
    /// Whether a position or a cursor may have cut a group.
    is_narrowed: bool,
    /// The number of the loop that it continues, and the keys with which that began.
    resumed: Option<(u32, Range<Vec<u8>>)>,
    /// Why a strict plugin would get other rows, if it would.
    pub mistake: Option<String>,
}

/// Makes some fields of a row of its index entry, so that the row need not be read.
#[derive(Debug)]
pub struct Covering<'a> {
    parts_at: usize,
    /// Each with whether it is in the primary key and not among the index's parts, and its position there.
    fields: Vec<(Tag, &'a Type, (bool, usize))>,
}

impl Covering<'_> {
    /// The record of these fields.
    pub fn record(&self, entry: &[u8], primary_key: &[u8]) -> Result<Vec<u8>, Invalid> {
        let mut record = Vec::with_capacity(32);
        for &(tag, ty, (is_primary, position)) in &self.fields {
            let mut parts = if is_primary {
                primary_key
            } else {
                &entry[self.parts_at..]
            };
            for _ in 0..position {
                parts = &parts[key::part_bytes(parts).ok_or_else(malformed)?..];
            }
            if parts.first() != Some(&key::NONE) {
                record.extend(tag);
                push_child(&mut record, |out| {
                    key::take(ty, &mut parts).map(|value| out.extend(value))
                })?;
            }
        }
        Ok(record)
    }
}

/// The totals that together have exactly the rows of a [`Selection`].
#[derive(Debug, PartialEq, Eq)]
pub enum Groups {
    /// The one with this key.
    One(Vec<u8>),
    /// Those from the first key to before the second.
    Range(Vec<u8>, Vec<u8>),
}

impl<'a> Selection<'a> {
    /// Reads the conditions of `wit/tables.wit`. All keys begin with `space`.
    pub fn new(
        layout: &'a Layout,
        order: &'a Order,
        space: &[u8],
        conditions: &[u8],
    ) -> Result<Self, Invalid> {
        Self::by_rules(layout, order, space, conditions, false)
    }

    /// As [`Self::new`]. For a strict plugin, an absent bound is no bound, and a range has no absent values, as in SQL.
    pub fn by_rules(
        layout: &'a Layout,
        order: &'a Order,
        space: &[u8],
        mut conditions: &[u8],
        is_strict: bool,
    ) -> Result<Self, Invalid> {
        let mut start =
            Vec::with_capacity(space.len() + order.prefix.len() + conditions.len() + 16);
        start.extend_from_slice(space);
        start.extend_from_slice(&order.prefix);
        let (mut lower, mut upper) = (Vec::new(), None::<Vec<u8>>);
        let (mut fixed_parts, mut reverse, mut items) = (0, false, Vec::new());
        let mut differs = None;
        while let Some(&operator) = conditions.split_off_first() {
            if operator == b'-' {
                reverse = !reverse;
                continue;
            }
            let part = match operator {
                b'&' => order
                    .list
                    .ok_or_else(|| Invalid::new("needs an index over a list"))?,
                _ => fixed_parts,
            };
            let part = order
                .parts
                .get(part)
                .ok_or_else(|| Invalid::new("has no further field to narrow"))?;
            let mut value = Vec::new();
            match operator {
                b'=' if lower.is_empty() && upper.is_none() => {
                    layout.push_given(order, part, &mut conditions, &mut start)?;
                    fixed_parts += 1;
                    continue;
                }
                b'=' => {
                    return Err(Invalid::new(
                        "has `eq` after a range or `present`; put it before them",
                    ));
                }
                b'!' => value.push(key::NONE),
                _ => layout.push_given(order, part, &mut conditions, &mut value)?,
            }
            if b"[(])".contains(&operator) && value == [key::NONE] {
                if is_strict {
                    continue;
                }
                differs = Some(
                    "has an absent bound, which in a strict plugin is no bound; to compare with it, use `present` or `eq`",
                );
            }
            if matches!(operator, b'(' | b']' | b'!') {
                value.push(AFTER_ALL);
            }
            match operator {
                b'&' => items.push(value),
                b'[' | b'(' | b'!' => lower = lower.max(value),
                b']' | b')' => upper = upper.into_iter().chain([value]).min(),
                b'^' => {
                    let (from, to) = key::beginning_with(value)
                        .ok_or_else(|| Invalid::new("needs text or bytes for a prefix"))?;
                    lower = lower.max(from);
                    upper = upper.into_iter().chain([to]).min();
                }
                _ => return Err(malformed()),
            }
        }
        if upper.is_some() && lower.is_empty() && order.can_be_absent(fixed_parts) {
            if is_strict {
                lower = vec![key::NONE, AFTER_ALL];
            } else {
                differs.get_or_insert("includes absent values, which in a strict plugin it does not; add `present`, and ask for them with `eq`");
            }
        }
        let mistake = differs.map(|how| {
            let field = layout.name_of(order, fixed_parts);
            format!(
                "a range over `{field}` of the table '{}' {how}",
                layout.table().name
            )
        });
        let fixed = start.len();
        let end = [&start, upper.as_deref().unwrap_or(&[AFTER_ALL])].concat();
        start.extend(lower);
        items.sort_unstable();
        items.dedup();
        let first = order
            .list
            .is_some_and(|list| list >= fixed_parts)
            .then(|| start.clone());
        Ok(Self {
            layout,
            order,
            start,
            end,
            reverse,
            outside: space.len(),
            fixed,
            fixed_parts,
            items,
            first,
            is_narrowed: false,
            resumed: None,
            mistake,
        })
    }

    /// A secret field whose value its cursors have.
    pub fn secret_in_cursor(&self) -> Option<&str> {
        let part = self
            .order
            .last_secret
            .filter(|it| *it >= self.fixed_parts)?;
        Some(self.layout.name_of(self.order, part))
    }

    /// `None` if the index keeps no such totals.
    pub fn groups(&self) -> Option<Groups> {
        let depth = self
            .order
            .depth
            .filter(|_| self.items.is_empty() && !self.is_narrowed)?;
        let key = |bound: &[u8], fields: usize| {
            let (prefix, parts) = bound.split_at(self.outside + self.order.prefix.len());
            (fields <= depth).then(|| [prefix, &[TOTALS_TAG, fields as u8], parts].concat())
        };
        if self.start.len() == self.fixed && self.end[self.fixed..] == [AFTER_ALL] {
            return key(&self.start, self.fixed_parts).map(Groups::One);
        }
        // A row would count for each of its items in the range.
        let fields = (self.order.list != Some(self.fixed_parts)).then_some(self.fixed_parts + 1)?;
        Some(Groups::Range(
            key(&self.start, fields)?,
            key(&self.end, fields)?,
        ))
    }

    /// Where the entries of its index have the fields with these tags, if they have the exact values of all.
    pub fn covering(&self, tags: &[u8]) -> Option<Covering<'a>> {
        let (layout, order) = (self.layout, self.order);
        if order.index.is_none() || tags.is_empty() || self.filters() {
            return None;
        }
        let wanted = layout
            .members()
            .iter()
            .enumerate()
            .filter(|(_, it)| tags.as_chunks().0.contains(&it.tag));
        let fields = wanted.map(|(field, member)| {
            let (ty, _) = layout
                .schema
                .without_option(&layout.schema.row_fields(layout.table())[field].ty);
            let is_exact = |part: &Part| part.field == field && !part.ignores_case;
            let own = order
                .parts
                .iter()
                .position(is_exact)
                .filter(|_| ty.is_scalar() && !matches!(ty, Type::F32 | Type::F64));
            let primary = || {
                layout.orders[0]
                    .parts
                    .iter()
                    .position(is_exact)
                    .map(|part| (true, part))
            };
            let place = own.map(|part| (false, part)).or_else(primary)?;
            Some((member.tag, ty, place))
        });
        Some(Covering {
            parts_at: self.outside + order.prefix.len(),
            fields: fields.collect::<Option<_>>()?,
        })
    }

    /// Whether some keys of the range are left out, as [`Self::accepts`] says.
    pub fn filters(&self) -> bool {
        self.first.is_some() || !self.items.is_empty()
    }

    /// Whether a row has all items that are asked for, and `entry` is its first in the range. Also returns the steps that
    /// this took: about one for each instruction.
    pub fn accepts(
        &self,
        entry: &[u8],
        primary_key: &[u8],
        row: &[u8],
    ) -> Result<(bool, usize), Invalid> {
        const ITEM_STEPS: usize = 32;
        let (mut fields, mut buffer) = (Fields::default(), entry[..self.outside].to_vec());
        self.layout.split(row, &mut fields)?;
        let (mut is_first, mut steps) = (true, self.items.len());
        if let Some(first) = &self.first {
            steps += self.order.condition_steps;
            self.layout.entries(
                self.order,
                (row, &fields),
                primary_key,
                &mut buffer,
                |other, _| {
                    is_first &= !(&first[..]..entry).contains(&other);
                    steps += ITEM_STEPS + (1 + self.order.fold_steps) * other.len();
                },
            )?;
        }
        let mut found = vec![false; self.items.len()];
        if let Some(list) = self.order.list.filter(|_| !found.is_empty()) {
            let list = &self.order.parts[list];
            let mut items = self
                .layout
                .value((row, &fields), list.field)
                .unwrap_or_default();
            while !items.is_empty() {
                buffer.clear();
                self.layout
                    .push_key(list, take_child(&mut items)?, &mut buffer)?;
                self.order.normalize(&mut buffer);
                if let Ok(at) = self.items.binary_search(&buffer) {
                    found[at] = true;
                }
                steps += ITEM_STEPS + self.order.fold_steps * buffer.len();
            }
        }
        Ok((is_first && !found.contains(&false), steps))
    }

    /// The position behind a key, or before all keys.
    pub fn position(&self, passed: Option<&[u8]>) -> Vec<u8> {
        match (passed, self.reverse) {
            (Some(key), false) => [&key[self.fixed..], &[0]].concat(),
            (Some(key), true) => key[self.fixed..].into(),
            (None, false) => self.start[self.fixed..].into(),
            (None, true) => self.end[self.fixed..].into(),
        }
    }

    /// Leaves out the keys that the query passes before a position.
    pub fn skip_to(&mut self, position: &[u8]) {
        self.narrow(position, self.reverse);
    }

    /// As [`Self::skip_to`], for a loop whose command may have written since it began.
    pub fn resume(&mut self, number: u32, position: &[u8]) {
        self.resumed = Some((number, self.start.clone()..self.end.clone()));
        self.skip_to(position);
    }

    /// The number that [`Self::resume`] has got.
    pub fn loop_number(&self) -> Option<u32> {
        self.resumed.as_ref().map(|it| it.0)
    }

    /// Whether its conditions allow a key, at whatever position.
    pub fn has_key(&self, key: &[u8]) -> bool {
        let whole = self.resumed.as_ref().map(|(_, it)| (&it.start, &it.end));
        let (start, end) = whole.unwrap_or((&self.start, &self.end));
        (&start[..]..&end[..]).contains(&key)
    }

    /// Whether a row meets its conditions. Also returns the steps that this took.
    pub fn has_row(&self, primary_key: &[u8], row: &[u8]) -> Result<(bool, usize), Invalid> {
        if self.order.index.is_none() {
            return Ok((true, 0));
        }
        let entries = self.layout.index_keys(self.order, primary_key, row)?;
        let steps = entries
            .iter()
            .map(|it| 32 + (1 + self.order.fold_steps) * it.len());
        let steps = self.order.condition_steps + steps.sum::<usize>();
        let mut keys = (entries.iter()).map(|it| [&self.start[..self.outside], it].concat());
        let (has_items, more) = match keys.find(|key| self.has_key(key)) {
            Some(first) if self.filters() => self.accepts(&first, primary_key, row)?,
            first => (first.is_some(), 0),
        };
        Ok((has_items, steps + more))
    }

    /// A position can come from a client, so it never widens the range.
    fn narrow(&mut self, position: &[u8], is_end: bool) {
        self.is_narrowed = true;
        let bound = if is_end {
            &mut self.end
        } else {
            &mut self.start
        };
        if (position < &bound[self.fixed..]) == is_end {
            bound.truncate(self.fixed);
            bound.extend_from_slice(position);
        }
    }

    fn origin(&self) -> Origin {
        Origin {
            order: self.order.id.wrapping_add(self.fixed_parts as u32),
            state_version: self.layout.schema.state_version as u8,
        }
    }

    /// The cursor behind a key, or before all keys.
    pub fn cursor(&self, passed: Option<&[u8]>) -> String {
        cursor::encode(&self.position(passed), self.origin())
    }

    /// The fields whose values are in the cursor behind a key. An entry can end with its row's primary key.
    pub fn fields_in_cursor(&self, passed: &[u8]) -> Vec<&str> {
        let names = |order: &'a Order| {
            (0..order.parts.len()).map(move |part| self.layout.name_of(order, part))
        };
        let (mut rest, mut fields) = (&passed[self.fixed..], Vec::new());
        let own = names(self.order).skip(self.fixed_parts);
        for name in own.chain(names(&self.layout.orders[0])) {
            let Some(length) = key::part_bytes(rest) else {
                break;
            };
            fields.push(name);
            rest = &rest[length..];
        }
        fields
    }

    /// Narrows the range to the page of a client's cursor. Returns the cursor at which that page ends, if it names one.
    pub fn turn_to<'c>(&mut self, text: &'c [u8]) -> Result<Option<&'c [u8]>, &'static str> {
        let [from, to] = cursor::ends(text);
        for (text, is_end) in [(from, self.reverse), (to, !self.reverse)] {
            let Some(text) = text else { continue };
            let (position, origin) = cursor::decode(text).ok_or(cursor::MALFORMED)?;
            // A migration can rename tables and fields, and the cursors that jobs have stored stay valid.
            let own = self.origin();
            if origin
                .is_some_and(|it| it.state_version == own.state_version && it.order != own.order)
            {
                return Err(cursor::FOREIGN);
            }
            self.narrow(&position, is_end);
        }
        Ok(to)
    }
}
