//! Takes rows through a [`Chain`], and checks that each step can be taken back.

use std::collections::BTreeSet;

use super::chain::{Lane, Parent, Source, Stage};
use super::collections::{Kind, stored_prefix};
use super::conform::Conform;
use super::{Chain, Direction, Work};
use crate::value::{self, push_child, tag, take_field};
use crate::{Field, Invalid, Pair, Schema, key};

/// A stored key and its value.
pub type OwnedPair = (Vec<u8>, Vec<u8>);

/// What the machine lends to a chain. Its errors are of type `E`, and a text is the reason why the migration fails.
pub trait Environment<E> {
    /// Runs the function at this position of the plugin's list.
    fn call(&mut self, function: u32, input: &[u8]) -> Result<Result<Vec<Vec<u8>>, String>, E>;

    /// The value of a key of the running version.
    fn stored(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, E>;

    /// Whether a rollback may lose what was written since the deploy.
    fn allows_loss(&self) -> bool;
}

/// What a chain makes of one row, with keys as the plugin knows them.
#[derive(Debug, Default)]
pub struct Converted {
    /// The row itself. `None` if it is deleted.
    pub own: Option<OwnedPair>,
    /// Whether the new version reads the same in the stored row, so that it needs no write.
    pub is_unchanged: bool,
    /// The rows that it adds to other tables.
    pub filled: Vec<OwnedPair>,
    /// What a guarded rollback would lose of it, such as `users.phone`.
    pub losses: BTreeSet<String>,
}

/// One row on its way.
pub(super) struct Run<'a, E> {
    chain: &'a Chain,
    environment: &'a mut dyn Environment<E>,
    /// The keys that the stored row refers to, with their tables' prefixes. `None` for a seed row.
    parents: Option<Vec<Vec<u8>>>,
    losses: BTreeSet<String>,
    /// The stored pair, if it belongs to a collection.
    entry: Pair<'a>,
}

impl Chain {
    /// What becomes of a stored pair. The error of a row does not name it.
    pub fn convert<E: From<String>>(
        &self,
        (key, row): Pair<'_>,
        environment: &mut dyn Environment<E>,
    ) -> Result<Converted, E> {
        if let Some(name) = self.collection_of(key) {
            return self.convert_entry(name, (key, row), environment);
        }
        let table = self.old.table_of(key).map(|it| it.0);
        let name = table.map_or("", |it| &it.name);
        let next = self
            .schema
            .table_of(key)
            .map(|it| self.schema.row_fields(it.0));
        let as_stored = || next.map(|it| self.schema.conform(it, row));
        let mut run = Run::new(self, environment);
        run.parents = Some(
            table
                .map(|it| self.referred_to(it, row))
                .unwrap_or_default(),
        );
        let mut converted = run.all_lanes(name, row)?;
        if table.is_none() || self.work_of(name) <= Work::Read {
            if let Some(Err(invalid)) = as_stored() {
                return Err(self.unfit(&invalid).into());
            }
            // The rows of a table that is only removed stay, also in a copy of all data.
            let stays = next.is_some() || (table.is_some() && self.reads_plain_keys());
            converted.own = stays.then(|| (key.to_vec(), row.to_vec()));
            converted.is_unchanged = true;
        } else if let Some((new_key, new)) = &converted.own {
            converted.is_unchanged =
                new_key == key && as_stored().is_some_and(|it| it.as_ref() == Ok(new));
        }
        Ok(converted)
    }

