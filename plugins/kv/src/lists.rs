//! Commands for a list's ends, ranges and elements.

use core::ops::Range;

use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType};

use crate::errors;
use crate::notifications::Event;
use crate::store::{Collection, Elements, End, Kind};

pub(crate) struct Lists;

#[commands]
impl Lists {
    /// Adds elements at the left end of a list, and replies with its length.
    ///
    /// They are added one after the other, so the last one becomes the first of the list. A key that does not exist
    /// counts as an empty list.
    ///
    /// Cost grows with the new elements, not with the list.
    #[write(example = "lpush jobs one two")]
    fn lpush(ctx: &Context, key: Key, elements: Vec<Vec<u8>>) -> Result<u64> {
        let list = Collection::open(ctx, key, Kind::List)?;
        Ok(push(list, End::Left, &elements))
    }

    /// Adds elements at the right end of a list, and replies with its length.
    ///
    /// A key that does not exist counts as an empty list.
    ///
    /// Cost grows with the new elements, not with the list.
    #[write(example = "rpush jobs one two")]
    fn rpush(ctx: &Context, key: Key, elements: Vec<Vec<u8>>) -> Result<u64> {
        let list = Collection::open(ctx, key, Kind::List)?;
        Ok(push(list, End::Right, &elements))
    }

    /// Adds elements at the left end of a list if it exists.
    ///
    /// Replies with its length, or 0 if the key does not exist.
    ///
    /// Same cost as LPUSH.
    #[write(example = "lpushx jobs one")]
    fn lpushx(ctx: &Context, key: Key, elements: Vec<Vec<u8>>) -> Result<u64> {
        match Collection::open_existing(ctx, key, Kind::List)? {
            Some(list) => Ok(push(list, End::Left, &elements)),
            None => Ok(0),
        }
    }

    /// Adds elements at the right end of a list if it exists.
    ///
    /// Replies with its length, or 0 if the key does not exist.
    ///
    /// Same cost as RPUSH.
    #[write(example = "rpushx jobs one")]
    fn rpushx(ctx: &Context, key: Key, elements: Vec<Vec<u8>>) -> Result<u64> {
        match Collection::open_existing(ctx, key, Kind::List)? {
            Some(list) => Ok(push(list, End::Right, &elements)),
            None => Ok(0),
        }
    }

