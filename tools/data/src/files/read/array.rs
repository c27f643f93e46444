//! Reads PostgreSQL's arrays, such as `{1,NULL}` or `{{"a b",c}}`, as the typed JSON of a list.

use hostd_schema::{Cell, Column, Type};
use serde_json::Value;

use super::bytes;
use super::cells::Cells;

const MALFORMED: &str =
    r#"must be a list such as ["a", "b"], or an array of PostgreSQL such as {a,"b c"}"#;

/// PostgreSQL has no more.
const DIMENSIONS_MAX: usize = 6;

pub(super) fn read(
    cells: &mut Cells<'_>,
    column: &Column,
    mut text: &str,
) -> Result<Value, String> {
    let was_postgres = std::mem::replace(&mut cells.is_postgres, true);
    let list = list(cells, column, &mut text, 1);
    cells.is_postgres = was_postgres;
    if list.is_ok() && !text.is_empty() {
        return Err(MALFORMED.into());
    }
    list
}

/// Takes a sign off the front, if it is there.
fn take(rest: &mut &str, sign: char) -> bool {
    let after = rest.trim_ascii_start().strip_prefix(sign);
    *rest = after.map_or(*rest, str::trim_ascii_start);
    after.is_some()
}

fn list(
    cells: &mut Cells<'_>,
    column: &Column,
    rest: &mut &str,
    dimension: usize,
) -> Result<Value, String> {
    let item = column.item().filter(|_| dimension <= DIMENSIONS_MAX);
    let (item, mut items) = (
        item.ok_or("has more dimensions than its field")?,
        Vec::new(),
    );
    take(rest, '{');
    while !take(rest, '}') {
        if !items.is_empty() && !take(rest, ',') {
            return Err(MALFORMED.into());
        }
        items.push(if rest.starts_with('{') {
            list(cells, &item, rest, dimension + 1)?
        } else {
            match word(rest).ok_or(MALFORMED)? {
                (text, false) if text.eq_ignore_ascii_case("null") => Value::Null,
                (text, _) => value(cells, &item, text)
                    .map_err(|problem| format!("has an item that {problem}"))?,
            }
        });
    }
    Ok(items.into())
}

/// Takes an item off the front, and says whether it had quotes.
fn word(rest: &mut &str) -> Option<(String, bool)> {
    let Some(inside) = rest.strip_prefix('"') else {
        let text;
        (text, *rest) = rest.split_at(rest.find([',', '{', '}', '"', '\\'])?);
        return (!text.is_empty()).then(|| (text.trim_ascii_end().into(), false));
    };
    let (mut characters, mut text) = (inside.chars(), String::new());
    loop {
        text.push(match characters.next()? {
            '"' => break,
            '\\' => characters.next()?,
            other => other,
        });
    }
    *rest = characters.as_str();
    Some((text, true))
}

fn value(cells: &mut Cells<'_>, item: &Column, text: String) -> Result<Value, String> {
    Ok(match cells.read(item, &text)? {
        Some(Cell::Integer(number)) => number.to_string().into(),
        Some(cell) => item.json(cell),
        None if matches!(item.ty, Type::Bytes | Type::FixedBytes(_)) => {
            let bytes = bytes::hex(&text).filter(|_| text.starts_with("\\x"));
            item.json(Cell::Bytes(&bytes.ok_or("must be bytes in hex after \\x")?))
        }
        None if item.is_json() => {
            hostd_protocol::json::parse(text.as_bytes()).unwrap_or(text.into())
        }
        None => text.into(),
    })
}