    /// What becomes of a stored pair of the collection with this name.
    fn convert_entry<E: From<String>>(
        &self,
        name: &str,
        entry @ (key, value): Pair<'_>,
        environment: &mut dyn Environment<E>,
    ) -> Result<Converted, E> {
        let mut converted = Converted::default();
        let Some(collection) = self.old_collections.get(name) else {
            // A step erases what is left of a removed collection.
            if !self.undeclared.contains(name) {
                return Ok(converted);
            }
            return Err(format!(
                "{name} has data, and version {} does not declare their type. First deploy a commit that declares it, and has \
                 no step that changes it; or first erase the data with a step",
                self.old.version
            )
            .into());
        };
        if collection.is_list_ends(key) {
            converted.own = (self.new_name(name)).map(|it| (stored_prefix(it), value.to_vec()));
        } else {
            let row = self.old_collections.unpack(collection, entry);
            let row = row.map_err(|it| format!("{name} has an entry of another type: {it}"))?;
            let mut run = Run::new(self, environment);
            run.entry = entry;
            converted = run.all_lanes(name, &row)?;
        }
        if self.work_of(name) == Work::Read {
            (converted.own, converted.is_unchanged) = (Some((key.to_vec(), value.to_vec())), true);
        }
        let own_key = converted.own.as_ref().map(|it| &it.0[..]);
        let problem = match collection.kind {
            _ if self.new_name(name).is_none() => return Ok(converted),
            Kind::Job if own_key != Some(key) => {
                "a step cannot delete a job or change its key, because its timer refers to it; let the job end first, or cancel it"
            }
            Kind::List if own_key.is_none() => "a step cannot delete an item of a list",
            _ => return Ok(converted),
        };
        Err(problem.to_owned().into())
    }

    /// The seed rows as the new version has them. The first with a key counts.
    pub fn seeds<E: From<String>>(
        &self,
        environment: &mut dyn Environment<E>,
    ) -> Result<Vec<OwnedPair>, E> {
        let mut run = Run::new(self, environment);
        let mut pairs = Vec::new();
        for lane in &self.lanes {
            if let Source::Seeds(rows) = &lane.source {
                for row in rows {
                    pairs.extend(run.pairs(lane, row)?);
                }
            }
        }
        Ok(pairs)
    }

    /// The tables whose rows look up a stored row, if they would see that it changes from `before` to `after`.
    pub fn dependents(&self, key: &[u8], rows: [Option<&[u8]>; 2]) -> Vec<&str> {
        let sees = |parent: &Parent| {
            let lane = parent.stored_lane(self, key).filter(|_| rows[0] != rows[1]);
            lane.is_some_and(|lane| {
                let seen = |row| {
                    self.schema
                        .conform(&parent.used, &self.schema.conform(&lane.start, row).ok()?)
                        .ok()
                };
                let is_moved = |it: &Stage| it.function.is_some() || !it.old_names.is_empty();
                let [before, after] = rows.map(|it| it.and_then(seen));
                before.is_none() || before != after || lane.stages.iter().any(is_moved)
            })
        };
        let lanes = self.lanes.iter();
        let lanes = lanes.filter(|lane| lane.stages.iter().flat_map(|it| &it.lookups).any(sees));
        let names = lanes.filter_map(|lane| match &lane.source {
            Source::Stored(name) => Some(&**name),
            Source::Seeds(_) => None,
        });
        names.collect()
    }

    /// Whether a step looks up rows of the table that has this stored key.
    pub fn looks_up(&self, key: &[u8]) -> bool {
        let mut parents = self
            .lanes
            .iter()
            .flat_map(|it| &it.stages)
            .flat_map(|it| &it.lookups);
        parents.any(|it| it.stored_lane(self, key).is_some())
    }

    /// The keys of the rows that a stored row refers to, if a step may look them up.
    fn referred_to(&self, table: &crate::Table, row: &[u8]) -> Vec<Vec<u8>> {
        let mut stages = self.lanes_of(&table.name).flat_map(|it| &it.stages);
        if stages.all(|it| it.lookups.is_empty()) {
            return Vec::new();
        }
        let (fields, row) = (
            self.old.row_fields(table),
            self.old.with_defaults(table, row),
        );
        let keys = table.references.iter().filter_map(|it| {
            let key = key_of(&self.old, fields, &it.fields, &row).ok()?;
            Some([crate::table_prefix(&it.table), key].concat())
        });
        keys.collect()
    }

