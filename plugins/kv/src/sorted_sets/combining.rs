//! Unions, intersections and differences of sorted sets and sets.

use std::collections::BTreeMap;

use hostd_sdk::{Argument as _, prelude::*};

use super::{in_order, replace, reply, score, split_keys};
use crate::errors;
use crate::set_algebra::count_common;
use crate::store::{self, Elements, Entry, Kind, stored_score};

/// How many members are looked up in one call to the host.
const READ_AT_ONCE: usize = 1_000;

pub(crate) struct Combining;

#[commands]
impl Combining {
    /// The members of all given sorted sets or sets.
    ///
    /// The number of keys comes before the keys. WEIGHTS, with a factor for each key, multiplies its scores; AGGREGATE
    /// SUM, MIN or MAX says which score a member gets that has several. WITHSCORES adds the score after each member.
    /// Members of sets have the score 1.
    ///
    /// Cost grows with the number of members of all keys.
    #[read(
        example = "zunion 2 monday tuesday WEIGHTS 1 2 WITHSCORES",
        schema = r#"{"keys": [{"numkeys": 0}], "redis_reply": "scored_members"}"#
    )]
    fn zunion(view: &View, numkeys: i64, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        combined(view, "zunion", Operation::Union, numkeys, arguments)
    }

    /// The members that all given sorted sets or sets have.
    ///
    /// Arguments are as in ZUNION.
    ///
    /// Cost grows with the number of members of the smallest one, and with the number of keys.
    #[read(
        example = "zinter 2 monday tuesday AGGREGATE MAX WITHSCORES",
        schema = r#"{"keys": [{"numkeys": 0}], "redis_reply": "scored_members"}"#
    )]
    fn zinter(view: &View, numkeys: i64, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        combined(view, "zinter", Operation::Intersection, numkeys, arguments)
    }

    /// The members of the first sorted set or set that the others do not have.
    ///
    /// Arguments are as in ZUNION, without WEIGHTS and AGGREGATE.
    ///
    /// Cost grows with the number of members of all keys. Those larger than the first count only as much as it.
    #[read(
        example = "zdiff 2 monday tuesday WITHSCORES",
        schema = r#"{"keys": [{"numkeys": 0}], "redis_reply": "scored_members"}"#
    )]
    fn zdiff(view: &View, numkeys: i64, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        combined(view, "zdiff", Operation::Difference, numkeys, arguments)
    }

    /// How many members all given sorted sets or sets have in common.
    ///
    /// LIMIT stops the count at a number; 0 stands for none.
    ///
    /// Same cost as ZINTER, but it stops at the limit.
    #[read(
        example = "zintercard 2 monday tuesday LIMIT 10",
        schema = r#"{"keys": [{"numkeys": 0}]}"#
    )]
    fn zintercard(view: &View, numkeys: i64, arguments: Vec<Vec<u8>>) -> Result<usize> {
        let (sources, options) = sources(view, "zintercard", numkeys, arguments)?;
        let mut limit = 0;
        let mut options = options.into_iter();
        while let Some(option) = options.next() {
            let count = options.next().ok_or_else(errors::syntax)?;
            if !option.eq_ignore_ascii_case(b"LIMIT") {
                return Err(errors::syntax());
            }
            let count = i64::parse(count)
                .ok()
                .and_then(|count| count.try_into().ok());
            limit = count.ok_or_else(errors::limit_is_negative)?;
        }
        let sets = sources.into_iter().map(|source| source.elements).collect();
        let limit = if limit == 0 { usize::MAX } else { limit };
        Ok(count_common(view, sets, limit))
    }

    /// Stores what ZUNION finds in a key, and replies with the number of members.
    ///
    /// It replaces whatever the key had.
    ///
    /// Same cost as ZUNION.
    #[write(
        example = "zunionstore week 2 monday tuesday",
        schema = r#"{"keys": [{"at": 0}, {"numkeys": 1}]}"#
    )]
    fn zunionstore(
        ctx: &Context,
        destination: Vec<u8>,
        numkeys: i64,
        arguments: Vec<Vec<u8>>,
    ) -> Result<usize> {
        store_combined(
            ctx,
            "zunionstore",
            Operation::Union,
            destination,
            numkeys,
            arguments,
        )
    }

    /// Stores what ZINTER finds in a key, and replies with the number of members.
    ///
    /// It replaces whatever the key had.
    ///
    /// Same cost as ZINTER.
    #[write(
        example = "zinterstore both 2 monday tuesday",
        schema = r#"{"keys": [{"at": 0}, {"numkeys": 1}]}"#
    )]
    fn zinterstore(
        ctx: &Context,
        destination: Vec<u8>,
        numkeys: i64,
        arguments: Vec<Vec<u8>>,
    ) -> Result<usize> {
        store_combined(
            ctx,
            "zinterstore",
            Operation::Intersection,
            destination,
            numkeys,
            arguments,
        )
    }

    /// Stores what ZDIFF finds in a key, and replies with the number of members.
    ///
    /// It replaces whatever the key had.
    ///
    /// Same cost as ZDIFF.
    #[write(
        example = "zdiffstore gone 2 monday tuesday",
        schema = r#"{"keys": [{"at": 0}, {"numkeys": 1}]}"#
    )]
    fn zdiffstore(
        ctx: &Context,
        destination: Vec<u8>,
        numkeys: i64,
        arguments: Vec<Vec<u8>>,
    ) -> Result<usize> {
        store_combined(
            ctx,
            "zdiffstore",
            Operation::Difference,
            destination,
            numkeys,
            arguments,
        )
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn of(self, one: f64, other: f64) -> f64 {
        match self {
            // The sum of both infinities is 0, as in Redis.
            Self::Sum => number(one + other),
            Self::Min => number(one.min(other)),
            Self::Max => number(one.max(other)),
        }
    }
}

