//! Requests that come through a reverse proxy: finds their client, and removes the path prefix before they are routed.

use std::net::IpAddr;
use std::sync::Arc;

use axum::response::{IntoResponse as _, Redirect, Response};
use hyper::header::{FORWARDED, HeaderName, HeaderValue};
use hyper::{Method, Request, Uri, Version};

use super::refused::other_method;
use super::request::Connection;
use crate::Proxies;

/// The only header whose addresses are believed. A proxy passes on those that it does not set, as the client wrote them.
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The sender of a request that names another client, unless a trusted proxy has passed it on.
pub(super) fn untrusted_proxy<B>(
    proxies: &Proxies,
    request: &Request<B>,
    connection: &Connection,
) -> Option<IpAddr> {
    let (headers, peer) = (request.headers(), &connection.peer);
    let names_client = headers.contains_key(X_FORWARDED_FOR) || headers.contains_key(FORWARDED);
    (names_client && !peer.is_forwarded && !proxies.trusts(peer.from.ip())).then(|| peer.from.ip())
}

/// Notes in a copy of `connection` whether this request was forwarded, and for whom.
pub(super) fn find_client<B>(
    proxies: &Proxies,
    request: &Request<B>,
    connection: &mut Arc<Connection>,
) {
    let headers = request.headers();
    if headers.keys().any(shows_forwarding) {
        let peer = &mut Arc::make_mut(connection).peer;
        let lines = headers.get_all(X_FORWARDED_FOR).into_iter();
        let client = proxies.client_address(peer.from, lines.map(HeaderValue::as_bytes));
        peer.has_direct_tls = false;
        peer.forward_for(client, request.version() < Version::HTTP_2);
    }
}

/// Whether proxies add this header. It counts from any sender, because it only takes rights away.
fn shows_forwarding(name: &HeaderName) -> bool {
    const STARTS: [&str; 4] = ["forwarded", "x-forwarded", "x-original-", "x-envoy-"];
    const ENDS: [&str; 4] = ["real-ip", "client-ip", "clientip", "connecting-ip"];
    let name = name.as_str();
    matches!(name, "via" | "cdn-loop")
        || STARTS.into_iter().any(|start| name.starts_with(start))
        || ENDS.into_iter().any(|end| name.ends_with(end))
}

/// The target without the path prefix of a public URL; `None` if it lies under none.
pub(super) fn without_prefix(proxies: &Proxies, target: &Uri) -> Option<Uri> {
    let prefix = proxies.prefix_of(target.path());
    if prefix.is_empty() || prefix == target.path() {
        return None;
    }
    let rest = target.path_and_query()?.as_str().strip_prefix(prefix)?;
    let mut parts = target.clone().into_parts();
    parts.path_and_query = Some(rest.parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// `GET /PREFIX`: the dashboard's relative links need a slash after it. Without a host, the answer suits any proxy.
pub(super) fn add_slash<B>(proxies: &Proxies, request: &Request<B>) -> Option<Response> {
    let path = request.uri().path();
    if path.is_empty() || proxies.prefix_of(path) != path {
        return None;
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Some(other_method(request.method(), "GET,HEAD"));
    }
    let target = match request.uri().query() {
        Some(query) => format!("{path}/?{query}"),
        None => format!("{path}/"),
    };
    Some(Redirect::temporary(&target).into_response())
}
