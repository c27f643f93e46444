//! Composes the steps that a cluster lacks, or that a rollback takes back, into one way for each row. No code serves the tables
//! between two steps, so rows pass all steps at once, and the data never rest in between.
//!
//! A chain begins with the tables that really run, and not with the recorded ones: changes that need no step may be deployed
//! before a step records them.

mod builder;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::builder::check_renames;
use super::Direction;
use super::collections::{Collections, PLAIN_KEYS, is_collection, key_in, stored_prefix};
use super::conform::OldNames;
use super::guard::Guard;
use super::run::OwnedPair;
use crate::compare::tagged_differences;
use crate::{Field, Finding, Pair, Schema};

/// What a finding says of a field whose values are erased.
pub(super) const REMOVED: &str = "is removed";

/// What a migration has to do with the rows of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Nothing.
    #[default]
    None,
    /// They stay as they are, and it reads each: to check that the new version can read it, or to fill another table.
    Read,
    /// Some may change, or come or go.
    Patch,
    /// All change.
    Copy,
}

/// The way from the tables of one version to those of another.
#[derive(Clone, Debug)]
pub struct Chain {
    /// The new version's schema, with a conversion for each table whose rows may change, and the types of all stages.
    /// If the chain [covers collections](Self::covers_collections), each of them is a table in it.
    pub schema: Schema,
    /// Whether the steps run, or are taken back.
    pub direction: Direction,
    /// The names of its steps, in the order in which they run.
    pub steps: Vec<String>,
    /// What it does with each table of either version. Others need nothing.
    pub work: BTreeMap<String, Work>,
    /// The changes that an operator must know or allow.
    pub findings: Vec<Finding>,
    /// The tables that must not have rows from before a removal, because those would miss a step.
    pub begins_empty: BTreeSet<String>,
    /// Whether it brings a removed table back whose rows an earlier step may have changed. They are right only if both steps
    /// ran in one deploy.
    pub revives_changed: bool,
    /// Whether it can change collections. Those of cluster version 16 change only tables.
    pub covers_collections: bool,
    /// The collections that steps use, and whose types in the running version are unknown. They must be empty.
    pub(super) undeclared: BTreeSet<String>,
    /// The stored prefix of each name in `work`. Each key of a migration is looked up in it.
    pub(super) prefixes: Vec<(Vec<u8>, String)>,
    pub(super) old: Schema,
    pub(super) old_collections: Collections,
    pub(super) new_collections: Collections,
    pub(super) lanes: Vec<Lane>,
    pub(super) guard: Option<Box<Guard>>,
}

/// The way of some rows to one table.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    pub(super) source: Source,
    /// The fields of the rows at its start.
    pub(super) start: Vec<Field>,
    pub(super) stages: Vec<Stage>,
    /// Whether it fills another table than that of its source.
    pub(super) is_fill: bool,
    pub(super) into: String,
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    /// A table of the running version.
    Stored(String),
    Seeds(Vec<Vec<u8>>),
}

/// What one step does to a row.
#[derive(Clone, Debug, Default)]
pub(super) struct Stage {
    pub(super) step: String,
    pub(super) table: String,
    pub(super) old_names: OldNames,
    /// The position of its function, and the fields that this sets.
    pub(super) function: Option<(u32, Vec<Field>)>,
    pub(super) is_fill: bool,
    pub(super) lookups: Vec<Parent>,
    pub(super) after: Vec<Field>,
    /// The other direction, with which it is checked.
    pub(super) back: Option<Box<Stage>>,
    pub(super) drops: Vec<String>,
}

/// A look-up.
#[derive(Clone, Debug)]
pub(super) struct Parent {
    pub(super) name: String,
    /// The fields of the child that have the key.
    pub(super) by: Vec<Field>,
    /// The fields that the function gets.
    pub(super) used: Vec<Field>,
    pub(super) flow: Flow,
}

/// A table between two steps.
#[derive(Clone, Debug, Default)]
pub(super) struct Flow {
    pub(super) name: String,
    pub(super) key: Vec<String>,
    pub(super) fields: Vec<Field>,
    pub(super) lanes: Vec<Lane>,
    /// Its name in the running version.
    origin: Option<String>,
    /// The names that its fields have in the running version, by their present names.
    origins: BTreeMap<String, String>,
    /// The names of all fields that it has had.
    seen: BTreeSet<String>,
    work: Work,
    /// Whether a step changes its rows. Seeds only add some.
    is_changed: bool,
    is_revived: bool,
    /// Whether a step names it.
    is_named: bool,
    /// The places whose loss the steps declare, by their names in the running version.
    drops: Vec<String>,
    findings: Vec<Finding>,
}

