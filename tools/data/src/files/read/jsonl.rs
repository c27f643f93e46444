//! Reads JSON Lines: one object of typed JSON in each line. The lines may form an array, as from `sqlite3 -json`.

use std::fmt;
use std::io::{Read, Seek};

use hostd_protocol::float::F64_INTEGER_MAX;
use hostd_schema::Type;
use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::findings::Stop;
use super::lines::Lines;
use super::rows::{Given, Origin, Rows, Target};

const ONE_OBJECT: &str = "each line must be one whole object; `jq -c '.[]'` makes that of an array, but rounds large integers before jq 1.7";

pub(crate) fn read(file: impl Read + Seek, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let (mut lines, mut pairs) = (Lines::new(file, rows.options.encoding)?, Vec::new());
    let mut is_in_array = false;
    for number in 1.. {
        let Some(mut line) = lines.next()?.map(str::trim_end) else {
            break;
        };
        if number == 1 && (line == "[" || line == "{") {
            return Err(Stop::Refused(format!("line 1: {ONE_OBJECT}")));
        }
        if number == 1
            && let Some(rest) = line.strip_prefix('[')
        {
            (line, is_in_array, rows.origin, rows.is_transcoded) =
                (rest, true, Origin::Other, true);
        }
        let is_item = is_in_array;
        if is_item {
            is_in_array = !line.ends_with(']');
            line = line.strip_suffix([',', ']']).unwrap_or(line);
        }
        if !rows.begin(number) || line.is_empty() {
            continue;
        }
        pairs.clear();
        let mut parser = serde_json::Deserializer::from_str(line);
        if let Err(error) = parser
            .deserialize_map(Pairs(&mut pairs))
            .and_then(|()| parser.end())
        {
            // The library's message may quote a secret.
            let cause = if is_item {
                ONE_OBJECT
            } else if error.is_eof() {
                "the object does not end; the line seems to be cut"
            } else {
                "this is not an object in valid JSON"
            };
            rows.findings.problem(number, || {
                format!(
                    "line {number}, character {}: {cause}",
                    error.column().max(1)
                )
            });
            continue;
        }
        let mut numbers = None;
        for (position, (name, value)) in pairs.iter().enumerate() {
            rows.note_column(name);
            match (rows.target(name), value) {
                (Target::Ignored, _) => {}
                (Target::Unknown, _) => rows.unknown(position, name),
                (Target::Field(field), Value::String(text))
                    if is_item || !rows.columns[field].is_json() =>
                {
                    rows.set(position, field, Given::Text(text))?;
                }
                (Target::Field(field), Value::Number(_)) if rows.takes_number(field) => {
                    let digits = numbers.get_or_insert_with(|| values_as_written(line))[position];
                    rows.set(position, field, Given::Number(digits))?;
                }
                // SQLite and MySQL have no booleans.
                (Target::Field(field), Value::Number(number))
                    if rows.columns[field].ty == Type::Bool =>
                {
                    rows.set(position, field, Given::Text(&number.to_string()))?;
                }
                // The parser of lines hides repeated names and rounds long integers, so these are read again.
                (Target::Field(field), _)
                    if value.is_array() || value.is_object() || is_large_float(value) =>
                {
                    let written = numbers.get_or_insert_with(|| values_as_written(line))[position];
                    match hostd_protocol::json::parse(written.as_bytes()) {
                        Ok(value) => rows.set(position, field, Given::Json(&value))?,
                        Err(_) => rows.problem(position, name, "has an object that repeats a name"),
                    }
                }
                (Target::Field(field), _) => rows.set(position, field, Given::Json(value))?,
            }
        }
        rows.end()?;
    }
    if is_in_array {
        return Err(Stop::Refused(
            "the array does not end; the file seems to be cut".into(),
        ));
    }
    Ok(())
}

fn is_large_float(value: &Value) -> bool {
    value.is_f64() && value.as_f64().is_some_and(|it| it.abs() >= F64_INTEGER_MAX)
}

/// The text of each member's value in a valid object. The parser rounds numbers to floats.
fn values_as_written(mut rest: &str) -> Vec<&str> {
    let parts = std::iter::from_fn(|| {
        // One sign comes before each name and each value.
        let start = rest.trim_start().get(1..)?.trim_start();
        let mut stream = serde_json::Deserializer::from_str(start).into_iter::<IgnoredAny>();
        stream.next()?.ok()?;
        let part;
        (part, rest) = start.split_at(stream.byte_offset());
        Some(part)
    });
    parts.skip(1).step_by(2).collect()
}

/// Collects the members of an object. A map would hide a name that comes twice.
struct Pairs<'a>(&'a mut Vec<(String, Value)>);

impl<'de> Visitor<'de> for Pairs<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(pair) = map.next_entry()? {
            self.0.push(pair);
        }
        Ok(())
    }
}
