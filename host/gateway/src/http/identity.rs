//! Identifies the client of each request, and refuses requests that a foreign web page makes in its name.
//!
//! Any page can make a browser send requests. The browser adds its user's certificate or password, and may run on this
//! machine, whose clients need not log in. Three rules protect against foreign pages:
//!
//! - No answer has CORS headers, so a page of another origin cannot read it.
//! - Requests that can change something are refused if they come from another origin. Browsers name the origin in such
//!   requests (Fetch, section 3.2 "Origin header").
//! - Against DNS rebinding, where a page's own host name is made to resolve to this node: a client that has not logged
//!   in must use an IP address, `localhost`, or the node's own name as host. No page can have one of these names. A
//!   client that logs in may use any name, because browsers store secrets by host name.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Version};
use tokio::time::sleep;

use super::refused::Refused;
use super::request::Connection;
use crate::auth::{audit_anonymous, audit_refusal, log_in};
use crate::context::Shared;
use crate::shown::word;
use crate::tcp_client::TcpClient;
use crate::{Caller, Service};

/// Routes that need no login: they tell whether the node works, and nothing else.
const OPEN: [&str; 2] = ["/livez", "/readyz"];

/// Delay before a wrong password is answered, to slow down guessing.
const WRONG_PAUSE: Duration = Duration::from_millis(100);

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Identifies the client, or refuses the request.
pub(super) async fn identify<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    request: Request,
    next: Next,
) -> Response {
    if OPEN.contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let (mut parts, body) = request.into_parts();
    match identified(&shared, &parts) {
        Ok(caller) => {
            parts.extensions.insert(caller);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(refused) => {
            if parts.headers.contains_key(AUTHORIZATION) {
                sleep(WRONG_PAUSE).await;
            }
            refused.into_response()
        }
    }
}

fn identified<S: Service>(shared: &Shared<S>, parts: &Parts) -> Result<Caller, Refused> {
    let service = &shared.service;
    let Some(Connection { peer, .. }) = parts.extensions.get::<Connection>() else {
        return Err(Refused::misunderstood());
    };
    let what = || format!("{} {}", parts.method, parts.uri.path());
    let noted = |refused: Refused| {
        let name = peer.certificate.as_ref().map_or("", |who| &who.identity);
        audit_refusal(service, peer.from, name, &what(), &refused.message);
        refused
    };
    let anonymous = service.anonymous();
    if peer.certificate.is_none()
        && let Some(reason) = anonymous.closed
    {
        return Err(noted(Refused::forbidden(reason)));
    }
    let host = host(parts)?;
    same_origin(&parts.method, &parts.headers, host).map_err(noted)?;
    if let Some(caller) = authenticated(service, peer, &parts.headers)? {
        return Ok(caller);
    }
    let identity = anonymous.identity.ok_or_else(|| {
        audit_anonymous(service, peer.from, &what());
        Refused::unauthenticated(
            "log in with a client certificate, or with the header Authorization: Bearer TOKEN or Basic user:password",
        )
    })?;
    not_rebound(host, shared.host_name.as_deref()).map_err(noted)?;
    Ok(Caller::new(identity, peer.from))
}

/// The client by its certificate or `Authorization` header; `None` if it has neither.
fn authenticated<S: Service>(
    service: &S,
    peer: &TcpClient,
    headers: &HeaderMap,
) -> Result<Option<Caller>, Refused> {
    if let Some(caller) = &peer.certificate {
        return Ok(Some(caller.clone()));
    }
    let Some(credentials) = headers.get(AUTHORIZATION) else {
        return Ok(None);
    };
    let Some(secret) = Secret::parse(credentials.as_bytes()) else {
        let message =
            "the header Authorization must be Bearer TOKEN or Basic base64(user:password)";
        audit_refusal(service, peer.from, "", "authenticate", message);
        return Err(Refused::unauthenticated(message));
    };
    let name = secret.name.as_deref();
    match log_in(service, peer.from, name, &secret.secret) {
        Some(caller) => Ok(Some(caller)),
        None => Err(Refused::unauthenticated(
            "wrong password, token or user name",
        )),
    }
}

/// The contents of an `Authorization` header.
struct Secret {
    name: Option<Vec<u8>>,
    secret: Vec<u8>,
}

impl Secret {
    fn parse(credentials: &[u8]) -> Option<Self> {
        let (scheme, rest) = split_once(credentials, b' ')?;
        let rest = rest.trim_ascii();
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return Some(Self {
                name: None,
                secret: rest.to_owned(),
            });
        }
        if !scheme.eq_ignore_ascii_case(b"basic") {
            return None;
        }
        let pair = STANDARD.decode(rest).ok()?;
        let (name, secret) = split_once(&pair, b':')?;
        Some(Self {
            name: (!name.is_empty()).then(|| name.to_owned()),
            secret: secret.to_owned(),
        })
    }
}