impl Chain {
    /// The running version's schema. As in [`Self::schema`], collections are tables in it.
    pub fn old(&self) -> &Schema {
        &self.old
    }

    /// What it does with a table.
    pub fn work_of(&self, table: &str) -> Work {
        self.work.get(table).copied().unwrap_or_default()
    }

    /// The name that a table of the running version gets, if its rows pass the chain.
    pub fn new_name<'a>(&'a self, table: &'a str) -> Option<&'a str> {
        let lane = self.lanes_of(table).find(|it| !it.is_fill);
        lane.map(|it| &*it.into)
    }

    /// Whether it reads the plain keys. They have no common prefix, so all data are copied then.
    pub fn reads_plain_keys(&self) -> bool {
        self.work.contains_key(PLAIN_KEYS)
    }

    /// The name of the table or collection that has a stored key, if the chain has work for it.
    pub fn subject_of(&self, key: &[u8]) -> Option<&str> {
        let found = self.prefixes.iter().find(|it| key_in(&it.0, key).is_some());
        found.map(|it| &*it.1)
    }

    /// Must follow the last change of `work`.
    pub(super) fn list_prefixes(&mut self) {
        let names = self.work.keys();
        self.prefixes = names.map(|it| (stored_prefix(it), it.clone())).collect();
    }

    /// The same for collections alone.
    pub fn collection_of(&self, key: &[u8]) -> Option<&str> {
        let may_be = self.covers_collections && key.first() != Some(&crate::ROW_TAG);
        may_be.then(|| self.subject_of(key))?
    }

    /// The entries of collections among old and new pairs, as rows of [`Self::old`] and
    /// [`Self::schema`]. Other pairs stay as they are.
    pub fn as_rows(&self, [old, new]: [&[Pair<'_>]; 2]) -> [Vec<OwnedPair>; 2] {
        [(&self.old_collections, old), (&self.new_collections, new)].map(|(collections, pairs)| {
            let row = |&(key, value): &Pair<'_>| match self.collection_of(key) {
                Some(_) => collections.as_row((key, value)),
                None => Some((key.to_vec(), value.to_vec())),
            };
            pairs.iter().filter_map(row).collect()
        })
    }

    /// The name of a collection's stored key in the running version, such as `map/votes/7`.
    pub fn old_key_name(&self, key: &[u8]) -> Option<String> {
        self.old_collections.key_name(key)
    }

    /// The same in the new version.
    pub fn new_key_name(&self, key: &[u8]) -> Option<String> {
        self.new_collections.key_name(key)
    }

    /// Whether it writes no row in any cluster.
    pub fn is_idle(&self) -> bool {
        self.begins_empty.is_empty() && self.work.values().all(|it| *it <= Work::Read)
    }

    /// Whether it has seed rows.
    pub fn has_seeds(&self) -> bool {
        (self.lanes.iter()).any(|it| matches!(it.source, Source::Seeds(_)))
    }

    /// Whether the rows of a table of the running version fill another one.
    pub fn fills_from(&self, table: &str) -> bool {
        self.lanes_of(table).any(|it| it.is_fill)
    }

    /// Whether the new version may be unable to read or keep rows in this [shape](Schema::stored_parts).
    pub fn must_check(&self, writer: &Schema) -> bool {
        writer.tables.iter().any(|table| {
            self.work_of(&table.name) == Work::Read
                && (narrows(writer, table, &self.schema) || self.may_lose(writer, table))
        })
    }

    /// The table of the running version whose id sequence a table continues, and whether it can have larger ids than that.
    pub fn sequence_of(&self, table: &str) -> (Option<&str>, bool) {
        let mut lanes = self.lanes.iter().filter(|it| it.into == table);
        let origin = lanes.clone().find_map(|it| match &it.source {
            Source::Stored(name) if !it.is_fill => Some(&**name),
            _ => None,
        });
        let makes_ids = lanes.any(|it| {
            matches!(it.source, Source::Seeds(_))
                || it.stages.iter().any(|it| it.function.is_some())
        });
        let key = |schema: &Schema, name| Some(schema.table(name)?.key.clone());
        let keeps_key = origin.and_then(|it| key(&self.old, it)) == key(&self.schema, table);
        (origin, makes_ids || !keeps_key)
    }

    pub(super) fn lanes_of<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a Lane> {
        let is_own = move |it: &&Lane| matches!(&it.source, Source::Stored(name) if name == table);
        self.lanes.iter().filter(is_own)
    }
}

fn narrows(old: &Schema, table: &crate::Table, new: &Schema) -> bool {
    let next = new.table(&table.name).filter(|it| !is_collection(&it.name));
    next.is_some_and(|next| {
        let found = tagged_differences((old, &table.row), (new, &next.row));
        found.iter().any(|it| it.1.narrows())
    })
}
