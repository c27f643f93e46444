//! Parses paths, queries and bodies: percent-encoding, and arguments in JSON. It must not know routes, nor what a
//! command does.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::text::{shortened, without_bom};
use hostd_protocol::{ARGUMENTS_MAX, Consistency, show_bytes};
use percent_encoding::percent_decode_str;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_bytes::ByteBuf;
use serde_json::value::RawValue;

/// Why a request cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Malformed(pub(crate) String);

/// Bytes of an unknown parameter's name that the error repeats.
const SHOWN_BYTES_MAX: usize = 128;

/// Characters of an error of the JSON parser. It quotes the client's values, which may be long.
pub(crate) const ERROR_CHARS_MAX: usize = 400;

/// Time limit of a call that does not set one.
pub(crate) const TIMEOUT_MS: u32 = 10_000;

fn malformed(reason: impl Into<String>) -> Malformed {
    Malformed(reason.into())
}

/// The query of a call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CallQuery {
    /// The values of `arg`, in order.
    pub(crate) arguments: Vec<ByteBuf>,
    /// From `read`.
    pub(crate) consistency: Consistency,
    /// From `timeout_ms`.
    pub(crate) timeout_ms: u32,
}

impl CallQuery {
    pub(crate) fn parse(query: Option<&str>) -> Result<Self, Malformed> {
        Self::of(
            distinct_pairs(query, |name| name == b"arg")?,
            "a call takes arg, read and timeout_ms",
        )
    }

    /// Parses the query of a live query, which may also have `args`: named arguments as JSON.
    pub(crate) fn parse_live(query: Option<&str>) -> Result<(Self, Option<Vec<u8>>), Malformed> {
        let pairs = distinct_pairs(query, |name| name == b"arg")?;
        let (mut named, others): (Vec<_>, Vec<_>) =
            pairs.into_iter().partition(|(name, _)| name == b"args");
        let parsed = Self::of(others, "a live query takes arg, args, read and timeout_ms")?;
        Ok((parsed, named.pop().map(|(_, json)| json)))
    }

    /// `known` tells which parameters there are.
    fn of(pairs: Vec<Pair>, known: &str) -> Result<Self, Malformed> {
        let mut parsed = Self {
            arguments: Vec::new(),
            consistency: Consistency::Linearizable,
            timeout_ms: TIMEOUT_MS,
        };
        for (name, value) in pairs {
            match (name.as_slice(), value.as_slice()) {
                (b"arg", _) if parsed.arguments.len() == ARGUMENTS_MAX => {
                    return Err(malformed(format!(
                        "too many arguments; the limit is {ARGUMENTS_MAX}"
                    )));
                }
                (b"arg", _) => parsed.arguments.push(value.into()),
                (b"read", b"stale") => parsed.consistency = Consistency::Stale,
                (b"read", b"linearizable") => parsed.consistency = Consistency::Linearizable,
                (b"timeout_ms", digits) => {
                    let digits = str::from_utf8(digits).ok();
                    parsed.timeout_ms = digits
                        .and_then(|digits| digits.parse().ok())
                        .ok_or_else(|| malformed("timeout_ms must be a number of milliseconds"))?;
                }
                (b"read", _) => {
                    return Err(malformed("read must be stale or linearizable"));
                }
                (other, _) => {
                    return Err(malformed(format!(
                        "unknown parameter {}; {known}",
                        show_bytes(&other[..other.len().min(SHOWN_BYTES_MAX)])
                    )));
                }
            }
        }
        Ok(parsed)
    }
}

/// A name and its value.
type Pair = (Vec<u8>, Vec<u8>);

/// Names and values of a query (URL Standard, section 5.1), as bytes: a value need not be text.
pub(crate) fn pairs(query: Option<&str>) -> impl Iterator<Item = Pair> {
    let pairs = query.unwrap_or_default().split('&');
    pairs.filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (form_decoded(name), form_decoded(value))
    })
}

/// As [`pairs`], but refuses a name that comes with two different values, unless it `may_repeat`.
pub(crate) fn distinct_pairs(
    query: Option<&str>,
    may_repeat: impl Fn(&[u8]) -> bool,
) -> Result<Vec<Pair>, Malformed> {
    let (all, mut seen) = (pairs(query).collect::<Vec<_>>(), BTreeMap::new());
    for (name, value) in all.iter().filter(|(name, _)| !may_repeat(name)) {
        if seen
            .insert(name, value)
            .is_some_and(|before| before != value)
        {
            let name = show_bytes(&name[..name.len().min(SHOWN_BYTES_MAX)]);
            return Err(malformed(format!(
                "the parameter {name} must be given once"
            )));
        }
    }
    Ok(all)
}

fn form_decoded(text: &str) -> Vec<u8> {
    if text.contains('+') {
        return path_decoded(&text.replace('+', " "));
    }
    path_decoded(text)
}

