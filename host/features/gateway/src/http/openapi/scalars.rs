//! The scalar types as JSON Schema. hostd takes more spellings of a value than it sends.

use hostd_schema::{PASSWORD_BYTES_MAX, Password, Type, decimal};
use serde_json::{Value, json};

/// Where a value is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// In an answer. The flag says whether 64-bit integers are numbers.
    Output(bool),
    /// Inside the JSON of a request.
    Input,
    /// A whole named argument. It can also be a string that is spelt as a parameter is.
    Argument,
    /// In a path, a query or a header.
    Parameter,
}

/// The units of humantime, with the most digits that keep a term below 584 years.
const DURATION: &str = "0|( *([0-9]{1,15} *(nsec|ns|usec|us|µs)|[0-9]{1,9} *(millis|msec|ms|seconds?|secs?|s)|\
                        [0-9]{1,6} *(minutes?|mins?|m|hours?|hrs?|h)|[0-9]{1,4} *(days?|d|weeks?|w)|[0-9]{1,2} *(months?|M|years?|y)))+";
/// What follows the year, without a leap second or a fraction of a nanosecond.
const AFTER_YEAR: &str = r"-[0-9]{2}-[0-9]{2}[Tt][0-9]{2}:[0-9]{2}:[0-5][0-9](\.[0-9]{1,9}0*)?([Zz]|[+-][0-9]{2}:[0-9]{2})";
const CLOCK_YEARS: &str = "(19[7-9][0-9]|2[0-4][0-9]{2}|25[0-4][0-9]|255[0-4])";
const FLOAT: &str =
    r"[+-]?(([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9])?|[iI][nN][fF]([iI][nN][iI][tT][yY])?)";
/// From here on, a number is rounded to infinity.
const F32_OVERFLOW: f64 = 3.402_823_567_797_336_6e38;
const BASE64_GROUP: &str = "([A-Za-z0-9+/]{4})";
/// By the number of bytes that are left over.
const BASE64_ENDS: [&str; 3] = [
    "",
    "[A-Za-z0-9+/][AQgw]==",
    "[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=",
];

/// The schema of a resolved type that has no parts. Any other type allows all values.
pub(super) fn of(ty: &Type, place: Place) -> Value {
    let is_word = matches!(place, Place::Argument | Place::Parameter);
    match ty {
        Type::Unit => json!({ "type": "null" }),
        Type::Bool if place == Place::Argument => {
            json!({ "type": ["boolean", "string"], "pattern": "^(true|false|1|0)$" })
        }
        Type::Bool => json!({ "type": "boolean" }),
        Type::U128 => text("uint128", "[0-9]+"),
        Type::I128 => text("int128", "-?[0-9]+"),
        Type::F32 | Type::F64 => float(ty, place),
        Type::Text => json!({ "type": "string" }),
        Type::Password(kind) => password(kind),
        Type::Bytes if place == Place::Parameter => json!({ "type": "string" }),
        Type::FixedBytes(length) if place == Place::Parameter => {
            json!({ "type": "string", "minLength": length, "maxLength": length, "pattern": r"^[\x00-\x7f]*$" })
        }
        Type::Bytes | Type::FixedBytes(_) => bytes(ty, place),
        Type::Time | Type::Timestamp if matches!(place, Place::Output(_)) => {
            json!({ "type": "string", "format": "date-time" })
        }
        Type::Time if is_word => {
            let relative = format!("^(now|-?({DURATION})|[1-9][0-9]{{0,17}})$");
            let date = text(
                "date-time",
                &format!("{CLOCK_YEARS}{AFTER_YEAR}")
                    .replace("[Tt]", "T")
                    .replace("[Zz]", "Z"),
            );
            json!({ "anyOf": [date, { "type": "string", "pattern": relative }] })
        }
        Type::Time => text("date-time", &format!("{CLOCK_YEARS}{AFTER_YEAR}")),
        Type::Timestamp => text("date-time", &format!("[0-9]{{4}}{AFTER_YEAR}")),
        Type::Date => json!({ "type": "string", "format": "date" }),
        Type::Uuid => json!({ "type": "string", "format": "uuid" }),
        Type::Decimal(scale) => exact(*scale, place),
        // The format `duration` would mean ISO 8601.
        Type::Duration if matches!(place, Place::Output(_)) => {
            json!({ "type": "string", "examples": ["1h30m"] })
        }
        Type::Duration => {
            json!({ "type": "string", "pattern": format!("^({DURATION})$"), "examples": ["1h30m"] })
        }
        _ => integer(ty, place).unwrap_or_else(|| json!({})),
    }
}

/// The limit is in bytes, which JSON Schema cannot count.
pub(super) fn password(kind: &Password) -> Value {
    let mut schema =
        json!({ "type": "string", "format": "password", "maxLength": PASSWORD_BYTES_MAX });
    if let Password::New { min, .. } = kind {
        schema["minLength"] = json!(min);
    }
    schema
}

