//! `/openapi.json`: describes the HTTP interface in OpenAPI 3.1: the fixed routes, and a typed operation for each command.
//! Everything about a plugin comes from its schema.

mod names;
mod routes;
mod scalars;
#[cfg(test)]
mod tests;
mod types;

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use hostd_schema::{Command, Kind, Schema, Type};
use serde_json::{Map, Value, json};

use self::names::Names;
use self::scalars::Place;
use self::types::{Types, Usage};
use super::client::HttpClient;
use super::route::content;
use super::{answer, operations, schemas};
use crate::refused::Refused;
use crate::shown::word;
use crate::{Service, parse};

/// The document without plugins and without the routes of [`operations`].
const FIXED: &str = include_str!("openapi/fixed.json");

/// What the document of one plugin keeps of the fixed part.
const KEPT: [(&str, &[&str]); 3] = [
    ("/paths", &["/v1/watch/{plugin}"]),
    ("/components/responses", &["Error", "Reply"]),
    (
        "/components/schemas",
        &["Error", "NonFiniteNumber", "ReadConsistency"],
    ),
];

/// `GET /openapi.json`, and `GET /openapi.json?plugin=NAME`.
pub(super) async fn document<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    // Other parameters are ignored: tools add some to get past caches.
    let pairs = parse::distinct_pairs(request.uri().query(), |name| name != b"plugin")?;
    let plugin = pairs.into_iter().find(|(name, _)| name == b"plugin");
    let mut document = match plugin {
        Some((_, name)) => of_plugin(schemas::one(&client, &word(&name)).await?),
        None => with(of_host::<S>(), &schemas::all(&client).await?),
    };
    let urls = &client.shared.proxies.public_urls;
    if !urls.is_empty() {
        let servers = urls.iter().map(|url| json!({ "url": url.to_string() }));
        document["servers"] = servers.collect();
    }
    Ok(answer::document(&document))
}

fn fixed() -> Value {
    serde_json::from_str(FIXED).expect("the fixed part is JSON")
}

/// The document without plugins.
fn of_host<S: Service>() -> Value {
    let mut document = fixed();
    for route in operations::routes::<S>() {
        document["paths"][route.path][route.method.to_ascii_lowercase()] = route.description;
    }
    document
}

/// The document for a client of one plugin.
pub(super) fn of_plugin(schema: Arc<Schema>) -> Value {
    let mut document = fixed();
    for (place, kept) in KEPT {
        if let Some(Value::Object(members)) = document.pointer_mut(place) {
            members.retain(|name, _| kept.contains(&name.as_str()));
        }
    }
    if let Some(tags) = document["tags"].as_array_mut() {
        tags.retain(|tag| tag["name"] == "cluster");
    }
    document["info"]["title"] = json!(schema.name);
    document["info"]["summary"] = json!(schema.summary);
    document["info"]["version"] = json!(schema.version);
    with(document, &[schema])
}

/// Adds plugins to a document.
fn with(mut document: Value, plugins: &[Arc<Schema>]) -> Value {
    let taken = document["components"]["schemas"].as_object();
    let mut components = Names::taken(taken.into_iter().flat_map(Map::keys));
    let all_types = Types::of_all(plugins, &mut components);
    let mut builder = Builder {
        document: &mut document,
        components,
        operations: Names::default(),
    };
    for (plugin, types) in plugins.iter().zip(&all_types) {
        builder.plugin(plugin, types);
    }
    document
}

struct Builder<'a> {
    document: &'a mut Value,
    components: Names,
    operations: Names,
}

