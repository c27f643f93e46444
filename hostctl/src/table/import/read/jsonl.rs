//! Reads JSON Lines: one object of typed JSON in each line.

use std::fmt;
use std::io::{Read, Seek};

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::Value;

use super::findings::Stop;
use super::lines::Lines;
use super::rows::{Given, Rows, Target};

pub(crate) fn read(file: impl Read + Seek, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let (mut lines, mut pairs) = (Lines::new(file, rows.options.encoding)?, Vec::new());
    for number in 1.. {
        let Some(line) = lines.next()?.map(str::trim_end) else {
            break;
        };
        if line.is_empty() || !rows.begin(number) {
            continue;
        }
        if number == 1 && (line.starts_with('[') || line == "{") {
            return Err(Stop::Refused(
                "line 1: each line must be one whole object; `jq -c '.[]'` makes that of an array"
                    .into(),
            ));
        }
        pairs.clear();
        let mut parser = serde_json::Deserializer::from_str(line);
        if let Err(error) = parser
            .deserialize_map(Pairs(&mut pairs))
            .and_then(|()| parser.end())
        {
            // The library's message may quote a secret.
            let cause = if error.is_eof() {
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
        for (position, (name, value)) in pairs.iter().enumerate() {
            match (rows.target(name), value) {
                (Target::Ignored, _) => {}
                (Target::Unknown, _) => rows.unknown(position, name),
                (Target::Field(field), Value::String(text)) if !rows.columns[field].is_json() => {
                    rows.set(position, field, Given::Text(text))?;
                }
                (Target::Field(field), _) => rows.set(position, field, Given::Json(value))?,
            }
        }
        rows.end()?;
    }
    Ok(())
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
