//! Commands for single members and their scores.

use std::collections::BTreeMap;

use hostd_glob::Pattern;
use hostd_sdk::prelude::*;

use super::{find, in_order, open, reply, score};
use crate::errors;
use crate::notifications::Event;
use crate::store::{Collection, Elements, Entry, Found, Kind, Member, Span, stored_score};

pub(crate) struct Scores;

#[commands]
impl Scores {
    /// Adds members to a sorted set, or changes their scores.
    ///
    /// Options come before the scores. NX only adds members, XX only changes those that are there. GT and LT change a
    /// score only to a greater or a lesser one. The reply is the number of added members, with CH that of added and
    /// changed ones. With INCR the score of a single member is increased, and the reply is the new score, or nil if an
    /// option prevented it.
    ///
    /// Cost grows with the number of members given, and with the logarithm of those in the sorted set.
    #[write(
        example = "zadd board 100 ann 85 bob",
        example = "zadd board GT CH 90 bob",
        schema = r#"{"redis_reply": "doubles"}"#
    )]
    fn zadd(ctx: &Context, key: Key, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        if arguments.len() < 2 {
            return Err(errors::wrong_arity("zadd"));
        }
        let (options, pairs) = AddOptions::parse(arguments)?;
        let added = add(ctx, key, options, pairs)?;
        Ok(if options.increments {
            added.score.map_or(Reply::Nil, score::reply)
        } else if options.counts_changed {
            Reply::Integer(added.new + added.changed)
        } else {
            Reply::Integer(added.new)
        })
    }

    /// Adds to the score of a member, and replies with the new score.
    ///
    /// A member that is not there has the score 0.
    ///
    /// Cost grows with the logarithm of the number of members.
    #[write(
        example = "zincrby board 5 bob",
        schema = r#"{"redis_reply": "doubles"}"#
    )]
    fn zincrby(ctx: &Context, key: Key, increment: Vec<u8>, member: Vec<u8>) -> Result<Reply> {
        let score = score::parse(&increment).ok_or_else(errors::not_a_float)?;
        let options = AddOptions {
            increments: true,
            ..AddOptions::default()
        };
        let added = add(ctx, key, options, vec![Entry { score, member }])?;
        Ok(added.score.map_or(Reply::Nil, score::reply))
    }

    /// Removes members, and replies with how many of them were there.
    ///
    /// Cost grows with the number of members given, and with the logarithm of those in the sorted set.
    #[write(example = "zrem board ann bob")]
    fn zrem(ctx: &Context, key: Key, members: Vec<Vec<u8>>) -> Result<u64> {
        let Some(mut set) = open(ctx, key)? else {
            return Ok(0);
        };
        let count = set.head.count;
        for member in members {
            // The rows of the last member stay until the key is removed.
            if set.head.count == 0 {
                break;
            }
            if let Some(sort_key) = set.find_member(ctx, &member).sort_key(ctx, &member) {
                set.remove_neighbours(ctx, &[sort_key]);
            }
        }
        let removed = count - set.head.count;
        if removed > 0 {
            set.save(&[Event::sorted_set("zrem")]);
        }
        Ok(removed)
    }

    /// The score of a member, or nil if it is not there.
    ///
    /// The cost is small and does not depend on the number of members.
    #[read(example = "zscore board bob", schema = r#"{"redis_reply": "doubles"}"#)]
    fn zscore(view: &View, key: Key, member: &[u8]) -> Result<Reply> {
        let score = find(view, &key)?.and_then(|set| set.score(view, member));
        Ok(score.map_or(Reply::Nil, score::reply))
    }

    /// The scores of several members, with nil for those that are not there.
    ///
    /// Cost grows with the number of members given.
    #[read(
        example = "zmscore board ann bob",
        schema = r#"{"redis_reply": "doubles"}"#
    )]
    fn zmscore(view: &View, key: Key, members: Vec<Vec<u8>>) -> Result<Vec<Reply>> {
        let scores = match find(view, &key)? {
            Some(set) => set.members().get_many(view, &members),
            None => vec![None; members.len()],
        };
        let reply = |value: Option<Vec<u8>>| {
            value.map_or(Reply::Nil, |value| score::reply(stored_score(&value)))
        };
        Ok(scores.into_iter().map(reply).collect())
    }

    /// The number of members.
    ///
    /// The cost is small and does not depend on the number of members.
    #[read(example = "zcard board")]
    fn zcard(view: &View, key: Key) -> Result<u64> {
        Ok(find(view, &key)?.map_or(0, |set| set.head.count))
    }

    /// Members drawn at random.
    ///
    /// Without a count the reply is one member, or nil if there is none. With a count it is as many different members,
    /// or all if there are fewer. A negative count draws one after another, so that members can come several times.
    /// WITHSCORES adds the score after each member.
    ///
    /// Cost grows with the count.
    #[read(
        example = "zrandmember board",
        example = "zrandmember board 3 WITHSCORES",
        schema = r#"{"redis_reply": "scored_members"}"#
    )]
    fn zrandmember(
        view: &View,
        key: Key,
        count: Option<i64>,
        #[flag("WITHSCORES")] with_scores: bool,
    ) -> Result<Reply> {
        let Some(count) = count else {
            if with_scores {
                return Err(errors::not_an_integer());
            }
            let set = find(view, &key)?;
            let drawn = set.and_then(|set| set.members().draw(view, set.head.count));
            return Ok(drawn.map_or(Reply::Nil, |(member, _)| Reply::Bytes(member)));
        };
        if count == i64::MIN || (with_scores && count.unsigned_abs() > i64::MAX as u64 / 2) {
            return Err(errors::not_negatable());
        }
        let Some(set) = find(view, &key)? else {
            return Ok(Reply::Array(Vec::new()));
        };
        let (members, present) = (set.members(), set.head.count);
        let drawn = if count < 0 {
            let draw = |_| members.draw(view, present);
            (0..count.unsigned_abs()).filter_map(draw).collect()
        } else {
            members.draw_many(view, present, count.unsigned_abs())
        };
        let entry = |(member, value): (Vec<u8>, Vec<u8>)| Entry {
            score: stored_score(&value),
            member,
        };
        Ok(reply(drawn.into_iter().map(entry).collect(), with_scores))
    }

    /// Iterates over the members in steps.
    ///
    /// Replies with the cursor for the next step, and some members with their scores. Start with cursor 0. A reply with
    /// cursor 0 is the last one. COUNT is the number of members that a step looks at, 10 by default; a small
    /// sorted set comes in one step. MATCH selects members by a pattern, as KEYS does. A member that is there
    /// during the whole iteration is returned exactly once.
    ///
    /// Cost grows with COUNT, not with the number of members.
    #[read(
        example = "zscan board 0",
        example = "zscan board 0 MATCH a* COUNT 100"
    )]
    fn zscan(
        view: &View,
        key: Key,
        cursor: &[u8],
        #[keyword("MATCH")] pattern: Option<&[u8]>,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<(String, Reply)> {
        let cursor = str::from_utf8(cursor).ok();
        let cursor = cursor.and_then(|cursor| cursor.parse().ok());
        let cursor = cursor.ok_or_else(errors::invalid_cursor)?;
        let count = count.unwrap_or(10);
        if count < 1 {
            return Err(errors::syntax());
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX - 1);
        let pattern = pattern.map(Pattern::new);
        let (next, mut entries) = match find(view, &key)? {
            Some(set) if set.head.is_large => {
                let (next, found) = set.members().scan(view, cursor, count);
                let entry = |(member, value): Member| Entry {
                    score: stored_score(&value),
                    member,
                };
                (next, found.into_iter().map(entry).collect())
            }
            // As in Redis, a small sorted set comes in one step, and in its order.
            Some(set) => (0, set.entries(view, &Span::all(), false, 0, u64::MAX)),
            None => (0, Vec::new()),
        };
        if let Some(pattern) = pattern {
            entries.retain(|entry| pattern.matches(&entry.member));
        }
        Ok((next.to_string(), reply(entries, true)))
    }
}

