//! Writes steps: the one that leads from the recorded tables to those of a plugin, and the one that replaces others.

mod code;
mod fields;
mod frozen;
mod squash;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::collections::{self, Collections, Kind};
use super::recorded::imported;
use super::{Lookup, Step, TableAction, TableChange};
use crate::compare::{Difference, tagged_differences};
use crate::{Dates, Field, Schema, Table, Type};
pub use code::{Code, Function, Role, Source};
use fields::Comparison;
pub use squash::squash;

/// The origin of the plugin's own types, beside those of the steps.
const CURRENT: &str = "current";

/// The ends of the effects that take nothing away.
const IS_NEW: &str = "is new";
const IS_NEW_TABLE: &str = "is a new table";
const BECOMES_OPTIONAL: &str = "becomes optional";

/// What the author says about a step, as the options of `hostctl migration new` do.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// New names, by old paths that begin with a table, such as `users.mail` or `people`.
    pub renames: BTreeMap<String, String>,
    /// The paths of what is gone, and not renamed.
    pub removals: BTreeSet<String>,
    /// The removed tables whose rows are deleted.
    pub erasures: BTreeSet<String>,
    /// The tables that get code even if they need none.
    pub conversions: BTreeSet<String>,
    /// For some tables, the table that fills it.
    pub fills: BTreeMap<String, String>,
    /// For some tables, the fields that the code reads through references.
    pub lookups: BTreeMap<String, Vec<String>>,
    /// For some tables, rows in typed JSON.
    pub seeds: BTreeMap<String, Vec<Value>>,
}

impl Request {
    /// The tables and collections that it expects before the step, and after it.
    fn subjects(&self) -> [Vec<&str>; 2] {
        let used = || self.conversions.iter().chain(self.fills.values());
        let is_new = |name: &&String| self.renames.values().any(|it| it == *name);
        let is_gone =
            |name: &&String| self.renames.contains_key(*name) || self.erasures.contains(*name);
        let before = used()
            .filter(|it| !is_new(it))
            .chain(self.renames.keys())
            .chain(&self.erasures);
        let after = used()
            .filter(|it| !is_gone(it))
            .chain(self.renames.values());
        [
            before.map(String::as_str).collect(),
            after.map(String::as_str).collect(),
        ]
    }
}

/// Something is gone, and may have been renamed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// Its path, for [`Request::renames`] or [`Request::removals`].
    pub gone: String,
    /// The names of what is new, and has its type or needs code.
    pub candidates: Vec<String>,
}

/// Why no step is written.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The request must answer these.
    Unclear(Vec<Question>),
    /// The request or the steps are wrong. The text says what to do.
    Wrong(String),
}

impl From<String> for Refusal {
    fn from(problem: String) -> Self {
        Self::Wrong(problem)
    }
}

/// A new step. It has no tables if there is nothing to do.
#[derive(Debug)]
pub struct Draft {
    /// Its document, without a name.
    pub step: Step,
    /// What it does, for people.
    pub effects: Vec<String>,
    /// What its code file must have.
    pub code: Code,
}

/// The step that leads from the tables after `steps` to those of `current`.
///
/// # Errors
/// A rename is possible and not decided, or an option fits nothing.
pub fn draft(steps: &[Step], current: &Schema, request: &Request) -> Result<Draft, Refusal> {
    let mut schema = Schema::recorded_by(steps)?;
    let [before, after] = request.subjects();
    schema.tables.extend(collections::implicit_tables(before));
    let mut current = current.clone();
    let declared = Collections::add_to(&mut current, []);
    current.tables.extend(collections::implicit_tables(after));
    schema.import(&current.types, CURRENT);
    let import = |table: &Table| Table {
        row: imported(&table.row, CURRENT),
        ..table.clone()
    };
    let tables: Vec<_> = current.tables.iter().map(import).collect();
    let mut drafter = Drafter {
        schema: &schema,
        tables: &tables,
        request,
        used: BTreeSet::new(),
        questions: Vec::new(),
        effects: Vec::new(),
    };
    let mut renamed = request
        .renames
        .keys()
        .filter(|it| it.contains('/') && !it.contains('.'));
    if let Some(name) = renamed.find(|it| schema.table(it).is_none()) {
        return Err(format!("--rename {name}: no step has recorded such a collection").into());
    }
    let mut changes = drafter.removals(steps);
    if drafter.questions.is_empty() {
        for table in &tables {
            changes.extend(drafter.change(table)?);
        }
        drafter.check_options()?;
    }
    if !drafter.questions.is_empty() {
        return Err(Refusal::Unclear(drafter.questions));
    }
    for change in &mut changes {
        change.exact_types = declared.has_exact_types(&change.table);
        collections::validate(change).map_err(|problem| format!("{}: {problem}", change.table))?;
    }
    Ok(Draft {
        code: drafter.code(&changes)?,
        effects: drafter.effects,
        step: frozen::step(&schema, changes),
    })
}