    /// Removes the first element of a list and replies with it, or with nil if the key does not exist.
    ///
    /// With a count it removes up to so many elements from the left end, and replies with all of them.
    ///
    /// Cost grows with the removed elements, not with the list.
    #[write(
        example = "lpop jobs",
        example = "lpop jobs 10",
        schema = r#"{"redis_reply": {"if_arguments": 2, "then": "nullable_array"}}"#
    )]
    fn lpop(ctx: &Context, key: Key, count: Option<Integer>) -> Result<Reply> {
        pop(ctx, key, End::Left, count)
    }

    /// Removes the last element of a list and replies with it, or with nil if the key does not exist.
    ///
    /// With a count it removes up to so many elements from the right end, and replies with all of them, the last one
    /// first.
    ///
    /// Cost grows with the removed elements, not with the list.
    #[write(
        example = "rpop jobs",
        example = "rpop jobs 10",
        schema = r#"{"redis_reply": {"if_arguments": 2, "then": "nullable_array"}}"#
    )]
    fn rpop(ctx: &Context, key: Key, count: Option<Integer>) -> Result<Reply> {
        pop(ctx, key, End::Right, count)
    }

    /// The length of a list, or 0 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "llen jobs")]
    fn llen(view: &View, key: Key) -> Result<u64> {
        let list = Elements::find(view, &key, Kind::List)?;
        Ok(list.map_or(0, |list| list.head.count))
    }

    /// The element of a list at an index, or nil if there is none.
    ///
    /// The first element has index 0. Negative indexes count from the right end: -1 is the last element.
    ///
    /// Cost grows with the element, and with the logarithm of the list's length.
    #[read(example = "lindex jobs 0", example = "lindex jobs -1")]
    fn lindex(view: &View, key: Key, index: Integer) -> Result<Option<Vec<u8>>> {
        let Some(list) = Elements::find(view, &key, Kind::List)? else {
            return Ok(None);
        };
        let index = existing_index(&list, index.get()?);
        Ok(index.and_then(|index| list.element(view, index)))
    }

    /// Replaces the element of a list at an index.
    ///
    /// Indexes are as in LINDEX. It is an error if there is no such element.
    ///
    /// Cost grows with the new element, and with the logarithm of the list's length.
    #[write(example = "lset jobs 0 changed")]
    fn lset(ctx: &Context, key: Key, index: Integer, element: Vec<u8>) -> Result<()> {
        let list = Collection::open_existing(ctx, key, Kind::List)?;
        let mut list = list.ok_or_else(errors::no_such_key)?;
        let index = existing_index(&list, index.get()?);
        let index = index.ok_or_else(errors::index_out_of_range)?;
        list.set_element(ctx, index, &element);
        list.save(&[Event::list("lset")]);
        Ok(())
    }

    /// The elements of a list from index `start` to index `stop`, both included.
    ///
    /// Indexes are as in LINDEX. Those outside of the list are no error.
    ///
    /// Cost grows with the elements of the reply, and with the logarithm of the list's length.
    #[read(example = "lrange jobs 0 9", example = "lrange jobs 0 -1")]
    fn lrange(view: &View, key: Key, start: i64, stop: i64) -> Result<Vec<Vec<u8>>> {
        let Some(list) = Elements::find(view, &key, Kind::List)? else {
            return Ok(Vec::new());
        };
        Ok(list.elements_at(view, existing_indexes(&list, start, stop), End::Left))
    }

    /// Removes all elements of a list except those from index `start` to index `stop`.
    ///
    /// Indexes are as in LRANGE. If no element is left, the key is removed.
    ///
    /// Cost grows with the number of removed elements.
    #[write(example = "ltrim recent 0 99")]
    fn ltrim(ctx: &Context, key: Key, start: i64, stop: i64) -> Result<()> {
        if let Some(mut list) = Collection::open_existing(ctx, key, Kind::List)? {
            let indexes = existing_indexes(&list, start, stop);
            list.keep(ctx, indexes);
            list.save(&[Event::list("ltrim")]);
        }
        Ok(())
    }

    /// Removes elements that equal the given one, and replies with their number.
    ///
    /// A positive count removes the first ones, a negative one the last ones, and 0 removes all.
    ///
    /// Cost grows with the length of the list up to the last removed element. With a count of 0, or too few equal
    /// elements, the whole list is searched.
    #[write(example = "lrem jobs 1 done", example = "lrem jobs 0 done")]
    fn lrem(ctx: &Context, key: Key, count: i64, element: &[u8]) -> Result<usize> {
        let Some(mut list) = Collection::open_existing(ctx, key, Kind::List)? else {
            return Ok(0);
        };
        let from = if count < 0 { End::Right } else { End::Left };
        let limit = match count.unsigned_abs() {
            0 => u64::MAX,
            count => count,
        };
        let matches = list.search(ctx, element, 0..list.head.count, from, limit);
        if !matches.indexes.is_empty() {
            list.remove_matches(ctx, &matches);
            list.save(&[Event::list("lrem")]);
        }
        Ok(matches.indexes.len())
    }

    /// Adds an element to a list before or after another one, the pivot.
    ///
    /// `side` is BEFORE or AFTER. Of equal elements the first one is the pivot. Replies with the new length, with -1 if
    /// there is no pivot, and with 0 if the key does not exist.
    ///
    /// Cost grows with the length of the list up to the pivot.
    #[write(example = "linsert jobs BEFORE two one")]
    fn linsert(
        ctx: &Context,
        key: Key,
        side: &[u8],
        pivot: &[u8],
        element: Vec<u8>,
    ) -> Result<i64> {
        let side = match side.to_ascii_lowercase().as_slice() {
            b"before" => End::Left,
            b"after" => End::Right,
            _ => return Err(errors::syntax()),
        };
        let Some(mut list) = Collection::open_existing(ctx, key, Kind::List)? else {
            return Ok(0);
        };
        let pivot = list.search(ctx, pivot, 0..list.head.count, End::Left, 1);
        if pivot.indexes.is_empty() {
            return Ok(-1);
        }
        list.insert(ctx, &pivot, side, &element);
        let length = list.head.count as i64;
        list.save(&[Event::list("linsert")]);
        Ok(length)
    }

    /// The index of an element in a list, or nil if the list does not have it.
    ///
    /// RANK 2 finds the second of equal elements and so on; a negative rank searches from the right end. With COUNT the
    /// reply has the indexes of up to so many equal elements; COUNT 0 finds all. MAXLEN is the largest number of elements
    /// to compare.
    ///
    /// Cost grows with the compared elements.
    #[read(example = "lpos jobs one", example = "lpos jobs one RANK -1 COUNT 2")]
    fn lpos(
        view: &View,
        key: Key,
        element: &[u8],
        #[keyword("RANK")] rank: Option<Integer>,
        #[keyword("COUNT")] count: Option<Integer>,
        #[keyword("MAXLEN")] maxlen: Option<Integer>,
    ) -> Result<Reply> {
        let rank = rank.map_or(Ok(1), Integer::get)?;
        if rank == 0 {
            return Err(errors::rank_is_zero());
        }
        let count = count.map(|count| count.at_least(0, || errors::negative("COUNT")));
        let count = count.transpose()?;
        let maxlen = maxlen.map(|maxlen| maxlen.at_least(0, || errors::negative("MAXLEN")));
        let maxlen = maxlen.transpose()?;

        let unlimited = |number| if number == 0 { u64::MAX } else { number };
        let skipped = rank.unsigned_abs() - 1;
        let limit = skipped.saturating_add(unlimited(count.unwrap_or(1)));
        let mut found = Vec::new();
        if let Some(list) = Elements::find(view, &key, Kind::List)? {
            let length = list.head.count;
            let compared = length.min(unlimited(maxlen.unwrap_or(0)));
            let (indexes, from) = if rank > 0 {
                (0..compared, End::Left)
            } else {
                (length - compared..length, End::Right)
            };
            found = list.search(view, element, indexes, from, limit).indexes;
        }
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        let found = found.into_iter().skip(skipped);
        let mut found = found.map(|index| Reply::Integer(index as i64));
        Ok(match count {
            Some(_) => Reply::Array(found.collect()),
            None => found.next().unwrap_or(Reply::Nil),
        })
    }
}

