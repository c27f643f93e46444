//! Finds the changes that matter for what is stored: rows of tables, jobs, timers and requests in the outbox.

use std::collections::BTreeMap;

use super::defaults::{compare_defaults, defaulted};
use super::difference::{Difference, Encoding, differences, name};
use super::{Report, Severity, Upgrade};
use crate::steps::{Direction, Work, collection_name, is_collection};
use crate::{Conversion, Field, Job, Language, Schema, Table, Transition, Type, Variant, paths};

impl Upgrade<'_> {
    pub(super) fn compare_stored(&self, report: &mut Report) {
        let erasing = self.transition().filter(|_| self.erases);
        let erased = erasing
            .map(|it| it.leftovers(self.writers))
            .unwrap_or_default();
        for writer in self.writers {
            for table in &writer.tables {
                if erased.iter().all(|leftover| leftover.table != table.name) {
                    self.table(writer, table, report);
                } else if let Some(running) = self.running
                    && let Some(table) = running.table(&table.name)
                {
                    // Without their leftovers, the rows are as the running version sees them.
                    self.table(running, table, report);
                }
            }
            for job in &writer.jobs {
                self.job(writer, job, report);
            }
        }
        if let Some(running) = self.running.filter(|running| running.declared) {
            self.additions(running, report);
        }
        if let Some(last) = self.last().filter(|last| last.declared) {
            self.timers(last, report);
            self.collections(last, report);
        }
        for leftover in self
            .transition()
            .iter()
            .flat_map(|it| it.leftovers(self.writers))
        {
            let change = format!(
                "was removed, and may still have values that version {} has stored",
                leftover.version
            );
            report.add(Severity::Warning, leftover.place, &change, "");
        }
    }

    /// The function of this upgrade's migration that gets a table's rows or a job's states.
    fn conversion(&self, is_of: impl Fn(&Conversion) -> bool) -> Option<&Conversion> {
        let mut conversions = self.next.conversions.iter();
        conversions.find(|one| self.migrates && is_of(one) && one.converts(self.state_version))
    }

    fn table(&self, writer: &Schema, table: &Table, report: &mut Report) {
        let place = format!("table {}", table.name);
        let written = (writer, &table.row);
        if let Some(transition) = self.transition() {
            for old_type in transition.old_types(&table.name) {
                self.converted(&place, written, old_type, Some(table), report);
            }
            if transition.is_converted(&table.name) {
                return;
            }
        } else if let Some(first) = self.conversion(|one| one.is_of(&table.name)) {
            return self.converted(&place, written, &first.old, Some(table), report);
        }
        let migration = self.migration_advice("table", &table.name);
        let running = self.last();
        let running = running.and_then(|schema| Some((schema, &schema.table(&table.name)?.row)));
        let Some(next) = self.next.table(&table.name) else {
            if running.is_some() {
                let advice = if self.chain.is_some_and(|it| it.direction == Direction::Down) {
                    "its rows stay, and nothing can read them until a deploy brings the table back"
                        .into()
                } else {
                    format!(
                        "its rows stay, but nothing can read them; delete them first. To rename it, {migration}"
                    )
                };
                report.add(Severity::Breaks, place, "is removed", &advice);
            }
            return;
        };
        if table.key != next.key {
            let (old, new) = (table.key.join(", "), next.key.join(", "));
            let change = format!("has the primary key ({new}) in place of ({old})");
            report.add(Severity::Misreads, place.clone(), &change, &migration);
        }
        self.compare_ranks(writer, [table, next], &migration, report);
        let types = Types {
            written,
            running,
            next: &next.row,
            table: Some(table),
        };
        self.read(&place, &types, &migration, report);
    }

    fn job(&self, writer: &Schema, job: &Job, report: &mut Report) {
        let place = format!("job {}", job.name);
        let running = self.last();
        let running = running.and_then(|schema| Some((schema, &schema.job(&job.name)?.state)));
        let Some(next) = self.next.job(&job.name) else {
            if running.is_some() {
                let advice = &format!(
                    "pending jobs would fail; let them end first, or keep the old name with {}",
                    self.language.job_name()
                );
                report.add(Severity::Breaks, place, "is removed", advice);
            }
            return;
        };
        if self.is_copied(&format!("job/{}", job.name), report) {
            return;
        }
        let conversion = self.conversion(|one| one.job.as_ref() == Some(&job.name));
        // A migration of plain bytes can do anything with the keys.
        if conversion.is_none_or(|conversion| conversion.old != Type::Any) {
            let keys = Types {
                written: (writer, &job.key),
                running: None,
                next: &next.key,
                table: None,
            };
            let advice = "let the pending jobs end first, or add a step with another name";
            self.read(&format!("{place}, key"), &keys, advice, report);
        }
        let written = (writer, &job.state);
        if let Some(conversion) = conversion {
            if let Some(running) = running {
                let types = [written, running, (self.next, &conversion.old)];
                compare_defaults(&place, types, "let the pending jobs end first", report);
            }
            return self.converted(&place, written, &conversion.old, None, report);
        }
        let states = Types {
            written,
            running,
            next: &next.state,
            table: None,
        };
        let migration = self.migration_advice("job", &job.name);
        self.read(&place, &states, &migration, report);
    }

    /// Whether the steps copy or erase a collection. They check its types themselves then.
    fn is_copied(&self, collection: &str, report: &mut Report) -> bool {
        let chain = self.chain.filter(|it| it.work_of(collection) == Work::Copy);
        let change = match chain.and_then(|it| it.new_name(collection)) {
            Some(name) if name == collection => "is converted by the migration".into(),
            Some(name) => format!("is renamed to {name}"),
            None => return chain.is_some(),
        };
        report.add(Severity::Safe, collection.to_owned(), &change, "");
        true
    }

    /// Checks that the next version reads what a version has written.
    fn read(&self, place: &str, types: &Types<'_>, otherwise: &str, report: &mut Report) {
        let next = (self.next, types.next);
        let last = types
            .table
            .map_or(types.running, |table| self.last_row(table));
        if let Some(last) = last {
            compare_defaults(place, [types.written, last, next], otherwise, report);
        }
        let since_running = types.running;
        let since_running =
            since_running.map(|running| differences(running, next, encoding(types.table)));
        for found in differences(types.written, next, encoding(types.table)) {
            let mut is_new = since_running.iter().flatten().any(|one| *one == found);
            let (path, mut difference) = found;
            // The running version reads as absent what the writer did not know.
            let was_absent =
                |it: &(String, Difference)| it.0 == path && it.1 == Difference::NowDefaulted;
            if difference == Difference::DefaultedFieldAdded
                && since_running.iter().flatten().any(was_absent)
            {
                (difference, is_new) = (Difference::NowDefaulted, true);
            }
            if self.is_converted_time(types.table, (place, &path), &difference, report) {
                continue;
            }
            let both = self.chain.zip(types.table);
            let is_checked = both.is_some_and(|it| it.0.work_of(&it.1.name) == Work::Read);
            let (severity, advice) = match misread(&difference, self.language) {
                // A version with a default has written the field.
                _ if difference.is_of_default() => continue,
                _ if is_checked && difference.narrows() => {
                    let change = format!("{}; each row is checked for that", difference.describe());
                    let place = format!("{place}, field {path}");
                    report.add(Severity::Safe, place, &change, "");
                    continue;
                }
                Some(first)
                    if self.knows_defaults && difference == Difference::RequiredFieldAdded =>
                {
                    let default = self.language.give_default();
                    (
                        Severity::Misreads,
                        format!("{default}, or {first}, or {otherwise}"),
                    )
                }
                Some(first) => (Severity::Misreads, format!("{first}, or {otherwise}")),
                None if difference == Difference::Unknown => (Severity::Unchecked, String::new()),
                // An earlier upgrade has accepted it.
                None if !is_new => continue,
                None if difference == Difference::NowDefaulted => (
                    Severity::Breaks,
                    "absent values become the default, and are stored so with the next write"
                        .into(),
                ),
                None if difference == Difference::FieldRemoved
                    && both.is_some_and(|it| it.0.is_guarded()) =>
                {
                    let advice = "each row loses it when it is written again, so a rollback stops if a row has a value in it";
                    (Severity::Breaks, advice.into())
                }
                None if difference == Difference::FieldRemoved => {
                    let rename = self.language.rename_field(otherwise);
                    (
                        Severity::Breaks,
                        format!(
                            "each row loses it when it is written again; to rename a field, {rename}"
                        ),
                    )
                }
                None => (Severity::Safe, String::new()),
            };
            let advice = if severity == Severity::Misreads {
                let version = &types.written.0.version;
                format!("version {version} has stored it in the old way: {advice}")
            } else {
                advice
            };
            report.add_difference(severity, (place, &path), &difference, &advice);
        }
    }

    /// Checks that a migration reads what a version has written.
    fn converted(
        &self,
        place: &str,
        written: (&Schema, &Type),
        old_type: &Type,
        table: Option<&Table>,
        report: &mut Report,
    ) {
        let change = match self
            .chain
            .zip(table)
            .map(|it| (it.0.new_name(&it.1.name), it.1))
        {
            Some((None, _)) => return,
            Some((Some(name), table)) if name != table.name => format!("is renamed to {name}"),
            _ => "is converted by the migration".into(),
        };
        report.add(Severity::Safe, place.to_owned(), &change, "");
        let mut found = differences(written, (self.next, old_type), encoding(table));
        if let Some(last) = table.and_then(|table| self.last_row(table)) {
            // hostd writes the defaults into the rows that a conversion gets.
            let filled = defaulted(written, last);
            let is_filled = |path: &str| filled.iter().any(|it| paths::within(path, it).is_some());
            found.retain(|it| !is_filled(&it.0));
            let since = differences(last, (self.next, old_type), Encoding::Tagged);
            found.extend(since.into_iter().filter(|it| is_filled(&it.0)));
        }
        for (path, difference) in found.into_iter().filter(|it| !it.1.is_of_default()) {
            if self.is_converted_time(table, (place, &path), &difference, report) {
                continue;
            }
            if misread(&difference, self.language).is_some() {
                let advice = format!(
                    "{} must take the type that version {} has stored",
                    self.language.conversion(),
                    written.0.version
                );
                report.add_difference(Severity::Misreads, (place, &path), &difference, &advice);
            } else if difference == Difference::Unknown {
                report.add_difference(Severity::Unchecked, (place, &path), &difference, "");
            } else if difference == Difference::FieldRemoved && table.is_none() && self.accounts {
                // The report does not look into the states of jobs.
                let advice =
                    "pending jobs lose its values, unless the conversion's old type has it";
                report.add_difference(Severity::Breaks, (place, &path), &difference, advice);
            }
        }
    }

    fn migration_advice(&self, kind: &str, name: &str) -> String {
        let function = self.language.add_conversion(kind, name);
        if self.migrates && self.chain.is_none() {
            return function;
        }
        let raise = self.language.raise_state_version(self.state_version);
        match kind {
            _ if !self.knows_steps => format!("{raise} and {function}"),
            "table" => self.step_advice(""),
            _ if self.knows_collections => self.step_advice(""),
            _ => {
                let from = self.language.from_versions(self.state_version);
                format!("{raise} and {function}, with {from}")
            }
        }
    }

    fn step_advice(&self, options: &str) -> String {
        format!(
            "write a step with `hostctl migration new NAME --from {}{options}`",
            self.next.name
        )
    }

    /// Reports a difference in a table's rows as safe if hostd converts it by itself. Returns whether it does.
    fn is_converted_time(
        &self,
        table: Option<&Table>,
        at: (&str, &str),
        difference: &Difference,
        report: &mut Report,
    ) -> bool {
        let is_converted = |(transition, table): (Transition<'_>, &Table)| {
            // Of a leftover, hostd does not know the type.
            let running = transition.old.table(&table.name);
            running.is_some_and(|running| paths::has((transition.old, &running.row), at.1))
                && transition.converts_times(&table.name)
        };
        let is_it = difference.is_time_to_timestamp()
            && self.transition().zip(table).is_some_and(is_converted);
        if is_it {
            let advice = "hostd converts rows, keys and indexes, and erases what is left of removed fields; that cannot be undone, so save a snapshot first";
            report.add_difference(Severity::Safe, at, difference, advice);
        }
        is_it
    }

    /// Lists new tables, and the indexes that come and go.
    fn additions(&self, running: &Schema, report: &mut Report) {
        let new_name = |name: &str| {
            let renamed = self.chain.and_then(|it| it.new_name(name));
            renamed.unwrap_or(name).to_owned()
        };
        for table in self
            .next
            .tables
            .iter()
            .filter(|it| !is_collection(&it.name))
        {
            let mut all = running.tables.iter();
            let Some(before) = all.find(|it| new_name(&it.name) == table.name) else {
                report.add(
                    Severity::Safe,
                    format!("table {}", table.name),
                    "is new",
                    "",
                );
                continue;
            };
            let mut renamed = before.clone();
            for reference in &mut renamed.references {
                reference.table = new_name(&reference.table);
            }
            compare_relations([&renamed, table], report);
            self.compare_orders(running, [before, table], report);
            let changes = [
                (table, before, "is new, and is filled while writes go on"),
                (before, table, "is removed, and its entries are deleted"),
            ];
            for index in &table.indexes {
                let mut others = before.indexes.iter();
                if others.any(|one| {
                    one.is_like(index) && (one.encoding, one.basis) != (index.encoding, index.basis)
                }) {
                    let place = format!("table {}, index {}", table.name, index.name);
                    let change = "has another encoding, and is rebuilt while writes go on";
                    report.add(Severity::Safe, place, change, "");
                }
            }
            for (having, lacking, change) in changes {
                for index in &having.indexes {
                    let mut others = lacking.indexes.iter();
                    if !others.any(|one| one.is_like(index)) {
                        let place = format!("table {}, index {}", table.name, index.name);
                        report.add(Severity::Safe, place, change, "");
                    }
                }
            }
        }
    }

    /// Compares the declared maps, cells and lists, and the types that undeclared ones may hold. hostd
    /// does not know whether they do, so the author can vouch for a change with a new schema version.
    fn collections(&self, running: &Schema, report: &mut Report) {
        if !self.has_other_rows || self.next_state_version != self.state_version {
            return;
        }
        let covers = self.chain.is_some_and(|it| it.covers_collections);
        for (name, old) in &running.stored {
            // Older cluster versions take a declared collection for a type.
            let collection = collection_name(name).filter(|_| self.knows_steps);
            match (&collection, self.next.stored.contains_key(name)) {
                (Some(it), _) if self.is_copied(it, report) => {}
                (Some(it), false) => {
                    let change = "is removed or renamed, so its data cannot be read";
                    let advice = format!(
                        "keep its name, or {}",
                        self.step_advice(&format!(" --rename {it}=…"))
                    );
                    report.add(Severity::Breaks, name.clone(), change, &advice);
                }
                (None, true) if covers && !self.has_undeclared_rows => {}
                (_, true) => self.stored_type(name, (running, old), report),
                (None, false) => {}
            }
        }
    }

    /// Compares an entry of [`Schema::stored`] with the next version's.
    fn stored_type(&self, name: &str, old: (&Schema, &Type), report: &mut Report) {
        let (present, next) = (self.state_version, self.state_version.saturating_add(1));
        let migration = match collection_name(name) {
            _ if !self.knows_collections => format!(
                "set state_version = {next} in #[plugin], with migrates = [{present}] and #[migrate_key], or with reads = \
                 [{present}] if none is stored"
            ),
            Some(it) => format!(
                "{}; add --convert {it} if that finds no change",
                self.step_advice("")
            ),
            None => format!(
                "deploy a commit that declares all collections with `collections!`, and then {}. If no undeclared collection \
                 or plain key holds it, set state_version = {next}, reads = [{present}] in #[plugin]",
                self.step_advice("")
            ),
        };
        for (path, difference) in
            differences(old, (self.next, &self.next.stored[name]), Encoding::Packed)
        {
            let Some(first) = misread(&difference, self.language) else {
                continue;
            };
            let (severity, advice) = match difference {
                // So it is in a rollback, whose code cannot be changed.
                Difference::VariantRemoved(_) => (
                    Severity::Breaks,
                    "stored values with this variant cannot be read".into(),
                ),
                _ => (
                    Severity::Misreads,
                    format!("a map, cell or list may hold it: {first}, or {migration}"),
                ),
            };
            report.add_difference(
                severity,
                (&format!("type {name}"), &path),
                &difference,
                &advice,
            );
        }
    }

    /// The id of a timer is text, which the handler parses.
    fn timers(&self, running: &Schema, report: &mut Report) {
        let Some(old) = running.timer.as_ref().filter(|_| self.has_timers) else {
            return;
        };
        let (place, handler) = ("pending timers".to_owned(), self.language.timer_handler());
        let Some(new) = &self.next.timer else {
            let advice = &format!("keep {handler} until they have fired");
            return report.add(Severity::Breaks, place, "have no handler any more", advice);
        };
        let (old_type, new_type) = (running.resolve(old), self.next.resolve(new));
        let takes_all =
            *new_type == Type::Bytes || (*new_type == Type::Text && *old_type != Type::Bytes);
        let mut found = differences((running, old), (self.next, new), Encoding::Tagged);
        // An enum is its name only as long as no variant has a value.
        if running.is_compound(old) != self.next.is_compound(new)
            && matches!((old_type, new_type), (Type::Enum(_), Type::Enum(_)))
        {
            let (old, new) = (name(old), "an enum with another encoding".into());
            found.push((String::new(), Difference::Retyped { old, new }));
        }
        let advice = format!(
            "let {handler} take {} or bytes until they have fired",
            name(old)
        );
        for (path, difference) in found {
            if !takes_all && misread(&difference, self.language).is_some() {
                let at = ("id of pending timers", &*path);
                report.add_difference(Severity::Misreads, at, &difference, &advice);
            }
        }
    }

    /// Requests in the outbox are stored with a handler's name and its context.
    /// Compares with the last version only: hostd does not note which version has made a request.
    pub(super) fn compare_handlers(&self, report: &mut Report) {
        if !self.has_requests {
            return;
        }
        // The tables that an older cluster version has kept have no name.
        let Some(running) = self
            .running
            .or(self.removed.filter(|it| !it.name.is_empty()))
        else {
            let change =
                "were made before the plugin was removed, so hostd cannot check their handlers";
            return report.add(Severity::Unchecked, "requests".into(), change, "");
        };
        for old in &running.handlers {
            let place = format!("handler {}", old.name);
            let mut handlers = self.next.handlers.iter();
            let Some(new) = handlers.find(|new| new.name == old.name) else {
                let advice = "requests in the outbox that name it would fail; let them end first (`hostctl outbox list`), or \
                              keep the handler";
                report.add(Severity::Breaks, place, "is removed", advice);
                continue;
            };
            let place = format!("{place}, context");
            let (old, new) = ((running, &old.context), (self.next, &new.context));
            for (path, difference) in differences(old, new, Encoding::Packed) {
                let (severity, advice) = match misread(&difference, self.language) {
                    Some(first) => (
                        Severity::Misreads,
                        format!(
                            "requests in the outbox have stored it in the old way: {first}, or let them end first, or add \
                             a handler with another name"
                        ),
                    ),
                    None if difference == Difference::Unknown => {
                        (Severity::Unchecked, String::new())
                    }
                    None => (Severity::Safe, String::new()),
                };
                report.add_difference(severity, (&place, &path), &difference, &advice);
            }
        }
    }
}

