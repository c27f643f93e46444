//! The origin of a site. It decides by a list what a request reaches there: the routes and calls of one plugin, the WebSocket, and
//! the health checks. Every other path is that of a page, so no other route of the node can be reached.

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::{IntoResponse, Redirect, Response};
use hostd_protocol::site::{Site, below};
use hyper::header::{HeaderName, HeaderValue, LOCATION, STRICT_TRANSPORT_SECURITY};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri};
use serde_json::{Value, json};

use super::client::HttpClient;
use super::refused::other_method;
use super::request::RequestContext;
use super::sandbox::APP;
use super::site_login::Visit;
use super::{answer, health, identity, openapi, pages, schemas};
use crate::Service;
use crate::context::Shared;
use crate::refused::Refused;
use crate::sites::{host_of, is_loopback, is_own_plugin};
use crate::tcp_client::TcpClient;

/// How long a node that lacks a file waits for the newest deploy, which another node may serve already.
const CATCH_UP_MS: u32 = 1_000;

const OPENAPI: &str = "/openapi.json";

/// What answers a request.
pub(super) enum Target {
    /// A route of the node.
    Route,
    /// [`answer`], with the site after its plugin's name.
    Site(Box<Found>),
}

pub(super) type Found = Result<(String, Arc<Site>), Refused>;

/// Finds what answers a request. For a route of the plugin, the request gets the path that it has on the node's origin.
pub(super) fn enter<S: Service>(
    shared: &Shared<S>,
    request: &mut Request,
) -> (Target, Option<Arc<Visit>>) {
    let named = shared
        .sites
        .find(request)
        .and_then(|it| it.plugin.as_deref());
    let found = shared
        .service
        .site(named)
        .map_err(Refused::from)
        .and_then(|site| {
            site.ok_or_else(|| {
                Refused::not_found(
                    "no site is deployed here; add [site] to app.toml, and run `hostctl deploy`",
                )
            })
        });
    let Ok((plugin, site)) = &found else {
        return (Target::Site(Box::new(found)), None);
    };
    let path = request.uri().path();
    let visit =
        |request: &Request| Some(Arc::new(Visit::new(shared, (plugin, &site.api), request)));
    let mut called = ["/v1/call/", "/v1/live/", "/v1/watch/"]
        .into_iter()
        .filter_map(|it| path.strip_prefix(it));
    let is_called = called.any(|rest| {
        !rest.contains('%') && is_own_plugin(plugin, rest.split('/').next().unwrap_or_default())
    });
    if is_called || path == identity::SOCKET {
        return (Target::Route, visit(request));
    }
    let is_health = matches!(path, "/livez" | "/readyz");
    // The client libraries use the second path.
    let own = format!("{APP}{plugin}");
    let route = below(path, &site.api).or_else(|| below(path, &own));
    let route = route.filter(|rest| !rest.is_empty() && !is_health);
    if let Some(uri) = route.and_then(|rest| with_path(request.uri(), &format!("{own}{rest}"))) {
        let visit = visit(request);
        *request.uri_mut() = uri;
        return (Target::Route, visit);
    }
    let visit = (path == OPENAPI && !site.files.contains_key(OPENAPI)).then(|| visit(request));
    (Target::Site(Box::new(found)), visit.flatten())
}

/// Tells a browser to use only HTTPS for a year (RFC 6797). That binds all ports of the host name, so a site on another port
/// than 443 does not ask for it: it may share its name with programs that have no TLS.
pub(super) fn hsts(peer: &TcpClient, request: &Request) -> Option<(HeaderName, HeaderValue)> {
    if !(peer.is_site && peer.has_direct_tls) {
        return None;
    }
    let host = host_of(request);
    let name = host
        .strip_suffix(":443")
        .unwrap_or(host)
        .trim_end_matches('.');
    // What has a colon is another port, or an IPv6 address.
    let is_name = !name.is_empty() && !name.contains(':') && name.parse::<Ipv4Addr>().is_err();
    let year = HeaderValue::from_static("max-age=31536000");
    (is_name && !is_loopback(name)).then_some((STRICT_TRANSPORT_SECURITY, year))
}