/// Decodes a part of a path. A `%` that two digits do not follow is an ordinary character.
pub(crate) fn path_decoded(text: &str) -> Vec<u8> {
    Cow::from(percent_decode_str(text)).into_owned()
}

/// Decodes a name in a path.
pub(crate) fn name(text: &str) -> Result<String, Malformed> {
    String::from_utf8(path_decoded(text)).map_err(|_| malformed("names must be UTF-8"))
}

/// A JSON text without its byte order mark. It must be UTF-8 (RFC 8259, section 8.1). An error calls it `what`.
pub(crate) fn json_text<'a>(json: &'a [u8], what: &str) -> Result<&'a [u8], Malformed> {
    str::from_utf8(json).map_err(|error| {
        let byte = error.valid_up_to() + 1;
        malformed(format!(
            "{what} is not UTF-8 at byte {byte}; send JSON as UTF-8"
        ))
    })?;
    Ok(without_bom(json))
}

/// Parses arguments from a JSON array of strings, numbers, booleans and, for bytes that are not text, `{"base64": …}`.
/// An error calls it `what`.
pub(crate) fn arguments(json: &[u8], what: &str) -> Result<Vec<ByteBuf>, Malformed> {
    let invalid = |error: serde_json::Error| {
        malformed(format!(
            "{what} must be a JSON array of arguments: {}",
            shortened(&error.to_string(), ERROR_CHARS_MAX)
        ))
    };
    let Arguments(arguments) = serde_json::from_slice(json).map_err(invalid)?;
    // Only bodies with doubles are read a second time, for the digits that the client wrote.
    let is_double = |argument: &Argument| matches!(argument, Argument::Double(_));
    let written: Vec<&RawValue> = if arguments.iter().any(is_double) {
        serde_json::from_slice(json).map_err(invalid)?
    } else {
        Vec::new()
    };
    let arguments = arguments.into_iter().enumerate();
    let arguments = arguments.map(|(index, argument)| match argument {
        Argument::Bytes(bytes) => bytes,
        Argument::Double(value) => ByteBuf::from(exact(value, written[index].get())),
    });
    Ok(arguments.collect())
}

/// Parses a string or `{"base64": …}`. An error calls it `what`.
pub(crate) fn bytes(json: &str, what: &str) -> Result<ByteBuf, Malformed> {
    match serde_json::from_str(json) {
        Ok(Argument::Bytes(bytes)) => Ok(bytes),
        _ => Err(malformed(format!(
            "{what} must be a string or {{\"base64\": \"…\"}}"
        ))),
    }
}

/// The shortest text of a double, if that is the number that was `written`. An integer, and a number with more digits
/// than a double holds, stay as they were written.
fn exact(value: f64, written: &str) -> String {
    let shortest = format!("{value:?}");
    let is_integer = !written.contains(['.', 'e', 'E']);
    if is_integer || significant_digits(&shortest) != significant_digits(written) {
        return written.to_owned();
    }
    shortest
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa
        .replace(['-', '.'], "")
        .trim_matches('0')
        .to_owned()
}

struct Arguments(Vec<Argument>);

impl<'de> Deserialize<'de> for Arguments {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ArgumentsVisitor)
    }
}

struct ArgumentsVisitor;

impl<'de> Visitor<'de> for ArgumentsVisitor {
    type Value = Arguments;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "an array of at most {ARGUMENTS_MAX} arguments")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Arguments, A::Error> {
        let mut arguments = Vec::new();
        while let Some(argument) = items.next_element()? {
            if arguments.len() == ARGUMENTS_MAX {
                return Err(A::Error::invalid_length(arguments.len() + 1, &self));
            }
            arguments.push(argument);
        }
        Ok(Arguments(arguments))
    }
}

enum Argument {
    Bytes(ByteBuf),
    /// The double that is nearest to a number that is not a 64-bit integer.
    Double(f64),
}

impl<'de> Deserialize<'de> for Argument {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ArgumentVisitor)
    }
}

struct ArgumentVisitor;

impl Argument {
    fn of(text: impl Into<String>) -> Self {
        Self::Bytes(ByteBuf::from(text.into().into_bytes()))
    }
}

