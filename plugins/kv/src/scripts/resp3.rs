//! What commands reply in a script after `redis.setresp(3)`, and DEBUG PROTOCOL.
//!
//! Commands reply as in RESP2. The `redis_reply` in their schema says which arrays are sets and which texts are doubles.

use hostd_lua::{Heap, Value};
use hostd_sdk::ReplyShape;
use hostd_sdk::prelude::*;

use super::replies::{to_lua, wrapped};

/// The value of a command's reply.
pub(super) fn to_lua_3(heap: &mut Heap, shape: ReplyShape, reply: Reply) -> Value {
    let reply = match (shape, reply) {
        (ReplyShape::Set, Reply::Array(members)) => return set(heap, members),
        (ReplyShape::Doubles | ReplyShape::NullableDoubles, reply) => doubles(reply),
        (ReplyShape::ScoredMembers, Reply::Array(items))
            if matches!(items[..], [Reply::Bytes(_), Reply::Text(_), ..]) =>
        {
            doubles(pairs(&items))
        }
        (ReplyShape::Pairs, Reply::Map(fields)) => {
            let pairs = fields
                .into_iter()
                .map(|(field, value)| Reply::Array(vec![field, value]));
            Reply::Array(pairs.collect())
        }
        (ReplyShape::NullableMap, Reply::Array(pairs)) => {
            Reply::Map(pairs.into_iter().filter_map(pair).collect())
        }
        (ReplyShape::Coordinates, reply) => coordinates(reply),
        (_, reply) => reply,
    };
    to_lua(heap, reply, 3)
}

fn set(heap: &mut Heap, members: Vec<Reply>) -> Value {
    let set = heap.table();
    for member in members {
        let member = to_lua(heap, member, 3);
        // No member is nil.
        let _ = heap.set(set, member, Value::Boolean(true));
    }
    wrapped(heap, "set", Value::Table(set))
}

fn doubles(reply: Reply) -> Reply {
    match reply {
        Reply::Text(text) => text.parse().map_or(Reply::Text(text), Reply::Double),
        Reply::Array(items) => Reply::Array(items.into_iter().map(doubles).collect()),
        reply => reply,
    }
}

fn coordinates(reply: Reply) -> Reply {
    match reply {
        Reply::Array(items) if matches!(items[..], [Reply::Text(_), Reply::Text(_)]) => {
            doubles(Reply::Array(items))
        }
        Reply::Array(items) => Reply::Array(items.into_iter().map(coordinates).collect()),
        reply => reply,
    }
}

fn pairs(items: &[Reply]) -> Reply {
    let pairs = items.chunks(2).map(|pair| Reply::Array(pair.to_vec()));
    Reply::Array(pairs.collect())
}

fn pair(reply: Reply) -> Option<(Reply, Reply)> {
    match reply {
        Reply::Array(parts) => <[Reply; 2]>::try_from(parts).ok().map(Into::into),
        _ => None,
    }
}

/// DEBUG PROTOCOL: Redis's example of a type, as a script sees it in this protocol. `None` if there is no such type.
pub(super) fn example(heap: &mut Heap, kind: &[u8], protocol: u8) -> Option<Value> {
    const BIG: &str = "1234567999999999999999999999999999999";
    const VERBATIM: &str = "This is a verbatim\nstring";
    let numbers = || (0..3).map(Reply::Integer).collect();
    let reply = match (kind.to_ascii_lowercase().as_slice(), protocol) {
        (b"string", _) => Reply::Text("Hello World".into()),
        (b"integer", _) => Reply::Integer(12_345),
        (b"double", _) => doubles(Reply::Text("3.141".into())),
        (b"null", _) => Reply::Nil,
        // Scripts see no attributes.
        (b"attrib", _) => Reply::Text("Some real reply following the attribute".into()),
        (b"array", _) | (b"set", 2) => Reply::Array(numbers()),
        (b"bignum", 2) => Reply::Text(BIG.into()),
        (b"verbatim", 2) => Reply::Text(VERBATIM.into()),
        (b"true", 2) => Reply::Integer(1),
        (b"false", 2) => Reply::Integer(0),
        (b"map", 2) => Reply::Array([0, 0, 1, 1, 2, 0].map(Reply::Integer).into()),
        (b"true", _) => return Some(Value::Boolean(true)),
        (b"false", _) => return Some(Value::Boolean(false)),
        (b"set", _) => return Some(set(heap, numbers())),
        (b"bignum", _) => {
            let digits = heap.string(BIG);
            return Some(wrapped(heap, "big_number", digits));
        }
        (b"verbatim", _) => {
            let table = heap.table();
            for (name, text) in [("format", "txt"), ("string", VERBATIM)] {
                let text = heap.string(text);
                heap.set_field(table, name, text);
            }
            return Some(wrapped(heap, "verbatim_string", Value::Table(table)));
        }
        (b"map", _) => {
            let map = heap.table();
            for key in 0..3 {
                // No key is nil.
                let _ = heap.set(map, Value::Number(key.into()), Value::Boolean(key == 1));
            }
            return Some(wrapped(heap, "map", Value::Table(map)));
        }
        _ => return None,
    };
    Some(to_lua(heap, reply, protocol))
}
