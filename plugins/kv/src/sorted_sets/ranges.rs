//! Commands for neighbours in the order, and for ranks.

use hostd_sdk::prelude::*;

use super::range::{By, Limit, Range};
use super::{find, integer, open, replace, reply};
use crate::errors;
use crate::notifications::Event;
use crate::store::Entry;

pub(crate) struct Ranges;

#[commands]
impl Ranges {
    /// The members from one place in the order to another.
    ///
    /// Places are ranks from 0, or from -1 backwards. With BYSCORE they are scores, `(5` without the score itself. With
    /// BYLEX they are names, `[a` or `(a` without the name itself, `-` for the first and `+` for the last; then all
    /// members must have the same score. REV begins at the end; scores and names are then given in reverse, too. LIMIT
    /// selects a part of a range of scores or names by its offset and its length. WITHSCORES adds the score after each
    /// member.
    ///
    /// Cost grows with the offset and the length of the reply, and with the logarithm of the number of members.
    #[read(
        example = "zrange board 0 9 REV WITHSCORES",
        example = "zrange board (50 +inf BYSCORE LIMIT 0 10",
        schema = r#"{"redis_reply": "scored_members"}"#
    )]
    fn zrange(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse("zrange", range, None, None, false)?.reply(view, &key)
    }

    /// Stores the members that ZRANGE selects, with their scores, in another key.
    ///
    /// It replaces whatever that key had. The reply is the number of members.
    ///
    /// Same cost as ZRANGE.
    #[write(example = "zrangestore top board 0 9 REV")]
    fn zrangestore(
        ctx: &Context,
        destination: Key,
        source: Key,
        range: Vec<Vec<u8>>,
    ) -> Result<usize> {
        let request = Request::parse("zrangestore", range, None, None, true)?;
        let is_reversed = request.from_end;
        let mut entries = request.entries(ctx, &source)?;
        if is_reversed {
            entries.reverse();
        }
        Ok(replace(ctx, destination, &entries, "zrangestore"))
    }

    /// The members from one rank to another, from the end of the order: ZRANGE with REV.
    #[read(
        example = "zrevrange board 0 9 WITHSCORES",
        schema = r#"{"redis_reply": "scored_members"}"#
    )]
    fn zrevrange(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse("zrevrange", range, Some(By::Rank), Some(true), false)?.reply(view, &key)
    }

    /// The members with scores in a range: ZRANGE with BYSCORE.
    #[read(
        example = "zrangebyscore board 50 +inf LIMIT 0 10",
        schema = r#"{"redis_reply": "scored_members"}"#
    )]
    fn zrangebyscore(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse("zrangebyscore", range, Some(By::Score), Some(false), false)?
            .reply(view, &key)
    }

    /// The members with scores in a range, from the highest to the lowest: ZRANGE with BYSCORE and REV.
    #[read(
        example = "zrevrangebyscore board +inf 50 LIMIT 0 10",
        schema = r#"{"redis_reply": "scored_members"}"#
    )]
    fn zrevrangebyscore(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse(
            "zrevrangebyscore",
            range,
            Some(By::Score),
            Some(true),
            false,
        )?
        .reply(view, &key)
    }

    /// The members with names in a range: ZRANGE with BYLEX.
    #[read(example = "zrangebylex names [a (c")]
    fn zrangebylex(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse("zrangebylex", range, Some(By::Name), Some(false), false)?.reply(view, &key)
    }

    /// The members with names in a range, from the last to the first: ZRANGE with BYLEX and REV.
    #[read(example = "zrevrangebylex names (c [a")]
    fn zrevrangebylex(view: &View, key: Key, range: Vec<Vec<u8>>) -> Result<Reply> {
        Request::parse("zrevrangebylex", range, Some(By::Name), Some(true), false)?
            .reply(view, &key)
    }

    /// How many members have scores in a range.
    ///
    /// Cost grows with the logarithm of the number of members.
    #[read(example = "zcount board (50 +inf")]
    fn zcount(view: &View, key: Key, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
        count(view, &key, By::Score, min, max)
    }

    /// How many members have names in a range, if all have the same score.
    ///
    /// Cost grows with the logarithm of the number of members.
    #[read(example = "zlexcount names [a (c")]
    fn zlexcount(view: &View, key: Key, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
        count(view, &key, By::Name, min, max)
    }

    /// A member's rank: how many are before it. Nil if it is not there.
    ///
    /// Cost grows with the logarithm of the number of members.
    #[read(example = "zrank board bob")]
    fn zrank(view: &View, key: Key, member: &[u8]) -> Result<Option<u64>> {
        Ok(rank(view, &key, member)?.map(|(before, _)| before))
    }

    /// A member's rank from the end: how many are after it. Nil if it is not there.
    ///
    /// Cost grows with the logarithm of the number of members.
    #[read(example = "zrevrank board bob")]
    fn zrevrank(view: &View, key: Key, member: &[u8]) -> Result<Option<u64>> {
        Ok(rank(view, &key, member)?.map(|(_, after)| after))
    }

    /// Removes the members from one rank to another, and replies with how many there were.
    ///
    /// Cost grows with the number of removed members, and with the logarithm of all.
    #[write(example = "zremrangebyrank board 0 9")]
    fn zremrangebyrank(ctx: &Context, key: Key, start: Vec<u8>, stop: Vec<u8>) -> Result<u64> {
        remove(ctx, key, By::Rank, start, stop)
    }

    /// Removes the members with scores in a range, and replies with how many there were.
    ///
    /// Same cost as ZREMRANGEBYRANK.
    #[write(example = "zremrangebyscore board -inf (50")]
    fn zremrangebyscore(ctx: &Context, key: Key, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
        remove(ctx, key, By::Score, min, max)
    }

    /// Removes the members with names in a range, and replies with how many there were.
    ///
    /// Same cost as ZREMRANGEBYRANK.
    #[write(example = "zremrangebylex names [a (c")]
    fn zremrangebylex(ctx: &Context, key: Key, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
        remove(ctx, key, By::Name, min, max)
    }
}

