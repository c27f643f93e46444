//! Commands that combine several sets: intersections, unions and differences.

use std::collections::BTreeSet;

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::notifications::Event;
use crate::sets;
use crate::store::{Changes, Collection, Elements, Kind};

pub(crate) struct SetAlgebra;

/// How many members are looked up together in the other sets.
const LOOKED_UP_AT_ONCE: usize = 256;

#[commands]
impl SetAlgebra {
    /// The members that all of the sets have.
    ///
    /// Cost grows with the number of sets, and of members in the smallest one.
    #[read(example = "sinter tags:1 tags:2", schema = r#"{"redis_reply": "set"}"#)]
    fn sinter(view: &View, keys: Vec<Key>) -> Result<Vec<Vec<u8>>> {
        Ok(intersection(view, find(view, &keys)?))
    }

    /// Stores the members that all of the sets have in another set, and replies with how many there are.
    ///
    /// The destination loses what it has, and can be one of the sets.
    ///
    /// Same cost as SINTER.
    #[write(example = "sinterstore both tags:1 tags:2")]
    fn sinterstore(ctx: &Context, destination: Key, keys: Vec<Key>) -> Result<usize> {
        let members = Self::sinter(ctx, keys)?;
        Ok(store(ctx, destination, &members, "sinterstore"))
    }

    /// The number of members that all of the sets have.
    ///
    /// The first argument is the number of keys. With LIMIT it counts no further than that; 0 is no limit.
    ///
    /// Same cost as SINTER, but it stops at the limit.
    #[read(
        example = "sintercard 2 tags:1 tags:2 LIMIT 10",
        schema = r#"{"keys": [{"numkeys": 0}]}"#
    )]
    fn sintercard(view: &View, numkeys: &[u8], mut keys: Vec<Vec<u8>>) -> Result<usize> {
        let count = i64::parse(numkeys.to_vec()).ok().filter(|count| *count > 0);
        let count = count.ok_or_else(errors::too_few_keys)?;
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        if count > keys.len() {
            return Err(errors::too_many_keys());
        }
        let limit = parse_limit(keys.split_off(count))?;
        let keys: Vec<_> = keys.into_iter().map(Key).collect();
        Ok(count_common(view, find(view, &keys)?, limit))
    }

    /// The members that any of the sets has.
    ///
    /// Cost grows with the number of members in all sets.
    #[read(example = "sunion tags:1 tags:2", schema = r#"{"redis_reply": "set"}"#)]
    fn sunion(view: &View, keys: Vec<Key>) -> Result<Vec<Vec<u8>>> {
        let sets = find(view, &keys)?.into_iter().flatten();
        let mut members: Vec<_> = sets
            .flat_map(|set| set.members().all_hashed(view))
            .collect();
        // Each set comes in this order, so that they are only merged.
        members.sort();
        members.dedup();
        Ok(members.into_iter().map(|(_, member)| member).collect())
    }

    /// Stores the members that any of the sets has in another set, and replies with how many there are.
    ///
    /// The destination loses what it has, and can be one of the sets.
    ///
    /// Same cost as SUNION.
    #[write(example = "sunionstore either tags:1 tags:2")]
    fn sunionstore(ctx: &Context, destination: Key, keys: Vec<Key>) -> Result<usize> {
        let members = Self::sunion(ctx, keys)?;
        Ok(store(ctx, destination, &members, "sunionstore"))
    }

    /// The members of the first set that none of the others has.
    ///
    /// Cost grows with the number of members in all sets. Those larger than the first count only as much as it.
    #[read(example = "sdiff tags:1 tags:2", schema = r#"{"redis_reply": "set"}"#)]
    fn sdiff(view: &View, keys: Vec<Key>) -> Result<Vec<Vec<u8>>> {
        let mut sets = find(view, &keys)?.into_iter();
        let Some(Some(first)) = sets.next() else {
            return Ok(Vec::new());
        };
        let mut members = first.members().all(view);
        // The small sets are taken away together, so that the first one is not gone through for each of them.
        let (small, large): (Vec<_>, Vec<_>) = sets
            .flatten()
            .partition(|other| is_small(other, members.len()));
        let known = small.iter().flat_map(|other| other.members().all(view));
        retain(&mut members, &known.collect::<Vec<_>>(), false);
        for other in large {
            members = select(view, members, &other, false);
        }
        Ok(members)
    }

    /// Stores the members of the first set that none of the others has in another set, and replies with how many there
    /// are.
    ///
    /// The destination loses what it has, and can be one of the sets.
    ///
    /// Same cost as SDIFF.
    #[write(example = "sdiffstore rest tags:1 tags:2")]
    fn sdiffstore(ctx: &Context, destination: Key, keys: Vec<Key>) -> Result<usize> {
        let members = Self::sdiff(ctx, keys)?;
        Ok(store(ctx, destination, &members, "sdiffstore"))
    }
}