impl<'de> Visitor<'de> for ArgumentVisitor {
    type Value = Argument;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, a number, a boolean or {\"base64\": \"…\"}")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Argument, E> {
        Ok(Argument::of(text))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Argument, E> {
        Ok(Argument::of(value.to_string()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Argument, E> {
        Ok(Argument::of(value.to_string()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Argument, E> {
        Ok(Argument::of(value.to_string()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Argument, E> {
        Ok(Argument::Double(value))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Argument, A::Error> {
        let wrong = || A::Error::custom("an object must have the single key \"base64\"");
        let entry = map.next_entry::<String, String>()?;
        let (_, encoded) = entry.filter(|(key, _)| key == "base64").ok_or_else(wrong)?;
        if map.next_key::<String>()?.is_some() {
            return Err(wrong());
        }
        let bytes = STANDARD.decode(encoded).map_err(A::Error::custom)?;
        Ok(Argument::Bytes(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(json: &[u8]) -> Result<Vec<ByteBuf>, Malformed> {
        super::arguments(json, "the body")
    }

    fn bytes(arguments: &[ByteBuf]) -> Vec<&[u8]> {
        arguments.iter().map(|argument| &argument[..]).collect()
    }

    #[test]
    fn arguments_stand_for_their_text() {
        let json =
            r#"["a", 1, -2, 1.5, 18446744073709551615, true, false, {"base64": "/wA="}, ""]"#;
        let parsed = arguments(json.as_bytes()).unwrap();
        let expected: [&[u8]; 9] = [
            b"a",
            b"1",
            b"-2",
            b"1.5",
            b"18446744073709551615",
            b"true",
            b"false",
            b"\xff\0",
            b"",
        ];
        assert_eq!(bytes(&parsed), expected);
        assert_eq!(arguments(b" [] ").unwrap(), Vec::<ByteBuf>::new());
    }

    fn argument(number: &str) -> String {
        let parsed = arguments(format!(r#"["a", {number} ]"#).as_bytes()).unwrap();
        String::from_utf8(parsed[1].to_vec()).unwrap()
    }

    #[test]
    fn a_number_keeps_its_value() {
        for number in [
            "449.49106478873813",
            "-0",
            "-0.0",
            "5e-324",
            "1e-999",
            "1.7976931348623157e308",
            "9007199254740993.0",
            "0.1234567890123456789012",
            "18446744073709551616",
            "-9223372036854775809",
            "100000000000000000000",
        ] {
            assert_eq!(argument(number), number);
        }
        for (number, shortest) in [("1.50", "1.5"), ("1E3", "1000.0"), ("1e+300", "1e300")] {
            assert_eq!(argument(number), shortest);
        }
    }

    #[test]
    fn a_double_in_any_notation_becomes_its_shortest_text() {
        for step in 1..=2_000_u64 {
            let bits = step.wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let usual = (bits >> 11) as f64 / (1_u64 << 53) as f64 * 1_000.0;
            for value in [usual, f64::from_bits(bits)] {
                if value.is_finite() {
                    assert_eq!(argument(&format!("{value:E}")), format!("{value:?}"));
                }
            }
        }
    }

    #[test]
    fn anything_else_is_refused() {
        for json in [
            "",
            "{}",
            "\"a\"",
            "[null]",
            "[[1]]",
            "[{}]",
            r#"[{"base65": "AA=="}]"#,
            r#"[{"base64": "A"}]"#,
            r#"[{"base64": "AA==", "more": "x"}]"#,
            r#"[{"base64": 1}]"#,
            "[1e999]",
            "[NaN]",
            "[1] 2",
            "[\"\\ud800\"]",
        ] {
            assert!(arguments(json.as_bytes()).is_err(), "{json}");
        }
        let deep = "[".repeat(100_000);
        assert!(arguments(deep.as_bytes()).is_err());
        let many = format!("[{}1]", "1,".repeat(ARGUMENTS_MAX));
        assert!(arguments(many.as_bytes()).is_err());
    }

    #[test]
    fn a_query_has_arguments_and_how_to_read() {
        let parse = |query| CallQuery::parse(Some(query));
        let parsed = parse("arg=a+b&arg=%ff%00&arg=&read=stale&timeout_ms=5").unwrap();
        let expected: [&[u8]; 3] = [b"a b", b"\xff\0", b""];
        assert_eq!(bytes(&parsed.arguments), expected);
        assert_eq!(parsed.consistency, Consistency::Stale);
        assert_eq!(parsed.timeout_ms, 5);
        assert_eq!(CallQuery::parse(None).unwrap().timeout_ms, TIMEOUT_MS);
        for query in [
            "read=fresh",
            "timeout_ms=-1",
            "timeout_ms=x",
            "args=1",
            "read=stale&read=linearizable",
            "timeout_ms=1&timeout%5Fms=2",
            "=",
            "%ff",
        ] {
            assert!(parse(query).is_err(), "{query}");
        }
    }

    #[test]
    fn paths_hold_any_bytes() {
        assert_eq!(path_decoded("a%2Fb+c"), b"a/b+c");
        assert_eq!(path_decoded("..%2f..%2Fx"), b"../../x");
        assert_eq!(path_decoded("%"), b"%");
        assert_eq!(path_decoded("%zz%4"), b"%zz%4");
        assert_eq!(path_decoded("%ff"), b"\xff");
        assert!(name("%ff").is_err());
    }
}