    fn unfit(&self, invalid: &Invalid) -> String {
        let advice = match self.direction {
            Direction::Up => {
                "change such rows first. To do that with code, delete the pending step that records this change, if there is one, \
                 and write it with `hostctl migration new NAME --convert TABLE`"
            }
            Direction::Down => "change or delete such rows, and roll back again",
        };
        format!(
            "version {} cannot read a row: {invalid}; {advice}",
            self.schema.version
        )
    }
}

impl Parent {
    /// The way of a stored row to the table that is looked up, if it leads there.
    fn stored_lane(&self, chain: &Chain, key: &[u8]) -> Option<&Lane> {
        let (table, _) = chain.old.table_of(key)?;
        let mut lanes = self.flow.lanes.iter();
        lanes.find(|it| matches!(&it.source, Source::Stored(name) if *name == table.name))
    }
}

impl<'a, E: From<String>> Run<'a, E> {
    pub(super) fn new(chain: &'a Chain, environment: &'a mut dyn Environment<E>) -> Self {
        Self {
            chain,
            environment,
            parents: None,
            losses: BTreeSet::new(),
            entry: (&[], &[]),
        }
    }

    /// Takes a row of the running version along all of its ways.
    fn all_lanes(mut self, table: &str, row: &[u8]) -> Result<Converted, E> {
        let (chain, mut converted) = (self.chain, Converted::default());
        for lane in chain.lanes_of(table) {
            let pairs = self.pairs(lane, row)?;
            if lane.is_fill {
                converted.filled.extend(pairs);
            } else {
                converted.own = pairs.into_iter().next();
            }
        }
        converted.losses = self.losses;
        Ok(converted)
    }

    /// What a row becomes in the new version.
    fn pairs(&mut self, lane: &Lane, row: &[u8]) -> Result<Vec<OwnedPair>, E> {
        let rows = self.lane(lane, row)?;
        let pairs = rows.iter().map(|row| self.pair(lane, row));
        let pairs: Result<_, _> = pairs.collect();
        Ok(pairs.map_err(|it| self.chain.unfit(&it))?)
    }

    /// The same without checks. A row that fails on its way, or needs a look-up, makes no pair.
    pub(super) fn try_pairs(&mut self, lane: &Lane, row: &[u8]) -> Result<Vec<OwnedPair>, E> {
        let mut rows = Vec::from_iter(self.chain.schema.conform(&lane.start, row));
        for stage in &lane.stages {
            for row in std::mem::take(&mut rows) {
                if stage.lookups.is_empty() {
                    rows.extend(self.stage(stage, &row)?.unwrap_or_default());
                }
            }
        }
        Ok(rows.iter().flat_map(|row| self.pair(lane, row)).collect())
    }

    /// A row at the end of its lane, with its key.
    fn pair(&self, lane: &Lane, row: &[u8]) -> Result<OwnedPair, Invalid> {
        let schema = &self.chain.schema;
        let table = schema.table(&lane.into).expect("a lane ends in a table");
        let fields = schema.row_fields(table);
        let row = schema.conform(fields, row)?;
        let collections = &self.chain.new_collections;
        if let Some(collection) = collections.get(&table.name) {
            return collections.pack(collection, &row, self.entry);
        }
        let key = key_of(schema, fields, &table.key, &row)?;
        Ok(([table.prefix(), key].concat(), row))
    }

    fn lane(&mut self, lane: &Lane, row: &[u8]) -> Result<Vec<Vec<u8>>, E> {
        let start = self.chain.schema.conform(&lane.start, row);
        let mut rows = vec![start.map_err(|it| format!("a stored row is unreadable: {it}"))?];
        for stage in &lane.stages {
            let mut next = Vec::new();
            for row in &rows {
                let new = self.stage(stage, row)?;
                let new = new.map_err(|problem| at_step(stage, &problem))?;
                self.check_back(stage, row, new.first())?;
                next.extend(new);
            }
            rows = next;
        }
        Ok(rows)
    }