/// A named argument that is a key, or that the plugin parses itself: plain text, and not base64.
pub(super) fn word() -> Value {
    let wrapped = bytes(&Type::Bytes, Place::Argument)["anyOf"][1].take();
    json!({ "anyOf": [{ "type": ["string", "number", "boolean"] }, wrapped] })
}

fn text(format: &str, pattern: &str) -> Value {
    json!({ "type": "string", "format": format, "pattern": format!("^{pattern}$") })
}

fn integer(ty: &Type, place: Place) -> Option<Value> {
    let (least, most) = ty.integers()?.into_inner();
    let mut schema = json!({ "type": "integer", "minimum": i64::try_from(least).ok()?, "maximum": u64::try_from(most).ok()? });
    let is_wide = matches!(ty, Type::I64 | Type::U64);
    let format = match ty {
        Type::U64 => "uint64",
        Type::I64 | Type::U32 => "int64",
        _ => "int32",
    };
    schema["format"] = format.into();
    match place {
        // JavaScript rounds numbers to 53 bits.
        Place::Output(false) if is_wide => {
            return Some(text(format, if least < 0 { "-?[0-9]+" } else { "[0-9]+" }));
        }
        Place::Output(_) | Place::Parameter => {}
        Place::Input | Place::Argument => {
            schema["type"] = json!(["integer", "string"]);
            schema["pattern"] = integer_pattern(ty)?.into();
        }
    }
    Some(schema)
}

/// Matches the digits of exactly the integers of a type.
pub(super) fn integer_pattern(ty: &Type) -> Option<String> {
    let (least, most) = ty.integers()?.into_inner();
    let negative = (least < 0).then(|| format!("|-({})", up_to(-least)));
    Some(format!(
        "^(0|{}{})$",
        up_to(most),
        negative.unwrap_or_default()
    ))
}

/// Matches the numbers from 1 to `most`, which has at least two digits: shorter ones, and those that first differ by a lower digit.
fn up_to(most: i128) -> String {
    let digits = most.to_string();
    let mut forms = vec![format!("[1-9][0-9]{{0,{}}}", digits.len() - 2)];
    for (at, digit) in digits.bytes().enumerate() {
        let (lowest, rest) = (u8::from(at == 0), digits.len() - at - 1);
        if digit - b'0' > lowest {
            forms.push(format!(
                "{}[{lowest}-{}][0-9]{{{rest}}}",
                &digits[..at],
                digit - b'1'
            ));
        }
    }
    forms.push(digits);
    forms.join("|")
}

fn float(ty: &Type, place: Place) -> Value {
    let mut number = json!({ "type": "number", "format": "double" });
    if !matches!(place, Place::Output(_)) {
        number["description"] = "A whole number is refused if the type would round it.".into();
        if *ty == Type::F32 {
            (number["exclusiveMinimum"], number["exclusiveMaximum"]) =
                (json!(-F32_OVERFLOW), json!(F32_OVERFLOW));
        }
    }
    let other = match place {
        Place::Argument | Place::Parameter => {
            json!({ "type": "string", "pattern": format!("^{FLOAT}$") })
        }
        Place::Output(_) => json!({ "$ref": "#/components/schemas/NonFiniteNumber" }),
        Place::Input => json!({ "type": "string", "pattern": "^-?Infinity$" }),
    };
    json!({ "anyOf": [number, other] })
}

fn bytes(ty: &Type, place: Place) -> Value {
    let pattern = match ty {
        Type::FixedBytes(length) => format!(
            "{BASE64_GROUP}{{{}}}{}",
            length / 3,
            BASE64_ENDS[*length as usize % 3]
        ),
        _ => format!("{BASE64_GROUP}*({}|{})?", BASE64_ENDS[1], BASE64_ENDS[2]),
    };
    let mut schema = text("byte", &pattern);
    schema["contentEncoding"] = "base64".into();
    if place != Place::Argument {
        return schema;
    }
    let wrapped = json!({ "type": "object", "required": ["base64"], "additionalProperties": false, "properties": { "base64": schema } });
    json!({ "anyOf": [schema, wrapped] })
}

fn exact(scale: u8, place: Place) -> Value {
    let whole = decimal::DIGITS_MAX.saturating_sub(scale);
    let pattern = match (place, scale) {
        (Place::Output(_), 0) => "-?[0-9]+".into(),
        (Place::Output(_), _) => format!(r"-?[0-9]+\.[0-9]{{{scale}}}"),
        (_, 0) => format!(r"-?0*[0-9]{{1,{whole}}}(\.0+)?"),
        _ if whole == 0 => format!(r"-?0+(\.[0-9]{{1,{scale}}}0*)?"),
        _ => format!(r"-?0*[0-9]{{1,{whole}}}(\.[0-9]{{1,{scale}}}0*)?"),
    };
    let mut schema = text("decimal", &pattern);
    if matches!(place, Place::Input | Place::Argument) {
        let limit = 10_f64.powi(whole.into());
        schema["type"] = json!(["string", "integer"]);
        (schema["exclusiveMinimum"], schema["exclusiveMaximum"]) = (json!(-limit), json!(limit));
    }
    schema
}
