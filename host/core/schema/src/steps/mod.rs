//! Named steps of migrations. `document` is their format, and `recorded` the tables that they lead to. `chain` composes those
//! that a cluster lacks, `run` takes a row through them, and `conform` gives it the form of a type. `trial` runs a step for a test.
//! `guard` counts what a rollback would lose. `collections` makes tables of jobs, maps and the like.

mod chain;
mod collections;
mod conform;
mod document;
pub mod generate;
mod guard;
mod recorded;
mod run;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeSet;

use hostd_protocol::migration::RanStep;
use serde::Deserialize;

pub use self::chain::{Chain, Work};
pub use self::collections::{
    PLAIN_KEYS, PLAIN_KEYS_FROM, collection_name, is_collection, stored_prefix,
};
pub use self::document::{
    Direction, FUNCTION_CALL, Lookup, STEPS_SECTION, Step, StepFunction, TableAction, TableChange,
};
pub use self::recorded::own_type_name;
pub use self::run::{Converted, Environment, OwnedPair};
use crate::compare::{Difference, tagged_differences};
use crate::{Dates, Schema, Table, Type, paths};

/// Limits of a plugin's steps. One command writes all seed rows.
const STEPS_MAX: usize = 1_000;
const SECTION_BYTES_MAX: usize = 4 << 20;
const SEEDS_MAX: usize = 2_000;
const NAME_BYTES_MAX: usize = 128;

/// The change of a finding about a step whose files differ from those that a cluster has run.
pub const EDITED: &str = "was edited after it ran in this cluster";

/// The steps of one version of a plugin, with its functions for them.
#[derive(Clone, Debug, Default)]
pub struct Steps {
    all: Vec<Step>,
    functions: Vec<StepFunction>,
}

/// What a version's steps mean for a cluster that has run some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The steps from this position on are pending.
    Pending(usize),
    /// The cluster has run the version's steps, and these too.
    Ahead(Vec<String>),
    /// No step leads from the cluster's list to the version's. It has the rest of a sentence about the step, and the way out.
    Diverged {
        /// The first step that differs.
        step: String,
        /// What is wrong with it.
        problem: String,
        /// What to do.
        advice: String,
    },
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Exported {
    migration_functions: Vec<StepFunction>,
}

impl Steps {
    /// Reads a component's [`STEPS_SECTION`]. `exported` is the text of which `schema` was made.
    ///
    /// # Errors
    /// The first thing that is wrong with a step, and what to do.
    pub fn new(section: &[u8], exported: &str, schema: &Schema) -> Result<Self, String> {
        if section.len() > SECTION_BYTES_MAX {
            return Err("the steps are larger than 4 MiB; run `hostctl migration squash`".into());
        }
        let malformed = |error| format!("the steps of its migrations are malformed: {error}");
        let all: Vec<Step> = serde_json::from_slice(section)
            .map_err(|error| malformed_step(section).unwrap_or_else(|| malformed(error)))?;
        if all.len() > STEPS_MAX {
            return Err(format!(
                "it has more than {STEPS_MAX} steps; run `hostctl migration squash`"
            ));
        }
        let Exported {
            migration_functions: functions,
        } = serde_json::from_str(exported).map_err(malformed)?;
        let steps = Self { all, functions };
        steps.validate(schema)?;
        Ok(steps)
    }

    /// The oldest first.
    pub fn all(&self) -> &[Step] {
        &self.all
    }

    /// Whether one of them names a job, a map or another collection.
    pub fn has_collections(&self) -> bool {
        self.all.iter().any(|it| it.has_collections)
    }

    /// The name of each step that a cluster with this version has run, with its checksum. That of a squashed one is empty.
    pub fn names(&self) -> impl Iterator<Item = (&str, &str)> {
        self.all.iter().flat_map(|step| {
            let checksum = if step.replaces.is_empty() {
                &*step.checksum
            } else {
                ""
            };
            let replaced = step.replaces.iter().map(|it| (&**it, ""));
            replaced.chain([(&*step.name, checksum)])
        })
    }