/// A whole number. The command checks it, because the error depends on the command.
pub(crate) struct Integer(Option<i64>);

impl Argument for Integer {
    const TYPE: ArgumentType = ArgumentType::Integer;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        Ok(Self(i64::parse(bytes).ok()))
    }
}

impl Integer {
    pub(crate) fn get(self) -> Result<i64> {
        self.0.ok_or_else(errors::not_an_integer)
    }

    /// The number, if it is not smaller than `least`, which is not negative.
    pub(crate) fn at_least(self, least: i64, error: impl FnOnce() -> Rejection) -> Result<u64> {
        let number = self.0.filter(|number| *number >= least);
        number.map(i64::unsigned_abs).ok_or_else(error)
    }
}

/// Reads how many members to pop. Redis takes no count above `i64::MAX`.
pub(crate) fn parse_count(bytes: Vec<u8>) -> Result<u64> {
    Integer(i64::parse(bytes).ok()).at_least(0, errors::not_positive)
}

/// The event of a push.
pub(crate) fn pushed(end: End) -> Event {
    match end {
        End::Left => Event::list("lpush"),
        End::Right => Event::list("rpush"),
    }
}

/// The event of a pop.
pub(crate) fn popped(end: End) -> Event {
    match end {
        End::Left => Event::list("lpop"),
        End::Right => Event::list("rpop"),
    }
}

fn push(mut list: Collection<'_>, end: End, elements: &[Vec<u8>]) -> u64 {
    let ctx = list.ctx();
    list.push(ctx, end, elements);
    let length = list.head.count;
    list.save(&[pushed(end)]);
    length
}

fn pop(ctx: &Context, key: Key, end: End, count: Option<Integer>) -> Result<Reply> {
    let count = count.map(|count| count.at_least(0, errors::not_positive));
    let count = count.transpose()?;
    let Some(mut list) = Collection::open_existing(ctx, key, Kind::List)? else {
        return Ok(Reply::Nil);
    };
    if count == Some(0) {
        return Ok(Reply::Array(Vec::new()));
    }
    let elements = list.pop(ctx, end, count.unwrap_or(1));
    list.save(&[popped(end)]);
    let mut elements = elements.into_iter().map(Reply::Bytes);
    Ok(match count {
        Some(_) => Reply::Array(elements.collect()),
        None => elements.next().unwrap_or(Reply::Nil),
    })
}

/// The index from the left, if the list has such an element.
fn existing_index(list: &Elements, index: i64) -> Option<u64> {
    from_left(list, index).filter(|index| *index < list.head.count)
}

/// The indexes from `start` to `stop` that the list has.
fn existing_indexes(list: &Elements, start: i64, stop: i64) -> Range<u64> {
    let start = from_left(list, start).unwrap_or(0);
    let end = from_left(list, stop).map_or(0, |stop| stop + 1);
    let end = end.min(list.head.count);
    if start < end { start..end } else { 0..0 }
}

/// A negative index counts from the right end. `None` if it is before the first element.
fn from_left(list: &Elements, index: i64) -> Option<u64> {
    if index < 0 {
        list.head.count.checked_add_signed(index)
    } else {
        Some(index.unsigned_abs())
    }
}
