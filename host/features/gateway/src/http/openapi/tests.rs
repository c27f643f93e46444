//! Tests of the document, with a schema that has each kind of type.

use hostd_protocol::{CallError, Request, Response, Watch, WatchItem};

use super::*;
use crate::{Authenticator, Caller, Catalogue};

/// Routes need the type of a service, also to be described.
#[derive(Clone)]
enum NoService {}

impl Catalogue for NoService {}

impl Authenticator for NoService {}

impl Service for NoService {
    type Watching = futures_util::stream::Pending<Result<WatchItem, CallError>>;

    async fn handle(&self, _: &Caller, _: Request) -> Result<Response, CallError> {
        match *self {}
    }

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Self::Watching, CallError> {
        match *self {}
    }
}

#[test]
fn every_declared_route_has_its_own_name_and_an_answer() {
    let document = of_host::<NoService>().to_string();
    let mut names = std::collections::BTreeSet::new();
    for rest in document.split(r#""operationId":""#).skip(1) {
        let (name, _) = rest.split_once('"').unwrap();
        assert!(names.insert(name), "two operations are called {name}");
    }
    for route in operations::routes::<NoService>() {
        let name = route.description["operationId"].as_str().unwrap();
        assert!(names.contains(name), "{}", route.path);
        let answer = &route.description["responses"]["200"]["content"];
        assert!(answer.is_object(), "{}", route.path);
    }
}

fn shop() -> Arc<Schema> {
    Arc::new(serde_json::from_str(include_str!("example.json")).unwrap())
}

/// Has a type `Order` too, and two commands whose names differ only in a separator.
fn depot() -> Arc<Schema> {
    let schema = json!({
        "name": "depot",
        "commands": [{ "name": "a-b", "reply": { "ref": "Order" } }, { "name": "a_b" }],
        "types": { "Order": { "record": [{ "name": "weight", "type": "u8" }] } },
    });
    Arc::new(serde_json::from_value(schema).unwrap())
}

fn assert_resolves(document: &Value, part: &Value) {
    if let Some(target) = part["$ref"].as_str() {
        assert!(document.pointer(&target[1..]).is_some(), "{target}");
    }
    let members = part.as_object().into_iter().flat_map(Map::values);
    for inner in members.chain(part.as_array().into_iter().flatten()) {
        assert_resolves(document, inner);
    }
}

/// To try a generator on these documents, set `OPENAPI_EXAMPLES` to a directory.
#[test]
fn every_reference_has_its_target() {
    let all = with(of_host::<NoService>(), &[depot(), shop()]);
    for (name, document) in [("all.json", all), ("shop.json", of_plugin(shop()))] {
        assert_resolves(&document, &document);
        if let Some(directory) = std::env::var_os("OPENAPI_EXAMPLES") {
            let path = std::path::Path::new(&directory).join(name);
            std::fs::write(path, document.to_string()).unwrap();
        }
    }
}

#[test]
fn a_command_has_a_named_request_a_typed_reply_and_its_rejections() {
    let document = of_plugin(shop());
    let schemas = &document["components"]["schemas"];
    let place = &document["paths"]["/v1/call/shop/place"]["post"];
    let schema = |part: &Value| part["content"]["application/json"]["schema"].clone();
    assert_eq!(place["operationId"], "shop_place");
    let request = schema(&place["requestBody"]);
    assert_eq!(request, types::reference("ShopPlaceRequest"));
    let request = &schemas["ShopPlaceRequest"];
    assert_eq!(request["required"], json!(["customer", "order"]));
    let members = &request["properties"];
    assert_eq!(members["customer"], scalars::word());
    let word = &schemas["ShopRawRequest"]["properties"]["word"];
    assert_eq!(*word, scalars::word());
    assert_eq!(members["order"], types::reference("OrderInput"));
    assert_eq!(schemas["OrderInput"]["additionalProperties"], false);
    assert!(schemas["Order"]["additionalProperties"].is_null());
    assert_eq!(members["gift"]["anyOf"][0]["type"][0], "boolean");
    assert!(members["hold_for"].is_object());
    assert_eq!(schema(&place["responses"]["200"])["type"], "string");
    let rejection = schema(&place["responses"]["409"]);
    assert_eq!(rejection, types::reference("ShopPlaceRejection"));
    let code = &schemas["ShopPlaceRejection"]["properties"]["plugin_code"];
    assert_eq!(code["anyOf"][0]["enum"], json!(["sold_out", "duplicate"]));
}

#[test]
fn components_describe_what_clients_see() {
    let document = of_plugin(shop());
    let schemas = &document["components"]["schemas"];
    let order = &schemas["Order"]["properties"];
    assert_eq!(order["created"]["format"], "date-time");
    assert_eq!(order["seats"]["type"], "object");
    assert_eq!(order["marks"]["type"], "array");
    let required = schemas["Order"]["required"].as_array().unwrap();
    assert!(required.contains(&json!("id")) && !required.contains(&json!("ticket")));
    assert_eq!(
        schemas["Status"]["oneOf"][1],
        types::reference("StatusPaid")
    );
    assert_eq!(schemas["StatusPaid"]["required"], json!(["paid"]));
    let row = &schemas["ShopOrdersRow"]["properties"];
    assert!(row["id"].is_object() && row["card"].is_null());
    assert!(schemas["Entry"].is_null(), "its table is not watchable");
    assert!(document["paths"]["/livez"].is_null());
}

#[test]
fn only_names_that_collide_get_a_prefix() {
    let document = with(fixed(), &[depot(), shop()]);
    let schemas = &document["components"]["schemas"];
    for name in ["ShopOrder", "DepotOrder", "ShopNode", "Status", "PageOrder"] {
        assert!(schemas[name].is_object(), "{name}");
    }
    assert!(schemas["Order"].is_null());
    assert_eq!(schemas["Node"], fixed()["components"]["schemas"]["Node"]);
    let id = |path: &str| &document["paths"][path]["post"]["operationId"];
    assert_eq!(id("/v1/call/depot/a-b"), "depot_a_b");
    assert_eq!(id("/v1/call/depot/a_b"), "depot_a_b2");
}