/// One type in three versions of a plugin.
struct Types<'a> {
    written: (&'a Schema, &'a Type),
    running: Option<(&'a Schema, &'a Type)>,
    next: &'a Type,
    /// `None` for jobs.
    table: Option<&'a Table>,
}

fn encoding(table: Option<&Table>) -> Encoding {
    table.map_or(Encoding::Packed, |_| Encoding::Tagged)
}

/// If stored values cannot be read after this change: how to do without a migration.
pub(super) fn misread(difference: &Difference, language: Language) -> Option<String> {
    Some(match difference {
        Difference::RequiredFieldAdded | Difference::NowRequired => language.make_optional().into(),
        Difference::VariantRemoved(name) => format!("keep the variant {name}"),
        Difference::Retyped { old, .. } => format!("keep {old}"),
        Difference::Moved { .. } => {
            "keep the names and their order, with new variants at the end".into()
        }
        _ if difference.is_of_default() => "keep the default".into(),
        _ => return None,
    })
}

impl Schema {
    fn job(&self, name: &str) -> Option<&Job> {
        self.jobs.iter().find(|job| job.name == name)
    }

    /// Whether it has a table or a field, such as `orders` or `users.phone`.
    pub fn has_place(&self, place: &str) -> bool {
        let (table, path) = place.split_once('.').unwrap_or((place, ""));
        (self.table(table)).is_some_and(|it| path.is_empty() || paths::has((self, &it.row), path))
    }

