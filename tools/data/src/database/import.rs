//! Matches a database's tables and columns with a plugin's, and checks all rows.

use std::collections::BTreeSet;
use std::mem::take;
use std::path::Path;
use std::sync::Arc;

use hostd_schema::Type;

use super::catalog::{Selected, Table};
use super::connection::Database;
use super::gaps::Loss;
use super::names;
use crate::files::load::{FileOptions, Input, Replacement};
use crate::files::read::{self, Pointer, is_like};
use crate::source::SourceTable;
use crate::{DataError, Observer};

/// The numbers of rows of one table in the database.
#[derive(Debug)]
pub struct Compared {
    /// The plugin's table.
    pub table: String,
    /// The table of the database that fills it.
    pub source: String,
    /// What `SELECT count(*)` gives there.
    pub source_rows: u64,
    /// How many of these rows are left out at the user's request, because they are in child tables.
    pub child_rows: u64,
}

/// Adds all tables of one state of the database, with their sequences. Its transaction ends before any row is sent to the cluster.
///
/// In `reading`, options name a `TABLE` or a `TABLE.COLUMN`. The tables in `without_children` do not get the rows of those that inherit
/// from them. This blocks its thread, so the runtime needs another.
pub async fn stage(
    database: Database,
    replacement: &mut Replacement<'_>,
    mut reading: read::Options,
    without_children: &[String],
    scratch: Option<&Path>,
    observer: &dyn Observer,
) -> Result<Vec<Compared>, DataError> {
    if reading.need_csv() || !reading.ignore_line.is_empty() {
        return Err(DataError::Usage(
            "the options for lines and quotes of a file are not for a database".into(),
        ));
    }
    let mut catalog = database.catalog().await?;
    catalog.set_options(&reading)?;
    database.note_lost_objects(&mut catalog).await?;
    for line in catalog.gaps.lines(Loss::Data) {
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
    for name in without_children {
        if !pairs
            .iter()
            .any(|it| it.from.name == *name && it.from.has_children)
        {
            problems.push(format!("--without-children names '{name}', which is no table of the import from which others inherit"));
        }
    }
    if !problems.is_empty() {
        return Err(DataError::Invalid(refusal, problems));
    }
    for table in replacement
        .tables()
        .iter()
        .filter(|it| pairs.iter().all(|pair| pair.to.name != it.name))
    {
        observer.note(&format!(
            "{} stays as it is, because no table of the database fills it",
            table.name
        ));
    }
    database
        .hold(&pairs.iter().map(|it| it.from).collect::<Vec<_>>())
        .await?;
    let mut compared = Vec::new();
    for pair in &pairs {
        let options = FileOptions {
            file: format!("the table {}", pair.from.name).into(),
            scratch: scratch.map(Path::to_owned),
            reading: pair.reading(&reading),
            ..FileOptions::default()
        };
        let is_only = without_children.contains(&pair.from.name);
        match pair.add(&database, replacement, options, is_only).await {
            Ok(counts) => compared.push(counts),
            // One run shows the problems of all tables.
            Err(DataError::Invalid(_, found)) => {
                problems.extend(found.iter().map(|it| format!("{}: {it}", pair.from.name)));
            }
            Err(DataError::Sequence(_)) => {
                problems.push(format!(
                    "{}: its sequence is beyond the range of its primary key; declare a wider key",
                    pair.from.name
                ));
            }
            Err(error) => return Err(error),
        }
    }
    database.finish().await?;
    if problems.is_empty() {
        Ok(compared)
    } else {
        Err(DataError::Invalid(refusal, problems))
    }
}

/// A table of the database, and the plugin's table that it fills.
struct Pair<'a> {
    from: &'a Table,
    to: Arc<SourceTable>,
    selected: Vec<Selected<'a>>,
}

impl Pair<'_> {
    /// The options with the names of this table's fields. Pointers are the matter of the query.
    fn reading(&self, all: &read::Options) -> read::Options {
        let mut reading = read::Options {
            per_column: Vec::new(),
            ..all.clone()
        };
        for (field, column) in &self.selected {
            let Some(column) = column else { continue };
            reading
                .places
                .push((field.clone(), format!("{}.{}", self.from.name, column.name)));
            for mut option in column
                .reading
                .per_column
                .iter()
                .filter(|it| it.name != "pointer")
                .cloned()
            {
                option.column.clone_from(field);
                reading.per_column.push(option);
            }
        }
        reading
    }

    /// Checks the rows, and that they are as many as a plain query finds.
    async fn add(
        &self,
        database: &Database,
        replacement: &mut Replacement<'_>,
        options: FileOptions,
        is_only: bool,
    ) -> Result<Compared, DataError> {
        let Self { from, to, selected } = self;
        let refuse = |problems| Err(DataError::Invalid(String::new(), problems));
        let undecided = self.pointer_problems(database).await?;
        if !undecided.is_empty() {
            return refuse(undecided);
        }
        let last_id = database
            .last_id(from, selected)
            .await?
            .filter(|it| *it > 0)
            .map(|it| it.to_string());
        let input = Input::of_query(options, database.reader(from, selected, is_only));
        let rows = match replacement.add(&to.name, &input, last_id.as_deref()) {
            Err(DataError::Invalid(_, mut problems)) if from.has_children && !is_only => {
                problems.push(format!("these rows include those of its child tables; --without-children '{}' leaves them out", from.name));
                return refuse(problems);
            }
            added => added?,
        };
        let source_rows = database.count(from, false).await?;
        let expected = if is_only {
            database.count(from, true).await?
        } else {
            source_rows
        };
        if rows != expected {
            return refuse(vec![format!(
                "{rows} rows were read, but count(*) gives {expected}; a foreign table may have changed, or an index may be damaged"
            )]);
        }
        Ok(Compared {
            table: to.name.clone(),
            source: from.name.clone(),
            source_rows,
            child_rows: source_rows.saturating_sub(rows),
        })
    }

    async fn pointer_problems(&self, database: &Database) -> Result<Vec<String>, DataError> {
        let mut problems = Vec::new();
        for (field, column) in &self.selected {
            let Some(column) = column else { continue };
            let place = format!("{}.{}", self.from.name, column.name);
            let is = |ty: Type| {
                self.to
                    .columns
                    .iter()
                    .any(|it| it.name == *field && it.ty == ty)
            };
            match column.reading.pointer {
                Some(Pointer::Follow) if !is(Type::Bytes) && !is(Type::Text) => {
                    problems.push(format!("the field `{field}` must be bytes or text to hold a large object"));
                }
                Some(Pointer::Keep) if is(Type::Bytes) => {
                    problems.push(format!("the field `{field}` must be a number or text to hold a pointer"));
                }
                None if database.lacks_decision(self.from, column).await? => problems.push(format!(
                    "the values of {} ({}) only point to something else in the database; use --read '{place}:pointer=follow' for the \
                     content of large objects, --read '{place}:pointer=keep' for the values themselves, or --ignore '{place}'",
                    column.name, column.declared
                )),
                _ => {}
            }
        }
        Ok(problems)
    }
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
            let to = Arc::clone(&targets[at]);
            if !filled.insert(at) {
                self.problems.push(format!(
                    "two tables would fill {}; leave one out with --ignore",
                    to.name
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
