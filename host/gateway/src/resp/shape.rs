//! Gives replies of Redis's commands the types that its clients expect.
//!
//! A plugin's reply has no sets, no simple strings and only one nil, and it is the same for RESP2 and RESP3. So the name
//! of a command says what its reply means. Scores and coordinates are texts, and members are bytes. A reply that does not
//! have the expected form is sent as it is.

use std::collections::VecDeque;

use hostd_protocol::{Call, CallError, Rejection, RejectionCode, Reply};

use super::encode::{Value, Version};
use super::failure::line;

/// Bytes of the longest name that has a shape.
const NAME_BYTES_MAX: usize = 20;

/// What a reply means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Plain,
    /// Texts are simple strings. A map whose only key is a text may stand for another type, see [`tagged`].
    Status,
    /// An array, or nil in place of one.
    Array,
    Set,
    /// Texts are doubles.
    Scores,
    /// The same, or nil in place of an array.
    Popped,
    /// Members, perhaps each followed by its score.
    Members,
    /// Fields with their values, in which a field may be twice.
    Fields,
    /// Pairs of a key and its entries, or nil in place of an array.
    Streams,
    /// Arrays of texts are coordinates.
    Places,
}

impl Shape {
    pub(crate) fn of(call: &Call) -> Self {
        let mut name = [0; NAME_BYTES_MAX];
        // GET and SET end here.
        let Some(name) = name
            .get_mut(..call.command.len())
            .filter(|name| name.len() > 3)
        else {
            return Self::Plain;
        };
        name.copy_from_slice(call.command.as_bytes());
        name.make_ascii_lowercase();
        match (&*name, call.arguments.len()) {
            (
                b"type" | b"eval" | b"eval_ro" | b"evalsha" | b"evalsha_ro" | b"fcall"
                | b"fcall_ro",
                _,
            ) => Self::Status,
            (b"lpop" | b"rpop", 2)
            | (b"blpop" | b"brpop" | b"lmpop" | b"blmpop" | b"xrange" | b"xrevrange", _) => {
                Self::Array
            }
            (b"spop", 2) | (b"smembers" | b"sinter" | b"sunion" | b"sdiff", _) => Self::Set,
            (b"zpopmin" | b"zpopmax", 1) | (b"zadd" | b"zincrby" | b"zscore" | b"zmscore", _) => {
                Self::Scores
            }
            (b"zmpop" | b"bzmpop" | b"bzpopmin" | b"bzpopmax", _) => Self::Popped,
            (
                b"zpopmin" | b"zpopmax" | b"zrange" | b"zrevrange" | b"zrangebyscore"
                | b"zrevrangebyscore" | b"zrandmember" | b"zunion" | b"zinter" | b"zdiff",
                _,
            ) => Self::Members,
            (b"hrandfield", 3) => Self::Fields,
            (b"xread" | b"xreadgroup", _) => Self::Streams,
            (
                b"geopos"
                | b"geosearch"
                | b"georadius"
                | b"georadius_ro"
                | b"georadiusbymember"
                | b"georadiusbymember_ro",
                _,
            ) => Self::Places,
            _ => Self::Plain,
        }
    }

    /// The line for an error. A script's own is sent as it is, also without a code.
    pub(crate) fn error(self, error: &CallError, writes: bool) -> String {
        match (self, error) {
            (
                Self::Status,
                CallError::Rejected(Rejection {
                    code: RejectionCode::Rejected(first),
                    message,
                }),
            ) => {
                let space = if message.is_empty() { "" } else { " " };
                format!("{first}{space}{message}")
            }
            _ => line(error, writes),
        }
    }

    /// The answer for a reply of this shape.
    pub(crate) fn answer(self, reply: Reply, version: Version) -> Value {
        match (self, reply) {
            (Self::Plain, reply) => Value::Reply(reply),
            (Self::Status, reply) => status(reply),
            (Self::Places, reply) => places(reply),
            (Self::Array | Self::Popped | Self::Streams, Reply::Nil) => Value::NoArray,
            (_, reply) if version == Version::Two => Value::Reply(reply),
            (Self::Set, Reply::Array(members)) => Value::Set(each(members, Value::Reply)),
            (Self::Scores | Self::Popped, reply) => scores(reply),
            (Self::Members, Reply::Array(items))
                if matches!(items[..], [Reply::Bytes(_), Reply::Text(_), ..]) =>
            {
                pairs(each(items, scores))
            }
            (Self::Fields, Reply::Map(fields)) => {
                let pairs = fields
                    .into_iter()
                    .map(|(field, value)| Reply::Array(vec![field, value]));
                Value::Reply(Reply::Array(pairs.collect()))
            }
            (Self::Streams, Reply::Array(streams)) if streams.iter().all(is_pair) => {
                Value::Map(streams.into_iter().filter_map(pair).collect())
            }
            (_, reply) => Value::Reply(reply),
        }
    }
}

