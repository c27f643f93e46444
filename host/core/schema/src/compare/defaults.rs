//! Finds the changes of defaults and ranks that give stored rows another meaning.

use super::difference::{Difference, Encoding, differences};
use super::{Report, Severity, Upgrade};
use crate::paths::Typed;
use crate::{Schema, Table, Type, Variant};

/// The paths of the fields that a writer may have left out, and for which the running version has defaults.
pub(super) fn defaulted(written: Typed<'_>, running: Typed<'_>) -> Vec<String> {
    let found = differences(written, running, Encoding::Tagged).into_iter();
    found
        .filter(|(_, it)| {
            matches!(
                it,
                Difference::DefaultedFieldAdded | Difference::NowDefaulted
            )
        })
        .map(|(path, _)| path)
        .collect()
}

/// A default is the value of all rows that lack its field, so it must stay as long as they may exist.
pub(super) fn compare_defaults(
    place: &str,
    [written, running, next]: [Typed<'_>; 3],
    migration: &str,
    report: &mut Report,
) {
    let defaulted = defaulted(written, running);
    for (path, difference) in differences(running, next, Encoding::Tagged) {
        let (severity, result) = match difference {
            // So it is in a rollback, whose code cannot be changed.
            Difference::DefaultNowAbsent => (Severity::Breaks, "become absent"),
            Difference::DefaultChanged => (Severity::Misreads, "change"),
            Difference::DefaultRemoved => (Severity::Misreads, "be lost"),
            _ => continue,
        };
        // A record that is used at several places is reported at any one of them.
        let is_it = |other: &String| other.rsplit('.').next() == path.rsplit('.').next();
        if defaulted.iter().any(is_it) {
            let advice = format!(
                "what version {} has stored without this field has the default, which would {result}: keep the default, or {migration}",
                written.0.version
            );
            report.add_difference(severity, (place, &path), &difference, &advice);
        }
    }
}

impl Upgrade<'_> {
    /// The rows of a table as the version reads them that runs, or ran last.
    pub(super) fn last_row(&self, table: &Table) -> Option<Typed<'_>> {
        let last = self.last()?;
        Some((last, &last.table(&table.name)?.row))
    }

    /// A variant of a field's enum to which the next version gives another rank.
    fn reordered<'s>(
        &self,
        schema: &'s Schema,
        [table, next]: [&'s Table; 2],
        name: &str,
    ) -> Option<&'s Variant> {
        let old = schema.without_option(&schema.field(table, name)?.ty).0;
        let new = self.next.without_option(&self.next.field(next, name)?.ty).0;
        let (Type::Enum(old), Type::Enum(new)) = (old, new) else {
            return None;
        };
        old.iter().find(|old| {
            new.iter()
                .any(|it| it.name == old.name && it.rank != old.rank)
        })
    }

    /// Outside the primary key, another order changes only the results of queries.
    pub(super) fn compare_orders(
        &self,
        running: &Schema,
        tables: [&Table; 2],
        report: &mut Report,
    ) {
        for field in running.row_fields(tables[0]) {
            if !tables[0].key.contains(&field.name)
                && self.reordered(running, tables, &field.name).is_some()
            {
                let place = format!("table {}, field {}", tables[0].name, field.name);
                report.add(Severity::Safe, place, "sorts in another way", "");
            }
        }
    }

    /// Rows are stored under the ranks of their primary keys.
    pub(super) fn compare_ranks(
        &self,
        writer: &Schema,
        [table, next]: [&Table; 2],
        migration: &str,
        report: &mut Report,
    ) {
        for name in &table.key {
            if let Some(old) = self.reordered(writer, [table, next], name) {
                let keep = match old.rank {
                    Some(_) => "keep the order of its variants, with new ones at the end",
                    None => self.language.sort_by_name(),
                };
                report.add(
                    Severity::Misreads,
                    format!("table {}, field {name}", table.name),
                    "is in the primary key, and sorts in another way",
                    &format!("{keep}, or {migration}"),
                );
            }
        }
    }
}