fn with_path(uri: &Uri, path: &str) -> Option<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(with_query(path, uri).parse().ok()?);
    Uri::from_parts(parts).ok()
}

fn with_query(path: &str, uri: &Uri) -> String {
    uri.query()
        .map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"))
}

/// Answers a request that is not for the plugin.
pub(super) async fn answer<S: Service>(
    context: RequestContext<S>,
    found: Found,
    request: Request,
) -> Response {
    match request.uri().path() {
        "/livez" => health::live(context, request).await.into_response(),
        // The reasons are for operators.
        "/readyz" => match health::ready(context, request).await.status() {
            StatusCode::OK => "ok\n".into_response(),
            status => (status, "not ready\n").into_response(),
        },
        _ => {
            let (parts, _) = request.into_parts();
            page(context, found, &parts).await.into_response()
        }
    }
}

async fn page<S: Service>(
    context: RequestContext<S>,
    found: Found,
    parts: &Parts,
) -> Result<Response, Refused> {
    let service = &context.shared.service;
    if context.connection.peer.certificate.is_none()
        && service.is_closed_to(false)
        && let Some(reason) = service.anonymous().closed
    {
        return Err(Refused::forbidden(reason));
    }
    let ((plugin, mut site), path) = (found?, parts.uri.path());
    if context.visit.is_some() && parts.method.is_safe() {
        return document(context, (&plugin, &site.api), parts).await;
    }
    let with_slash =
        || Redirect::temporary(&with_query(&format!("{path}/"), &parts.uri)).into_response();
    if path == site.api {
        return Ok(with_slash());
    }
    let is_read = matches!(parts.method, Method::GET | Method::HEAD);
    if is_read
        && matches!(
            pages::find(&site, parts),
            None | Some(pages::Found::Missing(_))
        )
        && service.outage().is_none()
        && service.catch_up(CATCH_UP_MS).await.is_ok()
    {
        site = service.site(Some(&plugin))?.map_or(site, |it| it.1);
    }
    match pages::find(&site, parts) {
        None if site.files.is_empty() => Err(Refused::not_found(format!(
            "this site has no pages, only its API under {}/; with hostd dev, open the dev server of your front end",
            site.api
        ))),
        Some(pages::Found::Missing(page)) if is_read => {
            Ok(pages::send_missing(&context.shared, &site, page, parts))
        }
        None | Some(pages::Found::Missing(_)) => Err(Refused::not_found("no such file")),
        Some(pages::Found::Folder) => Ok(with_slash()),
        Some(pages::Found::File(page)) if is_read => {
            Ok(pages::send(&context.shared, &site, page, parts))
        }
        Some(pages::Found::Redirect(status, location)) if is_read => {
            Ok((status, [(LOCATION, location)]).into_response())
        }
        Some(pages::Found::File(_) | pages::Found::Redirect(..)) => {
            Ok(other_method(&parts.method, "GET,HEAD"))
        }
    }
}

/// The plugin's routes in OpenAPI, for a client that may list commands.
async fn document<S: Service>(
    mut context: RequestContext<S>,
    (plugin, api): (&str, &str),
    parts: &Parts,
) -> Result<Response, Refused> {
    identity::add_identity(&mut context, parts).await?;
    let cookie = context.visit.as_ref().map(|visit| visit.name.clone());
    let client = HttpClient::try_from(context)?;
    let mut document = openapi::of_plugin(schemas::one(&client, plugin).await?);
    let prefix = format!("{APP}{plugin}");
    if let Value::Object(paths) = document["paths"].take() {
        let routes = paths
            .into_iter()
            .filter_map(|(path, item)| Some((below(&path, &prefix)?.to_owned(), item)));
        document["paths"] = Value::Object(routes.collect());
    }
    // Passwords and certificates do not count on a site.
    document["security"] = json!([{}, { "bearer": [] }, { "cookie": [] }]);
    document["components"]["securitySchemes"] = json!({
        "bearer": { "type": "http", "scheme": "bearer" },
        "cookie": { "type": "apiKey", "in": "cookie", "name": cookie },
    });
    // It is relative to the document's URL, and so is right behind any proxy.
    document["servers"] = json!([{ "url": api }]);
    Ok(answer::document(&document))
}
