//! Accounts for a migration: compares each old row with the rows that it becomes, and decides what is lost.

use std::borrow::Cow;
use std::collections::BTreeMap;

use hostd_protocol::migration::{Counts, MigrationReport};
use serde::{Deserialize, Serialize};

use super::rewrite::timestamp_of;
use super::wipes::{Values, Wipe};
use super::{Pair, Transition};
use crate::paths::{self, Found};
use crate::{Dates, Schema, Table, Type, decimal, value};

/// The most fields that are counted singly in one table. Recursive types can have any number of paths.
const FIELDS_MAX: usize = 2_048;

/// The most losses that a refusal names. The report has all.
const NAMED_MAX: usize = 8;

/// Gives the words with which an author declares the loss of these places.
type Declaration<'a> = &'a dyn Fn(&[String]) -> String;

/// All that is counted during a migration.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// What clients get.
    pub report: MigrationReport,
    /// `None` if placeholders and constants are no losses, as in a migration that has begun before cluster version 14.
    pub wipes: Option<Wipes>,
    /// Empty before cluster version 17.
    pub obstacles: super::Obstacles,
}

/// Counts of placeholders and constants, by table and field. The state keeps them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wipes(BTreeMap<String, BTreeMap<String, Wipe>>);

impl Wipes {
    fn entry(&mut self, table: &str, path: &str) -> &mut Wipe {
        field_entry(entry(&mut self.0, table), path)
    }

    fn of(wipes: Option<&Self>, table: &str, path: &str) -> Wipe {
        let found = wipes.and_then(|it| it.0.get(table)?.get(path));
        found.copied().unwrap_or_default()
    }

    fn add_non_finite(&mut self, row: &Row<'_>, count: impl Fn(&[Found<'_>]) -> i64) {
        for values in row.fields() {
            let count = count(values);
            if count != 0 {
                self.entry(&row.table.name, &values[0].path).non_finite += count;
            }
        }
    }
}

/// A row of a table with its values.
pub(super) struct Row<'a> {
    pub(super) table: &'a Table,
    primary: &'a [u8],
    pub(super) bytes: &'a [u8],
    pub(super) values: Vec<Found<'a>>,
}

/// A pair whose row has all of its defaults.
#[derive(PartialEq)]
pub(super) struct Filled<'a>(&'a [u8], Cow<'a, [u8]>);

impl<'a> Filled<'a> {
    pub(super) fn all(schema: &Schema, pairs: &[Pair<'a>]) -> Vec<Self> {
        let fill = |&(key, value): &Pair<'a>| match schema.table_of(key) {
            Some((table, _)) => Self(key, schema.with_defaults(table, value)),
            None => Self(key, value.into()),
        };
        pairs.iter().map(fill).collect()
    }
}

impl<'a> Row<'a> {
    /// `None` if the key is in none of the schema's tables.
    pub(super) fn of(schema: &'a Schema, Filled(key, bytes): &'a Filled<'a>) -> Option<Self> {
        let (table, primary) = schema.table_of(key)?;
        let values = paths::values((schema, &table.row), bytes);
        Some(Self {
            table,
            primary,
            bytes,
            values,
        })
    }

    /// The values of each field.
    fn fields(&self) -> impl Iterator<Item = &[Found<'a>]> {
        self.values.chunk_by(|one, other| one.path == other.path)
    }

    fn field(&self, path: &str) -> &[Found<'a>] {
        let rest = &self.values[self.values.partition_point(|one| *one.path < *path)..];
        &rest[..rest.partition_point(|one| one.path == path)]
    }

    /// Adds the row and its values to one side of the report: to all, and to those that are not zero.
    fn count(
        &self,
        report: &mut MigrationReport,
        sign: i64,
        column: fn(&mut Counts) -> [&mut i64; 2],
    ) {
        let table = entry(&mut report.tables, &self.table.name);
        *column(&mut table.rows)[0] += sign;
        for values in self.fields() {
            let [all, nonzero] = column(field_entry(&mut table.fields, &values[0].path));
            *all += sign * values.len() as i64;
            *nonzero += sign * count_nonzero(values);
        }
    }
}

