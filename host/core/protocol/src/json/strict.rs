//! Reads JSON from outside without losing any of it. `serde_json` itself keeps only the last value of a repeated name, and
//! rounds an integer that has more than 64 bits.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::map::Entry;
use serde_json::{Map, Value};
use thiserror::Error;

use crate::float::{F64_INTEGER_MAX, fits_f64};

/// Why JSON is refused. No message quotes the text, which may have secrets.
#[derive(Debug, Error)]
pub enum JsonError {
    /// Its syntax is wrong.
    #[error(transparent)]
    Malformed(serde_json::Error),
    /// An object has a name twice.
    #[error("an object repeats a name at line {line} column {column}; give each name once")]
    RepeatedName {
        /// The line of the second name, from 1.
        line: usize,
        /// The column at which that name ends.
        column: usize,
    },
}

/// Parses a JSON text. A whole number that neither 64 bits nor a [float](fits_f64) can hold becomes a string, as it was written.
pub fn parse(text: &[u8]) -> Result<Value, JsonError> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    let mut reader = Reader {
        rest: text,
        numbers: 0,
    };
    let value = reader.deserialize(&mut parser);
    value
        .and_then(|value| parser.end().map(|()| value))
        .map_err(|error| {
            // The reader takes values of all types, so it has only one objection of its own.
            if error.is_data() {
                let (line, column) = (error.line(), error.column());
                return JsonError::RepeatedName { line, column };
            }
            JsonError::Malformed(error)
        })
}

/// Builds a value. The parser does not show it the digits of numbers, so it looks up those of large floats itself.
struct Reader<'a> {
    /// The text behind the last number that was looked up.
    rest: &'a [u8],
    /// How many numbers in `rest` the parser has passed.
    numbers: usize,
}

impl<'a> Reader<'a> {
    /// The text of the number that the parser has just read.
    fn written(&mut self) -> Option<&'a str> {
        let mut number = &[][..];
        for _ in 0..std::mem::take(&mut self.numbers) {
            let rest = &self.rest[start_of_number(self.rest)?..];
            let is_part = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
            (number, self.rest) = rest.split_at(rest.iter().take_while(is_part).count());
        }
        str::from_utf8(number).ok()
    }
}

/// The position of the first number in valid JSON, which begins outside of a string.
fn start_of_number(json: &[u8]) -> Option<usize> {
    let (mut bytes, mut is_in_string) = (json.iter().enumerate(), false);
    loop {
        match bytes.next()? {
            (_, b'"') => is_in_string = !is_in_string,
            (_, b'\\') => drop(bytes.next()),
            (at, b'-' | b'0'..=b'9') if !is_in_string => return Some(at),
            _ => {}
        }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Reader<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Reader<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        self.numbers += 1;
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        self.numbers += 1;
        Ok(number.into())
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value, E> {
        self.numbers += 1;
        if number.abs() >= F64_INTEGER_MAX
            && let Some(written) = self.written()
            && !fits_f64(written)
        {
            return Ok(written.into());
        }
        Ok(number.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(item) = items.next_element_seed(&mut *self)? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(name) = members.next_key::<String>()? {
            let Entry::Vacant(member) = object.entry(name) else {
                return Err(A::Error::custom("a name is repeated"));
            };
            member.insert(members.next_value_seed(&mut *self)?);
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_repeated_name_is_refused_at_any_depth_and_in_any_spelling() {
        for text in [
            r#"{"a": 1, "a": 1}"#,
            r#"{"a": null, "b": 2, "\u0061": 3}"#,
            r#"[0, {"b": {"a": [], "a": {}}}]"#,
        ] {
            let refused = parse(text.as_bytes());
            let is_repeated = matches!(refused, Err(JsonError::RepeatedName { line: 1, .. }));
            assert!(is_repeated, "{text}");
        }
        assert!(parse(br#"[{"a": {"a": 1}, "A": 2}, {"a": 3}]"#).is_ok());
    }

    #[test]
    fn malformed_text_is_refused() {
        for text in ["", "{", "{1: 2}", "1 2", "1e999", &"[".repeat(100_000)] {
            let refused = parse(text.as_bytes());
            assert!(matches!(refused, Err(JsonError::Malformed(_))), "{text}");
        }
    }

    #[test]
    fn a_whole_number_keeps_its_digits() {
        let text = r#"{"1\"2\\": [-0, true, "3", 1e21, 0.1, -100000000000000000001], "b": 18446744073709551615,
            "c": [100000000000000000000, 9007199254740993.0]}"#;
        let expected = json!({
            "1\"2\\": [-0.0, true, "3", 1e21, 0.1, "-100000000000000000001"],
            "b": u64::MAX,
            "c": [1e20, "9007199254740993.0"],
        });
        assert_eq!(parse(text.as_bytes()).unwrap(), expected);
    }
}
