//! `SORT`.

use core::cmp::Ordering;
use core::mem;
use core::ops::Range;

use hostd_sdk::Argument as _;
use hostd_sdk::prelude::*;

use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Collection, Elements, End, Kind, Record};

pub(crate) struct Sorting;

#[commands]
impl Sorting {
    /// Sorts the elements of a list, a set or a sorted set.
    ///
    /// The first argument is the key, the others are options. Elements are compared as numbers, or as bytes with ALPHA.
    /// DESC reverses the order, and `LIMIT offset count` selects a part of the result. `BY weight_*` compares by the values
    /// of other keys, where `*` stands for the element, and `BY object_*->weight` by fields of hashes; a pattern without
    /// `*` keeps the order that the elements have. `GET name_*` replies with such values instead of the elements, and
    /// `GET #` with the element itself; there can be several. `STORE key` writes the result to a list and replies with its
    /// length. With a `*` in BY or GET any key may be read, so the caller needs the right to all keys.
    ///
    /// Cost grows with the number of elements, also with LIMIT, and with the keys that patterns read.
    #[write(
        example = "sort numbers DESC",
        example = "sort users BY age_* GET # GET name_* LIMIT 0 10",
        example = "sort names ALPHA STORE sorted",
        schema = r#"{
            "options": {"from": 1, "values": {"BY": 1, "GET": 1, "LIMIT": 2, "STORE": 1}},
            "keys": [{"at": 0}, {"keyword": ["STORE"]}, {"patterns": ["BY", "GET"]}]
        }"#
    )]
    fn sort(ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (key, mut options) = Options::parse(arguments, true)?;
        let store = options.store.take();
        let sorted = sorted(ctx, &key, &options)?;
        let Some(destination) = store else {
            return Ok(reply(sorted));
        };
        let elements: Vec<_> = sorted.into_iter().map(Option::unwrap_or_default).collect();
        let mut list = Collection::replace(ctx, Key(destination), Kind::List);
        list.push(ctx, End::Right, &elements);
        list.save_as_result(Event::list("sortstore"));
        Ok(Reply::Integer(elements.len() as i64))
    }

    /// Sorts as SORT does, without STORE, so that it can run where nothing may be written.
    ///
    /// Same cost as SORT.
    #[read(
        name = "sort_ro",
        example = "sort_ro numbers DESC",
        schema = r#"{
            "options": {"from": 1, "values": {"BY": 1, "GET": 1, "LIMIT": 2}},
            "keys": [{"at": 0}, {"patterns": ["BY", "GET"]}]
        }"#
    )]
    fn sort_ro(view: &View, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (key, options) = Options::parse(arguments, false)?;
        Ok(reply(sorted(view, &key, &options)?))
    }
}

#[derive(Default)]
struct Options {
    descending: bool,
    by_bytes: bool,
    /// Offset and count. A negative count selects everything from the offset on.
    limit: Option<(i64, i64)>,
    by: Option<Vec<u8>>,
    get: Vec<Vec<u8>>,
    store: Option<Vec<u8>>,
}

impl Options {
    /// The key, and the options after it.
    fn parse(arguments: Vec<Vec<u8>>, may_store: bool) -> Result<(Vec<u8>, Self)> {
        let mut arguments = arguments.into_iter();
        let key = arguments.next().unwrap_or_default();
        let mut options = Self::default();
        while let Some(word) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(errors::syntax);
            match word.to_ascii_lowercase().as_slice() {
                b"asc" => options.descending = false,
                b"desc" => options.descending = true,
                b"alpha" => options.by_bytes = true,
                b"limit" => {
                    let (offset, count) = (value()?, value()?);
                    let number = |word| i64::parse(word).map_err(|_| errors::not_an_integer());
                    options.limit = Some((number(offset)?, number(count)?));
                }
                b"by" => options.by = Some(value()?),
                b"get" => options.get.push(value()?),
                b"store" if may_store => options.store = Some(value()?),
                _ => return Err(errors::syntax()),
            }
        }
        Ok((key, options))
    }

    /// The part of a sorted result of this length that was asked for.
    fn selected(&self, length: usize) -> Range<usize> {
        let (offset, count) = self.limit.unwrap_or((0, -1));
        let start = usize::try_from(offset.max(0)).unwrap_or(length).min(length);
        let count = usize::try_from(count).unwrap_or(length);
        start..start.saturating_add(count).min(length)
    }

    /// The indexes of elements in their new order, up to the end of the selected part. Elements that compare as equal keep
    /// their order.
    fn order(&self, length: usize, compare: impl Fn(usize, usize) -> Ordering) -> Vec<usize> {
        let compare = |a: &usize, b: &usize| {
            let order = compare(*a, *b);
            let order = if self.descending {
                order.reverse()
            } else {
                order
            };
            order.then(a.cmp(b))
        };
        let mut order: Vec<_> = (0..length).collect();
        let end = self.selected(length).end;
        if end < length {
            order.select_nth_unstable_by(end, compare);
            order.truncate(end);
        }
        order.sort_by(compare);
        order
    }
}

