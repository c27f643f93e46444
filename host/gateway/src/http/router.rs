//! Maps routes to the functions that serve them.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use hyper::{Method, StatusCode};

use super::admit::admit;
use super::identity::{SOCKET, identify};
use super::refused::other_method;
use super::{
    app, calls, cors, dashboard, forwarded, health, keys, live, members, metrics, openapi,
    operations, socket, watch,
};
use crate::context::Shared;
use crate::refused::Refused;
use crate::{PublicUrl, Service};

/// All routes, with the middleware for every request.
pub(super) fn router<S: Service>(shared: Arc<Shared<S>>) -> Router {
    let origins = Arc::clone(&shared.cors);
    let router = operations::routes::<S>()
        .fold(Router::new(), |router, it| {
            router.route(it.path, it.handler)
        })
        .route(
            "/v1/call/{plugin}/{command}",
            get(calls::read::<S>)
                .post(calls::call::<S>)
                .fallback(calls::other::<S>),
        )
        .route(
            "/keys/{*key}",
            get(keys::get::<S>)
                .post(keys::set::<S>)
                .put(keys::set::<S>)
                .delete(keys::delete::<S>),
        )
        .route("/app/{*target}", any(app::serve::<S>))
        .route("/cluster/join", post(members::join::<S>))
        .route("/cluster/leave", post(members::leave::<S>))
        .route("/openapi.json", get(openapi::document::<S>))
        .route("/metrics", get(metrics::metrics::<S>))
        .route("/", get(dashboard::page))
        .route("/dashboard/{file}", get(dashboard::file))
        .route("/v1/watch/{plugin}", get(watch::watch::<S>))
        .route("/v1/live/{plugin}/{command}", get(live::subscribe::<S>))
        .route(SOCKET, get(socket::open::<S>))
        .route("/livez", get(health::live))
        .route("/readyz", get(health::ready::<S>))
        .fallback(unknown)
        .method_not_allowed_fallback(other_method)
        .layer(from_fn_with_state(shared.clone(), identify::<S>));
    let urls = &shared.proxies.public_urls;
    let prefixes: BTreeSet<_> = urls.iter().map(PublicUrl::prefix).collect();
    let router = prefixes
        .into_iter()
        .filter(|prefix| !prefix.is_empty())
        .fold(router, |router, prefix| {
            router.route(prefix, get(forwarded::add_slash))
        })
        .layer(from_fn_with_state(shared.clone(), admit::<S>))
        .with_state(shared);
    if origins.is_empty() {
        return router;
    }
    router.layer(from_fn_with_state(origins, cors::share))
}

async fn unknown(request: Request) -> Response {
    // `OPTIONS *` is about the server as a whole (RFC 9110, section 9.3.7).
    if request.method() == Method::OPTIONS && request.uri().path() == "*" {
        return StatusCode::NO_CONTENT.into_response();
    }
    Refused::not_found("no such route; /openapi.json lists all routes").into_response()
}
