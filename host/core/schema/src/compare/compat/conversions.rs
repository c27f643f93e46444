//! Finds what can be told of a migration's conversions of tables before any row is converted.

use crate::compare::{Report, Severity, Upgrade};
use crate::{Conversion, Table, Transition, paths};

impl Upgrade<'_> {
    pub(in crate::compare) fn compare_conversions(&self, report: &mut Report) {
        // A chain has its own findings.
        let Some(transition) = self.transition().filter(|_| self.chain.is_none()) else {
            return;
        };
        for table in &transition.old.tables {
            let own: Vec<_> = transition
                .conversions()
                .filter(|one| one.is_of(&table.name))
                .collect();
            if own.len() > 1 && own.iter().any(|one| one.into.is_none()) {
                let change =
                    "has several conversions, of which the plugin's SDK runs only the first";
                let advice = "update the SDK with `hostctl plugin sdk`, and build the plugin again";
                report.add(
                    Severity::Misreads,
                    format!("table {}", table.name),
                    change,
                    advice,
                );
            }
            for conversion in own {
                self.joins(transition, table, conversion, report);
            }
            let has_rows = self
                .writers
                .iter()
                .any(|writer| writer.table(&table.name).is_some());
            if has_rows && transition.is_converted(&table.name) {
                self.unread_fields(transition, table, report);
            }
        }
        let named = transition
            .conversions()
            .flat_map(|one| one.table.iter().chain(&one.tables));
        for name in named.filter(|name| transition.old.table(name).is_none()) {
            let change = "has a conversion, but the running version has no such table";
            report.add(
                Severity::Warning,
                format!("table {name}"),
                change,
                "check the name of the old table",
            );
        }
    }

    /// A misspelt or forgotten field of an old type does not keep a row from being read.
    fn unread_fields(&self, transition: Transition<'_>, table: &Table, report: &mut Report) {
        let name = &table.name;
        for (field, _) in paths::members((transition.old, &table.row)) {
            if transition.reads(name, &field)
                && !transition.still_has(name, &field)
                && !transition.drops(name, &field)
            {
                let change = "is not in the new version, so its values are gone unless the conversion copies them";
                report.add(
                    Severity::Warning,
                    format!("table {name}, field {field}"),
                    change,
                    "",
                );
            }
        }
        for old_type in transition.old_types(name) {
            let types = [(transition.old, &table.row), (self.next, old_type)];
            for path in paths::find(types, |types| types[1].is_none()) {
                // The row to which one is joined has the same key.
                let is_joined_key = transition.is_absorbed(name) && table.key.contains(&path);
                if is_joined_key || transition.reads(name, &path) || transition.drops(name, &path) {
                    continue;
                }
                let (severity, change) = if transition.still_has(name, &path) {
                    (Severity::Warning, "is not read by the migration")
                } else {
                    (Severity::Breaks, "is removed")
                };
                let drops = self.language.drops(&[format!("{name}.{path}")]);
                let advice = format!(
                    "add it to the conversion's old type to keep its values, or declare their loss with {drops}"
                );
                report.add(
                    severity,
                    format!("table {name}, field {path}"),
                    change,
                    &advice,
                );
            }
        }
    }

    fn joins(
        &self,
        transition: Transition<'_>,
        table: &Table,
        conversion: &Conversion,
        report: &mut Report,
    ) {
        let old = transition.old;
        for joined in conversion
            .joined()
            .iter()
            .filter_map(|name| old.table(name))
        {
            let name = &joined.name;
            let is_alike = |(one, other): (&String, &String)| {
                let fields = old.field(table, one).zip(old.field(joined, other));
                fields.is_some_and(|(one, other)| {
                    let are_integers = [one, other]
                        .iter()
                        .all(|field| old.resolve(&field.ty).integers().is_some());
                    are_integers || old.resolve(&one.ty) == old.resolve(&other.ty)
                })
            };
            let field = paths::member((self.next, &conversion.old), name);
            let has_name = |schema: &crate::Schema| {
                schema
                    .table(&table.name)
                    .is_some_and(|own| schema.field(own, name).is_some())
            };
            let advice = if table.key.len() != joined.key.len()
                || !table.key.iter().zip(&joined.key).all(is_alike)
            {
                "their primary keys must have the same types; otherwise migrate as a whole"
                    .to_owned()
            } else if self.writers.iter().chain([old]).any(has_name) {
                format!("its rows have a field {name}; rename that in an earlier migration")
            } else if field.is_none_or(|field| !self.next.without_option(field).1) {
                format!(
                    "the conversion's old type needs an optional field {name}, for the joined row"
                )
            } else if transition.is_absorbed(name)
                && transition
                    .conversions()
                    .any(|one| one.joins(name) && !one.is_of(&table.name))
            {
                format!(
                    "another table is joined with it too; keep the table {name} in this version, and remove it in the next"
                )
            } else {
                continue;
            };
            let change = format!("cannot be joined with {name}");
            report.add(
                Severity::Misreads,
                format!("table {}", table.name),
                &change,
                &advice,
            );
        }
    }
}
