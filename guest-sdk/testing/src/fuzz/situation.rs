//! Tells before a step is taken whether one like it was tried: the same command, by the same kind of caller, on rows in the same states.

use std::collections::BTreeSet;

use hostd_schema::Type;

use super::boundaries::{DAY_NS, day_of, until};
use super::input::{Leaf, Name};
use super::model::{Model, SURE, Source};
use super::run::Run;
use super::step::{Act, Ending};
use super::world::{Entity, digest};

/// A digest of what most likely decides the outcome of a step.
pub(super) fn situation(run: &Run, model: &Model, act: &mut Act) -> u64 {
    let (owner, caller, ending) = match &*act {
        Act::Call(call) => (call.command.clone(), call.caller.clone(), None),
        Act::End(request, Ending::Response(it)) => (request.1.clone(), None, Some(it.status)),
        Act::End(request, ending) => return digest((&request.1, *ending == Ending::Timeout)),
        _ => return 0,
    };
    let user = caller.as_ref().map(super::step::Caller::user);
    let is_user = |value: &str| value.rsplit(':').next() == user;
    let names_user = |row: &Entity| row.fields.iter().any(|it| is_user(&it.1));
    let live = || run.world.entities.iter().filter(|it| it.shape != 0);
    let long_ago = i128::from(run.story.host.now()) - 30 * DAY_NS;
    let state = |row: &Entity| {
        let ahead = row.fields.iter().filter_map(|it| until(run, &it.1));
        // Whether it is the last of its kind.
        let alike = live().filter(|it| it.shape == row.shape).take(2).count();
        // A deadline that only the code knows counts from some date.
        let is_old = row
            .fields
            .iter()
            .any(|it| day_of(&it.1).is_some_and(|day| day < long_ago));
        digest((
            row.shape,
            row.writer,
            (ahead.count(), is_old),
            alike,
            names_user(row),
        ))
    };
    let (mut parts, mut values) = (BTreeSet::new(), Vec::new());
    for leaf in act.leaves() {
        let value = leaf.text();
        let rows: BTreeSet<_> = rows(run, model, &owner, leaf).map(state).collect();
        let class = match *leaf.ty {
            Type::Enum(_) => &value,
            _ if rows.is_empty() => run.known.dictionary.class_of(&value),
            _ => "",
        };
        let is_repeated = !rows.is_empty() && values.contains(&value);
        let part = (&leaf.slot, class, is_user(&value), is_repeated, rows);
        parts.insert(digest(part));
        values.push(value);
    }
    // The rows that have the caller in their key, such as memberships, give it its rights.
    let roles = live().filter(|row| {
        let table = row.kind().strip_prefix("table ");
        let table = table.and_then(|name| run.schema.table(name));
        let mut keys = table.into_iter().flat_map(|it| &it.key);
        keys.any(|key| row.values(key).any(is_user))
    });
    let roles: BTreeSet<_> = roles.map(|it| it.shape).collect();
    let is_end_user = caller.as_ref().map(|it| it.claims.is_some());
    digest((owner, ending, parts, roles, is_end_user))
}

/// The rows that have a leaf's value, in the column to which its slot most likely refers.
fn rows<'a>(
    run: &'a Run,
    model: &'a Model,
    owner: &Name,
    leaf: &Leaf,
) -> impl Iterator<Item = &'a Entity> {
    let slot = model.slots.get(&(owner.clone(), leaf.slot.clone()));
    let choices = slot.into_iter().flat_map(|it| &it.choices);
    let columns = choices.filter_map(|choice| match &choice.source {
        Source::Field(column) if column.0.starts_with("table") => Some((choice.prior, column)),
        _ => None,
    });
    let likely = columns.filter(|it| it.0 >= SURE / 3.0);
    let (best, value) = (likely.min_by(|a, b| b.0.total_cmp(&a.0)), leaf.text());
    run.world.entities.iter().filter(move |row| {
        best.is_some_and(|(_, (kind, field))| {
            row.kind() == kind && row.values(field).any(|it| it == value)
        })
    })
}