/// Allocates the name only for a new entry.
fn entry<'a, T: Default>(map: &'a mut BTreeMap<String, T>, name: &str) -> &'a mut T {
    if !map.contains_key(name) {
        map.insert(name.to_owned(), T::default());
    }
    map.get_mut(name).expect("it is there")
}

fn field_entry<'a, T: Default>(fields: &'a mut BTreeMap<String, T>, path: &str) -> &'a mut T {
    let fits = fields.len() < FIELDS_MAX || fields.contains_key(path);
    entry(fields, if fits { path } else { "(others)" })
}

fn count_nonzero(values: &[Found<'_>]) -> i64 {
    values.iter().filter(|value| !value.is_zero).count() as i64
}

/// A time is equal to the timestamp of its date.
fn are_equal(old: &[Found<'_>], new: &[Found<'_>], dates: Dates) -> bool {
    let is_equal = |(old, new): (&Found<'_>, &Found<'_>)| match (old.ty, new.ty) {
        (Type::Time, Type::Timestamp) => {
            timestamp_of(old.bytes, dates) == value::integer(new.ty, new.bytes)
        }
        (Type::Decimal(from), Type::Decimal(to)) => {
            let [old, new] = [old, new].map(|it| value::integer(it.ty, it.bytes).ok());
            old.and_then(|units| decimal::rescale(units, *from, *to)) == new
        }
        _ => old.bytes == new.bytes,
    };
    old.len() == new.len() && old.iter().zip(new).all(is_equal)
}

impl Transition<'_> {
    /// A report in which nothing is counted yet.
    pub fn report(self) -> MigrationReport {
        let mut report = MigrationReport::default();
        (report.from, report.to) = (self.old.version.clone(), self.new.version.clone());
        for schema in [self.old, self.new] {
            for table in &schema.tables {
                let counts = entry(&mut report.tables, &table.name);
                for (name, _) in paths::members((schema, &table.row)) {
                    field_entry(&mut counts.fields, &name);
                }
            }
        }
        report
    }

    /// Adds an old pair and the pairs that it becomes to the report, or with a `sign` of -1 takes them back. In `old`, the
    /// pair is followed by the rows that are joined to it. Returns whether anything is lost.
    pub fn count(
        self,
        ledger: &mut Ledger,
        old: &[Pair<'_>],
        new: &[Pair<'_>],
        sign: i64,
        dates: Dates,
    ) -> bool {
        let Ledger { report, wipes, .. } = &mut *ledger;
        let (old, new) = (Filled::all(self.old, old), Filled::all(self.new, new));
        let rows: Vec<_> = new
            .iter()
            .filter_map(|pair| Row::of(self.new, pair))
            .collect();
        for row in &rows {
            row.count(report, sign, |counts| {
                [&mut counts.after, &mut counts.nonzero_after]
            });
            if let Some(wipes) = wipes {
                wipes.add_non_finite(row, |it| sign * Values(self.new, it).non_finite());
                let name = &row.table.name;
                for now in row.fields().filter(|it| !self.had(name, &it[0].path)) {
                    let wipe = wipes.entry(name, &now[0].path);
                    wipe.add(Values(self.old, &[]), Values(self.new, now), sign);
                }
            }
        }
        report.other_keys.after += sign * (new.len() - rows.len()) as i64;
        let Some((first, joined)) = old.split_first() else {
            return false;
        };
        let Some(row) = Row::of(self.old, first) else {
            let others = &mut report.other_keys;
            others.before += sign;
            others.removed += sign * i64::from(new.is_empty());
            others.changed += sign * i64::from(!new.is_empty() && new != old[..1]);
            return false;
        };
        row.count(report, sign, |counts| {
            [&mut counts.before, &mut counts.nonzero_before]
        });
        if let Some(wipes) = wipes {
            wipes.add_non_finite(&row, |it| -sign * Values(self.old, it).meant_non_finite());
        }
        let name = &row.table.name;
        let table = entry(&mut report.tables, name);
        if rows.is_empty() {
            let is_lost = self.new.table(name).is_some() || self.is_converted(name);
            table.rows.lost += sign * i64::from(is_lost);
            table.rows.removed += sign * i64::from(!is_lost);
            return is_lost;
        }
        let joined: Vec<_> = joined
            .iter()
            .filter_map(|pair| Row::of(self.old, pair))
            .collect();
        let sources = joined.iter().chain([&row]);
        let sources: Vec<_> = sources.map(|it| Values(self.old, &it.values)).collect();
        let mut loses = self.compare(ledger, &row, &sources, &rows, sign, dates);
        for row in &joined {
            if self.is_absorbed(&row.table.name) {
                let table = entry(&mut ledger.report.tables, &row.table.name);
                // By itself it becomes no row, and counts as lost. So those stay that are joined to nothing.
                table.rows.lost -= sign;
                loses |= self.compare(ledger, row, &sources, &rows, sign, dates);
            }
        }
        loses
    }

    /// Counts what has become of an old row's values in these new rows, which are made of `sources`. Returns whether any is lost.
    fn compare(
        self,
        ledger: &mut Ledger,
        old: &Row<'_>,
        sources: &[Values<'_>],
        new: &[Row<'_>],
        sign: i64,
        dates: Dates,
    ) -> bool {
        let table = entry(&mut ledger.report.tables, &old.table.name);
        table.rows.changed += sign * i64::from(new.iter().any(|row| row.primary != old.primary));
        for row in new {
            if !table.into.contains(&row.table.name) {
                table.into.insert(row.table.name.clone());
            }
        }
        let mut loses = false;
        for values in old.fields() {
            let mut fate = self.fate(old, values, new, dates);
            if let Some(wipes) = &mut ledger.wipes {
                let wipe = wipes.entry(&old.table.name, &values[0].path);
                let now = new.iter().map(|row| row.field(&values[0].path));
                for now in now.filter(|it| !it.is_empty()) {
                    wipe.add(Values(self.old, values), Values(self.new, now), sign);
                }
                if fate.removed > 0 && !self.still_has(&old.table.name, &values[0].path) {
                    wipe.add(Values(self.old, values), Values(self.new, &[]), sign);
                }
                let replaced = if fate.removed > 0 {
                    &mut fate.removed
                } else {
                    &mut fate.changed
                };
                if *replaced > 0 {
                    let count = self.placeholders(old, values, sources, new).min(*replaced);
                    *replaced -= count;
                    fate.lost += count;
                    wipe.placeholders += sign * count;
                }
            }
            let counts = field_entry(&mut table.fields, &values[0].path);
            counts.changed += sign * fate.changed;
            counts.removed += sign * fate.removed;
            counts.lost += sign * fate.lost;
            counts.zeroed += sign * fate.zeroed;
            counts.nonzero += sign * fate.nonzero;
            loses |= fate.lost > 0;
        }
        loses
    }

    /// Number of placeholders that stand for the values of one field: in that field, or in new fields that take its place.
    fn placeholders(
        self,
        old: &Row<'_>,
        values: &[Found<'_>],
        sources: &[Values<'_>],
        new: &[Row<'_>],
    ) -> i64 {
        let path = &*values[0].path;
        let is_gone = new.iter().all(|row| row.field(path).is_empty());
        let has_fields = |row: &Row<'_>| {
            row.values
                .iter()
                .any(|it| it.path != path && paths::within(&it.path, path).is_some())
        };
        let is_copy = |value: &Found<'_>| {
            sources
                .iter()
                .flat_map(|row| row.1)
                .any(|it| it.bytes == value.bytes)
        };
        let takes_its_place = |now: &[Found<'_>]| {
            (is_gone || (paths::within(&now[0].path, path).is_some() && !has_fields(old)))
                && !paths::has((self.old, &old.table.row), &now[0].path)
                && !now.iter().all(is_copy)
        };
        let (mut floats, mut texts) = (0, 0);
        for now in new.iter().flat_map(Row::fields) {
            if now[0].path == path || takes_its_place(now) {
                floats = floats.max(Values(self.new, now).non_finite());
                texts += Values(self.new, now).placeholder_texts(sources);
            }
        }
        texts + (floats - Values(self.old, values).meant_non_finite()).max(0)
    }

    /// What has become of the values of one field.
    fn fate(self, old: &Row<'_>, values: &[Found<'_>], new: &[Row<'_>], dates: Dates) -> Counts {
        let (table, path, count) = (&old.table.name, &*values[0].path, values.len() as i64);
        let nonzero = count_nonzero(values);
        let mut fate = Counts::default();
        if new
            .iter()
            .any(|row| are_equal(values, row.field(path), dates))
        {
            fate.nonzero = nonzero;
            return fate;
        }
        let now = new
            .iter()
            .map(|row| row.field(path))
            .max_by_key(|now| now.len())
            .unwrap_or_default();
        if now.is_empty() {
            let is_renamed = |now: &[Found<'_>]| {
                are_equal(values, now, dates) && !are_equal(old.field(&now[0].path), now, dates)
            };
            let is_read = self.reads(table, path);
            let is_renamed = is_read && new.iter().flat_map(Row::fields).any(is_renamed);
            if new
                .iter()
                .any(|row| paths::has((self.new, &row.table.row), path))
            {
                fate.lost = match (is_renamed && nonzero > 0, is_read && !values[0].is_optional) {
                    (true, _) => 0,
                    // Where a field was required, an empty value has stood for none.
                    (_, true) => nonzero,
                    _ => count,
                };
                fate.changed = count - fate.lost;
            } else if is_renamed {
                fate.nonzero = nonzero;
            } else if self.still_has(table, path) {
                // A split may leave out the part that would be empty.
                (fate.lost, fate.removed) = (nonzero, count - nonzero);
            } else {
                fate.removed = count;
            }
        } else if self.reads(table, path) {
            fate.changed = count.min(now.len() as i64);
            fate.lost = count - fate.changed;
            if now.iter().all(|value| value.is_zero) {
                fate.zeroed = nonzero.min(fate.changed);
            } else {
                fate.nonzero = nonzero;
            }
        } else {
            // What the field has now cannot have come from a value that nothing has read.
            fate.lost = count;
        }
        fate
    }

    /// Completes a report in which all rows are counted. `is_whole` says that the plugin has changed a copy of the data, in
    /// which hostd cannot follow a row that gets another key.
    pub fn complete(self, Ledger { report, wipes, .. }: &mut Ledger, is_whole: bool) {
        report.complete = true;
        for (name, table) in &mut report.tables {
            let missing = |counts: &Counts| (counts.before - counts.after).max(0);
            if is_whole && self.new.table(name).is_some() {
                let lost = missing(&table.rows);
                table.rows.changed += (table.rows.lost - lost).max(0);
                table.rows.lost = lost;
            }
            table.rows.declared = table.rows.lost > 0 && self.drops(name, "");
            for (path, field) in &mut table.fields {
                if is_whole && table.rows.lost == 0 && self.still_has(name, path) {
                    field.lost = field.lost.max(missing(field));
                }
                if is_whole
                    && table.rows.after > 0
                    && field.nonzero_after == 0
                    && table.rows.changed > 0
                    && self.still_has(name, path)
                {
                    field.lost = field.lost.max(field.nonzero_before - field.zeroed);
                }
                // One zero can be a result. Nothing but zeros is a field that the conversion has not set.
                if field.nonzero == 0 {
                    field.lost += field.zeroed;
                    field.changed -= field.zeroed;
                }
                let wipe = Wipes::of(wipes.as_ref(), name, path);
                if wipe.is_constant() {
                    field.lost += std::mem::take(&mut field.changed);
                }
                if is_whole && table.rows.changed > 0 {
                    field.lost = field.lost.max(wipe.non_finite.min(field.before));
                }
                field.declared = field.lost > 0 && self.drops(name, path);
            }
        }
    }

    /// Whether the old version has this field.
    fn had(self, table: &str, path: &str) -> bool {
        let old = self.old.table(table);
        old.is_some_and(|old| paths::has((self.old, &old.row), path))
    }

    /// Why a complete report looks like that of a rename that does not copy its values, if it does.
    pub fn incomplete_rename(
        self,
        Ledger { report, wipes, .. }: &Ledger,
        declaration: Declaration<'_>,
    ) -> Option<String> {
        let mut converted = report
            .tables
            .iter()
            .filter(|(name, _)| self.is_converted(name));
        converted.find_map(|(name, table)| {
            let mut removed = table.fields.iter().filter(|(path, field)| {
                field.removed > 0 && field.nonzero_before > 0 && field.nonzero == 0 && !self.drops(name, path)
            });
            let mut added = Vec::new();
            for target in table.into.iter().filter_map(|it| self.new.table(it)) {
                let fields = report.tables.get(&target.name).into_iter().flat_map(|it| &it.fields);
                for (path, field) in fields {
                    if paths::has((self.new, &target.row), path) && !self.had(name, path) && !self.had(&target.name, path) {
                        // A field that only some rows have tells them apart too.
                        let varies = Wipes::of(wipes.as_ref(), &target.name, path).varies() || field.after < table.rows.before;
                        added.push((format!("{}.{path}", target.name), field.nonzero_after == 0, varies));
                    }
                }
            }
            let ((path, field), result) = if let Some((empty, ..)) = added.iter().find(|(_, is_empty, _)| *is_empty) {
                (removed.next()?, format!("leave the new field {empty} empty"))
            } else if added.iter().any(|(.., varies)| *varies) {
                return None;
            } else {
                let varied = removed.find(|(path, _)| Wipes::of(wipes.as_ref(), name, path).varied())?;
                (varied, format!("give the new field {} the same value in all rows", added.first()?.0))
            };
            Some(format!(
                "the migration would remove {} values of {name}.{path}, and {result}. If that is a \
                 rename, copy the value; otherwise declare the removal with {}, or upgrade with --allow-breaking",
                field.removed,
                declaration(&[format!("{name}.{path}")])
            ))
        })
    }

    /// Why the new version must not take over, if a complete report has losses that the plugin does not declare.
    pub fn refusal(
        self,
        Ledger { report, wipes, .. }: &Ledger,
        declaration: Declaration<'_>,
    ) -> Option<String> {
        let is_loss = |counts: &Counts| counts.lost > 0 && !counts.declared;
        let (mut places, mut losses) = (Vec::new(), Vec::new());
        for (name, table) in &report.tables {
            if is_loss(&table.rows) {
                let Counts { lost, before, .. } = table.rows;
                let why = if self.is_absorbed(name) {
                    ", which are joined to no row"
                } else {
                    ""
                };
                losses.push(format!("{lost} of {before} rows of {name}{why}"));
                places.push(name.clone());
            }
            for (path, field) in table.fields.iter().filter(|(_, field)| is_loss(field)) {
                let place = format!("{name}.{path}");
                if places
                    .iter()
                    .any(|outer| outer != name && paths::within(&place, outer).is_some())
                {
                    continue;
                }
                let wipe = Wipes::of(wipes.as_ref(), name, path);
                let why = if wipe.placeholders > 0 || wipe.non_finite >= field.lost {
                    ", which become NaN, infinite or a text such as \"undefined\""
                } else if field.lost == field.zeroed {
                    ", which all become zero or empty"
                } else if self.reads(name, path) {
                    if wipe.is_constant() {
                        ", which all become the same value"
                    } else {
                        ""
                    }
                } else {
                    ", which the conversion's old type lacks"
                };
                losses.push(format!(
                    "{} of {} values of {place}{why}",
                    field.lost, field.before
                ));
                places.push(place);
            }
        }
        if losses.len() > NAMED_MAX {
            places.truncate(NAMED_MAX);
            let more = losses.split_off(NAMED_MAX).len();
            losses.push(format!("{more} more"));
        }
        (!losses.is_empty()).then(|| {
            format!(
                "the migration would lose {}. Correct it; if the loss is intended, declare it with {}, or upgrade with \
                 --allow-data-loss",
                losses.join("; "),
                declaration(&places)
            )
        })
    }
}