    /// The tables and fields that `writer` has stored and this version lacks, such as `orders` or `users.phone`.
    pub fn removed_since(&self, writer: &Self) -> Vec<String> {
        let mut removed = Vec::new();
        for table in &writer.tables {
            let Some(own) = self.table(&table.name) else {
                removed.push(table.name.clone());
                continue;
            };
            let found = differences((writer, &table.row), (self, &own.row), Encoding::Tagged);
            let fields = found.iter().filter(|it| it.1 == Difference::FieldRemoved);
            removed.extend(fields.map(|(path, _)| format!("{}.{path}", table.name)));
        }
        removed
    }

    /// For each table and each kind of jobs, a schema that has only what is needed to read its rows, and no version. Two
    /// versions that store it in the same way give the same one.
    pub fn stored_parts(&self) -> impl Iterator<Item = Self> {
        let tables = self.tables.iter().map(|table| {
            let mut part = Self::default();
            let table = Table {
                name: table.name.clone(),
                row: self.copy_type(&table.row, &mut part.types),
                key: table.key.clone(),
                ..Table::default()
            };
            part.tables.push(table);
            part
        });
        let jobs = self.jobs.iter().map(|job| {
            let mut part = Self::default();
            let job = Job {
                name: job.name.clone(),
                key: self.copy_type(&job.key, &mut part.types),
                state: self.copy_type(&job.state, &mut part.types),
            };
            part.jobs.push(job);
            part
        });
        tables.chain(jobs)
    }