fn reply(values: Vec<Option<Vec<u8>>>) -> Reply {
    let values = values.into_iter();
    let values = values.map(|value| value.map_or(Reply::Nil, Reply::Bytes));
    Reply::Array(values.collect())
}

/// The sorted elements, or the values that GET asks for.
fn sorted(view: &View, key: &[u8], options: &Options) -> Result<Vec<Option<Vec<u8>>>> {
    let elements = sorted_elements(view, key, options)?;
    if options.get.is_empty() {
        return Ok(elements.into_iter().map(Some).collect());
    }
    let mut columns = Vec::with_capacity(options.get.len());
    for pattern in &options.get {
        columns.push(Pattern::parse(pattern).values(view, &elements)?.into_iter());
    }
    let mut values = Vec::with_capacity(elements.len() * columns.len());
    for _ in &elements {
        values.extend(columns.iter_mut().filter_map(Iterator::next));
    }
    Ok(values)
}

fn sorted_elements(view: &View, key: &[u8], options: &Options) -> Result<Vec<Vec<u8>>> {
    let Some(record) = store::find(view, key) else {
        return Ok(Vec::new());
    };
    let head = record.head.ok_or_else(errors::wrong_type)?;
    let collection = Elements::new(head);
    let length = collection.head.count as usize;
    let selected = options.selected(length);
    let keeps_order = options.by.as_ref().is_some_and(|by| !by.contains(&b'*'));
    let mut elements = match collection.head.kind {
        Kind::List if keeps_order && options.descending => {
            let indexes = length - selected.end..length - selected.start;
            return Ok(list_elements(view, &collection, indexes, End::Right));
        }
        Kind::List if keeps_order => {
            return Ok(list_elements(view, &collection, selected, End::Left));
        }
        Kind::SortedSet if keeps_order => {
            let first = if options.descending {
                length - selected.end
            } else {
                selected.start
            };
            let mut entries =
                collection.entries_from_rank(view, first as u64, selected.len() as u64);
            if options.descending {
                entries.reverse();
            }
            return Ok(entries.into_iter().map(|entry| entry.member).collect());
        }
        Kind::List => list_elements(view, &collection, 0..length, End::Left),
        Kind::Set => set_members(view, &collection),
        Kind::SortedSet => sorted_set_members(view, &collection),
        _ => return Err(errors::wrong_type()),
    };
    let by_element = |a: usize, b: usize| elements[a].cmp(&elements[b]);
    let order = match &options.by {
        // A set has no order that could be kept, so its members are sorted as bytes.
        Some(_) if keeps_order => options.order(length, by_element),
        None if options.by_bytes => options.order(length, by_element),
        Some(by) if options.by_bytes => {
            let weights = Pattern::parse(by).values(view, &elements)?;
            options.order(length, |a, b| match (&weights[a], &weights[b]) {
                (Some(a), Some(b)) => a.cmp(b),
                (a, b) => a.is_some().cmp(&b.is_some()),
            })
        }
        by => {
            let weights = match by {
                Some(by) => {
                    let values = Pattern::parse(by).values(view, &elements)?;
                    numbers(values.iter().map(Option::as_deref))
                }
                None => numbers(elements.iter().map(|element| Some(element.as_slice()))),
            }?;
            options.order(length, |a, b| {
                let order = weights[a].partial_cmp(&weights[b]);
                let order = order.unwrap_or(Ordering::Equal);
                order.then_with(|| by_element(a, b))
            })
        }
    };
    let selected = order.into_iter().skip(selected.start);
    Ok(selected
        .map(|index| mem::take(&mut elements[index]))
        .collect())
}

