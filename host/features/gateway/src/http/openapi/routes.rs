//! The operation of a plugin's route: where it takes its arguments, and all that it can answer.

use std::collections::BTreeMap;

use hostd_schema::route::Source;
use hostd_schema::{Argument, Command, Kind, Route, Schema, Type};
use serde_json::{Value, json};

use super::scalars::Place;
use super::types::{Types, Usage, reference};
use crate::http::route::content;

/// The statuses of hostd's own errors that clients should expect. The ranges cover limits and failures.
const ERRORS: [&str; 7] = ["400", "401", "403", "404", "409", "4XX", "5XX"];

/// The answers with which any call can fail.
pub(super) fn errors() -> Value {
    let error = json!({ "$ref": "#/components/responses/Error" });
    ERRORS
        .into_iter()
        .map(|status| (status, error.clone()))
        .collect()
}

pub(super) fn operation(
    plugin: &Schema,
    command: &Command,
    route: &Route,
    types: &Types<'_>,
) -> Value {
    let mut operation = json!({
        "tags": [plugin.name],
        "summary": command.summary,
        "responses": responses(plugin, command, route, types),
    });
    let mut parameters = Vec::new();
    if route.signature.is_some() {
        operation["security"] = json!([]);
        operation["description"] = "Takes only signed deliveries of a webhook.".into();
    } else if command.writes && !route.headers.iter().any(|name| name == "idempotency-key") {
        parameters.push(json!({ "$ref": "#/components/parameters/idempotency" }));
    }
    if command.is_cross_origin() && route.signature.is_none() {
        operation["security"] = json!([{}, { "bearer": [] }]);
        operation["description"] =
            "Takes posts from pages of any origin, and ignores the cookie.".into();
    }
    for argument in &command.arguments {
        let (place, name) = match route.source(argument) {
            Source::Path(name) => ("path", name.to_owned()),
            Source::Header(name) => ("header", name.to_owned()),
            Source::Query => ("query", argument.json_name()),
            Source::RawQuery | Source::LoginToken => continue,
            Source::Body => {
                let json = types.of(&argument.ty, Usage::of_body(command, route));
                let mut body = body(plugin, argument, &json);
                let mut notes = Vec::new();
                if takes_forms(plugin, route, argument) {
                    notes.push("An HTML form can post the same fields.".to_owned());
                    // Some generators of clients would prefer the form, which has no null.
                    if command.is_cross_origin() {
                        body["content"]["application/x-www-form-urlencoded"] =
                            json!({ "schema": json });
                    }
                }
                notes.extend(
                    plugin
                        .body_bytes_max(command)
                        .map(|max| format!("At most {max} bytes.")),
                );
                if !notes.is_empty() {
                    body["description"] = notes.join(" ").into();
                }
                operation["requestBody"] = body;
                continue;
            }
        };
        let mut parameter = parameter(plugin, argument, place, types);
        parameter["name"] = name.into();
        let is_bool = *plugin.resolve(&argument.ty) == Type::Bool;
        if place == "query" && (is_bool || plugin.ignores_empty(route, argument)) {
            parameter["allowEmptyValue"] = true.into();
        }
        parameters.push(parameter);
    }
    operation["parameters"] = parameters.into();
    operation
}

/// Whether an HTML form can give every field of a body. A form can only be posted.
fn takes_forms(plugin: &Schema, route: &Route, argument: &Argument) -> bool {
    let is_flat = |ty: &Type| {
        let inner = plugin.reachable([ty]);
        let lists = inner.iter().filter(|it| matches!(it, Type::List(_)));
        let is_nested =
            |it: &&Type| !matches!(plugin.resolve(it), Type::List(_)) && plugin.is_compound(it);
        lists.count() <= 1 && !inner.iter().any(is_nested)
    };
    route.method == "POST"
        && route.signature.is_none()
        && matches!(plugin.resolve(&argument.ty), Type::Record(all) if all.iter().all(|it| is_flat(&it.ty)))
}

fn body(plugin: &Schema, argument: &Argument, json: &Value) -> Value {
    let is_needed = argument.kind == Kind::Required;
    let mut bytes = json!({ "type": "string", "format": "binary" });
    // An empty body is empty text, or no bytes.
    match plugin.resolve(&argument.ty) {
        Type::Text => json!({ "content": { "text/plain": { "schema": { "type": "string" } } } }),
        Type::Bytes => json!({ "content": { "application/octet-stream": { "schema": bytes } } }),
        Type::FixedBytes(length) => {
            (bytes["minLength"], bytes["maxLength"]) = (json!(length), json!(length));
            json!({ "required": is_needed, "content": { "application/octet-stream": { "schema": bytes } } })
        }
        _ => json!({ "required": is_needed, "content": content(json) }),
    }
}

fn parameter(plugin: &Schema, argument: &Argument, place: &str, types: &Types<'_>) -> Value {
    let is_needed = matches!(argument.kind, Kind::Required | Kind::Repeated) && !argument.optional;
    let items = plugin.query_items(argument);
    let mut value = types.word(items.unwrap_or(&argument.ty), Place::Parameter);
    let required = place == "path" || (is_needed && items.is_none());
    let mut parameter = json!({ "in": place, "required": required });
    if items.is_some() || argument.kind == Kind::Repeated {
        parameter["schema"] =
            json!({ "type": "array", "items": value, "minItems": u8::from(required) });
    } else if plugin.is_compound(&argument.ty) {
        parameter["content"] = content(&value);
    } else {
        if place == "path" && value == json!({ "type": "string" }) {
            value["minLength"] = 1.into();
        }
        parameter["schema"] = value;
    }
    parameter
}

fn responses(plugin: &Schema, command: &Command, route: &Route, types: &Types<'_>) -> Value {
    let usage = Usage::of_answer(route);
    let is_untyped = plugin.replies_with_response(command);
    let anything = json!({ "*/*": {} });
    let mut responses = if is_untyped {
        json!({ "default": { "description": "The plugin chooses the status, the type and the body", "content": anything } })
    } else {
        errors()
    };
    if !is_untyped {
        let ty = plugin.route_body(command);
        let has_body = *plugin.resolve(ty) != Type::Unit;
        let done = json!({ "description": "Done" });
        for status in route.success_statuses(has_body) {
            responses[status.to_string()] = if has_body {
                json!({ "description": "The reply", "content": content(&types.of(ty, usage)) })
            } else {
                done.clone()
            };
        }
        if *plugin.resolve(ty) == Type::Any && route.statuses.is_empty() {
            responses["204"] = done;
        }
        if route.method == "GET" && responses["200"].is_object() {
            responses["206"] =
                json!({ "description": "The bytes that `Range` asks for", "content": anything });
            responses["304"] =
                json!({ "description": "The answer still has the tag in `If-None-Match`" });
        }
    }
    let mut declared = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for rejection in &route.rejections {
        let (codes, bodies) = declared.entry(rejection.status).or_default();
        codes.push(rejection.code.as_str());
        let body = rejection.body.iter().map(|ty| types.of(ty, usage));
        bodies.extend(
            body.filter(|body| !bodies.contains(body))
                .collect::<Vec<_>>(),
        );
    }
    for (status, (codes, mut bodies)) in declared {
        // hostd, or an untyped response, can have the same status.
        bodies.push(if is_untyped {
            json!({})
        } else {
            reference("Error")
        });
        let mut content = content(&json!({ "anyOf": bodies }));
        if is_untyped {
            content["*/*"] = json!({});
        }
        responses[status.to_string()] =
            json!({ "description": format!("Rejected: {}", codes.join(", ")), "content": content });
    }
    responses
}
