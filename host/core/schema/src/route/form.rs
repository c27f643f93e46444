//! From the post of an HTML form to the JSON of a record. Only frontends do this, so the log has an ordinary call.

use serde_json::{Map, Value};

use super::bind::{Request, decoded, header, is_same_name, item_json};
use crate::{Argument, Field, Invalid, Kind, Route, Schema, Style, Type};

/// The problem of a form that is sent in parts. Over HTTP it has the status 415.
pub const MULTIPART: &str = "cannot be multipart/form-data; send JSON or a form without `enctype`, and a file as the body of a route of its own";

/// These bound the time and the memory of the conversion, which no frontend counts.
const FORM_BYTES_MAX: usize = 1 << 20;
const FORM_VALUES_MAX: usize = 10_000;

impl Schema {
    /// The JSON that a request's form stands for. `None` if its `body` is no form.
    pub(super) fn form_json(
        &self,
        (route, argument): (&Route, &Argument),
        request: &Request<'_>,
        body: &[u8],
    ) -> Result<Option<Vec<u8>>, Invalid> {
        // `curl -d` calls JSON a form. A browser encodes these brackets.
        let is_json = matches!(body.trim_ascii_start(), [b'{' | b'[', ..]);
        let is_absent = body.is_empty() && argument.kind != Kind::Required;
        // No signature covers `Content-Type`.
        if is_json || is_absent || route.signature.is_some() {
            return Ok(None);
        }
        let named = header(request, "content-type").unwrap_or_default();
        let media = named.split(|byte| *byte == b';').next().unwrap_or_default();
        match (
            &media.trim_ascii().to_ascii_lowercase()[..],
            self.resolve(&argument.ty),
        ) {
            (b"multipart/form-data", _) => Err(Invalid::new(MULTIPART)),
            (b"application/x-www-form-urlencoded", Type::Record(fields)) => {
                let mut object = Map::new();
                for (field, values) in fields.iter().zip(values(route, fields, body)?) {
                    let json = self.field_json(field, &values);
                    if let Some(json) = json.map_err(|error| error.within(&field.name))? {
                        object.insert(field.name.clone(), json);
                    }
                }
                Ok(Some(Value::Object(object).to_string().into_bytes()))
            }
            _ => Ok(None),
        }
    }

    /// `None` if the field is absent. A browser sends an input that is left empty, but no checkbox that is not checked.
    fn field_json(&self, field: &Field, values: &[Vec<u8>]) -> Result<Option<Value>, Invalid> {
        let (ty, is_optional) = self.without_option(&field.ty);
        let (ty, is_nullable) = self.without_option(ty);
        let may_be_empty = matches!(ty, Type::Text | Type::Bytes | Type::List(_));
        match (ty, values) {
            (_, []) if is_optional => Ok(None),
            (_, [only]) if only.is_empty() && (is_optional || !may_be_empty) => {
                Ok(is_nullable.then_some(Value::Null))
            }
            (Type::Bool, []) => Ok(Some(Value::Bool(false))),
            (Type::List(ty), _) => {
                let ty = self.resolve(ty);
                let items = (values.iter().enumerate())
                    .filter(|it| !it.1.is_empty() || matches!(ty, Type::Text | Type::Bytes))
                    .map(|(at, value)| input_json(ty, value).map_err(|error| error.at(at)));
                items.collect::<Result<Value, _>>().map(Some)
            }
            (_, []) => Ok(None),
            // A hidden input before a checkbox has the value for when that is not checked.
            (Type::Bool, [.., value]) | (_, [value]) => input_json(ty, value).map(Some),
            _ => Err(Invalid::new("is given twice")),
        }
    }
}

/// The typed JSON of what a browser sends for one input.
fn input_json(ty: &Type, value: &[u8]) -> Result<Value, Invalid> {
    /// The usual values of a checkbox. Any other could be a radio button's word for no.
    const CHECKED: [&[u8]; 3] = [b"on", b"yes", b"checked"];
    let is_checked = || CHECKED.iter().any(|it| it.eq_ignore_ascii_case(value));
    let is_local = || {
        let is_of_time = |byte: &u8| matches!(byte, b'0'..=b'9' | b':' | b'.');
        matches!(value.get(10..), Some([b'T', time @ ..]) if time.iter().all(is_of_time))
    };
    match ty {
        Type::Bool if is_checked() => Ok(Value::Bool(true)),
        Type::Time | Type::Timestamp if is_local() => Err(Invalid::new(
            "has no time zone; add Z or an offset, or take the input as text and convert it in the user's zone",
        )),
        _ if ty.integers().is_some() || matches!(ty, Type::F32 | Type::F64 | Type::Decimal(_)) => {
            let (sign, mut digits) = value.split_at(usize::from(value.starts_with(b"-")));
            while let [b'0', b'0'..=b'9', ..] = digits {
                digits = &digits[1..];
            }
            item_json(ty, &[sign, digits].concat())
        }
        _ if ty.is_scalar() => item_json(ty, value),
        _ => Err(Invalid::new("cannot be given in a form; send JSON")),
    }
}

/// The decoded values of each field.
fn values(route: &Route, fields: &[Field], body: &[u8]) -> Result<Vec<Vec<Vec<u8>>>, Invalid> {
    let text = str::from_utf8(body).map_err(|_| Invalid::must_be("a form in UTF-8"))?;
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    if body.len() > FORM_BYTES_MAX || pairs.clone().count() > FORM_VALUES_MAX {
        return Err(Invalid::new(format!(
            "is a form with more than 1 MiB or {FORM_VALUES_MAX} values; send JSON"
        )));
    }
    let mut values = vec![Vec::new(); fields.len()];
    for pair in pairs {
        // Such a word may be a password, so no error quotes it.
        let (name, value) = (pair.split_once('='))
            .ok_or_else(|| Invalid::must_be("JSON, or a form such as a=1&b=2"))?;
        let name = String::from_utf8_lossy(&decoded(name)).into_owned();
        let exact = fields.iter().position(|it| it.name == name);
        match exact.or_else(|| fields.iter().position(|it| is_same_name(&it.name, &name))) {
            Some(at) => values[at].push(decoded(value)),
            None if route.has(Style::IgnoreUnknown) => {}
            None => {
                let what = "field; declare it, or give the route the style `ignore-unknown`";
                return Err(Invalid::unknown(&name, what));
            }
        }
    }
    Ok(values)
}
