//! What the fuzzer knows of a version's inputs: examples of calls and responses, and for each *slot* in them which fields of
//! entities are likely to have its value.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hostd_schema::Schema;

use super::input::{Leaf, Name, plain_name};
use super::step::{Act, Caller, Response, Step};

/// A kind of entities, and one of their fields.
pub(super) type Column = (Name, Name);

/// From this [`Slot::fit`] on, a match is hardly a coincidence.
pub(super) const SURE: f64 = 6.0;

#[derive(Default)]
pub(super) struct Model {
    /// The author's scripts, without their setup.
    pub(super) scripts: Vec<Vec<Step>>,
    /// The lines `install` and `endpoint` of all scripts.
    pub(super) setup: Vec<String>,
    /// By command.
    pub(super) calls: BTreeMap<Name, Vec<Act>>,
    /// By kind of request.
    pub(super) responses: BTreeMap<Name, Vec<Response>>,
    /// By command or kind of request, and path.
    pub(super) slots: BTreeMap<(Name, Name), Slot>,
    pub(super) callers: Vec<Caller>,
    pub(super) durations: Vec<Duration>,
    pub(super) settings: Vec<Act>,
}

#[derive(Default)]
pub(super) struct Slot {
    pub(super) examples: Vec<String>,
    /// How many of the examples a column had at their time, and whether one was too special for a coincidence.
    pub(super) evidence: BTreeMap<Column, (usize, bool)>,
    /// What the source code may expect in place of the examples.
    pub(super) alternatives: Vec<String>,
    pub(super) choices: Vec<Choice>,
    /// How many of the columns that runs have met were considered for `choices`.
    pub(super) columns: usize,
}

/// One way to fill a slot, and how it has fared.
pub(super) struct Choice {
    pub(super) source: Source,
    pub(super) prior: f64,
    pub(super) tries: f64,
    pub(super) successes: f64,
}

#[derive(Clone, PartialEq)]
pub(super) enum Source {
    /// The value of the example that the step is made from.
    Kept,
    /// That of any example.
    Example,
    /// A new id.
    Fresh,
    Alternative,
    /// An ordinary value of its type.
    Usual,
    /// One at the limits of its type.
    Extreme,
    /// A number of some entity, or its neighbour.
    Boundary,
    /// The name of a caller.
    User,
    Field(Column),
}

/// The columns that runs have met, each with a value.
#[derive(Default)]
pub(super) struct Columns {
    pub(super) all: Vec<(Column, String)>,
    pub(super) seen: BTreeSet<Column>,
}

impl Model {
    pub(super) fn slot(&mut self, owner: &Name, leaf: &Leaf) -> &mut Slot {
        self.slots
            .entry((owner.clone(), leaf.slot.clone()))
            .or_default()
    }
}

impl Choice {
    pub(super) fn new(source: Source, prior: f64) -> Self {
        Self {
            source,
            prior,
            tries: 0.0,
            successes: 0.0,
        }
    }

    /// What fails is still tried: that it succeeds for once may be the bug.
    pub(super) fn weight(&self) -> f64 {
        self.prior * (0.05 + (self.successes + 1.0) / (self.tries + 2.0))
    }
}

impl Slot {
    /// How likely a column is to have the value of this slot, from 0 to 16.
    pub(super) fn fit(&self, schema: &Schema, path: &str, column: &Column) -> f64 {
        let (kind, field) = column;
        let table = kind
            .strip_prefix("table ")
            .and_then(|name| schema.table(name));
        let is_key = table.is_some_and(|it| it.key.iter().any(|key| **key == **field))
            || matches!(&**field, "context" | "reply");
        let (own, other) = (plain_name(path), plain_name(field));
        let [stem, other_stem] = [&own, &other].map(|it| it.trim_end_matches("id"));
        // `order_id` and the key of `orders`; `entry` and that of `entries`.
        let names_table =
            is_key && stem.len() > 2 && plain_name(kind).starts_with(stem.trim_end_matches('y'));
        let is_named = stem == other_stem || names_table;
        let (matches, is_special) = self.evidence.get(column).copied().unwrap_or_default();
        let share = matches as f64 / self.examples.len().max(1) as f64;
        match (matches > 0, is_named) {
            (true, true) => 4.0 + 12.0 * share,
            (true, false) if is_special => 2.0 + 10.0 * share,
            (true, false) if is_key => SURE * share * share,
            (true, false) => share * share,
            (false, true) if self.examples.is_empty() => SURE,
            (false, true) => 1.5,
            (false, false) if is_key && self.examples.is_empty() => 1.5,
            (false, false) if is_key => 0.1,
            (false, false) => 0.0,
        }
    }
}