/// The step that records what a deployed version has added since the last step.
///
/// # Errors
/// The version differs from the recorded tables in another way, as it does if it lacks a step.
pub fn catch_up(steps: &[Step], deployed: &Schema) -> Result<Draft, String> {
    let only_adds = |draft: &Draft| {
        let mut effects = draft.effects.iter();
        effects.all(|it| {
            it.ends_with(IS_NEW) || it.ends_with(IS_NEW_TABLE) || it.ends_with(BECOMES_OPTIONAL)
        })
    };
    match draft(steps, deployed, &Request::default()) {
        Ok(draft) if only_adds(&draft) => Ok(draft),
        Err(Refusal::Wrong(problem)) => Err(problem),
        _ => Err(
            "--from: that version differs from the recorded tables by more than additions. If it lacks a step, deploy that step \
             first, or delete it if no cluster has run it. Otherwise leave out --from"
                .into(),
        ),
    }
}

struct Drafter<'a> {
    /// The recorded tables, with the types of both sides.
    schema: &'a Schema,
    /// The plugin's tables.
    tables: &'a [Table],
    request: &'a Request,
    /// The options that have had an effect, each with its subject.
    used: BTreeSet<(&'static str, String)>,
    questions: Vec<Question>,
    effects: Vec<String>,
}