    /// A type without its help texts. Adds the named types that it uses to `types`.
    fn copy_type(&self, ty: &Type, types: &mut BTreeMap<String, Type>) -> Type {
        let mut names = Vec::new();
        let copy = without_help(ty, &mut names);
        // A loop, because a chain of named types can be longer than the stack.
        while let Some(name) = names.pop() {
            if let Some(named) = self.types.get(name).filter(|_| !types.contains_key(name)) {
                types.insert(name.to_owned(), without_help(named, &mut names));
            }
        }
        copy
    }
}

/// Lists the references and totals of a table that come, change and go.
fn compare_relations([old, new]: [&Table; 2], report: &mut Report) {
    let mut add = |what: String, change: &str| {
        report.add(
            Severity::Safe,
            format!("table {}, {what}", new.name),
            change,
            "",
        );
    };
    for reference in &new.references {
        let change = match old.references.iter().find(|it| it.is_like(reference)) {
            None => "is new, and is checked while writes go on",
            Some(before) if before != reference => "treats deletions in another way",
            Some(_) => continue,
        };
        add(format!("reference {reference}"), change);
    }
    for reference in &old.references {
        if !new.references.iter().any(|it| it.is_like(reference)) {
            add(
                format!("reference {reference}"),
                "is removed, so rows can lose what they refer to",
            );
        }
    }
    for index in &new.indexes {
        // The name does not identify an index: a declared one can replace the one that hostd added for a reference.
        let alike: Vec<_> = (old.indexes.iter())
            .filter(|it| it.is_like(index))
            .collect();
        if !alike.is_empty() && alike.iter().all(|it| it.totals != index.totals) {
            let change = if alike.iter().any(|it| it.name == index.name) {
                "has other totals, and is rebuilt while writes go on"
            } else {
                "is new, and is filled while writes go on"
            };
            add(format!("index {}", index.name), change);
        }
    }
}

