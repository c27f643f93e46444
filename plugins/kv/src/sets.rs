//! Commands for sets: keys with different members.

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::notifications::Event;
use crate::steps;
use crate::store::{Collection, Elements, Kind, is_long, unique};

pub(crate) struct Sets;

/// Redis encodes a set differently if it has more members than this, or one that is no whole number.
const SMALL_MEMBERS_MAX: u64 = 512;

/// How many members can be drawn at once. More would need more fuel than a command has.
const DRAWN_MAX: i64 = 1_000_000;

#[commands]
impl Sets {
    /// Adds members to a set, and replies with how many of them are new.
    ///
    /// Cost grows with the number of the given members.
    #[write(example = "sadd tags red blue")]
    fn sadd(ctx: &Context, key: Key, members: Vec<Vec<u8>>) -> Result<u64> {
        let mut set = Collection::open(ctx, key, Kind::Set)?;
        let added = add(&mut set, &unique(members));
        if added > 0 {
            set.save(&[Event::set("sadd")]);
        }
        Ok(added)
    }

    /// Removes members from a set, and replies with how many of them it had.
    ///
    /// A set without members does not exist.
    ///
    /// Cost grows with the number of the given members.
    #[write(example = "srem tags red")]
    fn srem(ctx: &Context, key: Key, members: Vec<Vec<u8>>) -> Result<u64> {
        let Some(mut set) = Collection::open_existing(ctx, key, Kind::Set)? else {
            return Ok(0);
        };
        let removed = set.remove_members(ctx, &unique(members));
        if removed > 0 {
            set.save(&[Event::set("srem")]);
        }
        Ok(removed)
    }