/// The sets at these keys; `None` for keys that do not exist.
fn find(view: &View, keys: &[Key]) -> Result<Vec<Option<Elements>>> {
    keys.iter()
        .map(|key| Elements::find(view, key, Kind::Set))
        .collect()
}

/// The members that all sets have.
fn intersection(view: &View, sets: Vec<Option<Elements>>) -> Vec<Vec<u8>> {
    let sets = smallest_first(sets);
    let Some((smallest, others)) = sets.split_first() else {
        return Vec::new();
    };
    common(view, smallest.members().all(view), others)
}

/// The number of members that all sets or sorted sets have. It reads no further once it has found `limit`.
pub(crate) fn count_common(view: &View, sets: Vec<Option<Elements>>, limit: usize) -> usize {
    let sets = smallest_first(sets);
    let Some((smallest, others)) = sets.split_first() else {
        return 0;
    };
    if others.is_empty() {
        return smallest.head.count.min(limit as u64) as usize;
    }
    let (mut count, mut cursor, mut step) = (0, 0, limit.min(LOOKED_UP_AT_ONCE));
    loop {
        let (next, members) = smallest.members().scan(view, cursor, step as u32);
        let members = members.into_iter().map(|(member, _)| member).collect();
        count += common(view, members, others).len();
        if next == 0 || count >= limit {
            return count.min(limit);
        }
        (cursor, step) = (next, LOOKED_UP_AT_ONCE.min(2 * step));
    }
}

/// The sets by their size; none if any is missing, because they have nothing in common then.
fn smallest_first(sets: Vec<Option<Elements>>) -> Vec<Elements> {
    let sets: Option<Vec<_>> = sets.into_iter().collect();
    let mut sets = sets.unwrap_or_default();
    sets.sort_by_key(|set| set.head.count);
    sets
}

/// Those members that all other sets have.
fn common(view: &View, members: Vec<Vec<u8>>, others: &[Elements]) -> Vec<Vec<u8>> {
    others
        .iter()
        .fold(members, |members, other| select(view, members, other, true))
}

/// Those members that another set has, or those that it does not have.
fn select(view: &View, mut members: Vec<Vec<u8>>, other: &Elements, has: bool) -> Vec<Vec<u8>> {
    if is_small(other, members.len()) {
        retain(&mut members, &other.members().all(view), has);
        return members;
    }
    let looked_up = members.chunks(LOOKED_UP_AT_ONCE);
    let found = looked_up.flat_map(|members| other.members().get_many(view, members));
    let found: Vec<_> = found.map(|found| found.is_some()).collect();
    let mut found = found.into_iter();
    members.retain(|_| found.next() == Some(has));
    members
}

/// Whether reading all of a set costs less than looking up so many members in it.
fn is_small(set: &Elements, looked_up: usize) -> bool {
    set.head.count < looked_up as u64 / 4
}

/// Keeps the members that are among `known`, or those that are not.
fn retain(members: &mut Vec<Vec<u8>>, known: &[Vec<u8>], are_known: bool) {
    let known: BTreeSet<_> = known.iter().map(|member| &member[..]).collect();
    members.retain(|member| known.contains(&&member[..]) == are_known);
}

/// Makes the members a set that takes the place of whatever the key has. Returns their number.
fn store(ctx: &Context, destination: Key, members: &[Vec<u8>], event: &'static str) -> usize {
    if members.is_empty() {
        let mut changes = Changes::new(ctx);
        let (slot, _) = changes.open(destination);
        changes.remove(slot, &[]);
        changes.write();
        return 0;
    }
    let mut set = Collection::replace(ctx, destination, Kind::Set);
    sets::add(&mut set, members);
    set.save(&[Event::set(event)]);
    members.len()
}

/// The limit in `LIMIT number`.
fn parse_limit(options: Vec<Vec<u8>>) -> Result<usize> {
    let mut limit = 0;
    let mut options = options.into_iter();
    while let Some(option) = options.next() {
        let value = options
            .next()
            .filter(|_| option.eq_ignore_ascii_case(b"LIMIT"));
        let value = i64::parse(value.ok_or_else(errors::syntax)?);
        let value = value.ok().filter(|value| *value >= 0);
        limit = usize::try_from(value.ok_or_else(errors::negative_limit)?).unwrap_or(usize::MAX);
    }
    Ok(if limit == 0 { usize::MAX } else { limit })
}
