//! Gives replies the types that Redis clients expect.
//!
//! A plugin's reply has no sets, no simple strings and only one nil, and it is the same for RESP2 and RESP3. So a command
//! declares what its reply means. A reply that does not have the declared form is sent as it is.

use hostd_protocol::{CallError, Rejection, RejectionCode, Reply};
use hostd_schema::ReplyShape;

use super::encode::{Value, Version};
use super::errors::line;

/// The line for an error. A script's own is sent as it is, also without a code.
pub(crate) fn error(shape: ReplyShape, error: &CallError, writes: bool) -> String {
    match (shape, error) {
        (
            ReplyShape::Status,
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

/// The value for a reply of this shape.
pub(crate) fn value(shape: ReplyShape, reply: Reply, version: Version) -> Value {
    use ReplyShape::{
        Coordinates, Doubles, NullableArray, NullableDoubles, NullableMap, Pairs, Plain,
        ScoredMembers, Set, Status,
    };
    match (shape, reply) {
        (Plain, reply) => Value::Reply(reply),
        (Status, reply) => status(reply),
        (Coordinates, reply) => coordinates(reply),
        (NullableArray | NullableDoubles | NullableMap, Reply::Nil) => Value::NoArray,
        (NullableArray | NullableMap, reply) if version == Version::Two => null_arrays(reply),
        (_, reply) if version == Version::Two => Value::Reply(reply),
        (Set, Reply::Array(members)) => Value::Set(each(members, Value::Reply)),
        (Doubles | NullableDoubles, reply) => doubles(reply),
        (ScoredMembers, Reply::Array(items))
            if matches!(items[..], [Reply::Bytes(_), Reply::Text(_), ..]) =>
        {
            pairs(each(items, doubles))
        }
        (Pairs, Reply::Map(fields)) => {
            let pairs = fields
                .into_iter()
                .map(|(field, value)| Reply::Array(vec![field, value]));
            Value::Reply(Reply::Array(pairs.collect()))
        }
        (NullableMap, Reply::Array(items)) if items.iter().all(is_pair) => {
            Value::Map(items.into_iter().filter_map(pair).collect())
        }
        (_, reply) => Value::Reply(reply),
    }
}

fn each(items: Vec<Reply>, convert: impl FnMut(Reply) -> Value) -> Vec<Value> {
    items.into_iter().map(convert).collect()
}

/// A nil at the end of an array stands for an array too: the consumers of XPENDING, or the fields of a deleted entry.
fn null_arrays(reply: Reply) -> Value {
    match reply {
        Reply::Array(items) if has_null_array(&items) => {
            let mut items = each(items, null_arrays);
            if let Some(last @ Value::Reply(Reply::Nil)) = items.last_mut() {
                *last = Value::NoArray;
            }
            Value::Array(items)
        }
        reply => Value::Reply(reply),
    }
}

/// Most replies have none, and need not be taken apart.
fn has_null_array(items: &[Reply]) -> bool {
    let has_one = |item: &Reply| matches!(item, Reply::Array(items) if has_null_array(items));
    matches!(items.last(), Some(Reply::Nil)) || items.iter().any(has_one)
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

fn doubles(reply: Reply) -> Value {
    match reply {
        Reply::Text(text) if text.parse::<f64>().is_ok() => Value::Double(text),
        Reply::Array(items) => Value::Array(each(items, doubles)),
        reply => Value::Reply(reply),
    }
}

fn coordinates(reply: Reply) -> Value {
    match reply {
        Reply::Nil => Value::NoArray,
        Reply::Array(items) if matches!(items[..], [Reply::Text(_), Reply::Text(_)]) => {
            Value::Array(each(items, doubles))
        }
        Reply::Array(items) => Value::Array(each(items, coordinates)),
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

#[cfg(test)]
mod tests {
    use super::super::encode::encode;
    use super::*;

    fn sent(shape: ReplyShape, reply: Reply, version: Version) -> String {
        let mut output = Vec::new();
        encode(&value(shape, reply, version), version, &mut output);
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn only_a_script_replies_with_an_error() {
        let text = |text: &str| Reply::Text(text.into());
        for version in [Version::Two, Version::Three] {
            for line in ["ERR no", "MOVED 1 a:1", "NOSCRIPT x", "no code", "word", ""] {
                let reply = Reply::Map(vec![(text("err"), text(line))]);
                let as_script = sent(ReplyShape::Status, reply.clone(), version);
                assert_eq!(as_script, format!("-{line}\r\n"));
                for shape in [ReplyShape::Plain, ReplyShape::Pairs] {
                    assert!(sent(shape, reply.clone(), version).starts_with(['*', '%']));
                }
            }
        }
    }
}
