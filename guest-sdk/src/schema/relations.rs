//! Declares references, totals, defaults and ordered enums. The expansion of `#[derive(Record)]` calls these functions.

use super::json::{Json, hex};
use super::{Type, Types, Variant};
use crate::Value;
use crate::bindings::hostd::plugin::relations;
use crate::plugin::import_typed;
use crate::table::{Declared, Summable};

/// Makes a plugin that contains the caller import `relations`, without which hostd ignores them. It calls nothing.
fn import_relations() {
    import_typed();
    core::hint::black_box::<fn()>(relations::require);
}

/// The type of a field with this default.
pub fn with_default<T: Value>(types: &mut Types, default: &T) -> Type {
    import_relations();
    Type::WithDefault(T::value_type(types).into(), hex(&default.to_bytes()))
}

/// The type of an enum that sorts in this order.
pub fn ordered_enum(variants: Vec<Variant>) -> Type {
    import_relations();
    Type::OrderedEnum(variants)
}

/// Declares a reference from the table that is being described to `Target`. `F` has the types of the `fields`.
pub fn reference<Target: Declared, F: HoldsKey<Target::KeyFields>>(
    types: &mut Types,
    fields: &[&str],
    on_delete: &str,
) {
    import_relations();
    let mut json = Json::default();
    json.raw("{").key("fields").texts(fields);
    json.key("table").text(Target::TABLE.name);
    json.key("on_delete").text(on_delete).append("}");
    types.table.references.push(json.finish());
}

/// Declares the totals of an index of the table that is being described.
pub fn totals(types: &mut Types, index: &'static str, depth: Option<u8>, sums: &[&str]) {
    import_relations();
    let mut json = Json::default();
    json.raw("{").key("sums").texts(sums);
    if let Some(depth) = depth {
        json.key("depth").number(depth.into());
    }
    json.append("}");
    types.table.totals.push((index, json.finish()));
}

/// The name of a summed field. It exists for its bound.
pub fn summed<T: Summable>(name: &str) -> &str {
    name
}

/// The [`Fields`](crate::table::Fields) of a reference to a table whose primary key has the fields `Key`.
#[diagnostic::on_unimplemented(
    message = "a reference needs one field for each field of the other table's primary key",
    note = "for several fields, put #[references(Table, fields = (a, b))] on the struct"
)]
pub trait HoldsKey<Key> {}

impl HoldsKey<()> for () {}
impl<K, Keys, F: Holds<K>, Rest: HoldsKey<Keys>> HoldsKey<(K, Keys)> for (F, Rest) {}

/// The type of a field that can refer to one of the type `K`.
#[diagnostic::on_unimplemented(
    message = "a field of the type `{Self}` cannot refer to a primary key of the type `{K}`",
    note = "give it the type `{K}` or `Option<{K}>`"
)]
pub trait Holds<K> {}

impl<K> Holds<K> for K {}
impl<K> Holds<K> for Option<K> {}
