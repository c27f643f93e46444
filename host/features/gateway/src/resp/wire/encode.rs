//! Encodes answers in RESP2 or RESP3 (<https://redis.io/docs/latest/develop/reference/protocol-spec/>).
//!
//! It writes directly into the connection's buffer. The crate `redis-protocol` would need a tree of frames with a copy
//! of every byte; the tests use it to decode the result.

use hostd_protocol::Reply;
use hostd_protocol::text::one_line;

/// The version of the protocol that a connection speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Version {
    /// RESP2, until a client says HELLO 3.
    #[default]
    Two,
    /// RESP3.
    Three,
}

/// An answer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Simple(&'static str),
    /// A simple string from a plugin.
    Status(String),
    /// The code and the message. Whatever they contain, it is sent as one line without control characters.
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    Nil,
    /// Nil in place of an array.
    NoArray,
    Array(Vec<Value>),
    /// The reply of a plugin's command.
    Reply(Reply),
    /// The text of a double. This type and the next three become strings or integers in RESP2.
    Double(String),
    BigNumber(String),
    /// Three letters for the format, a colon, and the text.
    Verbatim(Vec<u8>),
    Boolean(bool),
    /// Says something about the next answer. It is left out in RESP2.
    Attribute(Vec<(Value, Value)>),
    Map(Vec<(Value, Value)>),
    Set(Vec<Value>),
    /// A push message, such as the confirmation of a subscription.
    Push(Vec<Value>),
    /// Several answers to one command.
    Several(Vec<Value>),
}

impl Value {
    pub(crate) const OK: Self = Self::Simple("OK");

    /// An error with the code `ERR`.
    pub(crate) fn error(message: impl AsRef<str>) -> Self {
        Self::Error(format!("ERR {}", message.as_ref()))
    }

    /// Whether it consists of push messages, which are sent even if the client wants no answers.
    pub(crate) fn is_push(&self) -> bool {
        match self {
            Self::Push(_) => true,
            Self::Several(answers) => answers.iter().all(Self::is_push),
            _ => false,
        }
    }

    /// Shows each error in it to `look`.
    pub(crate) fn errors(&self, look: &mut impl FnMut(&str)) {
        match self {
            Self::Error(line) => look(line),
            Self::Array(items) => items.iter().for_each(|item| item.errors(look)),
            _ => {}
        }
    }

    /// Pairs in the order of their keys.
    pub(crate) fn sorted<K: Into<Self> + Ord, V: Into<Self>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let mut pairs: Vec<(K, V)> = pairs.into_iter().collect();
        pairs.sort_by(|one, other| one.0.cmp(&other.0));
        Self::map(pairs)
    }

    /// Pairs in the given order.
    pub(crate) fn map<K: Into<Self>, V: Into<Self>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let pair = |(key, value): (K, V)| (key.into(), value.into());
        Self::Map(pairs.into_iter().map(pair).collect())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Bulk(text.as_bytes().to_vec())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Bulk(text.into_bytes())
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<Vec<Value>> for Value {
    fn from(items: Vec<Value>) -> Self {
        Self::Array(items)
    }
}

/// Adds an answer to `output`.
pub(crate) fn encode(value: &Value, version: Version, output: &mut Vec<u8>) {
    match value {
        Value::Simple(text) => line(output, b'+', text),
        Value::Error(text) => error(output, text),
        Value::Integer(number) => integer(output, b':', *number),
        Value::Bulk(bytes) => bulk(output, bytes),
        Value::NoArray if version == Version::Two => output.extend_from_slice(b"*-1\r\n"),
        Value::Nil | Value::NoArray => nil(output, version),
        Value::Status(text) => simple(output, b'+', text),
        Value::Reply(reply) => encode_reply(reply, version, output),
        Value::Double(text) | Value::BigNumber(text) if version == Version::Two => {
            bulk(output, text.as_bytes());
        }
        Value::Double(text) => simple(output, b',', text),
        Value::BigNumber(text) => simple(output, b'(', text),
        Value::Verbatim(text) if version == Version::Two => {
            bulk(output, text.get(4..).unwrap_or_default());
        }
        Value::Verbatim(text) => sized(output, b'=', text),
        Value::Boolean(truth) if version == Version::Two => integer(output, b':', (*truth).into()),
        Value::Boolean(truth) => line(output, b'#', if *truth { "t" } else { "f" }),
        Value::Attribute(_) if version == Version::Two => {}
        Value::Array(items) | Value::Set(items) | Value::Push(items) | Value::Several(items) => {
            match (value, version) {
                (Value::Several(_), _) => {}
                (Value::Push(_), _) => push(output, version, items.len()),
                (Value::Set(_), Version::Three) => count(output, b'~', items.len()),
                _ => count(output, b'*', items.len()),
            }
            for item in items {
                encode(item, version, output);
            }
        }
        Value::Map(pairs) | Value::Attribute(pairs) => {
            match value {
                Value::Attribute(_) => count(output, b'|', pairs.len()),
                _ => map(output, version, pairs.len()),
            }
            for (key, value) in pairs {
                encode(key, version, output);
                encode(value, version, output);
            }
        }
    }
}

