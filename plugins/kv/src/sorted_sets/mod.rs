//! Commands for sorted sets: keys with members in the order of their scores.
//!
//! `store` keeps the order and the ranks. `scores` has the commands for single members, `ranges` those for neighbours in
//! the order, `popping` takes members from its ends, and `combining` computes unions, intersections and differences.
//! `geo` has the commands for points on Earth, whose scores `geohash` computes.

mod combining;
mod geo;
mod geohash;
mod popping;
mod range;
mod ranges;
mod score;
mod scores;

pub(crate) use combining::Combining;
pub(crate) use geo::Geo;
pub(crate) use popping::Popping;
pub(crate) use ranges::Ranges;
pub(crate) use scores::Scores;

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::notifications::Event;
use crate::store::{Collection, Elements, Entry, Kind};

fn find(view: &View, key: &[u8]) -> Result<Option<Elements>> {
    Elements::find(view, key, Kind::SortedSet)
}

fn open(ctx: &Context, key: Key) -> Result<Option<Collection<'_>>> {
    Collection::open_existing(ctx, key, Kind::SortedSet)
}

/// Puts a new sorted set into a key, whatever it had before. Returns the number of members.
fn replace(ctx: &Context, key: Key, entries: &[Entry], event: &'static str) -> usize {
    let mut set = Collection::replace(ctx, key, Kind::SortedSet);
    set.fill(ctx, entries);
    set.save_as_result(Event::sorted_set(event));
    entries.len()
}

/// Members in the order of a sorted set, from members in the order of their names.
fn in_order(members: impl IntoIterator<Item = (Vec<u8>, f64)>) -> Vec<Entry> {
    let entry = |(member, score)| Entry { score, member };
    let mut entries: Vec<Entry> = members.into_iter().map(entry).collect();
    // Members with the same score stay in their order.
    entries.sort_by(|one, other| one.score.total_cmp(&other.score));
    entries
}

/// Members, each followed by its score if that is wanted.
fn reply(entries: Vec<Entry>, with_scores: bool) -> Reply {
    let mut items = Vec::with_capacity(2 * entries.len());
    for Entry { score, member } in entries {
        items.push(Reply::Bytes(member));
        if with_scores {
            items.push(score::reply(score));
        }
    }
    Reply::Array(items)
}

/// Members as pairs with their scores.
fn reply_pairs(entries: Vec<Entry>) -> Reply {
    let pair =
        |Entry { score, member }| Reply::Array(vec![Reply::Bytes(member), score::reply(score)]);
    Reply::Array(entries.into_iter().map(pair).collect())
}

fn integer(argument: Vec<u8>) -> Result<i64> {
    i64::parse(argument).map_err(|_| errors::not_an_integer())
}

/// The keys after their number, and the arguments after these.
fn split_keys(count: i64, mut arguments: Vec<Vec<u8>>) -> Result<(Vec<Key>, Vec<Vec<u8>>)> {
    let count = usize::try_from(count).ok();
    let count = count.filter(|count| *count <= arguments.len());
    let options = arguments.split_off(count.ok_or_else(errors::syntax)?);
    Ok((arguments.into_iter().map(Key).collect(), options))
}
