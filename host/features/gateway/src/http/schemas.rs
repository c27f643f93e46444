//! `/v1/schema/{plugin}`: the schemas of plugins, for clients that may list the commands.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use hostd_schema::Schema;
use serde_json::json;

use super::answer;
use super::client::HttpClient;
use super::route::Route;
use crate::call::named::schema_of;
use crate::refused::Refused;
use crate::shown::word;
use crate::{Service, parse};

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let schema = json!({ "type": "object", "additionalProperties": true });
    vec![
        Route::get("/v1/schema/{plugin}", show::<S>)
            .named(
                "schema",
                "Show the schema of a plugin: its commands, tables, topics and types",
            )
            .answer("The schema", &schema)
            .tagged(),
    ]
}

async fn show<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let plugin = request.uri().path().strip_prefix("/v1/schema/");
    let plugin = parse::name(plugin.unwrap_or_default())?;
    let schema = one(&client, &plugin).await?;
    Ok(answer::document(&*schema))
}

/// The schemas of all plugins.
pub(super) async fn all<S: Service>(client: &HttpClient<S>) -> Result<Vec<Arc<Schema>>, Refused> {
    let (service, plugins) = (&client.shared.service, client.commands().await?);
    let schemas = plugins.iter().map(|plugin| service.schema(&plugin.name));
    Ok(schemas.flatten().collect())
}

/// The schema of one plugin.
pub(super) async fn one<S: Service>(
    client: &HttpClient<S>,
    plugin: &str,
) -> Result<Arc<Schema>, Refused> {
    let service = &client.shared.service;
    // This request checks the caller's rights.
    client.commands().await?;
    if let Some(schema) = schema_of(service, plugin) {
        return Ok(schema);
    }
    // The plugin may be newer than this node's state.
    service.catch_up(parse::TIMEOUT_MS).await?;
    schema_of(service, plugin).ok_or_else(|| {
        let message = format!("no plugin is named '{}'", word(plugin.as_bytes()));
        Refused::not_found(message)
    })
}
