//! Finds the changes of defaults and ranks that give stored rows another meaning.

use super::difference::{Difference, Encoding, differences};
use super::{Report, Severity, Upgrade};
use crate::paths::Typed;
use crate::{Schema, Table, Type};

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
        let last = self.running.or(self.removed)?;
        Some((last, &last.table(&table.name)?.row))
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
            if let Some((old, new)) = writer.field(table, name).zip(self.next.field(next, name))
                && let Type::Enum(old) = writer.resolve(&old.ty)
                && let Type::Enum(new) = self.next.resolve(&new.ty)
                && (old.iter()).any(|old| {
                    new.iter()
                        .any(|it| it.name == old.name && it.rank != old.rank)
                })
            {
                let keep = match old[0].rank {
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