    /// The number of steps up to the last one that changes the rows of a table. It is 0 if none does.
    pub fn count_until_last_change(&self, table: &str) -> usize {
        let changes = |step: &Step| {
            let mut own = step.tables.iter().filter(|it| it.table == table);
            let is_change = |it: &TableChange| {
                it.has_code()
                    || it.renamed_from.is_some()
                    || it.action == TableAction::Erase
                    || !it.before.is_empty()
            };
            !step.replaces.is_empty() || own.any(is_change)
        };
        let later = self.all.iter().rev().take_while(|it| !changes(it)).count();
        self.names().count() - later
    }

    /// The names of those that a cluster has run with other files.
    pub fn edited<'a>(&'a self, ran: &'a [RanStep]) -> impl Iterator<Item = &'a str> {
        self.names().zip(ran).filter_map(|((name, checksum), ran)| {
            let are_known = !checksum.is_empty() && !ran.checksum.is_empty();
            (are_known && ran.name == name && ran.checksum != checksum).then_some(name)
        })
    }

    /// Compares them with the names of the steps that a cluster has run on its data.
    pub fn standing(&self, ran: &[&str]) -> Standing {
        let own: Vec<_> = self.names().map(|it| it.0).collect();
        let same = own.iter().zip(ran).take_while(|it| it.0 == it.1).count();
        let squashed = self.all.first().map_or(0, |it| it.replaces.len());
        let diverged = |step: &str, problem: String, advice: String| Standing::Diverged {
            step: step.to_owned(),
            problem,
            advice,
        };
        match (own.get(same), ran.get(same)) {
            (Some(step), None) if squashed > 0 && same <= squashed => diverged(
                step,
                "has not run in this cluster, and is squashed".into(),
                format!(
                    "first deploy the last commit that has the file migrations/{}.json",
                    own[squashed - 1]
                ),
            ),
            (_, None) => Standing::Pending(same - squashed.min(same)),
            (None, Some(_)) => Standing::Ahead(ran[same..].iter().map(|&it| it.into()).collect()),
            (Some(&early), Some(&step)) if own.contains(&step) => diverged(
                early,
                format!("comes before {step}, which this cluster has run without it"),
                format!(
                    "if no cluster has run it, rename its files so that its number is above that of {}. Otherwise take this \
                     cluster back to before {step} with `hostctl rollback`, and deploy again",
                    ran[ran.len() - 1]
                ),
            ),
            (Some(_), Some(&step)) => diverged(
                step,
                "has run in this cluster, and the project lacks it".into(),
                "merge the branch that has it, or give its files their old name, or take it back with `hostctl rollback`".into(),
            ),
        }
    }

    /// The position of a step's function in the plugin's list, and the function.
    fn function(
        &self,
        step: &Step,
        change: &TableChange,
        direction: Direction,
    ) -> Option<(u32, &StepFunction)> {
        (0..).zip(&self.functions).find(|(_, it)| {
            (&*it.step, &it.table, it.direction) == (step.short_name(), &change.table, direction)
        })
    }

    /// Why a rollback cannot take a step back, if it cannot.
    pub fn why_final(&self, step: &Step) -> Option<String> {
        if !step.replaces.is_empty() {
            return Some("it is squashed".into());
        }
        step.tables.iter().find_map(|change| {
            let table = &change.table;
            let is_removed = |name: &String| {
                let mut all = self.all.iter().skip_while(|it| it.name != step.name);
                all.any(|later| {
                    let mut changes = later.tables.iter();
                    changes.any(|it| it.table == *name && it.action == TableAction::Remove)
                })
            };
            if change.action == TableAction::Erase {
                Some(format!("it erases the table {table}"))
            } else if change.convert && self.function(step, change, Direction::Down).is_none() {
                Some(format!("it has no function `down` for the table {table}"))
            } else if change.fill_from.is_some() && change.action != TableAction::Create {
                Some(format!("it adds rows to the table {table}"))
            } else {
                let source = change.fill_from.as_ref().filter(|it| is_removed(it))?;
                Some(format!("the table {table} takes the place of {source}"))
            }
        })
    }

