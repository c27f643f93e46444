//! Commands that take elements from one of several lists, or move them to another list.
//!
//! Those whose names begin with B are a single attempt here, and reply with nil if there is no element. The Redis
//! frontend waits until the timeout, and tries again when a key changes.

use hostd_sdk::Argument as _;
use hostd_sdk::prelude::*;

use crate::errors;
use crate::lists::{Integer, popped, pushed};
use crate::store::{Collection, End, Kind};

pub(crate) struct Queues;

#[commands]
impl Queues {
    /// Moves an element from an end of a list to an end of another one, and replies with it.
    ///
    /// The ends are LEFT or RIGHT. Both keys can be the same. Replies nil if the source does not exist.
    ///
    /// Cost grows with the element, not with the lists.
    #[write(example = "lmove jobs running LEFT RIGHT")]
    fn lmove(
        ctx: &Context,
        source: Key,
        destination: Key,
        wherefrom: &[u8],
        whereto: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let (from, to) = (parse_end(wherefrom)?, parse_end(whereto)?);
        move_element(ctx, source, destination, from, to)
    }

    /// Moves the last element of a list to the left end of another one, and replies with it.
    ///
    /// Same as LMOVE with RIGHT and LEFT.
    #[write(example = "rpoplpush jobs running")]
    fn rpoplpush(ctx: &Context, source: Key, destination: Key) -> Result<Option<Vec<u8>>> {
        move_element(ctx, source, destination, End::Right, End::Left)
    }

    /// Removes elements from the first of several lists that exists.
    ///
    /// After the number of keys and the keys follow LEFT or RIGHT, the end from which elements are removed, and optionally
    /// COUNT with the largest number of them, 1 by default. Replies with the key and its elements, or with nil if no key
    /// exists.
    ///
    /// Cost grows with the number of keys and with the removed elements.
    #[write(
        example = "lmpop 2 urgent jobs LEFT COUNT 10",
        schema = r#"{"keys": [{"numkeys": 0}], "redis_reply": "nullable_array"}"#
    )]
    fn lmpop(
        ctx: &Context,
        numkeys: Integer,
        key: Vec<u8>,
        arguments: Vec<Vec<u8>>,
    ) -> Result<Option<Popped>> {
        let (keys, end, count) = parse_keys(numkeys, key, arguments)?;
        pop_first(ctx, keys, end, count)
    }

    /// Removes the first element from the first of several lists that exists, and waits for one if there is none.
    ///
    /// The last argument is the time to wait in seconds, or 0 to wait forever. Replies with the key and the element, or
    /// with nil after that time.
    ///
    /// Cost grows with the number of keys and with the element.
    #[write(
        example = "blpop urgent jobs 5",
        schema = r#"{
            "keys": [{"range": {"last": -2}}],
            "redis_reply": "nullable_array",
            "blocks": {"timeout": {"seconds": -1}, "queue": {"shared": "list"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn blpop(ctx: &Context, keys: Vec<Key>) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        pop_one(ctx, "blpop", keys, End::Left)
    }

    /// Removes the last element from the first of several lists that exists, and waits for one if there is none.
    ///
    /// Arguments, reply and cost are as with BLPOP.
    #[write(
        example = "brpop urgent jobs 5",
        schema = r#"{
            "keys": [{"range": {"last": -2}}],
            "redis_reply": "nullable_array",
            "blocks": {"timeout": {"seconds": -1}, "queue": {"shared": "list"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn brpop(ctx: &Context, keys: Vec<Key>) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        pop_one(ctx, "brpop", keys, End::Right)
    }

    /// Moves an element from one list to another as LMOVE does, and waits for one if there is none.
    ///
    /// The timeout is in seconds; 0 waits forever.
    ///
    /// Same cost as LMOVE.
    #[write(
        example = "blmove jobs running LEFT RIGHT 5",
        schema = r#"{
            "blocks": {"timeout": {"seconds": -1}, "keys": [{"at": 0}],
                "queue": {"shared": "list"}, "source": "first_key"}
        }"#
    )]
    fn blmove(
        ctx: &Context,
        source: Key,
        destination: Key,
        wherefrom: &[u8],
        whereto: &[u8],
        timeout: Vec<u8>,
    ) -> Result<Option<Vec<u8>>> {
        let (from, to) = (parse_end(wherefrom)?, parse_end(whereto)?);
        check_timeout(timeout)?;
        move_element(ctx, source, destination, from, to)
    }

    /// Moves an element from one list to another as RPOPLPUSH does, and waits for one if there is none.
    ///
    /// The timeout is in seconds; 0 waits forever.
    ///
    /// Same cost as LMOVE.
    #[write(
        example = "brpoplpush jobs running 5",
        schema = r#"{
            "blocks": {"timeout": {"seconds": -1}, "keys": [{"at": 0}],
                "queue": {"shared": "list"}, "source": "first_key"}
        }"#
    )]
    fn brpoplpush(
        ctx: &Context,
        source: Key,
        destination: Key,
        timeout: Vec<u8>,
    ) -> Result<Option<Vec<u8>>> {
        check_timeout(timeout)?;
        move_element(ctx, source, destination, End::Right, End::Left)
    }

    /// Removes elements from the first of several lists that exists as LMPOP does, and waits for one if there is none.
    ///
    /// The timeout is in seconds; 0 waits forever. The other arguments
    /// and the cost are as with LMPOP.
    #[write(
        example = "blmpop 5 2 urgent jobs LEFT COUNT 10",
        schema = r#"{
            "keys": [{"numkeys": 1}],
            "redis_reply": "nullable_array",
            "blocks": {"timeout": {"seconds": 0}, "queue": {"shared": "list"},
                "source": "reply", "ignores": ["WRONGTYPE"]}
        }"#
    )]
    fn blmpop(
        ctx: &Context,
        timeout: Vec<u8>,
        numkeys: Integer,
        key: Vec<u8>,
        arguments: Vec<Vec<u8>>,
    ) -> Result<Option<Popped>> {
        let (keys, end, count) = parse_keys(numkeys, key, arguments)?;
        check_timeout(timeout)?;
        pop_first(ctx, keys, end, count)
    }
}

