//! Declares partial indexes, and indexes that ignore case. The expansion of `#[derive(Record)]` calls these functions.

use super::Types;
use super::json::{Json, hex};
use crate::Value;
use crate::bindings::hostd::plugin::indexes;

/// Refines an index of the table that is being described. The plugin then imports `indexes`, without which hostd refuses it.
pub fn refine(types: &mut Types, index: &'static str, ignore_case: &[&str], conditions: &[String]) {
    core::hint::black_box::<fn()>(indexes::require);
    let mut json = Json::default();
    json.key("ignore_case").texts(ignore_case);
    json.key("where").array(conditions, |json, condition| {
        json.raw(condition);
    });
    types.table.refinements.push((index, json.finish()));
}

/// The condition that a field has a value, or has none.
pub fn presence<F: Optional>(field: &str, is_present: bool) -> String {
    condition(
        field,
        if is_present {
            "\"present\""
        } else {
            "\"absent\""
        },
    )
}

/// The condition that a field has this value.
pub fn equal<F: Value>(field: &str, value: &F) -> String {
    let bytes = value.to_bytes();
    let is_optional = F::decode_field(None).is_some();
    // An option is empty, or has one byte before its value.
    match bytes.get(usize::from(is_optional)..) {
        Some(constant) => condition(field, &["{\"equal\":\"", &hex(constant), "\"}"].concat()),
        None => condition(field, "\"absent\""),
    }
}

fn condition(field: &str, test: &str) -> String {
    let mut json = Json::default();
    json.raw("{").key("field").text(field);
    json.key("is").raw(test).append("}");
    json.finish()
}

/// The type of a field that can be absent.
#[diagnostic::on_unimplemented(message = "a field of the type `{Self}` is never `None`")]
pub trait Optional {}

impl<T> Optional for Option<T> {}
