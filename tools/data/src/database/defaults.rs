//! Reads the default of a column, if it is a constant that all SDKs can write as a literal.

use hostd_protocol::hex;
use hostd_schema::{Dates, Schema, Type};
use serde_json::{Value, json};

/// The value encoding in hexadecimal, as a schema has it.
pub(super) fn encode(schema: &Schema, ty: &Type, expression: &str) -> Option<String> {
    let (text, is_quoted) = literal(expression)?;
    let value: Value = match ty {
        Type::Bool => match &*text.to_ascii_lowercase() {
            "true" | "t" | "1" => true.into(),
            "false" | "f" | "0" => false.into(),
            _ => return None,
        },
        Type::I16 | Type::I32 | Type::I64 => text.parse::<i64>().ok()?.into(),
        Type::F32 | Type::F64 => text.parse::<f64>().ok()?.into(),
        Type::Decimal(_) => text.into(),
        Type::Text | Type::Ref(_) | Type::Uuid | Type::Date | Type::Timestamp if is_quoted => {
            match ty {
                // PostgreSQL writes a space, and an offset without minutes.
                Type::Timestamp => text
                    .replacen(' ', "T", 1)
                    .replace("+00:00", "Z")
                    .replace("+00", "Z")
                    .into(),
                _ => text.into(),
            }
        }
        Type::List(_) if text == "{}" => json!([]),
        _ => return None,
    };
    Some(hex(&schema
        .encode_json(ty, &value, Dates::default())
        .ok()?))
}

pub(super) fn is_null(expression: &str) -> bool {
    literal(expression)
        .is_some_and(|(text, is_quoted)| !is_quoted && text.eq_ignore_ascii_case("null"))
}

/// The text of `4.99` or `'it''s'::text`, and whether it has quotes.
fn literal(expression: &str) -> Option<(String, bool)> {
    // A cast with a length or a scale can change the value, so it stays and makes this no literal.
    let is_type = |name: &str| {
        name.chars()
            .all(|it| it.is_alphanumeric() || " _.\"[]".contains(it))
    };
    let cast = expression
        .rsplit_once("::")
        .filter(|(_, name)| is_type(name));
    let value = cast.map_or(expression, |(value, _)| value);
    let Some(quoted) = value.strip_prefix('\'') else {
        return Some((value.into(), false));
    };
    let inside = quoted.strip_suffix('\'')?;
    (!inside.replace("''", "").contains('\'')).then(|| (inside.replace("''", "'"), true))
}
