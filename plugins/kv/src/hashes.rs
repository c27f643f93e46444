//! Commands for hashes: keys with fields, each with a value.

use std::collections::BTreeMap;

use hostd_sdk::{Argument as _, ReplyMap as Map, prelude::*};

use crate::errors;
use crate::floats::Float;
use crate::notifications::Event;
use crate::steps;
use crate::store::{Collection, Elements, Kind, Member, unique};

pub(crate) struct Hashes;

/// How many fields can be drawn at once. More would need more fuel than a command has.
const DRAWN_MAX: i64 = 1_000_000;

#[commands]
impl Hashes {
    /// Sets fields of a hash, and replies with how many of them are new.
    ///
    /// Cost grows with the number of the given fields, and the length of their new values.
    #[write(example = "hset user:1 name ada city london")]
    fn hset(
        ctx: &Context,
        key: Key,
        #[names("field", "value")] fields: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> Result<u64> {
        let mut hash = Collection::open(ctx, key, Kind::Hash)?;
        let fields = without_repetitions(fields);
        let positions = hash.positions(ctx, &fields);
        let added = hash.put_fields(ctx, fields, &positions);
        hash.save(&[Event::hash("hset")]);
        Ok(added)
    }

    /// Sets fields of a hash, as HSET does, and replies with OK.
    ///
    /// Same cost as HSET.
    #[write(example = "hmset user:1 name ada city london")]
    fn hmset(
        ctx: &Context,
        key: Key,
        #[names("field", "value")] fields: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> Result<()> {
        Self::hset(ctx, key, fields).map(drop)
    }

    /// Sets a field of a hash if it does not exist.
    ///
    /// Replies 1 if it was set, else 0.
    ///
    /// Cost grows with the length of the new value.
    #[write(example = "hsetnx user:1 name ada")]
    fn hsetnx(ctx: &Context, key: Key, field: Vec<u8>, value: Vec<u8>) -> Result<bool> {
        let mut hash = Collection::open(ctx, key, Kind::Hash)?;
        if hash.value_length(ctx, &field).is_some() {
            return Ok(false);
        }
        hash.put_fields(ctx, vec![(field, value)], &[None]);
        hash.save(&[Event::hash("hset")]);
        Ok(true)
    }

    /// The value of a field of a hash, or nil if there is none.
    ///
    /// Cost grows with the length of the value.
    #[read(example = "hget user:1 name")]
    fn hget(view: &View, key: Key, field: &[u8]) -> Result<Option<Vec<u8>>> {
        let hash = Elements::find(view, &key, Kind::Hash)?;
        Ok(hash.and_then(|hash| hash.members().get(view, field)))
    }

    /// The values of several fields of a hash, with nil for fields that do not exist.
    ///
    /// Cost grows with the number of the given fields, and the length of their values.
    #[read(example = "hmget user:1 name city")]
    fn hmget(view: &View, key: Key, fields: Vec<Vec<u8>>) -> Result<Vec<Option<Vec<u8>>>> {
        Ok(match Elements::find(view, &key, Kind::Hash)? {
            Some(hash) => hash.members().get_many(view, &fields),
            None => vec![None; fields.len()],
        })
    }