/// A key whose members are combined with others.
struct Source {
    /// `None` if the key does not exist.
    elements: Option<Elements>,
    weight: f64,
}

impl Source {
    fn count(&self) -> u64 {
        self.elements
            .as_ref()
            .map_or(0, |elements| elements.head.count)
    }

    /// The weighted score of a member with this value. It can be NaN.
    fn score(&self, value: &[u8]) -> f64 {
        let is_sorted =
            matches!(&self.elements, Some(elements) if elements.head.kind == Kind::SortedSet);
        let score = if is_sorted { stored_score(value) } else { 1.0 };
        self.weight * score
    }

    fn visit(&self, view: &View, mut visit: impl FnMut(Vec<u8>, f64)) {
        if let Some(elements) = &self.elements {
            elements.members().visit(view, |member, value| {
                visit(member.into_owned(), number(self.score(value)));
            });
        }
    }

    /// The scores of members, `None` for those that are not there.
    fn scores(&self, view: &View, members: &[Vec<u8>]) -> Vec<Option<f64>> {
        let Some(elements) = &self.elements else {
            return vec![None; members.len()];
        };
        let values = elements.members().get_many(view, members).into_iter();
        values
            .map(|value| value.map(|value| self.score(&value)))
            .collect()
    }
}

fn combined(
    view: &View,
    command: &str,
    operation: Operation,
    numkeys: i64,
    arguments: Vec<Vec<u8>>,
) -> Result<Reply> {
    let (entries, with_scores) = combine(view, command, operation, numkeys, arguments, true)?;
    Ok(reply(entries, with_scores))
}

fn store_combined(
    ctx: &Context,
    command: &'static str,
    operation: Operation,
    destination: Vec<u8>,
    numkeys: i64,
    arguments: Vec<Vec<u8>>,
) -> Result<usize> {
    let (entries, _) = combine(ctx, command, operation, numkeys, arguments, false)?;
    Ok(replace(ctx, Key(destination), &entries, command))
}

