//! Matches a database's tables and columns with a plugin's, and checks all rows.

use std::collections::BTreeSet;
use std::mem::take;
use std::path::Path;
use std::sync::Arc;

use super::catalog::{Selected, Table};
use super::connection::Database;
use super::names;
use crate::files::load::{FileOptions, Input, Replacement};
use crate::files::read::{self, is_like};
use crate::source::SourceTable;
use crate::{DataError, Observer};

/// Adds all tables of one state of the database, with their sequences. Its transaction ends before any row is sent to the cluster.
///
/// In `reading`, `ignore` and `rename` name a `TABLE` or a `TABLE.COLUMN`. This blocks its thread, so the runtime needs another.
pub async fn stage(
    database: Database,
    replacement: &mut Replacement<'_>,
    mut reading: read::Options,
    scratch: Option<&Path>,
    observer: &dyn Observer,
) -> Result<(), DataError> {
    if reading.need_csv() || !reading.ignore_line.is_empty() {
        return Err(DataError::Usage(
            "the options for lines and quotes of a file are not for a database".into(),
        ));
    }
    let catalog = database.catalog().await?;
    for line in catalog.gaps.of_tables().lines() {
        observer.warn(&line);
    }
    let ignored = take(&mut reading.ignore).into_iter().map(|it| (it, None));
    let renamed = take(&mut reading.rename)
        .into_iter()
        .map(|(old, new)| (old, Some(new)));
    let mut matcher = Matcher {
        options: ignored.chain(renamed).collect(),
        problems: Vec::new(),
    };
    let pairs = matcher.tables(&catalog.tables, replacement.tables());
    let refusal = format!("{database} cannot be imported; nothing was written");
    let mut problems = matcher.problems;
    if !problems.is_empty() {
        return Err(DataError::Invalid(refusal, problems));
    }
    for table in replacement
        .tables()
        .iter()
        .filter(|it| pairs.iter().all(|pair| pair.to != it.name))
    {
        observer.note(&format!(
            "{} stays as it is, because no table of the database fills it",
            table.name
        ));
    }
    database
        .hold(&pairs.iter().map(|it| it.from).collect::<Vec<_>>())
        .await?;
    for Pair { from, to, selected } in pairs {
        let last_id = database
            .last_id(from, &selected)
            .await?
            .filter(|it| *it > 0)
            .map(|it| it.to_string());
        let options = FileOptions {
            file: format!("the table {}", from.name).into(),
            scratch: scratch.map(Path::to_owned),
            reading: reading.clone(),
            ..FileOptions::default()
        };
        match replacement.add(
            &to,
            &Input::of_query(options, database.reader(from, &selected)),
            last_id.as_deref(),
        ) {
            Ok(_) => {}
            // One run shows the problems of all tables.
            Err(DataError::Invalid(_, found)) => {
                problems.extend(found.iter().map(|it| format!("{}: {it}", from.name)));
            }
            Err(DataError::Sequence(_)) => {
                problems.push(format!(
                    "{}: its sequence is beyond the range of its primary key; declare a wider key",
                    from.name
                ));
            }
            Err(error) => return Err(error),
        }
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(DataError::Invalid(refusal, problems))
    }
}

/// A table of the database, and the plugin's table that it fills.
struct Pair<'a> {
    from: &'a Table,
    to: String,
    selected: Vec<Selected<'a>>,
}

/// Nothing of the database is left out unless an option says so.
struct Matcher {
    /// The options that are not used yet: a table or column, and its new name, or `None` to leave it out.
    options: Vec<(String, Option<String>)>,
    problems: Vec<String>,
}

impl Matcher {
    fn tables<'a>(&mut self, tables: &'a [Table], targets: &[Arc<SourceTable>]) -> Vec<Pair<'a>> {
        let (mut pairs, mut filled) = (Vec::new(), BTreeSet::new());
        let known: Vec<_> = targets.iter().map(|it| &*it.name).collect();
        for (from, name) in tables.iter().zip(names::tables(tables)) {
            let Some(at) = self.find(&from.name, [&from.name, &name], &known) else {
                continue;
            };
            let to = targets[at].name.clone();
            if !filled.insert(at) {
                self.problems.push(format!(
                    "two tables would fill {to}; leave one out with --ignore"
                ));
            }
            pairs.push(Pair {
                from,
                to,
                selected: self.columns(from, &targets[at]),
            });
        }
        for (place, _) in &self.options {
            self.problems.push(format!(
                "an option names '{place}', which is no TABLE or TABLE.COLUMN of the import"
            ));
        }
        if pairs.is_empty() {
            self.problems.push("no table is left to import".into());
        }
        pairs
    }

    fn columns<'a>(&mut self, from: &'a Table, to: &SourceTable) -> Vec<Selected<'a>> {
        let known: Vec<_> = to.columns.iter().map(|it| &*it.name).collect();
        let ((fields, added), mut selected) = (names::fields(from), Vec::new());
        for (column, field) in from.columns.iter().zip(fields) {
            let found = self.find(
                &format!("{}.{}", from.name, column.name),
                [&column.name, &field],
                &known,
            );
            selected.extend(found.map(|at| (known[at].to_owned(), Some(column))));
        }
        if to.table().key == [&*added] && selected.iter().all(|(field, _)| *field != added) {
            selected.push((added, None));
        }
        selected
    }

    /// The position among the plugin's names. `names` are the database's own, and the one that a new plugin gets.
    fn find(&mut self, place: &str, names: [&str; 2], known: &[&str]) -> Option<usize> {
        let renamed = match self.options.iter().position(|it| it.0 == place) {
            Some(at) => Some(self.options.remove(at).1?),
            None => None,
        };
        let names = renamed.as_deref().map_or(names, |it| [it, it]);
        let exact = names
            .iter()
            .find_map(|name| known.iter().position(|it| it == name));
        let mut similar = (0..known.len()).filter(|at| is_like(known[*at], names[1]));
        let found = exact.or_else(|| similar.next().filter(|_| similar.next().is_none()));
        if found.is_none() {
            self.problems.push(format!("the plugin has no {} for {place}; use --rename '{place}=NAME' or --ignore '{place}'", names[1]));
        }
        found
    }
}