impl<'a> Drafter<'a> {
    /// The plugin's table that a recorded one has become.
    fn successor(&self, old: &Table) -> Option<&'a Table> {
        let renames = &self.request.renames;
        let is_displaced = renames
            .iter()
            .any(|it| *it.1 == old.name && self.schema.table(it.0).is_some());
        let name = renames
            .get(&old.name)
            .or((!is_displaced).then_some(&old.name))?;
        self.tables.iter().find(|it| it.name == *name)
    }

    /// The recorded table from which one of the plugin comes.
    fn predecessor(&self, name: &str) -> Option<&'a Table> {
        (self.schema.tables.iter())
            .find(|old| self.successor(old).is_some_and(|it| it.name == name))
    }

    fn note_use(&mut self, option: &'static str, subject: &str, is_given: bool) -> bool {
        self.used
            .extend(is_given.then(|| (option, subject.to_owned())));
        is_given
    }

    /// The changes of the tables that go.
    fn removals(&mut self, steps: &[Step]) -> Vec<TableChange> {
        let (schema, request, mut changes) = (self.schema, self.request, Vec::new());
        for old in &schema.tables {
            if self.successor(old).is_some() {
                continue;
            }
            let name = &old.name;
            let is_erased = self.note_use("erase", name, request.erasures.contains(name));
            let is_removed = self.note_use("remove", name, request.removals.contains(name));
            let is_new = |it: &&Table| {
                self.predecessor(&it.name).is_none() && !request.fills.contains_key(&it.name)
            };
            let kind = Kind::of(name);
            let similar = (self.tables.iter().filter(is_new))
                .filter(|it| Kind::of(&it.name) == kind && kind != Some(Kind::Job))
                .filter(|it| are_alike(schema, &key_type(schema, old), &key_type(schema, it)));
            let candidates: Vec<_> = similar.map(|it| it.name.clone()).collect();
            if !is_erased && !is_removed && !candidates.is_empty() {
                let gone = name.clone();
                self.questions.push(Question { gone, candidates });
            }
            let (action, effect) = if is_erased {
                (TableAction::Erase, "is removed, and its rows are deleted")
            } else if kind == Some(Kind::Job) {
                (
                    TableAction::Remove,
                    "is removed, so its pending jobs would fail",
                )
            } else {
                (
                    TableAction::Remove,
                    "is removed; its rows stay on disk until a step with --erase",
                )
            };
            self.effects.push(format!("{name} {effect}"));
            let recorded = schema
                .row_fields(old)
                .iter()
                .filter(|_| !collections::is_implicit(name));
            changes.push(TableChange {
                table: name.clone(),
                action,
                old_key: old.key.clone(),
                before: recorded.cloned().collect(),
                ..TableChange::default()
            });
        }
        for name in &request.erasures {
            let mut earlier = steps.iter().rev().flat_map(|step| &step.tables);
            let last = earlier.find(|it| it.table == *name);
            // A squashed step does not say which tables were removed.
            let is_squashed = steps.first().is_some_and(|it| !it.replaces.is_empty());
            let is_left = last.map_or(is_squashed, |it| it.action == TableAction::Remove);
            if self.note_use(
                "erase",
                name,
                is_left && self.tables.iter().all(|it| it.name != *name),
            ) {
                self.effects
                    .push(format!("the rows of the removed table {name} are deleted"));
                changes.push(TableChange {
                    table: name.clone(),
                    action: TableAction::Erase,
                    ..TableChange::default()
                });
            }
        }
        changes
    }

    /// What the step does to a table of the plugin, if anything.
    fn change(&mut self, table: &'a Table) -> Result<Option<TableChange>, String> {
        let name = &table.name;
        let unchanged = TableChange {
            table: name.clone(),
            ..TableChange::default()
        };
        let mut change = unchanged.clone();
        match self.predecessor(name) {
            Some(old) => self.alter(old, table, &mut change),
            None => self.create(table, &mut change),
        }
        self.fill(&mut change)?;
        if change.has_code() {
            self.look_up(&mut change);
        }
        if let Some(rows) = self.request.seeds.get(name) {
            self.note_use("seed", name, true);
            check_seed(self.schema, table, rows)
                .map_err(|problem| format!("--seed {name}: {problem}"))?;
            self.effects
                .push(format!("{name} gets seed rows: {}", rows.len()));
            change.seed.clone_from(rows);
        }
        Ok((change != unchanged).then_some(change))
    }

    fn create(&mut self, table: &Table, change: &mut TableChange) {
        let name = &table.name;
        change.action = TableAction::Create;
        change.key.clone_from(&table.key);
        change.after = self.schema.row_fields(table).to_vec();
        if !self.request.fills.contains_key(name) {
            let effect = if Kind::of(name).is_some() {
                IS_NEW
            } else {
                IS_NEW_TABLE
            };
            self.effects.push(format!("{name} {effect}"));
        }
    }

    fn fill(&mut self, change: &mut TableChange) -> Result<(), String> {
        let name = &change.table;
        let Some(source) = self.request.fills.get(name) else {
            return Ok(());
        };
        let refusal = |problem| format!("--fill {name}={source}: {problem}");
        if change.convert || !change.rename.is_empty() || name == source {
            return Err(refusal(format!(
                "a step can either change {name} or fill it from another table; write two steps"
            )));
        }
        let source = (self.recorded(source))
            .ok_or_else(|| refusal(format!("no step has recorded a table {source}")))?;
        self.note_use("fill", name, true);
        self.effects.push(match change.action {
            TableAction::Create => format!(
                "{name} is a new table, which code fills from {}",
                source.name
            ),
            _ => format!("code adds rows to {name} from {}", source.name),
        });
        change.fill_from = Some(source.name.clone());
        Ok(())
    }

    /// A recorded table, by its old or its new name.
    fn recorded(&self, name: &str) -> Option<&'a Table> {
        self.schema.table(name).or_else(|| self.predecessor(name))
    }

    fn alter(&mut self, old: &'a Table, new: &'a Table, change: &mut TableChange) {
        let (schema, name) = (self.schema, &new.name);
        if self.note_use("rename", &old.name, old.name != *name) {
            self.effects
                .push(format!("{} is renamed to {name}", old.name));
            change.renamed_from = Some(old.name.clone());
        }
        if old.key != new.key {
            self.effects.push(format!(
                "{name} has the primary key ({})",
                new.key.join(", ")
            ));
            (change.old_key, change.key) = (old.key.clone(), new.key.clone());
        }
        let mut comparison = Comparison::new(self, old, new);
        let pairs = comparison.members("", schema.row_fields(old), schema.row_fields(new), true);
        let Comparison {
            renames,
            removed,
            needs_code,
            ..
        } = comparison;
        for (before, after) in pairs {
            let is_same = before.zip(after).is_some_and(|(before, after)| {
                let is_reordered = new.key.contains(&after.name)
                    && ranks(schema, &before.ty) != ranks(schema, &after.ty);
                let is_renamed = renames
                    .keys()
                    .any(|it| crate::paths::within(it, &before.name).is_some());
                !is_reordered
                    && !is_renamed
                    && are_alike(schema, &record_of(before), &record_of(after))
            });
            if !is_same {
                change.before.extend(before.cloned());
                change.after.extend(after.cloned());
            }
        }
        change.convert =
            self.note_use("convert", name, self.request.conversions.contains(name)) || needs_code;
        if change.convert {
            self.effects
                .push(format!("code converts each row of {name}"));
            // A new field may take over the values, as in a split. Then `down` must restore them.
            let is_old = |new: &Field| {
                change.before.iter().any(|it| it.name == new.name)
                    || renames.values().any(|it| *it == new.name)
            };
            let is_moved = |path: &String| path.contains('.') || !change.after.iter().all(is_old);
            change.drops = removed.into_iter().filter(|it| !is_moved(it)).collect();
        }
        // `frozen::step` takes these from a change with code, after `code` has read them.
        change.rename = renames;
    }

    /// Adds a lookup for each reference to a table that the request names.
    fn look_up(&mut self, change: &mut TableChange) {
        let source = change.fill_from.as_deref().unwrap_or(change.old_name());
        let old = self.schema.table(source);
        let Some((old, new)) = old.and_then(|old| Some((old, self.successor(old)?))) else {
            return;
        };
        let old_name = |field: &String| {
            let mut fields = self.schema.row_fields(old).iter().map(|it| &it.name);
            let renamed = |it: &&String| self.renamed(old, new, it).is_some_and(|it| it.1 == field);
            fields
                .clone()
                .find(renamed)
                .or_else(|| fields.find(|it| *it == field))
                .cloned()
        };
        let mut found = Vec::new();
        for parent in self.request.lookups.keys() {
            let Some(table) = self.recorded(parent) else {
                continue;
            };
            let leads_there = |it: &&crate::ForeignKey| self.predecessor(&it.table) == Some(table);
            let references = new.references.iter().filter(leads_there);
            let all: Vec<Vec<_>> = references
                .filter_map(|it| it.fields.iter().map(old_name).collect())
                .collect();
            for fields in &all {
                let is_free = |name: &str| {
                    self.schema
                        .field(old, name)
                        .or(self.schema.field(new, name))
                        .is_none()
                };
                let mut name = if all.len() == 1 && is_free(parent) {
                    parent.clone()
                } else {
                    format!("{}_row", fields.join("_"))
                };
                while !is_free(&name) {
                    name.push('_');
                }
                let (table, fields) = (table.name.clone(), fields.clone());
                found.push((parent, name, Lookup { table, fields }));
            }
        }
        for (parent, name, lookup) in found {
            self.note_use("lookup", parent, true);
            self.effects.push(format!(
                "`up` of {} gets the row of {parent} as `{name}`",
                change.table
            ));
            change.lookups.insert(name, lookup);
        }
    }

    /// The entry of [`Request::renames`] for a path in a table. It may begin with either name of the table.
    fn renamed(&self, old: &Table, new: &Table, path: &str) -> Option<(&'a String, &'a String)> {
        let find = |table: &Table| {
            self.request
                .renames
                .get_key_value(&format!("{}.{path}", table.name))
        };
        find(old).or_else(|| find(new))
    }

    fn check_options(&self) -> Result<(), String> {
        let request = self.request;
        let check = |option, subjects: Vec<&String>, problem| {
            let unused = subjects
                .into_iter()
                .find(|it| !self.used.contains(&(option, (*it).clone())));
            unused.map_or(Ok(()), |subject| {
                Err(format!("--{option} {subject}: {problem}"))
            })
        };
        check(
            "rename",
            request.renames.keys().collect(),
            "the steps have recorded no such name, or the plugin lacks the new one; if it was deployed without a step, add --from PLUGIN",
        )?;
        check(
            "remove",
            request.removals.iter().collect(),
            "the steps have recorded no such name, or the plugin still has it",
        )?;
        check(
            "erase",
            request.erasures.iter().collect(),
            "no such table has been removed; remove it from the plugin first",
        )?;
        check(
            "convert",
            request.conversions.iter().collect(),
            "the plugin has no such table or declared collection that a step has recorded",
        )?;
        check(
            "fill",
            request.fills.keys().collect(),
            "the plugin has no such table",
        )?;
        check(
            "seed",
            request.seeds.keys().collect(),
            "the plugin has no such table",
        )?;
        check(
            "lookup",
            request.lookups.keys().collect(),
            "the code of this step reads no table whose recorded fields refer to that one; declare the reference, and add --convert TABLE",
        )
    }
}