impl Builder<'_> {
    fn plugin(&mut self, plugin: &Schema, types: &Types<'_>) {
        if let Some(tags) = self.document["tags"].as_array_mut()
            && !tags.iter().any(|tag| tag["name"] == plugin.name)
        {
            tags.push(json!({ "name": plugin.name, "description": plugin.summary }));
        }
        for (name, definition) in types.definitions(&mut self.components) {
            self.document["components"]["schemas"][name] = definition;
        }
        for command in plugin.commands.iter().filter(|it| it.is_for_callers()) {
            let path = format!("/v1/call/{}/{}", plugin.name, command.name);
            let operation = self.operation(plugin, command, types);
            self.document["paths"][&path] = json!({ "post": operation });
            if !command.writes {
                self.document["paths"][&path]["get"] = self.positional(plugin, command);
            }
        }
        for (command, route) in plugin.routes() {
            let path = format!("/app/{}{}", plugin.name, route.path.replace("{*", "{"));
            let mut operation = routes::operation(plugin, command, route, types);
            let name = names::snake(&[&plugin.name, &command.name, "route"]);
            operation["operationId"] = self.operations.take(name).into();
            self.document["paths"][path][route.method.to_ascii_lowercase()] = operation;
        }
        // OpenAPI 3.1 cannot describe the events of a stream, so no operation refers to these.
        for table in plugin.tables.iter().filter(|table| table.watchable) {
            let row = types.watched(&table.row);
            self.component(&[&plugin.name, &table.name, "row"], row);
        }
        for topic in &plugin.topics {
            let payload = types.watched(&topic.payload);
            self.component(&[&plugin.name, &topic.name, "payload"], payload);
        }
    }

    fn operation(&mut self, schema: &Schema, command: &Command, types: &Types<'_>) -> Value {
        let (plugin, request) = (schema.name.as_str(), request(schema, command, types));
        let request = self.component(&[plugin, &command.name, "request"], request);
        let reply = types.of(&command.reply, Usage::OUTPUT);
        let rejection = match command.rejections.as_slice() {
            [] => types::reference("Error"),
            codes => self.component(&[plugin, &command.name, "rejection"], rejection(codes)),
        };
        let mode = if command.writes {
            "idempotency"
        } else {
            "read"
        };
        let mut operation = json!({
            "operationId": self.operations.take(names::snake(&[plugin, &command.name])),
            "tags": [plugin],
            "summary": command.summary,
            "parameters": [
                { "$ref": format!("#/components/parameters/{mode}") },
                { "$ref": "#/components/parameters/timeout" },
            ],
            "requestBody": { "required": true, "content": content(&request) },
            "responses": routes::errors(),
        });
        operation["responses"]["200"] =
            json!({ "description": "The reply", "content": content(&reply) });
        operation["responses"]["409"] =
            json!({ "description": "The command was rejected", "content": content(&rejection) });
        if !command.details.is_empty() {
            operation["description"] = json!(command.details);
        }
        operation
    }

    /// A read also answers `GET`, with the arguments as words and an untyped reply.
    fn positional(&mut self, plugin: &Schema, command: &Command) -> Value {
        let names: Vec<_> = command
            .arguments
            .iter()
            .map(|it| it.name.as_str())
            .collect();
        let description = format!("In this order, with their keywords: {}", names.join(", "));
        let words = json!({ "type": "array", "items": { "type": "string" } });
        let mut operation = json!({
            "operationId": self.operations.take(names::snake(&[&plugin.name, &command.name, "untyped"])),
            "tags": [plugin.name],
            "summary": command.summary,
            "parameters": [
                { "name": "arg", "in": "query", "description": description, "schema": words },
                { "$ref": "#/components/parameters/read" },
                { "$ref": "#/components/parameters/timeout" },
            ],
            "responses": routes::errors(),
        });
        operation["responses"]["200"] = json!({ "$ref": "#/components/responses/Reply" });
        operation["responses"]["304"] =
            json!({ "description": "The reply still has the tag in `If-None-Match`" });
        operation
    }

    /// Adds a schema to the components, and returns a reference to it.
    fn component(&mut self, words: &[&str], schema: Value) -> Value {
        let name = self.components.take(names::pascal(words));
        self.document["components"]["schemas"][&name] = schema;
        types::reference(&name)
    }
}

/// The object with a command's named arguments.
fn request(plugin: &Schema, command: &Command, types: &Types<'_>) -> Value {
    let members = command.arguments.iter().map(|argument| {
        let ty = plugin.resolve(&argument.ty);
        let is_bytes = matches!(ty, Type::Bytes | Type::FixedBytes(_) | Type::Any);
        let value = if is_bytes && (argument.key || argument.unchecked) {
            scalars::word()
        } else {
            types.word(&argument.ty, Place::Argument)
        };
        let (schema, required) = match argument.kind {
            Kind::Required => (value, true),
            Kind::Repeated if argument.optional => {
                (json!({ "type": ["array", "null"], "items": value }), false)
            }
            Kind::Repeated => (
                json!({ "type": "array", "items": value, "minItems": 1 }),
                true,
            ),
            Kind::Optional | Kind::Keyword(_) | Kind::Flag(_) => (types::nullable(&value), false),
        };
        (argument.json_name(), schema, required)
    });
    let mut request = types::object(members);
    request["additionalProperties"] = false.into();
    request
}

/// An error with the plugin's own codes. A plugin can compute further codes, so a client must accept any.
fn rejection(codes: &[String]) -> Value {
    let text = json!({ "type": "string" });
    let code = json!({ "anyOf": [{ "type": "string", "enum": codes }, text] });
    types::object([
        ("code".to_owned(), text.clone(), true),
        ("message".to_owned(), text, true),
        ("plugin_code".to_owned(), code, false),
    ])
}