    /// All fields of a hash with their values.
    ///
    /// They come in the order in which they were added, unless the hash has had more than 512 fields, or a field or value
    /// of more than 64 bytes.
    ///
    /// Cost grows with the number of fields, and the length of their values.
    #[read(
        example = "hgetall user:1",
        schema = r#"{"scan": {"call": "hscan {argument} {cursor} COUNT {count}", "items": "map"}}"#
    )]
    fn hgetall(view: &View, key: Key) -> Result<Map<Vec<u8>, Vec<u8>>> {
        let hash = Elements::find(view, &key, Kind::Hash)?;
        Ok(Map(hash.map_or_else(Vec::new, |hash| hash.fields(view))))
    }

    /// All fields of a hash, in the order of HGETALL.
    ///
    /// Cost grows with the number of fields.
    #[read(
        example = "hkeys user:1",
        schema = r#"{"scan": {"call": "hscan {argument} {cursor} COUNT {count}", "items": "fields"}}"#
    )]
    fn hkeys(view: &View, key: Key) -> Result<Vec<Vec<u8>>> {
        Ok(match Elements::find(view, &key, Kind::Hash)? {
            None => Vec::new(),
            // Its values may be large, too.
            Some(hash) if hash.head.is_large => hash.members().all(view),
            Some(hash) => hash
                .fields(view)
                .into_iter()
                .map(|(field, _)| field)
                .collect(),
        })
    }

    /// The values of all fields of a hash, in the order of HKEYS.
    ///
    /// Cost grows with the number of fields, and the length of their values.
    #[read(
        example = "hvals user:1",
        schema = r#"{"scan": {"call": "hscan {argument} {cursor} COUNT {count}", "items": "values"}}"#
    )]
    fn hvals(view: &View, key: Key) -> Result<Vec<Vec<u8>>> {
        let mut values = Vec::new();
        match Elements::find(view, &key, Kind::Hash)? {
            None => {}
            Some(hash) if hash.head.is_large => hash
                .members()
                .visit(view, |_, value| values.push(value.to_vec())),
            Some(hash) => values.extend(hash.fields(view).into_iter().map(|(_, value)| value)),
        }
        Ok(values)
    }

    /// The number of fields of a hash, or 0 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "hlen user:1")]
    fn hlen(view: &View, key: Key) -> Result<u64> {
        let hash = Elements::find(view, &key, Kind::Hash)?;
        Ok(hash.map_or(0, |hash| hash.head.count))
    }

    /// The length of the value of a field of a hash, or 0 if there is none.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "hstrlen user:1 name")]
    fn hstrlen(view: &View, key: Key, field: &[u8]) -> Result<usize> {
        Ok(value_length(view, &key, field)?.unwrap_or(0))
    }

    /// Whether a hash has a field: 1 or 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "hexists user:1 name")]
    fn hexists(view: &View, key: Key, field: &[u8]) -> Result<bool> {
        Ok(value_length(view, &key, field)?.is_some())
    }

    /// Removes fields of a hash, and replies with how many of them existed.
    ///
    /// A hash without fields does not exist.
    ///
    /// Cost grows with the number of the given fields.
    #[write(example = "hdel user:1 name city")]
    fn hdel(ctx: &Context, key: Key, fields: Vec<Vec<u8>>) -> Result<u64> {
        let Some(mut hash) = Collection::open_existing(ctx, key, Kind::Hash)? else {
            return Ok(0);
        };
        let removed = hash.remove_fields(ctx, &unique(fields));
        if removed > 0 {
            hash.save(&[Event::hash("hdel")]);
        }
        Ok(removed)
    }

    /// Adds to the number in a field of a hash, and replies with the result.
    ///
    /// A field that does not exist counts as 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "hincrby page:1 visits 10")]
    fn hincrby(ctx: &Context, key: Key, field: Vec<u8>, increment: i64) -> Result<i64> {
        let mut hash = Collection::open(ctx, key, Kind::Hash)?;
        let (old, position) = hash.field(ctx, &field).unzip();
        let number = match old {
            Some(old) => i64::parse(old).map_err(|_| errors::hash_value_not_an_integer())?,
            None => 0,
        };
        let sum = number.checked_add(increment).ok_or_else(errors::overflow)?;
        hash.put_fields(ctx, vec![(field, sum.to_string().into())], &[position]);
        hash.save(&[Event::hash("hincrby")]);
        Ok(sum)
    }

    /// Adds to the decimal number in a field of a hash, and replies with the result.
    ///
    /// A field that does not exist counts as 0. The result has at most 17 digits after the point.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "hincrbyfloat account:1 balance -2.5")]
    fn hincrbyfloat(ctx: &Context, key: Key, field: Vec<u8>, increment: &[u8]) -> Result<Vec<u8>> {
        let increment = Float::parse(increment).ok_or_else(errors::not_a_float)?;
        if increment.is_infinite() {
            return Err(errors::infinite_increment());
        }
        let mut hash = Collection::open(ctx, key, Kind::Hash)?;
        let (old, position) = hash.field(ctx, &field).unzip();
        let number = Float::parse(old.as_deref().unwrap_or(b"0"));
        let number = number.ok_or_else(errors::hash_value_not_a_float)?;
        if number.is_infinite() || number.plus(increment).is_infinite() {
            return Err(errors::infinite_sum());
        }
        let sum = number.plus(increment).to_string().into_bytes();
        hash.put_fields(ctx, vec![(field, sum.clone())], &[position]);
        hash.save(&[Event::hash("hincrbyfloat")]);
        Ok(sum)
    }

    /// Fields of a hash, drawn at random.
    ///
    /// Without a count the reply is one field, or nil if the key does not exist. With a count the reply is an array of
    /// so many different fields, or of all if there are fewer. A negative count draws so many fields, of which some can
    /// be the same. WITHVALUES adds their values.
    ///
    /// This counts as a write, because reads draw the same numbers until something is written.
    ///
    /// Cost grows with the count, and not with the number of fields, unless a large part of them is drawn.
    #[write(
        example = "hrandfield user:1",
        example = "hrandfield user:1 2 WITHVALUES",
        schema = r#"{"redis_reply": {"if_arguments": 3, "then": "pairs"}}"#
    )]
    fn hrandfield(
        ctx: &Context,
        key: Key,
        count: Option<i64>,
        #[flag("WITHVALUES")] with_values: bool,
    ) -> Result<Reply> {
        if count.is_none() && with_values {
            return Err(errors::not_an_integer());
        }
        let count_max = if with_values { i64::MAX / 2 } else { i64::MAX };
        match count {
            Some(i64::MIN) => return Err(errors::not_negatable()),
            Some(count) if count < -DRAWN_MAX || count > count_max => {
                return Err(errors::out_of_range());
            }
            _ => {}
        }
        let hash = Elements::find(ctx, &key, Kind::Hash)?;
        let Some(count) = count else {
            let field = hash.and_then(|hash| hash.members().draw(ctx, hash.head.count));
            return Ok(field.map_or(Reply::Nil, |(field, _)| Reply::Bytes(field)));
        };
        let Some(hash) = hash else {
            return Ok(Reply::Array(Vec::new()));
        };
        let (members, size) = (hash.members(), hash.head.count);
        let wanted = count.unsigned_abs();
        if with_values && count >= 0 {
            return Ok(with_bytes(members.draw_many(ctx, size, wanted)));
        }
        let fields = if count < 0 {
            members.draw_repeatedly(ctx, size, wanted)
        } else {
            members.draw_different(ctx, size, wanted)
        };
        if !with_values {
            return Ok(Reply::Array(fields.into_iter().map(Reply::Bytes).collect()));
        }
        let values = members.get_many(ctx, &fields).into_iter().flatten();
        Ok(with_bytes(fields.into_iter().zip(values).collect()))
    }

    /// Iterates over the fields of a hash in steps.
    ///
    /// Replies with the cursor for the next step, and some fields with their values. Start with cursor 0. A reply with
    /// cursor 0 is the last one. COUNT is about the number of fields that a step looks at, 10 by default; a small hash
    /// comes in one step. MATCH selects fields by a pattern, as KEYS does. A field that exists during the whole
    /// iteration is returned exactly once.
    ///
    /// Cost grows with COUNT, and the length of the values, not with the number of fields.
    #[read(
        example = "hscan user:1 0",
        example = "hscan user:1 0 MATCH n* COUNT 100"
    )]
    fn hscan(
        view: &View,
        key: Key,
        cursor: &[u8],
        #[keyword("MATCH")] pattern: Option<&[u8]>,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<(Vec<u8>, Vec<Vec<u8>>)> {
        let (next, fields) = steps::step(view, &key, Kind::Hash, cursor, pattern, count)?;
        let fields = fields.into_iter().flat_map(|(field, value)| [field, value]);
        Ok((next, fields.collect()))
    }
}

fn value_length(view: &View, key: &[u8], field: &[u8]) -> Result<Option<usize>> {
    let hash = Elements::find(view, key, Kind::Hash)?;
    Ok(hash.and_then(|hash| hash.value_length(view, field)))
}

/// A field that is given twice has its first position and its last value.
fn without_repetitions(mut fields: Vec<Member>) -> Vec<Member> {
    if fields.len() == 1 {
        return fields;
    }
    let mut positions = BTreeMap::new();
    let firsts = fields.iter().enumerate();
    let firsts = firsts.map(|(position, (field, _))| *positions.entry(field).or_insert(position));
    let firsts: Vec<usize> = firsts.collect();
    for (position, first) in firsts.iter().enumerate() {
        fields.swap(*first, position);
    }
    let mut is_first = firsts
        .iter()
        .enumerate()
        .map(|(position, first)| position == *first);
    fields.retain(|_| is_first.next() == Some(true));
    fields
}

fn with_bytes(fields: Vec<Member>) -> Reply {
    let fields = fields.into_iter();
    let pairs = fields.map(|(field, value)| (Reply::Bytes(field), Reply::Bytes(value)));
    Reply::Map(pairs.collect())
}