/// What `ZADD` does to members.
#[derive(Clone, Copy, Default)]
pub(super) struct AddOptions {
    pub(super) only_new: bool,
    pub(super) only_existing: bool,
    only_greater: bool,
    only_less: bool,
    pub(super) counts_changed: bool,
    increments: bool,
}

impl AddOptions {
    /// Takes the options that a command knows off the front.
    pub(super) fn split(mut arguments: Vec<Vec<u8>>, known: &[&str]) -> (Self, Vec<Vec<u8>>) {
        let mut options = Self::default();
        let mut taken = 0;
        for word in &arguments {
            let name = known
                .iter()
                .find(|name| word.eq_ignore_ascii_case(name.as_bytes()));
            let option = match name.copied() {
                Some("NX") => &mut options.only_new,
                Some("XX") => &mut options.only_existing,
                Some("GT") => &mut options.only_greater,
                Some("LT") => &mut options.only_less,
                Some("CH") => &mut options.counts_changed,
                Some("INCR") => &mut options.increments,
                _ => break,
            };
            *option = true;
            taken += 1;
        }
        let rest = arguments.split_off(taken);
        (options, rest)
    }

    /// The options, and the scores and members after them.
    fn parse(arguments: Vec<Vec<u8>>) -> Result<(Self, Vec<Entry>)> {
        let known = ["NX", "XX", "GT", "LT", "CH", "INCR"];
        let (options, arguments) = Self::split(arguments, &known);
        let mut arguments = arguments.into_iter();
        if arguments.len() == 0 || arguments.len() % 2 != 0 {
            return Err(errors::syntax());
        }
        if options.only_new && options.only_existing {
            return Err(errors::nx_excludes_xx());
        }
        if i32::from(options.only_greater)
            + i32::from(options.only_less)
            + i32::from(options.only_new)
            > 1
        {
            return Err(errors::gt_lt_and_nx_exclude_each_other());
        }
        if options.increments && arguments.len() > 2 {
            return Err(errors::one_increment());
        }
        let mut entries = Vec::with_capacity(arguments.len() / 2);
        while let (Some(score), Some(member)) = (arguments.next(), arguments.next()) {
            let score = score::parse(&score).ok_or_else(errors::not_a_float)?;
            entries.push(Entry { score, member });
        }
        Ok((options, entries))
    }