    /// All members of a set, in no particular order. A few whole numbers are sorted.
    ///
    /// Cost grows with the number of members.
    #[read(
        example = "smembers tags",
        schema = r#"{
            "redis_reply": "set",
            "scan": {"call": "sscan {argument} {cursor} COUNT {count}"}
        }"#
    )]
    fn smembers(view: &View, key: Key) -> Result<Vec<Vec<u8>>> {
        let set = Elements::find(view, &key, Kind::Set)?;
        Ok(set.map_or_else(Vec::new, |set| set.set_members(view)))
    }

    /// Whether a set has a member: 1 or 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "sismember tags red")]
    fn sismember(view: &View, key: Key, member: &[u8]) -> Result<bool> {
        let set = Elements::find(view, &key, Kind::Set)?;
        Ok(set.is_some_and(|set| set.members().contains(view, member)))
    }

    /// For each of several members whether a set has it: 1 or 0.
    ///
    /// Cost grows with the number of the given members.
    #[read(example = "smismember tags red green")]
    fn smismember(view: &View, key: Key, members: Vec<Vec<u8>>) -> Result<Vec<bool>> {
        let Some(set) = Elements::find(view, &key, Kind::Set)? else {
            return Ok(vec![false; members.len()]);
        };
        let found = set.members().get_many(view, &members);
        Ok(found.iter().map(Option::is_some).collect())
    }

    /// The number of members of a set, or 0 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "scard tags")]
    fn scard(view: &View, key: Key) -> Result<u64> {
        let set = Elements::find(view, &key, Kind::Set)?;
        Ok(set.map_or(0, |set| set.head.count))
    }

    /// Removes members that are drawn at random from a set, and replies with them.
    ///
    /// Without a count the reply is one member, or nil if the key does not exist. With a count the reply is an array of
    /// so many members, or of all if there are fewer.
    ///
    /// Cost grows with the count, and not with the number of members, unless a large part of them is drawn.
    #[write(
        example = "spop tags",
        example = "spop tags 2",
        schema = r#"{"redis_reply": {"if_arguments": 2, "then": "set"}}"#
    )]
    fn spop(ctx: &Context, key: Key, count: Option<Vec<u8>>) -> Result<Reply> {
        let is_one = count.is_none();
        let wanted = count.map_or(Ok(1), crate::lists::parse_count)?;
        let set = Collection::open_existing(ctx, key, Kind::Set)?;
        let mut drawn = Vec::new();
        if let Some(mut set) = set.filter(|_| wanted > 0) {
            drawn = set.pop_members(ctx, wanted);
            set.save(&[Event::set("spop")]);
        }
        if is_one {
            return Ok(drawn.pop().map_or(Reply::Nil, Reply::Bytes));
        }
        Ok(array(drawn))
    }

    /// Members of a set, drawn at random.
    ///
    /// Without a count the reply is one member, or nil if the key does not exist. With a count the reply is an array of
    /// so many different members, or of all if there are fewer. A negative count draws so many members, of which some
    /// can be the same.
    ///
    /// This counts as a write, because reads draw the same numbers until something is written.
    ///
    /// Cost grows with the count, and not with the number of members, unless a large part of them is drawn.
    #[write(example = "srandmember tags", example = "srandmember tags 2")]
    fn srandmember(ctx: &Context, key: Key, count: Option<i64>) -> Result<Reply> {
        match count {
            Some(i64::MIN) => return Err(errors::not_negatable()),
            Some(count) if count < -DRAWN_MAX => return Err(errors::out_of_range()),
            _ => {}
        }
        let set = Elements::find(ctx, &key, Kind::Set)?;
        let Some(count) = count else {
            let member = set.and_then(|set| set.members().draw(ctx, set.head.count));
            return Ok(member.map_or(Reply::Nil, |(member, _)| Reply::Bytes(member)));
        };
        let Some(set) = set else {
            return Ok(array(Vec::new()));
        };
        let (members, size) = (set.members(), set.head.count);
        let wanted = count.unsigned_abs();
        Ok(array(if count < 0 {
            members.draw_repeatedly(ctx, size, wanted)
        } else {
            members.draw_different(ctx, size, wanted)
        }))
    }

    /// Moves a member from one set to another.
    ///
    /// Replies 1, or 0 if the first set does not have it.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "smove todo done task:1")]
    fn smove(ctx: &Context, source: Key, destination: Key, member: Vec<u8>) -> Result<bool> {
        let is_same = source == destination;
        let Some(mut set) = Collection::open_existing(ctx, source, Kind::Set)? else {
            return Ok(false);
        };
        Elements::find(ctx, &destination, Kind::Set)?;
        if is_same {
            return Ok(set.members().contains(ctx, &member));
        }
        let member = [member];
        let has_member = set.remove_members(ctx, &member) > 0;
        if has_member {
            set.save(&[Event::set("srem")]);
            // Opened only now, because both may change the number of keys.
            Self::sadd(ctx, destination, member.into())?;
        }
        Ok(has_member)
    }

    /// Iterates over the members of a set in steps.
    ///
    /// Replies with the cursor for the next step and some members. Start with cursor 0. A reply with cursor 0 is the
    /// last one. COUNT is about the number of members that a step looks at, 10 by default; a small set of whole numbers
    /// comes in one step. MATCH selects members by a pattern, as KEYS does. A member that the set has during the whole
    /// iteration is returned exactly once.
    ///
    /// Cost grows with COUNT, not with the number of members.
    #[read(example = "sscan tags 0", example = "sscan tags 0 MATCH r* COUNT 100")]
    fn sscan(
        view: &View,
        key: Key,
        cursor: &[u8],
        #[keyword("MATCH")] pattern: Option<&[u8]>,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<(Vec<u8>, Vec<Vec<u8>>)> {
        let (next, members) = steps::step(view, &key, Kind::Set, cursor, pattern, count)?;
        Ok((
            next,
            members.into_iter().map(|(member, _)| member).collect(),
        ))
    }
}

/// Adds different members. Returns how many of them are new.
pub(crate) fn add(set: &mut Collection<'_>, members: &[Vec<u8>]) -> u64 {
    let ctx = set.ctx();
    let added = set.add_members(ctx, members);
    let is_number = |member: &Vec<u8>| !is_long(member) && i64::parse(member.clone()).is_ok();
    set.head.is_large = set.head.is_large
        || set.head.count > SMALL_MEMBERS_MAX
        || (added > 0 && !members.iter().all(is_number));
    added
}

fn array(members: Vec<Vec<u8>>) -> Reply {
    Reply::Array(members.into_iter().map(Reply::Bytes).collect())
}
