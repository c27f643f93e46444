//! What hostd changes in a row before the new version gets it: it converts times to timestamps, erases leftovers, and adds
//! defaults and joined rows.

use std::borrow::Cow;

use super::{Pair, Transition};
use crate::value::{self, DEPTH_MAX, push_child, tag, take_child, take_field};
use crate::{Dates, Field, Invalid, Table, Type, key, paths};

impl Transition<'_> {
    /// Rewrites a row of an old table. Returns its key, its value, and the number of erased leftovers.
    pub fn rewrite(
        self,
        table: &Table,
        row: &[u8],
        dates: Dates,
        keeps_leftovers: bool,
    ) -> Result<(Vec<u8>, Vec<u8>, i64), Invalid> {
        let mut rewriter = Rewriter {
            transition: self,
            dates,
            keeps_leftovers,
            erased: 0,
        };
        let row = &*self.old.with_defaults(table, row);
        let mut new = Vec::with_capacity(row.len());
        rewriter.value((&table.row, &self.readers(&table.name)), row, 0, &mut new)?;
        // From now on the row counts as written by the new version.
        if let Some(next) = self.new.table(&table.name)
            && !self.is_converted(&table.name)
            && let Cow::Owned(filled) = self.new.with_defaults(next, &new)
        {
            new = filled;
        }
        let mut key = table.prefix();
        for name in &table.key {
            let missing = || Invalid::missing(name);
            let field = self.old.field(table, name).ok_or_else(missing)?;
            let ty = match self.old.resolve(&field.ty) {
                // Both have one encoding, and a timestamp has the wider range.
                Type::Time => &Type::Timestamp,
                ty => ty,
            };
            // The old type of a conversion need not have the field.
            let value = value::field(&new, name)?.or(value::field(row, name)?);
            key::push(ty, value.ok_or_else(missing)?, &mut key)?;
        }
        Ok((key, new, rewriter.erased))
    }

    /// An old row with the old version's defaults, if it has any and a conversion reads it.
    pub fn with_defaults(self, (key, row): Pair<'_>) -> Option<Vec<u8>> {
        let (table, _) = self.old.table_of(key)?;
        match self.old.with_defaults(table, row) {
            Cow::Owned(filled) if !self.old_types(&table.name).is_empty() => Some(filled),
            _ => None,
        }
    }

    /// Adds a joined row to a row, as a field with the name of its table.
    pub fn join(self, row: &mut Vec<u8>, (key, joined): Pair<'_>) -> Result<(), Invalid> {
        let (table, _) = self.old.table_of(key).ok_or_else(value::malformed)?;
        row.extend(tag(&table.name));
        push_child(row, |row| {
            row.extend(joined);
            Ok(())
        })
    }
}

/// The date that callers see of a stored time, also of the first and the last one.
pub(super) fn timestamp_of(time: &[u8], dates: Dates) -> Result<i128, Invalid> {
    let time = value::integer(&Type::Time, time)? as u64;
    Ok(time.saturating_add_signed(dates.0).into())
}

struct Rewriter<'a> {
    transition: Transition<'a>,
    dates: Dates,
    keeps_leftovers: bool,
    erased: i64,
}

/// A value's type in the old version, and those as which the new version reads it.
type Types<'a, 'b> = (&'a Type, &'b [&'a Type]);

impl<'a> Rewriter<'a> {
    fn value(
        &mut self,
        (old, new): Types<'a, '_>,
        mut bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::new("is nested too deeply"));
        }
        let (schema, depth) = (self.transition.new, depth + 1);
        let new: Vec<_> = new
            .iter()
            .map(|&new| schema.without_option(new).0)
            .collect();
        match self.transition.old.resolve(old) {
            Type::Time if new.contains(&&Type::Timestamp) => {
                value::push_integer(timestamp_of(bytes, self.dates)?, out);
            }
            Type::Record(fields) => self.record(fields, &new, bytes, depth, out)?,
            Type::Option(inner) if !bytes.is_empty() => {
                out.push(bytes[0]);
                self.value((inner, &new), &bytes[1..], depth, out)?;
            }
            Type::Enum(variants) => {
                let (variant, value) = value::variant(variants, bytes)?;
                out.extend(tag(&variant.name));
                if let Some(old) = &variant.ty {
                    let new: Vec<_> = new
                        .iter()
                        .filter_map(|&new| paths::member((schema, new), &variant.name))
                        .collect();
                    self.value((old, &new), value, depth, out)?;
                }
            }
            old @ (Type::List(_) | Type::Map(..) | Type::Tuple(_)) => {
                let new: Vec<_> = new.into_iter().map(Type::children).collect();
                for (number, old) in old.children().into_iter().enumerate().cycle() {
                    if bytes.is_empty() {
                        break;
                    }
                    let new: Vec<_> = new
                        .iter()
                        .filter_map(|new| new.get(number).copied())
                        .collect();
                    let item = take_child(&mut bytes)?;
                    push_child(out, |out| self.value((old, &new), item, depth, out))?;
                }
            }
            _ => out.extend(bytes),
        }
        Ok(())
    }

    /// Leaves out the fields that the new type lacks, so that the row has exactly the new version's shape.
    fn record(
        &mut self,
        old: &'a [Field],
        new: &[&'a Type],
        mut bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        while !bytes.is_empty() {
            let (stored, value) = take_field(&mut bytes)?;
            let find = |fields: &'a [Field]| {
                fields
                    .iter()
                    .find(|one| tag(&one.name) == stored)
                    .map(|one| &one.ty)
            };
            let records = new.iter().filter_map(|&new| match new {
                Type::Record(fields) => find(fields),
                _ => None,
            });
            let new: Vec<_> = records.collect();
            let (new, is_read) = (&new[..], !new.is_empty());
            let old = match find(old) {
                Some(old) if is_read => self.transition.old.without_option(old).0,
                Some(_) => continue,
                // It may have leftovers within it.
                None if is_read && self.keeps_leftovers => {
                    out.extend(stored);
                    push_child(out, |out| self.revived(new, value, depth, out))?;
                    continue;
                }
                None => {
                    self.erased += 1;
                    continue;
                }
            };
            out.extend(stored);
            push_child(out, |out| self.value((old, new), value, depth, out))?;
        }
        Ok(())
    }

    /// Rewrites a leftover that the new version gets. Only that version has a type for it.
    fn revived(
        &mut self,
        new: &[&'a Type],
        bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let schema = self.transition.new;
        let old = std::mem::replace(&mut self.transition.old, schema);
        let ty = match new {
            [only] => schema.without_option(only).0,
            _ => &Type::Any,
        };
        let written = self.value((ty, new), bytes, depth, out);
        self.transition.old = old;
        written
    }
}