/// The members in their order, and whether the reply shows scores.
fn combine(
    view: &View,
    command: &str,
    operation: Operation,
    numkeys: i64,
    arguments: Vec<Vec<u8>>,
    replies: bool,
) -> Result<(Vec<Entry>, bool)> {
    let (mut sources, options) = sources(view, command, numkeys, arguments)?;
    let weighs = operation != Operation::Difference;
    let mut aggregate = Aggregate::Sum;
    let mut with_scores = false;
    let mut options = options.into_iter();
    while let Some(option) = options.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"WEIGHTS" if weighs && options.len() >= sources.len() => {
                for (source, weight) in sources.iter_mut().zip(options.by_ref()) {
                    source.weight = score::parse(&weight).ok_or_else(errors::weight_is_no_float)?;
                }
            }
            b"AGGREGATE" if weighs => {
                let name = options.next().unwrap_or_default();
                aggregate = match name.to_ascii_uppercase().as_slice() {
                    b"SUM" => Aggregate::Sum,
                    b"MIN" => Aggregate::Min,
                    b"MAX" => Aggregate::Max,
                    _ => return Err(errors::syntax()),
                };
            }
            b"WITHSCORES" if replies => with_scores = true,
            _ => return Err(errors::syntax()),
        }
    }
    let members = match operation {
        Operation::Union => union(view, sources, aggregate),
        Operation::Intersection => intersection(view, sources, aggregate),
        Operation::Difference => difference(view, sources),
    };
    Ok((in_order(members), with_scores))
}

/// The keys, and the arguments after them.
fn sources(
    view: &View,
    command: &str,
    numkeys: i64,
    arguments: Vec<Vec<u8>>,
) -> Result<(Vec<Source>, Vec<Vec<u8>>)> {
    if numkeys < 1 {
        return Err(errors::no_input_keys(command));
    }
    let (keys, options) = split_keys(numkeys, arguments)?;
    let mut sources = Vec::with_capacity(keys.len());
    for key in keys {
        let elements = match store::find(view, &key) {
            None => None,
            Some(record) => match record.head {
                Some(head) if matches!(head.kind, Kind::Set | Kind::SortedSet) => {
                    Some(Elements::new(head))
                }
                _ => return Err(errors::wrong_type()),
            },
        };
        let weight = 1.0;
        sources.push(Source { elements, weight });
    }
    Ok((sources, options))
}

/// Members by name, with their scores.
type Scored = BTreeMap<Vec<u8>, f64>;

fn union(view: &View, mut sources: Vec<Source>, aggregate: Aggregate) -> Scored {
    // Scores are added in the same order as in Redis, because sums of doubles depend on it.
    sources.sort_by_key(Source::count);
    let mut union = Scored::new();
    for source in sources {
        source.visit(view, |member, score| {
            let sum = union.entry(member);
            sum.and_modify(|sum| *sum = aggregate.of(*sum, score))
                .or_insert(score);
        });
    }
    union
}

fn intersection(view: &View, mut sources: Vec<Source>, aggregate: Aggregate) -> Scored {
    sources.sort_by_key(Source::count);
    select(view, sources, |score, other| {
        Some(aggregate.of(score, other?))
    })
}

fn difference(view: &View, mut sources: Vec<Source>) -> Scored {
    // Reading all of a small source costs less than looking up the first one's members in it.
    let small_max = sources[0].count() / 4;
    let small = sources.extract_if(1.., |source| source.count() <= small_max);
    let small: Vec<_> = small.collect();
    let mut members = select(view, sources, |score, other| {
        other.is_none().then_some(score)
    });
    for source in small {
        source.visit(view, |member, _| {
            members.remove(&member);
        });
    }
    members
}

/// Members of the first source. For each other source, `keep` gets a member's score and the one that it has there, and
/// returns its new score if it stays.
fn select(
    view: &View,
    sources: Vec<Source>,
    keep: impl Fn(f64, Option<f64>) -> Option<f64>,
) -> Scored {
    let mut sources = sources.into_iter();
    let (mut names, mut scores) = (Vec::new(), Vec::new());
    if let Some(first) = sources.next() {
        first.visit(view, |member, score| {
            names.push(member);
            scores.push(score);
        });
    }
    for source in sources {
        let others = names.chunks(READ_AT_ONCE);
        let others: Vec<_> = others
            .flat_map(|names| source.scores(view, names))
            .collect();
        let members = names.into_iter().zip(scores).zip(others);
        (names, scores) = members
            .filter_map(|((name, score), other)| Some((name, keep(score, other)?)))
            .unzip();
    }
    names.into_iter().zip(scores).collect()
}

/// 0 in place of what is no number, such as the product of 0 and infinity, and in place of -0.
fn number(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score + 0.0 }
}