/// Whether two types of one schema have the same values and defaults.
fn are_alike(schema: &Schema, one: &Type, other: &Type) -> bool {
    let found = tagged_differences((schema, one), (schema, other));
    found.iter().all(|it| it.1 == Difference::NoLongerSecret)
}

fn record_of(field: &Field) -> Type {
    Type::Record(vec![field.clone()])
}

fn key_type(schema: &Schema, table: &Table) -> Type {
    let fields = table
        .key
        .iter()
        .filter_map(|name| schema.field(table, name));
    Type::Tuple(fields.map(|it| it.ty.clone()).collect())
}

/// The order of an enum that does not sort by name.
fn ranks<'a>(schema: &'a Schema, ty: &'a Type) -> BTreeMap<u32, &'a str> {
    let Type::Enum(variants) = schema.resolve(ty) else {
        return BTreeMap::new();
    };
    variants
        .iter()
        .filter_map(|it| Some((it.rank?, &*it.name)))
        .collect()
}

fn check_seed(schema: &Schema, table: &Table, rows: &[Value]) -> Result<(), String> {
    let mut keys = BTreeSet::new();
    for (number, row) in (1..).zip(rows) {
        let encoded = schema.encode_json(&table.row, row, Dates::default());
        encoded.map_err(|problem| format!("row {number}: {problem}"))?;
        if !keys.insert(squash::key_of(schema, table, row)) {
            return Err(format!("row {number}: an earlier one has its key"));
        }
    }
    Ok(())
}

