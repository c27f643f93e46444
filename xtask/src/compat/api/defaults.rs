//! Rewrites rustdoc's JSON of a crate as a release's callers see it, who do not name type parameters that were added since.
//!
//! If `Query<R>` has become `Query<R, S = R>`, then `impl<R: Row, S: Projection> Query<R, S>` is `impl<R: Row> Query<R>`
//! for them, given `impl<R: Row> Projection for R`. What this module cannot prove stays as it is, and so is reported.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::signature;
use crate::compat::libraries::list;

/// The number of generic parameters of each struct, by the path of its definition.
pub(super) type Arities = BTreeMap<String, usize>;

/// Gives added parameters their defaults, and omits arguments that equal their defaults. Returns the crate's arities.
///
/// Enums stay as they are: an expression such as `Maybe::Nothing` does not fall back to a default.
pub(super) fn apply(library: &mut Value, released: &Arities) -> Arities {
    let original = library.clone();
    let (index, mut arities) = (&mut library["index"], Arities::new());
    for (id, item) in original["index"].as_object().into_iter().flatten() {
        let Some(definition) = item["inner"].get("struct") else {
            continue;
        };
        let path = original["paths"][id]["path"].to_string();
        let all = list(&definition["generics"]["params"]);
        let arity = released.get(&path).copied().unwrap_or(all.len());
        arities.insert(path, all.len());
        if arity >= all.len() || !all[arity..].iter().all(is_optional) {
            continue;
        }
        index[id]["inner"]["struct"]["generics"]["params"] = all[..arity].into();
        for block in list(&definition["impls"]).iter().map(Value::to_string) {
            if index[&block]["inner"]["impl"]["for"]["resolved_path"]["id"] == item["id"] {
                for position in arity..all.len() {
                    specialise(&original, index, &block, position);
                }
            }
        }
    }
    omit_defaults(&original, index);
    arities
}

fn is_optional(parameter: &Value) -> bool {
    !parameter["kind"]["type"]["default"].is_null() && bounds(parameter).is_empty()
}

fn bounds(parameter: &Value) -> &[Value] {
    list(&parameter["kind"]["type"]["bounds"])
}

fn arguments(path: &Value) -> &[Value] {
    list(&path["args"]["angle_bracketed"]["args"])
}

fn item<'a>(library: &'a Value, id: &Value) -> &'a Value {
    &library["index"][id.to_string()]
}

fn are_equal(library: &Value, parts: [&Value; 2]) -> bool {
    let [one, other] = parts.map(|part| signature::render(library, part, &mut Vec::new()));
    one == other
}

fn children(value: &mut Value) -> Vec<&mut Value> {
    match value {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(fields) => fields.values_mut().collect(),
        _ => Vec::new(),
    }
}

/// Replaces the outermost parts for which `by` returns something.
fn replace(value: &mut Value, by: &dyn Fn(&Value) -> Option<Value>) {
    if let Some(replacement) = by(value) {
        *value = replacement;
    } else {
        for child in children(value) {
            replace(child, by);
        }
    }
}

/// A type with arguments in place of its parameters.
fn instantiate(of_type: &Value, parameters: &[Value], arguments: &[Value]) -> Value {
    let mut of_type = of_type.clone();
    replace(&mut of_type, &|part| {
        let position = parameters
            .iter()
            .position(|it| it["name"] == part["generic"])?;
        arguments.get(position)?.get("type").cloned()
    });
    of_type
}

/// The default of one argument in a mention of a struct.
fn default_at(library: &Value, path: &Value, position: usize) -> Option<Value> {
    let parameters = list(&item(library, &path["id"])["inner"]["struct"]["generics"]["params"]);
    let default = &parameters.get(position)?["kind"]["type"]["default"];
    (!default.is_null()).then(|| instantiate(default, parameters, arguments(path)))
}