    /// The score that a member gets; `None` if it stays as it is.
    fn new_score(self, old: Option<f64>, given: f64) -> Result<Option<f64>> {
        let Some(old) = old else {
            return Ok((!self.only_existing).then_some(given));
        };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + given } else { given };
        if new.is_nan() {
            return Err(errors::score_is_nan());
        }
        let is_kept = (self.only_greater && new <= old) || (self.only_less && new >= old);
        Ok((!is_kept).then_some(new))
    }
}

/// What `ZADD` did.
#[derive(Default)]
pub(super) struct Added {
    pub(super) new: i64,
    pub(super) changed: i64,
    /// The last member's score, unless an option prevented a change.
    score: Option<f64>,
}

impl Added {
    /// Decides how a given score changes the one of a member, and counts that.
    fn note(&mut self, options: AddOptions, score: &mut Option<f64>, given: f64) -> Result<()> {
        self.score = options.new_score(*score, given)?;
        if self.score.is_some() && self.score != *score {
            match score {
                Some(_) => self.changed += 1,
                None => self.new += 1,
            }
            *score = self.score;
        }
        Ok(())
    }
}

/// The new scores of members, each after the index of its first entry in the command.
type NewScores = BTreeMap<Vec<u8>, (usize, Option<f64>)>;

pub(super) fn add(
    ctx: &Context,
    key: Key,
    options: AddOptions,
    entries: Vec<Entry>,
) -> Result<Added> {
    let mut added = Added::default();
    let set = if options.only_existing {
        open(ctx, key)?
    } else {
        Some(Collection::open(ctx, key, Kind::SortedSet)?)
    };
    let Some(mut set) = set else {
        return Ok(added);
    };
    if let [Entry { score, member }] = &entries[..] {
        // Most calls have one member, which needs no map of changes.
        let found = set.find_member(ctx, member);
        let mut new = found.score;
        added.note(options, &mut new, *score)?;
        if let Some(score) = new.filter(|_| new != found.score) {
            set.set_score(ctx, found, score, member);
        }
    } else {
        let found = match set.head.count {
            0 => Vec::new(),
            _ => set.find_members(ctx, &entries),
        };
        let mut scores = NewScores::new();
        for (index, Entry { score, member }) in entries.into_iter().enumerate() {
            let old = found.get(index).and_then(|found| found.score);
            // A member that is given again already has its new score.
            let (_, new) = scores.entry(member).or_insert((index, old));
            added.note(options, new, score)?;
        }
        apply(ctx, &mut set, found, scores);
    }
    if added.new + added.changed > 0 {
        let event = if options.increments { "zincr" } else { "zadd" };
        set.save(&[Event::sorted_set(event)]);
    }
    Ok(added)
}

fn apply(ctx: &Context, set: &mut Elements, mut found: Vec<Found>, scores: NewScores) {
    let scores = scores.into_iter();
    let scores = scores.filter_map(|(member, (index, new))| Some((member, index, new?)));
    if set.head.count == 0 {
        // Filling a new sorted set costs less than adding one member after another.
        let members = scores.map(|(member, _, score)| (member, score));
        set.fill(ctx, &in_order(members));
        return;
    }
    for (member, index, score) in scores {
        let found = core::mem::take(&mut found[index]);
        if found.score != Some(score) {
            set.set_score(ctx, found, score, &member);
        }
    }
}
