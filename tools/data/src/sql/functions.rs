//! The scalar functions that hostctl adds to SQLite. Those named `hostd_…` are called only by checked queries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

use super::number::{Number, Operation};
use super::values::{self, text_of};
use super::{Checked, casts};

pub(super) fn flags() -> FunctionFlags {
    FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC
}

pub(super) fn refusal(text: String) -> Error {
    Error::UserFunctionError(text.into())
}

/// Adds a function that is NULL if an argument is. With -1, it takes any number of arguments.
pub(super) fn add(
    connection: &Connection,
    name: &str,
    arguments: i32,
    apply: impl Fn(&Context<'_>) -> Checked<Value> + Send + 'static,
) -> Result<()> {
    connection.create_scalar_function(name, arguments, flags(), move |call| {
        if (0..call.len()).any(|it| matches!(call.get_raw(it), ValueRef::Null)) {
            return Ok(Value::Null);
        }
        apply(call).map_err(refusal)
    })
}

#[inline]
pub(super) fn number(call: &Context<'_>, position: usize) -> Checked<Number> {
    Number::read(call.get_raw(position))
}

/// Combines all arguments, from the left.
fn fold(call: &Context<'_>, apply: impl Fn(Number, Number) -> Checked<Number>) -> Checked<Value> {
    (1..call.len())
        .try_fold(number(call, 0)?, |all, it| apply(all, number(call, it)?))?
        .value()
}

/// A count of digits or decimals.
pub(super) fn places<T: rusqlite::types::FromSql>(
    call: &Context<'_>,
    position: usize,
) -> Checked<T> {
    call.get(position).map_err(|_| {
        casts::misfit(
            call.get_raw(position),
            "number of decimals; write it as in round(x, 2)",
        )
    })
}

fn text<'a>(call: &'a Context<'_>, position: usize) -> Checked<&'a str> {
    text_of(call.get_raw(position))
        .ok_or_else(|| casts::misfit(call.get_raw(position), "text in UTF-8"))
}

pub(super) fn register(connection: &Connection) -> Result<()> {
    register_for_users(connection)?;
    for (name, apply) in casts::ALL {
        add(connection, name, 1, move |call| apply(call.get_raw(0)))?;
    }
    for (name, operation) in [
        ("add", Operation::Add),
        ("subtract", Operation::Subtract),
        ("multiply", Operation::Multiply),
        ("remainder", Operation::Remainder),
    ] {
        add(connection, &format!("hostd_{name}"), -1, move |call| {
            fold(call, |x, y| x.apply(operation, y))
        })?;
        add(
            connection,
            &format!("hostd_exact_{name}"),
            -1,
            move |call| fold(call, |x, y| x.apply_exactly(operation, y)),
        )?;
    }
    add(connection, "hostd_exact_divide", -1, |call| {
        fold(call, |x, y| x.apply_exactly(Operation::Divide(0), y))
    })?;
    add(connection, "hostd_divide", 3, |call| {
        number(call, 0)?
            .apply(Operation::Divide(places(call, 2)?), number(call, 1)?)?
            .value()
    })?;
    add(connection, "hostd_fit", 3, |call| {
        casts::fit(number(call, 0)?, places(call, 1)?, places(call, 2)?)
    })?;
    // The third argument says whether other text may stay, which then equals no variant.
    add(
        connection,
        "hostd_variant",
        3,
        |call| match casts::variant(call.get_raw(0), text(call, 1)?) {
            Err(_) if call.get_raw(2) == ValueRef::Integer(1) => {
                Ok(text(call, 0)?.to_owned().into())
            }
            variant => variant,
        },
    )?;
    // The second argument is the scale of a decimal.
    add(connection, "hostd_text", 2, |call| {
        match values::decode(call.get_raw(0), places(call, 1)?) {
            Some(cell) => Ok(cell.to_string().into()),
            None => call.get(0).map_err(|error| error.to_string()),
        }
    })?;
    // Returns the first argument, if it can be ordered with the second.
    add(connection, "hostd_alike", 2, |call| {
        let (_, check) = if text_of(call.get_raw(1)).is_some() {
            casts::ONLY_TEXT
        } else {
            casts::ONLY_NUMBER
        };
        check(call.get_raw(0))
    })?;
    // Called with the name and the arguments of one of SQLite's functions that has returned NULL.
    add(connection, "hostd_failed", -1, |call| {
        let arguments: Vec<_> = (1..call.len())
            .map(|it| casts::quote(call.get_raw(it)))
            .collect();
        Err(format!(
            "{}({}) has no result; check the form and the range of its arguments",
            text(call, 0)?,
            arguments.join(", ")
        ))
    })
}

fn register_for_users(connection: &Connection) -> Result<()> {
    // SQLite's own functions change only ASCII.
    add(connection, "upper", 1, upper)?;
    add(connection, "lower", 1, |call| {
        // As an index that ignores case, and a plugin's query.
        let mut bytes = text(call, 0)?.as_bytes().to_vec();
        hostd_schema::encoding::fold_case(&mut bytes, 0);
        Ok(String::from_utf8_lossy(&bytes).into_owned().into())
    })?;
    add(connection, "duration", 1, |call| {
        let nanos = hostd_schema::parse_duration(text(call, 0)?)
            .and_then(|it| i64::try_from(it.as_nanos()).ok());
        Ok(nanos.ok_or("duration() takes text such as '1h30m'")?.into())
    })?;
    add(connection, "unbase64", 1, |call| {
        Ok(STANDARD
            .decode(text(call, 0)?)
            .map_err(|_| "unbase64() takes base64 with padding")?
            .into())
    })?;
    add(connection, "match", 2, |call| {
        let list = serde_json::from_str::<Vec<serde_json::Value>>(text(call, 1)?).ok();
        let (list, item) = list
            .zip(values::item_text(call.get_raw(0)))
            .ok_or("write LIST MATCH ITEM, with text or an integer")?;
        let number = serde_json::from_str::<i64>(&item).ok();
        Ok(list
            .iter()
            .any(|it| it.as_str() == Some(&item) || (number.is_some() && it.as_i64() == number))
            .into())
    })
}

/// A letter stays as it is if the other case needs several, as for `ß`.
fn upper(call: &Context<'_>) -> Checked<Value> {
    let letter = |it: char| {
        Some(it.to_uppercase())
            .filter(|all| all.len() == 1)
            .and_then(|mut all| all.next())
            .unwrap_or(it)
    };
    Ok(text(call, 0)?
        .chars()
        .map(letter)
        .collect::<String>()
        .into())
}