    /// What a rollback of a step does not bring back, or what can prevent it.
    pub fn limit_of_reverse(step: &Step) -> Option<String> {
        step.tables.iter().find_map(|change| {
            let table = &change.table;
            if change.deletes_rows {
                return Some(format!("the rows that it deletes from {table} stay deleted"));
            }
            if let Some(path) = change.drops.first() {
                return Some(format!("the old values of {table}.{path} do not come back"));
            }
            if change.convert && !change.lookups.is_empty() && step.changes_what_it_looks_up() {
                return Some(format!(
                    "it needs --allow-data-loss, since the step also changes a table that {table} looks up"
                ));
            }
            let is_needed = |it: &&crate::Field| {
                !matches!(it.ty, Type::Option(_))
                    && it.default.is_none()
                    && !change.rename.contains_key(&it.name)
                    && change.after.iter().all(|after| after.name != it.name)
            };
            let field = &change.before.iter().find(is_needed)?.name;
            (change.action == TableAction::Change && !change.convert).then(|| {
                format!(
                    "it fails once a row of {table} is written without {field}, which the old version requires"
                )
            })
        })
    }

    fn validate(&self, schema: &Schema) -> Result<(), String> {
        if schema.conversions.iter().any(|it| {
            it.from.is_empty() && (it.table.is_some() || !it.tables.is_empty() || it.job.is_some())
        }) {
            return Err("beside steps, each conversion must name the schema version that it converts, with `from`".into());
        }
        let (mut names, mut recorded, mut seeds) = (BTreeSet::new(), Schema::default(), 0);
        for (name, _) in self.names() {
            let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"_-".contains(&it);
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
                return Err("the name of a step has 1 to 128 letters, digits, `_` and `-`".into());
            }
            if !names.insert(name) {
                return Err(format!(
                    "the step {name} is there twice; if it was squashed, delete its files"
                ));
            }
        }
        for (number, step) in self.all.iter().enumerate() {
            let within = |problem| format!("the step {}: {problem}", step.name);
            if number > 0 && !step.replaces.is_empty() {
                return Err(within(format!(
                    "it is squashed, so it must be the first; give {} a higher number",
                    self.all[0].name
                )));
            }
            if step.subjects().any(is_collection) && !step.has_collections {
                return Err(within(
                    "it names a collection, so it needs \"has_collections\": true".into(),
                ));
            }
            let before = recorded.tables.clone();
            Self::validate_types(step).map_err(within)?;
            recorded.record(step, number)?;
            let before = [before, collections::implicit_tables(step.subjects())].concat();
            for change in &step.tables {
                seeds += change.seed.len();
                self.validate_change((step, change), (&before, &recorded), schema)
                    .map_err(|problem| within(format!("table {}: {problem}", change.table)))?;
            }
        }
        if seeds > SEEDS_MAX {
            return Err(format!(
                "its steps have more than {SEEDS_MAX} seed rows; bring larger data with `hostctl table import`"
            ));
        }
        for (number, function) in self.functions.iter().enumerate() {
            let StepFunction { step, table, .. } = function;
            let steps = self.all.iter();
            let mut changes = steps.flat_map(|step| step.tables.iter().map(move |it| (step, it)));
            if !changes.any(|(step, change)| {
                let found = self.function(step, change, function.direction);
                change.has_code() && found.is_some_and(|it| it.0 as usize == number)
            }) {
                return Err(format!(
                    "the step {step} has a function for the table {table} that would never run; give that table \"convert\": true \
                     in the step's JSON file, or remove the function"
                ));
            }
        }
        Ok(())
    }

    fn validate_types(step: &Step) -> Result<(), String> {
        let sides = step.tables.iter().flat_map(|it| [&it.before, &it.after]);
        let rows: Vec<_> = sides.map(|it| Type::Record(it.clone())).collect();
        let types = Schema {
            types: step.types.clone(),
            ..Schema::default()
        };
        types.validate_rows(&rows)
    }

    fn validate_change(
        &self,
        (step, change): (&Step, &TableChange),
        (before, recorded): (&[Table], &Schema),
        schema: &Schema,
    ) -> Result<(), String> {
        collections::validate(change)?;
        let exists = |name: &String| before.iter().any(|it| it.name == *name);
        let mut named = (change.lookups.values().map(|it| &it.table)).chain(&change.fill_from);
        if let Some(name) = named.find(|it| !exists(it)) {
            return Err(format!("there is no table {name} before this step"));
        }
        if change.convert && (!change.rename.is_empty() || change.fill_from.is_some()) {
            return Err("`convert` goes with neither `rename` nor `fill_from`".into());
        }
        if change.has_code() && self.function(step, change, Direction::Up).is_none() {
            return Err(
                "it needs a function `up`, in a file of the plugin's language beside the JSON file"
                    .into(),
            );
        }
        for direction in [Direction::Up, Direction::Down] {
            if let Some((_, it)) = self.function(step, change, direction) {
                schema.validate_rows(&[it.input.clone(), it.output.clone()])?;
                if let Some(path) = unknown_field((schema, it), change, (before, recorded)) {
                    return Err(format!(
                        "its code has the field {path}, which the table lacks at this step. If another branch has renamed or \
                         removed it, delete the step that no cluster has run, and write it again"
                    ));
                }
            }
        }
        chain::check_renames(step, change)?;
        let Some(table) = recorded
            .table(&change.table)
            .filter(|it| !is_collection(&it.name))
        else {
            let is_kept = matches!(change.action, TableAction::Change | TableAction::Create);
            let is_plain = change.seed.is_empty() && !change.has_code();
            return (is_kept || is_plain)
                .then_some(())
                .ok_or("it is removed".into());
        };
        if table.key.is_empty() || (table.key.iter()).any(|it| recorded.field(table, it).is_none())
        {
            return Err("`key` must name the fields of its primary key".into());
        }
        seed_rows(recorded, change).map(drop)
    }
}