/// The text of a step's file: JSON with a line for each field and seed row.
pub fn file_text(step: &Step) -> String {
    /// The depth of the list that has fields or seed rows.
    const LINES_DEPTH_MAX: usize = 4;
    let compact = serde_json::to_string(step).expect("a step is JSON");
    // For each open bracket, whether its items have their own lines.
    let (mut text, mut open) = (String::new(), Vec::new());
    let (mut is_quoted, mut is_escaped) = (false, false);
    let line = |depth: usize| format!("\n{}", "  ".repeat(depth));
    for (at, char) in compact.char_indices() {
        if !is_quoted && matches!(char, '}' | ']') && open.pop() == Some(true) {
            text += &line(open.len());
        }
        text.push(char);
        match char {
            '"' if !is_escaped => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '{' | '[' => {
                let is_short = char == '[' && compact[at + 1..].starts_with(['"', ']']);
                let has_lines =
                    open.len() < LINES_DEPTH_MAX && !is_short && open.last() != Some(&false);
                open.push(has_lines);
                text.extend(has_lines.then(|| line(open.len())));
            }
            ',' if open.last() == Some(&true) => text += &line(open.len()),
            ',' | ':' => text.push(' '),
            _ => {}
        }
        is_escaped = char == '\\' && !is_escaped;
    }
    text + "\n"
}