    fn stage(&mut self, stage: &Stage, row: &[u8]) -> Result<Result<Vec<Vec<u8>>, String>, E> {
        let conform = Conform {
            schema: &self.chain.schema,
            old_names: &stage.old_names,
            sorts: false,
        };
        let Some((function, set)) = &stage.function else {
            let row = conform.row(&stage.after, row);
            return Ok(row.map(|it| vec![it]).map_err(|it| self.chain.unfit(&it)));
        };
        let mut input = row.to_vec();
        for parent in &stage.lookups {
            // What the other row loses counts when that one is converted.
            let losses = self.losses.clone();
            let found = self.look_up(stage, parent, row)?;
            self.losses = losses;
            if let Some(found) = found {
                input.extend(tag(&parent.name));
                let _ = push_child(&mut input, |out| {
                    out.extend(found);
                    Ok(())
                });
            }
        }
        let outputs = match self.environment.call(*function, &input)? {
            Ok(outputs) if outputs.len() > 1 && !stage.is_fill => {
                Err("its function returns several rows".into())
            }
            outputs => outputs,
        };
        let kept = without(if stage.is_fill { &[] } else { row }, set);
        let complete = |output: &Vec<u8>| {
            let row = conform.row(&stage.after, &[&kept[..], output].concat());
            row.map_err(|it| format!("its function returns a row that the table cannot have: {it}"))
        };
        Ok(outputs.and_then(|all| all.iter().map(complete).collect()))
    }

    /// Fails unless the other direction makes `old` of `new` again. A guard notes a loss instead.
    fn check_back(&mut self, stage: &Stage, old: &[u8], new: Option<&Vec<u8>>) -> Result<(), E> {
        let is_up = self.chain.direction == Direction::Up;
        let Some(back) = &stage.back else {
            return Ok(());
        };
        // The migration's report counts the rows that `up` deletes.
        if (is_up && new.is_none()) || (!is_up && self.environment.allows_loss()) {
            return Ok(());
        }
        let again = match new {
            Some(new) => self.stage(back, new)?,
            None => Ok(Vec::new()),
        };
        let table = &stage.table;
        let problem = match again.as_deref() {
            Ok([again]) if again == old => return Ok(()),
            Ok([again]) => {
                let rows = [old, again].map(|it| self.chain.schema.comparable(&back.after, it));
                let differs = |it: &&Field| {
                    value::field(&rows[0], &it.name) != value::field(&rows[1], &it.name)
                };
                let is_dropped = |it: &&Field| {
                    is_up
                        && stage
                            .drops
                            .iter()
                            .any(|path| crate::paths::within(path, &it.name).is_some())
                };
                let mut differing = back.after.iter().filter(differs).peekable();
                if differing.peek().is_none() {
                    return Ok(());
                }
                if self.chain.is_guarded() {
                    (self.losses).extend(differing.map(|it| format!("{table}.{}", it.name)));
                    return Ok(());
                }
                match differing.find(|it| !is_dropped(it)).map(|it| &it.name) {
                    Some(field) if is_up => format!(
                        "`down` does not restore {table}.{field}. Correct it, or `up` if that loses a part of the value, as it does \
                         with inner fields that its types lack. If the old values need not come back, add \
                         \"drops\": [\"{field}\"] to the table in the step's JSON file; if there is no way back, remove `down`"
                    ),
                    Some(field) => format!("the old version cannot keep what {table}.{field} has now"),
                    None if self.stage(stage, again)?.is_ok_and(|it| it.first() == new) => return Ok(()),
                    None => "after `down`, `up` gives another row than at first, so a rollback and a new deploy would change it \
                             twice. Correct `down`, or remove it if there is no way back"
                        .into(),
                }
            }
            _ if self.chain.is_guarded() => {
                self.losses.insert(table.clone());
                return Ok(());
            }
            _ if !is_up => format!("the old version cannot keep all that a row of {table} has now"),
            Ok(_) => {
                "`down` deletes a row. Correct it, or remove it if there is no way back".into()
            }
            Err(problem) => format!("`down` fails on what `up` returns: {problem}"),
        };
        let advice = if is_up {
            ""
        } else {
            "; change such rows, or roll back with --allow-data-loss"
        };
        Err(at_step(stage, &format!("{problem}{advice}")).into())
    }

