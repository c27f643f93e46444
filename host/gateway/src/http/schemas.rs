//! `/v1/schema/{plugin}`: the schemas of plugins, for clients that may list the commands.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::response::Response;
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use hostd_schema::Schema;
use hyper::StatusCode;

use super::answer;
use super::named::schema_of;
use super::refused::Refused;
use crate::context::Shared;
use crate::shown::word;
use crate::{Caller, Service, parse};

/// `GET /v1/schema/{plugin}`.
pub(super) async fn show<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Response, Refused> {
    let plugin = request.uri().path().strip_prefix("/v1/schema/");
    let plugin = parse::name(plugin.unwrap_or_default())?;
    let schema = one(&shared.service, &caller, &plugin).await?;
    Ok(answer::document(&*schema))
}

/// The schemas of all plugins.
pub(super) async fn all(
    service: &impl Service,
    caller: &Caller,
) -> Result<Vec<Arc<Schema>>, Refused> {
    let NodeResponse::Commands(plugins) = service.handle(caller, NodeRequest::Commands).await?
    else {
        return Err(Refused::misunderstood());
    };
    let schemas = plugins.iter().map(|plugin| service.schema(&plugin.name));
    Ok(schemas.flatten().collect())
}

/// The schema of one plugin.
pub(super) async fn one(
    service: &impl Service,
    caller: &Caller,
    plugin: &str,
) -> Result<Arc<Schema>, Refused> {
    // This request checks the caller's rights.
    service.handle(caller, NodeRequest::Commands).await?;
    if let Some(schema) = schema_of(service, plugin) {
        return Ok(schema);
    }
    // The plugin may be newer than this node's state.
    service.catch_up(parse::TIMEOUT_MS).await?;
    schema_of(service, plugin).ok_or_else(|| {
        let message = format!("no plugin is named '{}'", word(plugin.as_bytes()));
        Refused::new(StatusCode::NOT_FOUND, "not_found", message)
    })
}