/// The shapes of several calls, in their order.
#[derive(Debug)]
pub(crate) struct Shapes {
    /// Those that are not plain, with the positions of their calls.
    others: VecDeque<(usize, Shape)>,
    position: usize,
}

impl Shapes {
    pub(crate) fn of(calls: &[Call]) -> Self {
        let all = calls.iter().map(Shape::of).enumerate();
        Self {
            others: all.filter(|(_, shape)| *shape != Shape::Plain).collect(),
            position: 0,
        }
    }

    /// The shape of the next call.
    pub(crate) fn take(&mut self) -> Shape {
        self.position += 1;
        match self.others.front() {
            Some(&(position, shape)) if position < self.position => {
                self.others.pop_front();
                shape
            }
            _ => Shape::Plain,
        }
    }
}

fn each(items: Vec<Reply>, convert: impl FnMut(Reply) -> Value) -> Vec<Value> {
    items.into_iter().map(convert).collect()
}

fn status(reply: Reply) -> Value {
    match reply {
        Reply::Text(text) => Value::Status(text),
        Reply::Array(items) => Value::Array(each(items, status)),
        Reply::Map(pairs) => {
            let pairs = pairs.into_iter();
            let pairs = pairs.map(|(key, value)| (status(key), status(value)));
            tagged(pairs.collect())
        }
        reply => Value::Reply(reply),
    }
}

/// A script's result of a type that replies lack is a map whose only key names the type, as its table in Lua does.
fn tagged(pairs: Vec<(Value, Value)>) -> Value {
    let (tag, value) = match <[_; 1]>::try_from(pairs) {
        Ok([(Value::Status(tag), value)]) => (tag, value),
        Ok(pairs) => return Value::Map(pairs.into()),
        Err(pairs) => return Value::Map(pairs),
    };
    match (tag.as_str(), value) {
        ("err", Value::Status(text)) => Value::Error(text),
        ("set", Value::Array(members)) => Value::Set(members),
        ("big_number", Value::Status(digits)) => Value::BigNumber(digits),
        ("boolean", Value::Reply(Reply::Integer(truth))) => Value::Boolean(truth != 0),
        ("verbatim_string", Value::Reply(Reply::Bytes(text))) if text.get(3) == Some(&b':') => {
            Value::Verbatim(text)
        }
        (_, value) => Value::Map(vec![(Value::Status(tag), value)]),
    }
}

fn scores(reply: Reply) -> Value {
    match reply {
        Reply::Text(text) if text.parse::<f64>().is_ok() => Value::Double(text),
        Reply::Array(items) => Value::Array(each(items, scores)),
        reply => Value::Reply(reply),
    }
}

fn places(reply: Reply) -> Value {
    match reply {
        Reply::Nil => Value::NoArray,
        Reply::Array(items) if matches!(items[..], [Reply::Text(_), Reply::Text(_)]) => {
            Value::Array(each(items, scores))
        }
        Reply::Array(items) => Value::Array(each(items, places)),
        reply => Value::Reply(reply),
    }
}

/// An array of every two neighbours.
fn pairs(items: Vec<Value>) -> Value {
    let mut pairs = Vec::with_capacity(items.len() / 2);
    let mut items = items.into_iter();
    while let Some(first) = items.next() {
        let pair = [first].into_iter().chain(items.next());
        pairs.push(Value::Array(pair.collect()));
    }
    Value::Array(pairs)
}

fn is_pair(reply: &Reply) -> bool {
    matches!(reply, Reply::Array(parts) if parts.len() == 2)
}

fn pair(reply: Reply) -> Option<(Value, Value)> {
    let Reply::Array(parts) = reply else {
        return None;
    };
    let parts = <[Reply; 2]>::try_from(parts).ok()?;
    Some(parts.map(Value::Reply).into())
}