/// Adds the names that the type refers to.
fn without_help<'a>(ty: &'a Type, names: &mut Vec<&'a str>) -> Type {
    let mut copy = |ty: &'a Type| without_help(ty, names);
    match ty {
        Type::Option(inner) => Type::Option(Box::new(copy(inner))),
        Type::List(inner) => Type::List(Box::new(copy(inner))),
        Type::Map(key, value) => Type::Map(Box::new(copy(key)), Box::new(copy(value))),
        Type::Tuple(parts) => Type::Tuple(parts.iter().map(copy).collect()),
        Type::Record(fields) | Type::PackedRecord(fields) => {
            let fields = fields.iter().map(|field| Field {
                name: field.name.clone(),
                ty: copy(&field.ty),
                default: field.default.clone(),
                ..Field::default()
            });
            match ty {
                Type::Record(_) => Type::Record(fields.collect()),
                _ => Type::PackedRecord(fields.collect()),
            }
        }
        Type::Enum(variants) | Type::PackedEnum(variants) => {
            let variants = variants.iter().map(|variant| Variant {
                name: variant.name.clone(),
                ty: variant.ty.as_ref().map(&mut copy),
                rank: variant.rank,
            });
            match ty {
                Type::Enum(_) => Type::Enum(variants.collect()),
                _ => Type::PackedEnum(variants.collect()),
            }
        }
        Type::Ref(name) => {
            names.push(name);
            ty.clone()
        }
        _ => ty.clone(),
    }
}
