//! Commands that take members from an end of the order.

use hostd_sdk::{Argument as _, prelude::*};

use super::{open, reply, reply_pairs, score, split_keys};
use crate::errors;
use crate::notifications::Event;
use crate::store::{Entry, Span};

pub(crate) struct Popping;

#[commands]
impl Popping {
    /// Removes the members with the lowest scores, and replies with them and their scores.
    ///
    /// Takes one member, or as many as the count says.
    ///
    /// Cost grows with the number of removed members, and with the logarithm of all.
    #[write(
        example = "zpopmin queue",
        example = "zpopmin queue 10",
        schema = r#"{"redis_reply": {"if_arguments": 1, "then": "doubles", "else": "scored_members"}}"#
    )]
    fn zpopmin(ctx: &Context, key: Key, count: Option<Vec<u8>>) -> Result<Reply> {
        pop_one_key(ctx, key, End::Min, count)
    }

    /// Removes the members with the highest scores, and replies with them and their scores.
    ///
    /// Same cost as ZPOPMIN.
    #[write(
        example = "zpopmax queue",
        example = "zpopmax queue 10",
        schema = r#"{"redis_reply": {"if_arguments": 1, "then": "doubles", "else": "scored_members"}}"#
    )]
    fn zpopmax(ctx: &Context, key: Key, count: Option<Vec<u8>>) -> Result<Reply> {
        pop_one_key(ctx, key, End::Max, count)
    }

    /// Takes members from the first of several sorted sets that exists.
    ///
    /// After the number of keys and the keys, MIN or MAX says from which end. COUNT is how many members are taken, 1 by
    /// default. The reply is the key and the members, each with its score, or nil if there is none.
    ///
    /// Cost grows with the number of keys and of removed members.
    #[write(
        example = "zmpop 2 urgent normal MIN COUNT 10",
        schema = r#"{"keys": [{"numkeys": 0}], "redis_reply": "nullable_doubles"}"#
    )]
    fn zmpop(ctx: &Context, numkeys: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        pop_many(ctx, "zmpop", numkeys, arguments)
    }

    /// As ZMPOP, but the client waits until there is a member or the time is over.
    ///
    /// The timeout is in seconds; 0 stands for no limit.
    ///
    /// Same cost as ZMPOP.
    #[write(
        example = "bzmpop 5 2 urgent normal MIN",
        schema = r#"{
            "keys": [{"numkeys": 1}],
            "redis_reply": "nullable_doubles",
            "blocks": {"timeout": {"seconds": 0}, "queue": {"shared": "zset"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn bzmpop(
        ctx: &Context,
        timeout: Vec<u8>,
        numkeys: Vec<u8>,
        arguments: Vec<Vec<u8>>,
    ) -> Result<Reply> {
        check_timeout(&timeout)?;
        pop_many(ctx, "bzmpop", numkeys, arguments)
    }

    /// Takes the member with the lowest score from the first of several sorted sets that exists.
    ///
    /// The last argument is a timeout in seconds: the client waits that long for a member; 0 stands for no limit.
    /// The reply is the key, the member and its score.
    ///
    /// Cost grows with the number of keys.
    #[write(
        example = "bzpopmin urgent normal 5",
        schema = r#"{
            "keys": [{"range": {"last": -2}}],
            "redis_reply": "nullable_doubles",
            "blocks": {"timeout": {"seconds": -1}, "queue": {"shared": "zset"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn bzpopmin(ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        pop_first(ctx, "bzpopmin", arguments, End::Min)
    }

    /// Takes the member with the highest score, as BZPOPMIN does with the lowest.
    #[write(
        example = "bzpopmax urgent normal 5",
        schema = r#"{
            "keys": [{"range": {"last": -2}}],
            "redis_reply": "nullable_doubles",
            "blocks": {"timeout": {"seconds": -1}, "queue": {"shared": "zset"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn bzpopmax(ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        pop_first(ctx, "bzpopmax", arguments, End::Max)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Min,
    Max,
}

/// Takes up to `count` members from an end; none if the key does not exist.
fn pop(ctx: &Context, key: Key, end: End, count: u64) -> Result<Vec<Entry>> {
    let Some(mut set) = open(ctx, key)? else {
        return Ok(Vec::new());
    };
    let sort_keys = set.sort_keys_in(ctx, &Span::all(), end == End::Max, 0, count);
    let entries: Vec<_> = sort_keys
        .iter()
        .map(|sort_key| set.entry_at(ctx, sort_key))
        .collect();
    if !entries.is_empty() {
        set.remove_neighbours(ctx, &sort_keys);
        set.save(&[Event::sorted_set(match end {
            End::Min => "zpopmin",
            End::Max => "zpopmax",
        })]);
    }
    Ok(entries)
}

fn pop_one_key(ctx: &Context, key: Key, end: End, count: Option<Vec<u8>>) -> Result<Reply> {
    let count = count.map_or(Ok(1), crate::lists::parse_count)?;
    Ok(reply(pop(ctx, key, end, count)?, true))
}

fn pop_many(
    ctx: &Context,
    command: &str,
    numkeys: Vec<u8>,
    arguments: Vec<Vec<u8>>,
) -> Result<Reply> {
    if arguments.len() < 2 {
        return Err(errors::wrong_arity(command));
    }
    let numkeys = i64::parse(numkeys).ok().filter(|count| *count > 0);
    let numkeys = numkeys.ok_or_else(errors::no_number_of_keys)?;
    let (keys, options) = split_keys(numkeys, arguments)?;
    let mut options = options.into_iter();
    let end = match options.next().map(|end| end.to_ascii_uppercase()) {
        Some(end) if end == b"MIN" => End::Min,
        Some(end) if end == b"MAX" => End::Max,
        _ => return Err(errors::syntax()),
    };
    let count = match (options.next(), options.next(), options.next()) {
        (None, ..) => 1,
        (Some(option), Some(count), None) if option.eq_ignore_ascii_case(b"COUNT") => {
            let count = i64::parse(count).ok().filter(|count| *count > 0);
            count.ok_or_else(errors::count_not_positive)?.unsigned_abs()
        }
        _ => return Err(errors::syntax()),
    };
    for key in keys {
        let entries = pop(ctx, key.clone(), end, count)?;
        if !entries.is_empty() {
            return Ok(Reply::Array(vec![
                Reply::Bytes(key.0),
                reply_pairs(entries),
            ]));
        }
    }
    Ok(Reply::Nil)
}

/// Takes one member from the first of the keys that has any. The last argument is the timeout.
fn pop_first(ctx: &Context, command: &str, mut arguments: Vec<Vec<u8>>, end: End) -> Result<Reply> {
    let timeout = arguments.pop().filter(|_| !arguments.is_empty());
    check_timeout(&timeout.ok_or_else(|| errors::wrong_arity(command))?)?;
    for key in arguments {
        if let Some(Entry { score, member }) = pop(ctx, Key(key.clone()), end, 1)?.pop() {
            return Ok(Reply::Array(vec![
                Reply::Bytes(key),
                Reply::Bytes(member),
                score::reply(score),
            ]));
        }
    }
    Ok(Reply::Nil)
}

/// The Redis frontend waits, so the plugin only checks for how long.
fn check_timeout(timeout: &[u8]) -> Result<()> {
    let seconds = score::parse(timeout).filter(|seconds| seconds.is_finite());
    if seconds.ok_or_else(errors::timeout_is_no_float)? < 0.0 {
        return Err(errors::timeout_is_negative());
    }
    Ok(())
}