/// What is wrong with the first step that is JSON, and no step. A position in the section would not
/// help its author.
fn malformed_step(section: &[u8]) -> Option<String> {
    let all: Vec<serde_json::Value> = serde_json::from_slice(section).ok()?;
    all.iter().find_map(|step| {
        let error = Step::deserialize(step).err()?;
        Some(format!(
            "migrations/{}.json is malformed: {error}",
            step["name"].as_str()?
        ))
    })
}

/// A field of a function's types that its tables have neither before nor after the step. The function would find it absent.
fn unknown_field(
    (code, function): (&Schema, &StepFunction),
    change: &TableChange,
    (before, recorded): (&[Table], &Schema),
) -> Option<String> {
    let unknown = |ty: &Type, names: &[&str]| {
        let all = before.iter().chain(&recorded.tables);
        let rows: Vec<_> = all.filter(|it| names.contains(&&*it.name)).collect();
        let found = tagged_differences((code, ty), (recorded, &rows.first()?.row));
        let mut lacking = found
            .into_iter()
            .filter(|it| it.1 == Difference::FieldRemoved);
        let is_known = |path: &str| rows.iter().any(|it| paths::has((recorded, &it.row), path));
        let found = lacking.find(|it| !change.lookups.contains_key(&it.0) && !is_known(&it.0));
        found.map(|it| it.0)
    };
    let own = [change.old_name(), &change.table];
    let source = change.fill_from.as_deref().map_or(own, |it| [it; 2]);
    let in_parent = |(name, lookup): (&String, &Lookup)| {
        let ty = code
            .without_option(paths::type_at((code, &function.input), name)?)
            .0;
        Some(format!("{name}.{}", unknown(ty, &[&lookup.table])?))
    };
    unknown(&function.input, &source)
        .or_else(|| unknown(&function.output, &own))
        .or_else(|| change.lookups.iter().find_map(in_parent))
}

/// The seed rows of a change in the value encoding. `recorded` has the tables after its step.
fn seed_rows(recorded: &Schema, change: &TableChange) -> Result<Vec<Vec<u8>>, String> {
    let Some(table) = recorded.table(&change.table) else {
        return Ok(Vec::new());
    };
    let (mut keys, mut rows) = (BTreeSet::new(), Vec::new());
    for (number, json) in (1..).zip(&change.seed) {
        let wrong = |problem| format!("seed row {number}: {problem}");
        let row = recorded.encode_json(&table.row, json, Dates::default());
        let row = row.map_err(|it| wrong(it.to_string()))?;
        let key = run::key_of(recorded, recorded.row_fields(table), &table.key, &row);
        if !keys.insert(key.map_err(|it| wrong(it.to_string()))?) {
            return Err(wrong("an earlier one has its key".into()));
        }
        rows.push(row);
    }
    Ok(rows)
}