    /// The row that a reference points to, as it is before this step.
    fn look_up(
        &mut self,
        stage: &Stage,
        parent: &Parent,
        row: &[u8],
    ) -> Result<Option<Vec<u8>>, E> {
        let (schema, flow) = (&self.chain.schema, &parent.flow);
        let names: Vec<_> = parent.by.iter().map(|it| it.name.clone()).collect();
        let Ok(wanted) = key_of(schema, &parent.by, &names, row) else {
            return Ok(None);
        };
        let is_wanted =
            |row: &[u8]| key_of(schema, &flow.fields, &flow.key, row).is_ok_and(|it| it == wanted);
        // Only along a reference that runs does a write to the other row find this one.
        let unfollowed = || {
            let problem = format!(
                "it looks up {} by {}, and the version that runs has no such reference; first deploy a commit that has the \
                 reference and all earlier steps, but not this step",
                flow.name,
                names.join(", ")
            );
            at_step(stage, &problem)
        };
        for lane in &flow.lanes {
            match &lane.source {
                Source::Stored(table) => {
                    let key = [&crate::table_prefix(table)[..], &wanted].concat();
                    // A rollback looks up only to check for losses, so no write has to find this row.
                    let is_up = self.chain.direction == Direction::Up;
                    if is_up && self.parents.as_ref().is_some_and(|it| !it.contains(&key)) {
                        return Err(unfollowed().into());
                    }
                    let stored = self.environment.stored(&key)?;
                    match stored
                        .map(|it| self.lane(lane, &it))
                        .transpose()?
                        .and_then(|mut it| it.pop())
                    {
                        Some(found) if is_wanted(&found) => return Ok(Some(found)),
                        Some(_) if is_up => return Err(unfollowed().into()),
                        _ => {}
                    }
                }
                Source::Seeds(rows) => {
                    for seed in rows {
                        if let Some(found) = self.lane(lane, seed)?.pop().filter(|it| is_wanted(it))
                        {
                            return Ok(Some(found));
                        }
                    }
                }
            }
        }
        Ok(None)
    }
}

fn at_step(stage: &Stage, problem: &str) -> String {
    match &*stage.step {
        "" => problem.to_owned(),
        step => format!("step {step}: {problem}"),
    }
}

/// A well-formed record without these fields.
fn without(mut row: &[u8], fields: &[Field]) -> Vec<u8> {
    let (mut kept, tags): (_, Vec<_>) =
        (Vec::new(), fields.iter().map(|it| tag(&it.name)).collect());
    while let (whole, Ok((stored, _))) = (row, take_field(&mut row)) {
        if !tags.contains(&stored) {
            kept.extend(&whole[..whole.len() - row.len()]);
        }
    }
    kept
}

/// The key that these fields of a row make. It fails if one is absent.
pub(super) fn key_of(
    schema: &Schema,
    fields: &[Field],
    names: &[String],
    row: &[u8],
) -> Result<Vec<u8>, Invalid> {
    let mut key = Vec::new();
    for name in names {
        let both = fields
            .iter()
            .find(|it| it.name == *name)
            .zip(value::field(row, name)?);
        let (field, value) = both.ok_or_else(|| Invalid::missing(name))?;
        key::push(schema.without_option(&field.ty).0, value, &mut key)?;
    }
    Ok(key)
}
