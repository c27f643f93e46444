//! What hostd changes in a row before the new version gets it: it converts times to timestamps, erases leftovers, and adds
//! joined rows.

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
        let reader = match self.readers(&table.name)[..] {
            [only] => Some(only),
            _ => None,
        };
        let mut rewriter = Rewriter {
            transition: self,
            dates,
            keeps_leftovers,
            erased: 0,
        };
        let mut new = Vec::with_capacity(row.len());
        rewriter.value((&table.row, reader), row, 0, &mut new)?;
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

struct Rewriter<'a> {
    transition: Transition<'a>,
    dates: Dates,
    keeps_leftovers: bool,
    erased: i64,
}

/// A value's type in the old version, and the one as which the new version reads it, if that is known.
type Types<'a> = (&'a Type, Option<&'a Type>);

impl<'a> Rewriter<'a> {
    fn value(
        &mut self,
        (old, new): Types<'a>,
        mut bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::new("is nested too deeply"));
        }
        let (schema, depth) = (self.transition.new, depth + 1);
        let new = new.map(|new| schema.without_option(new).0);
        match self.transition.old.resolve(old) {
            Type::Time if new == Some(&Type::Timestamp) => {
                let time = value::integer(&Type::Time, bytes)?;
                // The date that callers see of it, also of the first and the last time.
                value::push_integer(
                    (time as u64).saturating_add_signed(self.dates.0).into(),
                    out,
                );
            }
            Type::Record(fields) => self.record(fields, new, bytes, depth, out)?,
            Type::Option(inner) if !bytes.is_empty() => {
                out.push(bytes[0]);
                self.value((inner, new), &bytes[1..], depth, out)?;
            }
            Type::Enum(variants) => {
                let (variant, value) = value::variant(variants, bytes)?;
                out.extend(tag(&variant.name));
                if let Some(old) = &variant.ty {
                    let new = new.and_then(|new| paths::member((schema, new), &variant.name));
                    self.value((old, new), value, depth, out)?;
                }
            }
            old @ (Type::List(_) | Type::Map(..) | Type::Tuple(_)) => {
                let new = new.map(Type::children).unwrap_or_default();
                for (number, old) in old.children().into_iter().enumerate().cycle() {
                    if bytes.is_empty() {
                        break;
                    }
                    let (types, item) = ((old, new.get(number).copied()), take_child(&mut bytes)?);
                    push_child(out, |out| self.value(types, item, depth, out))?;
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
        new: Option<&'a Type>,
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
            let (new, is_read) = match new {
                Some(Type::Record(fields)) => {
                    let new = find(fields);
                    (new, new.is_some())
                }
                _ => (None, true),
            };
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
        new: Option<&'a Type>,
        bytes: &[u8],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let schema = self.transition.new;
        let old = std::mem::replace(&mut self.transition.old, schema);
        let ty = new.map_or(&Type::Any, |new| schema.without_option(new).0);
        let written = self.value((ty, new), bytes, depth, out);
        self.transition.old = old;
        written
    }
}
