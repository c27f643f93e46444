//! A step of a migration as a document: the file `migrations/NUMBER_NAME.json` of a project. `docs/reference/plugins/migrations.md`
//! describes it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::document::is_default;
use crate::{Field, Type};

/// The custom section of a component that has its steps: a JSON array of [`Step`], the oldest first.
pub const STEPS_SECTION: &str = "hostd-migrations";

/// One named change of a plugin's tables. It has only what changes, so steps from two branches rarely conflict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Step {
    /// The name of its file without `.json`, such as `20270104093000_cents`. The build sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub name: String,
    /// A hash of its files, by which a cluster notices an edit. The build sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub checksum: String,
    /// Whether it names a collection, such as `job/purge`. The build sets it. hostd 0.7 would skip
    /// such a change, and refuses the step for this property.
    #[serde(skip_serializing_if = "is_default")]
    pub has_collections: bool,
    /// The earlier steps that were squashed into this one, which must be the first.
    #[serde(skip_serializing_if = "is_default")]
    pub replaces: Vec<String>,
    /// What it does to each table. All of them see the rows as they are before the step.
    pub tables: Vec<TableChange>,
    /// The named types that its fields refer to.
    #[serde(skip_serializing_if = "is_default")]
    pub types: BTreeMap<String, Type>,
}

/// What a step does to one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TableChange {
    /// Its name after the step. A collection counts as a table, with a name such as `map/votes`.
    pub table: String,
    /// Whether it comes, changes or goes.
    #[serde(skip_serializing_if = "is_default")]
    pub action: TableAction,
    /// Its name before the step, if that is another.
    #[serde(skip_serializing_if = "is_default")]
    pub renamed_from: Option<String>,
    /// Its primary key before the step, if the step changes that or removes the table.
    #[serde(skip_serializing_if = "is_default")]
    pub old_key: Vec<String>,
    /// Its primary key after the step, if the step changes that or creates the table.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Vec<String>,
    /// The new names of fields and variants, by their old paths such as `address.zip`. Not with `convert`.
    #[serde(skip_serializing_if = "is_default")]
    pub rename: BTreeMap<String, String>,
    /// Whether the step's function `up` converts each row.
    #[serde(skip_serializing_if = "is_default")]
    pub convert: bool,
    /// The table of whose rows the function `up` makes rows of this one. That table stays as it is.
    #[serde(skip_serializing_if = "is_default")]
    pub fill_from: Option<String>,
    /// The rows that `up` gets beside its own, each as an optional field with this name.
    #[serde(skip_serializing_if = "is_default")]
    pub lookups: BTreeMap<String, Lookup>,
    /// The fields whose old values `up` may lose, by their old paths.
    #[serde(skip_serializing_if = "is_default")]
    pub drops: Vec<String>,
    /// Whether `up` may delete rows.
    #[serde(skip_serializing_if = "is_default")]
    pub deletes_rows: bool,
    /// Whether the fields of a collection have exactly the types in which it is stored after the step.
    /// They then also hold for a version that does not declare the collection.
    #[serde(skip_serializing_if = "is_default")]
    pub exact_types: bool,
    /// Rows in typed JSON that the table gets after the step, unless it has rows with their keys.
    #[serde(skip_serializing_if = "is_default")]
    pub seed: Vec<serde_json::Value>,
    /// The fields that the step changes, renames or removes, as they are before it.
    #[serde(skip_serializing_if = "is_default")]
    pub before: Vec<Field>,
    /// The fields that the step changes, renames or adds, as they are after it.
    #[serde(skip_serializing_if = "is_default")]
    pub after: Vec<Field>,
}

/// Whether a table comes, changes or goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableAction {
    /// It exists before and after the step.
    #[default]
    Change,
    /// It is new.
    Create,
    /// It goes. Its rows stay on disk, so that a rollback finds them.
    Remove,
    /// It goes, or has gone in an earlier step, and its rows are deleted.
    Erase,
}

/// The row to which a reference points.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lookup {
    /// The other table, by its name before the step.
    pub table: String,
    /// The fields of the reference, by their names before the step.
    pub fields: Vec<String>,
}

/// A function of a step, as `migration_functions` in a plugin's schema lists it. hostd calls it through the export
/// `migrate-key`: see [`FUNCTION_CALL`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFunction {
    /// The step's name without its number, such as `cents`.
    pub step: String,
    /// [`TableChange::table`].
    pub table: String,
    /// Whether it runs the step or takes it back.
    pub direction: Direction,
    /// The record that it takes. It may leave out fields of the row.
    pub input: Type,
    /// The record that it returns. Fields of the row that it lacks keep their values, unless the step removes them.
    pub output: Type,
}

/// Which way a step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// In a deploy.
    Up,
    /// In a rollback.
    Down,
}

/// The `from-version` with which `migrate-key` runs a [`StepFunction`]. The key is the function's position in the list (u32,
/// little-endian), and the value is its input. Each resulting pair has an empty key and one output.
pub const FUNCTION_CALL: u32 = u32::MAX;

impl Step {
    /// Whether a rollback lacks the rows that `up` has looked up.
    pub(super) fn changes_what_it_looks_up(&self) -> bool {
        let mut parents = self.tables.iter().flat_map(|it| it.lookups.values());
        parents.any(|parent| {
            self.tables.iter().any(|it| {
                it.old_name() == parent.table
                    && (it.convert || it.renamed_from.is_some() || !it.before.is_empty())
            })
        })
    }

    /// Its name without the number.
    pub fn short_name(&self) -> &str {
        short_name(&self.name)
    }
}

/// A step's name without its number.
pub(crate) fn short_name(name: &str) -> &str {
    name.split_once('_').map_or(name, |(_, short)| short)
}

impl TableChange {
    /// The table's name before the step.
    pub fn old_name(&self) -> &str {
        self.renamed_from.as_deref().unwrap_or(&self.table)
    }

    /// Whether it needs a function `up`.
    pub fn has_code(&self) -> bool {
        self.convert || self.fill_from.is_some()
    }
}