/// What a command of `ZRANGE`'s family asks for.
struct Request {
    range: Range,
    from_end: bool,
    limit: Limit,
    with_scores: bool,
}

impl Request {
    /// Reads a range and the options after it. Some commands say themselves what the range is by, and where it begins.
    fn parse(
        command: &str,
        arguments: Vec<Vec<u8>>,
        mut by: Option<By>,
        mut from_end: Option<bool>,
        stores: bool,
    ) -> Result<Self> {
        let mut arguments = arguments.into_iter();
        let (Some(min), Some(max)) = (arguments.next(), arguments.next()) else {
            return Err(errors::wrong_arity(command));
        };
        let mut limit = Limit::NONE;
        let mut with_scores = false;
        while let Some(option) = arguments.next() {
            match option.to_ascii_uppercase().as_slice() {
                b"WITHSCORES" if !stores => with_scores = true,
                b"LIMIT" => {
                    let (Some(offset), Some(count)) = (arguments.next(), arguments.next()) else {
                        return Err(errors::syntax());
                    };
                    let (offset, count) = (integer(offset)?, integer(count)?);
                    limit = Limit { offset, count };
                }
                b"REV" if from_end.is_none() => from_end = Some(true),
                b"BYLEX" if by.is_none() => by = Some(By::Name),
                b"BYSCORE" if by.is_none() => by = Some(By::Score),
                _ => return Err(errors::syntax()),
            }
        }
        let (by, from_end) = (by.unwrap_or(By::Rank), from_end.unwrap_or(false));
        if by == By::Rank && limit.count != -1 {
            return Err(errors::limit_needs_score_or_name());
        }
        if by == By::Name && with_scores {
            return Err(errors::names_exclude_scores());
        }
        let (min, max) = if from_end && by != By::Rank {
            (max, min)
        } else {
            (min, max)
        };
        Ok(Self {
            range: Range::parse(by, min, max)?,
            from_end,
            limit,
            with_scores,
        })
    }

    fn entries(self, view: &View, key: &[u8]) -> Result<Vec<Entry>> {
        let entries =
            find(view, key)?.map(|set| self.range.entries(view, &set, self.from_end, self.limit));
        Ok(entries.unwrap_or_default())
    }

    fn reply(self, view: &View, key: &[u8]) -> Result<Reply> {
        let with_scores = self.with_scores;
        Ok(reply(self.entries(view, key)?, with_scores))
    }
}

fn count(view: &View, key: &[u8], by: By, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
    let range = Range::parse(by, min, max)?;
    Ok(find(view, key)?.map_or(0, |set| range.count(view, &set)))
}

/// How many members are before this one, and how many after it.
fn rank(view: &View, key: &[u8], member: &[u8]) -> Result<Option<(u64, u64)>> {
    let Some(set) = find(view, key)? else {
        return Ok(None);
    };
    let Some(sort_key) = set.find_member(view, member).sort_key(view, member) else {
        return Ok(None);
    };
    let before = set.rank(view, &sort_key);
    Ok(Some((before, set.head.count - 1 - before)))
}

fn remove(ctx: &Context, key: Key, by: By, min: Vec<u8>, max: Vec<u8>) -> Result<u64> {
    let range = Range::parse(by, min, max)?;
    let Some(mut set) = open(ctx, key)? else {
        return Ok(0);
    };
    let removed = range.remove(ctx, &mut set);
    if removed > 0 {
        set.save(&[Event::sorted_set(match by {
            By::Rank => "zremrangebyrank",
            By::Score => "zremrangebyscore",
            By::Name => "zremrangebylex",
        })]);
    }
    Ok(removed)
}