fn split_once(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

/// The host that the request names, with its port. Only HTTP/1.0 may name none.
fn host(parts: &Parts) -> Result<Option<&str>, Refused> {
    if let Some(authority) = parts.uri.authority() {
        return Ok(Some(authority.as_str()));
    }
    let mut hosts = parts.headers.get_all(HOST).iter();
    let (first, second) = (hosts.next(), hosts.next());
    let first = match first {
        None if parts.version < Version::HTTP_11 => return Ok(None),
        first => first.and_then(|host| host.to_str().ok()),
    };
    match (first, second) {
        (Some(host), None) => Ok(Some(host)),
        _ => Err(Refused::invalid(
            "a request must have exactly one header Host",
        )),
    }
}

/// Refuses requests that can change something and come from a page of another origin.
fn same_origin(method: &Method, headers: &HeaderMap, host: Option<&str>) -> Result<(), Refused> {
    if method.is_safe() {
        return Ok(());
    }
    let foreign = || {
        Err(Refused::forbidden(
            "the request comes from a web page of another origin, which may only read",
        ))
    };
    if let Some(origin) = headers.get(ORIGIN) {
        let origin = origin.to_str().unwrap_or_default();
        let own = origin.split_once("://").map(|(_, authority)| authority);
        let same = match (own, host) {
            (Some(own), Some(host)) => own.eq_ignore_ascii_case(host),
            _ => false,
        };
        if !same {
            return foreign();
        }
    }
    match headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes) {
        None | Some(b"same-origin" | b"none") => Ok(()),
        Some(_) => foreign(),
    }
}

/// Refuses host names that a foreign page could have made resolve to this node.
fn not_rebound(host: Option<&str>, own: Option<&str>) -> Result<(), Refused> {
    // Browsers always name the host.
    let Some(host) = host else { return Ok(()) };
    let name = without_port(host);
    let is_address = name.parse::<IpAddr>().is_ok()
        || name
            .strip_prefix('[')
            .and_then(|name| name.strip_suffix(']'))
            .is_some_and(|name| name.parse::<Ipv6Addr>().is_ok());
    let known = is_address
        || name.eq_ignore_ascii_case("localhost")
        || own.is_some_and(|own| own.eq_ignore_ascii_case(name));
    if known {
        return Ok(());
    }
    Err(Refused::forbidden(format!(
        "this node does not know '{}' as its own name; use its IP address, start it with --advertise NAME:PORT, or log in",
        word(name.as_bytes())
    )))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_read_from_both_schemes() {
        let parse =
            |text: &str| Secret::parse(text.as_bytes()).map(|found| (found.name, found.secret));
        let some = |name: Option<&str>, secret: &str| Some((name.map(Vec::from), secret.into()));
        assert_eq!(parse("Bearer abc"), some(None, "abc"));
        assert_eq!(parse("bearer  abc "), some(None, "abc"));
        assert_eq!(parse("Bearer größe"), some(None, "größe"));
        let basic = |pair: &str| parse(&format!("Basic {}", STANDARD.encode(pair)));
        assert_eq!(basic("ann:pass:word"), some(Some("ann"), "pass:word"));
        assert_eq!(basic(":word"), some(None, "word"));
        assert_eq!(basic("word"), None);
        assert_eq!(parse("Basic !!"), None);
        assert_eq!(parse("Digest x"), None);
        assert_eq!(parse("Bearer"), None);
    }

    #[test]
    fn pages_of_other_origins_change_nothing() {
        let asks = |method: Method, name: HeaderName, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_str(value).unwrap());
            same_origin(&method, &headers, Some("node:11001")).is_ok()
        };
        assert!(asks(Method::POST, ORIGIN, "http://node:11001"));
        assert!(asks(Method::POST, ORIGIN, "https://NODE:11001"));
        assert!(asks(Method::GET, ORIGIN, "http://evil"));
        for origin in ["http://evil", "http://node", "http://node:3000", "null", ""] {
            assert!(!asks(Method::POST, ORIGIN, origin), "{origin}");
            assert!(!asks(Method::DELETE, ORIGIN, origin), "{origin}");
        }
        assert!(!asks(Method::PUT, SEC_FETCH_SITE, "cross-site"));
        assert!(asks(Method::PUT, SEC_FETCH_SITE, "none"));
        assert!(same_origin(&Method::POST, &HeaderMap::new(), None).is_ok());
    }

    #[test]
    fn a_client_that_has_not_logged_in_must_use_a_name_that_cannot_be_rebound() {
        let asks = |host: &str| not_rebound(Some(host), Some("db.example")).is_ok();
        for host in [
            "127.0.0.1:11001",
            "127.0.0.1",
            "[::1]:11001",
            "[::1]",
            "localhost:1",
        ] {
            assert!(asks(host), "{host}");
        }
        assert!(asks("LOCALHOST") && asks("DB.example:11001"));
        for host in [
            "evil",
            "evil:11001",
            "localhost.evil:1",
            "db.example.evil",
            "[evil]",
            "",
        ] {
            assert!(!asks(host), "{host}");
        }
        assert!(not_rebound(None, None).is_ok());
        assert!(not_rebound(Some("db.example"), None).is_err());
    }
}