fn omit_defaults(library: &Value, value: &mut Value) {
    for child in children(value) {
        omit_defaults(library, child);
    }
    while let [others @ .., last] = arguments(value)
        && let Some(default) = default_at(library, value, others.len())
        && are_equal(library, [&last["type"], &default])
    {
        value["args"]["angle_bracketed"]["args"] = others.into();
    }
}

/// Narrows an `impl` block to the default of its type's argument at `position`. `None` if the block stays as it is.
fn specialise(library: &Value, index: &mut Value, id: &str, position: usize) -> Option<()> {
    let mut block = index[id]["inner"]["impl"].clone();
    let path = &block["for"]["resolved_path"];
    let default = default_at(library, path, position)?;
    let variable = arguments(path).get(position)?["type"].clone();
    let mut parameters = list(&block["generics"]["params"]).to_vec();
    let added = parameters
        .iter()
        .position(|it| it["name"] == variable["generic"])?;
    let added = parameters.remove(added);
    let is_free = path.to_string().matches(&variable.to_string()).count() == 1;
    if !is_free || !block["blanket_impl"].is_null() {
        return None;
    }

    let of_default = parameters
        .iter()
        .find(|it| it["name"] == default["generic"]);
    let given = of_default.map(bounds).unwrap_or_default();
    let proofs = bounds(&added)
        .iter()
        .map(|bound| blanket_implementation(library, bound, given));
    let proofs = proofs.collect::<Option<Vec<_>>>()?;

    let mut members = list(&block["items"]).to_vec();
    members.retain(|member| !needs_inference(item(library, member)));
    if !block["trait"].is_null() && members != list(&block["items"]) {
        return None;
    }

    let narrowed = |part: &Value| {
        let projection = &part["qualified_path"];
        if projection["self_type"] == variable {
            return proofs
                .iter()
                .find_map(|proof| project(library, proof, projection, &default));
        }
        (*part == variable).then(|| default.clone())
    };
    for member in &members {
        replace(&mut index[member.to_string()], &narrowed);
    }
    block["items"] = members.into();
    block["generics"]["params"] = parameters.into();
    replace(&mut block, &narrowed);
    index[id]["inner"]["impl"] = block;
    Some(())
}

/// Whether callers name a member without a value of its type. In `Query::new()`, the compiler applies no default.
fn needs_inference(member: &Value) -> bool {
    let inner = &member["inner"];
    inner["assoc_type"].is_null() && inner["function"]["sig"]["inputs"][0][0] != "self"
}

/// The `impl<T: …> Trait for T` by which every type with the `given` bounds meets `bound`.
fn blanket_implementation<'a>(
    library: &'a Value,
    bound: &Value,
    given: &[Value],
) -> Option<&'a Value> {
    let of_trait = &bound["trait_bound"]["trait"];
    let ids = list(&item(library, &of_trait["id"])["inner"]["trait"]["implementations"]);
    let is_given = |needed: &Value| given.iter().any(|it| are_equal(library, [it, needed]));
    let mut blocks = ids.iter().map(|id| &item(library, id)["inner"]["impl"]);
    blocks.find(|block| {
        let [parameter] = list(&block["generics"]["params"]) else {
            return false;
        };
        block["for"]["generic"] == parameter["name"]
            && are_equal(library, [&block["trait"], of_trait])
            && list(&block["generics"]["where_predicates"]).is_empty()
            && bounds(parameter).iter().all(is_given)
    })
}

/// What a projection such as `S::Output` is in a blanket implementation, if `S` is `of_type`.
fn project(library: &Value, block: &Value, projection: &Value, of_type: &Value) -> Option<Value> {
    if block["trait"]["id"] != projection["trait"]["id"] || !projection["args"].is_null() {
        return None;
    }
    let mut members = list(&block["items"]).iter().map(|id| item(library, id));
    let member = members.find(|it| it["name"] == projection["name"])?;
    let definition = member["inner"]["assoc_type"].get("type")?;
    let parameters = list(&block["generics"]["params"]);
    Some(instantiate(
        definition,
        parameters,
        &[json!({ "type": of_type })],
    ))
}