fn list_elements(view: &View, list: &Elements, indexes: Range<usize>, from: End) -> Vec<Vec<u8>> {
    list.elements_at(view, indexes.start as u64..indexes.end as u64, from)
}

fn set_members(view: &View, set: &Elements) -> Vec<Vec<u8>> {
    let mut members = Vec::with_capacity(set.head.count as usize);
    set.members()
        .visit(view, |member, _| members.push(member.into_owned()));
    members
}

/// The members of a sorted set. `BY` without `*` needs them in the order of their scores, which the rows of members do not
/// have.
fn sorted_set_members(view: &View, set: &Elements) -> Vec<Vec<u8>> {
    let entries = set.entries(view, &store::Span::all(), false, 0, u64::MAX);
    entries.into_iter().map(|entry| entry.member).collect()
}

/// The numbers by which elements are sorted. Elements without a value count as 0.
fn numbers<'text>(texts: impl Iterator<Item = Option<&'text [u8]>>) -> Result<Vec<f64>> {
    texts
        .map(|text| text.map_or(Some(0.0), number))
        .collect::<Option<_>>()
        .ok_or_else(errors::score_is_no_double)
}

fn number(text: &[u8]) -> Option<f64> {
    // As in Redis, spaces before a number are skipped, and an empty text is 0.
    if text.is_empty() {
        return Some(0.0);
    }
    let text = text.trim_ascii_start();
    let number = str::from_utf8(text).ok()?;
    // Most numbers are whole, and those are read much faster.
    let whole = number.parse::<i64>().map(|number| number as f64);
    let number: f64 = whole.or_else(|_| number.parse()).ok()?;
    // Digits that make an infinite number are out of range; `inf` is not.
    let is_out_of_range = number.is_infinite() && text.iter().any(u8::is_ascii_digit);
    (!number.is_nan() && !is_out_of_range).then_some(number)
}

/// What BY and GET want to know of an element.
enum Pattern<'pattern> {
    /// `#`: the element itself.
    Element,
    /// The value of the key that has the element between these parts.
    Value {
        before: &'pattern [u8],
        after: &'pattern [u8],
        /// The field, if the key has a hash.
        field: Option<&'pattern [u8]>,
    },
    /// Without `*` there is no key to read.
    Nothing,
}

impl<'pattern> Pattern<'pattern> {
    fn parse(pattern: &'pattern [u8]) -> Self {
        if pattern == b"#" {
            return Self::Element;
        }
        let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
            return Self::Nothing;
        };
        let (before, after) = (&pattern[..star], &pattern[star + 1..]);
        let arrow = after.windows(2).position(|bytes| bytes == b"->");
        // An arrow at the end belongs to the key.
        match arrow.filter(|arrow| arrow + 2 < after.len()) {
            Some(arrow) => Self::Value {
                before,
                after: &after[..arrow],
                field: Some(&after[arrow + 2..]),
            },
            None => Self::Value {
                before,
                after,
                field: None,
            },
        }
    }

    /// What each element has, if anything.
    fn values(&self, view: &View, elements: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
        let (before, after, field) = match self {
            Self::Element => return Ok(elements.iter().cloned().map(Some).collect()),
            Self::Nothing => return Ok(vec![None; elements.len()]),
            Self::Value {
                before,
                after,
                field,
            } => (*before, *after, *field),
        };
        let mut values = Vec::with_capacity(elements.len());
        for elements in elements.chunks(READ_AT_ONCE) {
            let key = |element: &Vec<u8>| Key([before, element, after].concat());
            let keys: Vec<_> = elements.iter().map(key).collect();
            for record in store::get_many(view, &keys) {
                values.push(match (field, record) {
                    (None, Some(record)) if record.kind() == Kind::String => {
                        Some(record.into_value(view)?)
                    }
                    (
                        Some(field),
                        Some(Record {
                            head: Some(head), ..
                        }),
                    ) if head.kind == Kind::Hash => Elements::new(head).members().get(view, field),
                    _ => None,
                });
            }
        }
        Ok(values)
    }
}

/// How many keys are read with one call to the host. Few, because their values can be large.
const READ_AT_ONCE: usize = 16;