/// A key, and what was removed from its list.
type Popped = (Vec<u8>, Vec<Vec<u8>>);

fn move_element(
    ctx: &Context,
    source: Key,
    destination: Key,
    from: End,
    to: End,
) -> Result<Option<Vec<u8>>> {
    let is_same = source == destination;
    let Some(mut source) = Collection::open_existing(ctx, source, Kind::List)? else {
        return Ok(None);
    };
    if is_same {
        let moved = source.pop(ctx, from, 1);
        source.push(ctx, to, &moved);
        source.save(&[pushed(to), popped(from)]);
        return Ok(moved.into_iter().next());
    }
    let mut destination = Collection::open(ctx, destination, Kind::List)?;
    let moved = source.pop(ctx, from, 1);
    destination.push(ctx, to, &moved);
    // A new destination has counted itself when it was opened, and an empty source does so when it is saved. In this order
    // the source sees the new count.
    destination.save(&[pushed(to)]);
    source.save(&[popped(from)]);
    Ok(moved.into_iter().next())
}

fn pop_one(
    ctx: &Context,
    command: &str,
    mut keys: Vec<Key>,
    end: End,
) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
    let timeout = keys.pop().filter(|_| !keys.is_empty());
    check_timeout(timeout.ok_or_else(|| errors::wrong_arity(command))?.into())?;
    let popped = pop_first(ctx, keys.into_iter().map(Key::into).collect(), end, 1)?;
    Ok(popped.and_then(|(key, mut elements)| Some((key, elements.pop()?))))
}

fn pop_first(ctx: &Context, keys: Vec<Vec<u8>>, end: End, count: u64) -> Result<Option<Popped>> {
    for key in keys {
        let list = Collection::open_existing(ctx, Key(key.clone()), Kind::List)?;
        if let Some(mut list) = list {
            let elements = list.pop(ctx, end, count);
            list.save(&[popped(end)]);
            return Ok(Some((key, elements)));
        }
    }
    Ok(None)
}

/// Reads `numkeys key [key ...] LEFT|RIGHT [COUNT count]`.
fn parse_keys(
    numkeys: Integer,
    key: Vec<u8>,
    arguments: Vec<Vec<u8>>,
) -> Result<(Vec<Vec<u8>>, End, u64)> {
    let numkeys = numkeys.at_least(1, || errors::not_greater_than_0("numkeys"))?;
    let mut keys = vec![key];
    keys.extend(arguments);
    if numkeys >= keys.len() as u64 {
        return Err(errors::syntax());
    }
    let mut rest = keys.split_off(numkeys as usize).into_iter();
    let end = parse_end(&rest.next().unwrap_or_default())?;
    let count = match (rest.next(), rest.next(), rest.next()) {
        (None, ..) => 1,
        (Some(word), Some(count), None) if word.eq_ignore_ascii_case(b"COUNT") => {
            let count = Integer::parse(count).map_err(|_| errors::syntax())?;
            count.at_least(1, || errors::not_greater_than_0("count"))?
        }
        _ => return Err(errors::syntax()),
    };
    Ok((keys, end, count))
}

fn parse_end(word: &[u8]) -> Result<End> {
    match word.to_ascii_lowercase().as_slice() {
        b"left" => Ok(End::Left),
        b"right" => Ok(End::Right),
        _ => Err(errors::syntax()),
    }
}

/// Checks how long a client wants to wait, in seconds.
fn check_timeout(timeout: Vec<u8>) -> Result<()> {
    let seconds = f64::parse(timeout).map_err(|_| errors::timeout_is_no_float())?;
    // Redis counts milliseconds in 64 bits, where too many become negative.
    let millis = (seconds * 1000.0).ceil();
    if (0.0..i64::MAX as f64).contains(&millis) {
        Ok(())
    } else {
        Err(errors::timeout_is_negative())
    }
}