/// Adds a message of a subscription to `output`.
pub(crate) fn encode_message(parts: &[&[u8]], version: Version, output: &mut Vec<u8>) {
    push(output, version, parts.len());
    for part in parts {
        bulk(output, part);
    }
}

/// Adds the reply of a plugin's command to `output`.
pub(crate) fn encode_reply(reply: &Reply, version: Version, output: &mut Vec<u8>) {
    match reply {
        Reply::Nil => nil(output, version),
        Reply::Ok => output.extend_from_slice(b"+OK\r\n"),
        Reply::Integer(number) => integer(output, b':', *number),
        Reply::Double(number) => double(output, version, *number),
        Reply::Text(text) => bulk(output, text.as_bytes()),
        Reply::Bytes(bytes) => bulk(output, bytes),
        Reply::Array(items) => {
            count(output, b'*', items.len());
            for item in items {
                encode_reply(item, version, output);
            }
        }
        Reply::Map(pairs) => {
            map(output, version, pairs.len());
            for (key, value) in pairs {
                encode_reply(key, version, output);
                encode_reply(value, version, output);
            }
        }
    }
}

/// A simple string ends with its line, so line breaks in the text are left out.
fn simple(output: &mut Vec<u8>, kind: u8, text: &str) {
    output.push(kind);
    output.extend(text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')));
    output.extend_from_slice(b"\r\n");
}

fn line(output: &mut Vec<u8>, kind: u8, text: &str) {
    output.push(kind);
    output.extend_from_slice(text.as_bytes());
    output.extend_from_slice(b"\r\n");
}

/// The only place where errors are encoded. `redis-cli` prints them as they are, and parts of them come from clients
/// and plugins: a line break would begin another answer, a control character would command the terminal.
fn error(output: &mut Vec<u8>, text: &str) {
    output.push(b'-');
    // As Redis does with line breaks.
    let text = text.replace(['\r', '\n'], " ");
    output.extend_from_slice(one_line(&text).as_bytes());
    output.extend_from_slice(b"\r\n");
}

/// Nearly every answer has a number, and `write!` costs more than the rest of its encoding.
fn integer(output: &mut Vec<u8>, kind: u8, number: i64) {
    output.push(kind);
    if number < 0 {
        output.push(b'-');
    }
    let (start, mut rest) = (output.len(), number.unsigned_abs());
    loop {
        output.push(b'0' + (rest % 10) as u8);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    output[start..].reverse();
    output.extend_from_slice(b"\r\n");
}

fn count(output: &mut Vec<u8>, kind: u8, count: usize) {
    integer(output, kind, count as i64);
}

fn map(output: &mut Vec<u8>, version: Version, pairs: usize) {
    match version {
        Version::Two => count(output, b'*', 2 * pairs),
        Version::Three => count(output, b'%', pairs),
    }
}

/// RESP2 has no push messages; an array takes their place.
fn push(output: &mut Vec<u8>, version: Version, items: usize) {
    let kind = match version {
        Version::Two => b'*',
        Version::Three => b'>',
    };
    count(output, kind, items);
}

fn bulk(output: &mut Vec<u8>, bytes: &[u8]) {
    sized(output, b'$', bytes);
}

fn sized(output: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    count(output, kind, bytes.len());
    output.extend_from_slice(bytes);
    output.extend_from_slice(b"\r\n");
}

fn nil(output: &mut Vec<u8>, version: Version) {
    output.extend_from_slice(match version {
        Version::Two => b"$-1\r\n",
        Version::Three => b"_\r\n",
    });
}

fn double(output: &mut Vec<u8>, version: Version, number: f64) {
    let text = if number.is_nan() {
        "nan".to_owned()
    } else if number.is_infinite() {
        if number > 0.0 { "inf" } else { "-inf" }.to_owned()
    } else {
        number.to_string()
    };
    match version {
        Version::Two => bulk(output, text.as_bytes()),
        Version::Three => line(output, b',', &text),
    }
}

#[cfg(test)]
mod tests {
    use redis_protocol::resp2::decode::decode as decode2;
    use redis_protocol::resp2::types::OwnedFrame as Frame2;
    use redis_protocol::resp3::decode::complete::decode as decode3;
    use redis_protocol::resp3::types::OwnedFrame as Frame3;

    use super::*;

    /// One of everything, in one array.
    fn everything(version: Version) -> Vec<u8> {
        let values = [
            Value::OK,
            Value::error("two\r\nlines\x1b[2J"),
            Value::Set(vec![Value::from("x")]),
            Value::sorted([("b", 1i64), ("a", 2)]),
            Value::Nil,
        ];
        let reply = Reply::Map(vec![
            (Reply::Text("a".into()), Reply::Double(1.5)),
            (
                Reply::Integer(-1),
                Reply::Array(vec![Reply::Nil, Reply::Ok]),
            ),
        ]);
        let mut output = b"*6\r\n".to_vec();
        for value in &values {
            encode(value, version, &mut output);
        }
        encode_reply(&reply, version, &mut output);
        output
    }

    #[test]
    fn another_decoder_of_resp2_reads_it() {
        let bytes = everything(Version::Two);
        let (frame, length) = decode2(&bytes).unwrap().unwrap();
        assert_eq!(length, bytes.len());
        let text = |text: &str| Frame2::BulkString(text.as_bytes().to_vec());
        let expected = Frame2::Array(vec![
            Frame2::SimpleString(b"OK".to_vec()),
            Frame2::Error("ERR two  lines\\u{1b}[2J".into()),
            Frame2::Array(vec![text("x")]),
            Frame2::Array(vec![
                text("a"),
                Frame2::Integer(2),
                text("b"),
                Frame2::Integer(1),
            ]),
            Frame2::Null,
            Frame2::Array(vec![
                text("a"),
                text("1.5"),
                Frame2::Integer(-1),
                Frame2::Array(vec![Frame2::Null, Frame2::SimpleString(b"OK".to_vec())]),
            ]),
        ]);
        assert_eq!(frame, expected);
    }

    #[test]
    fn another_decoder_of_resp3_reads_it() {
        let bytes = everything(Version::Three);
        let (frame, length) = decode3(&bytes).unwrap().unwrap();
        assert_eq!(length, bytes.len());
        let Frame3::Array { data, .. } = frame else {
            panic!("{frame:?}");
        };
        assert!(matches!(&data[2], Frame3::Set { data, .. } if data.len() == 1));
        assert!(matches!(&data[3], Frame3::Map { data, .. } if data.len() == 2));
        assert!(matches!(&data[4], Frame3::Null));
        let Frame3::Map { data, .. } = &data[5] else {
            panic!("{data:?}");
        };
        let doubles = data
            .values()
            .filter(|value| matches!(value, Frame3::Double { .. }));
        assert_eq!((data.len(), doubles.count()), (2, 1));
    }

    #[test]
    fn infinity_and_nan_have_the_names_of_redis() {
        let double = |number| {
            let mut output = Vec::new();
            encode_reply(&Reply::Double(number), Version::Three, &mut output);
            String::from_utf8(output).unwrap()
        };
        assert_eq!(double(f64::INFINITY), ",inf\r\n");
        assert_eq!(double(f64::NEG_INFINITY), ",-inf\r\n");
        assert_eq!(double(f64::NAN), ",nan\r\n");
    }

    #[test]
    fn integers_are_decimal() {
        for number in [i64::MIN, -10, -1, 0, 9, 10, 120, i64::MAX] {
            let mut output = Vec::new();
            integer(&mut output, b':', number);
            assert_eq!(output, format!(":{number}\r\n").into_bytes());
        }
    }
}
