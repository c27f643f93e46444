//! Identifies the client of each request, and refuses requests that a foreign web page makes in its name.
//!
//! Any page can make a browser send requests. The browser adds its user's certificate or password, and may run as the
//! node's own user, who need not log in. Three rules protect against foreign pages:
//!
//! - No answer has CORS headers, so a page of another origin cannot read it.
//! - Requests that can change something are refused if they come from another origin. The handshake of a WebSocket is
//!   one of them. Browsers name the origin in such requests (Fetch, section 3.2 "Origin header").
//! - Against DNS rebinding, where a page's own host name is made to resolve to this node: a client that has not logged
//!   in must use an IP address, `localhost`, or a name that the operator has given the node. No foreign page has such a name. A
//!   client that logs in may use any name, because browsers store secrets by host name.
//!
//! The first two do not hold for the origins of `--cors`. Their pages must bring a secret of their own, or are anonymous: what
//! a browser adds by itself, a certificate or a `Basic` password, does not count for them. Nor does it count when any
//! other foreign page, such as a sandboxed one of a plugin, embeds an answer or asks for a plugin's route.
//! A route that is [`CrossOrigin`] takes posts from any page, on the same terms.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_pki::ServerNames;
use hostd_protocol::{CallError, logins};
use hyper::Version;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, REFERER};
use hyper::http::request::Parts;
use tokio::time::sleep;

use super::cors::{CrossOrigin, listed};
use super::request::RequestContext;
use super::sandbox::APP;
use crate::auth::audit_refusal;
use crate::context::Shared;
use crate::login::{
    HostName, Login, Sent, WRONG_PAUSE, by_secret, permit_of, refuse_cleartext, waiting_for_keys,
};
use crate::refused::Refused;
use crate::shown::word;
use crate::sites::{is_loopback, without_port};
use crate::tcp_client::TcpClient;
use crate::{Caller, Credential, Origin, PublicUrl, Service};

/// Routes that need no login: they tell whether the node works, and nothing else.
const OPEN: [&str; 2] = ["/livez", "/readyz"];

/// The route whose client may log in later, with its first message.
pub(super) const SOCKET: &str = "/v1/socket";

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const SEC_FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// Marks the request of a script that asks its user for the login itself.
const X_REQUESTED_WITH: HeaderName = HeaderName::from_static("x-requested-with");

/// Whether the client is identified before the request is routed. Whether the route of a plugin needs a login is known only
/// once it is found.
pub(super) fn is_needed(parts: &Parts) -> bool {
    !OPEN.contains(&parts.uri.path()) && !is_for_plugin(parts)
}

/// The challenge for a page's script (RFC 6750, section 3). With `Basic`, the browser would ask for a password, and store it.
/// Where secrets are refused, no client is invited to send one either.
pub(super) fn only_challenge(peer: &TcpClient, parts: &Parts) -> Option<&'static str> {
    let headers = &parts.headers;
    let credentials = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    if credentials.is_some_and(is_bearer) {
        return Some(r#"Bearer realm="hostd", error="invalid_token""#);
    }
    (!peer.takes_secrets
        || headers.contains_key(X_REQUESTED_WITH)
        || is_for_plugin(parts)
        || is_embedded(headers))
    .then_some(r#"Bearer realm="hostd""#)
}

fn is_for_plugin(parts: &Parts) -> bool {
    let target = parts.uri.path().strip_prefix(APP);
    target.is_some_and(|target| !target.is_empty())
}

/// Whether a browser wants the answer as a part of a page, such as an image. `empty` is the request of a script.
fn is_embedded(headers: &HeaderMap) -> bool {
    let destination = headers.get(SEC_FETCH_DEST).map(HeaderValue::as_bytes);
    !matches!(
        destination,
        None | Some(b"document" | b"iframe" | b"empty" | b"websocket")
    )
}

/// Whether a request is for the dashboard's page or files. They have the login form, and no data.
fn is_static(parts: &Parts) -> bool {
    let path = parts.uri.path();
    parts.method.is_safe() && (path == "/" || path.starts_with("/dashboard/"))
}

/// Gives the request its [`Caller`], or the handshake of a WebSocket its [`Login`].
pub(super) async fn add_identity<S: Service>(
    context: &mut RequestContext<S>,
    parts: &Parts,
) -> Result<(), Refused> {
    let (shared, peer) = (&context.shared, &context.connection.peer);
    let login = waiting_for_keys(|| match &context.visit {
        Some(visit) => visit.login(&shared.service, peer, parts),
        None => login(shared, peer, parts),
    })
    .await;
    let added = login.and_then(|login| add_login(context, parts, login));
    if added.is_err() && parts.headers.contains_key(AUTHORIZATION) {
        sleep(WRONG_PAUSE).await;
    }
    added
}

fn add_login<S: Service>(
    context: &mut RequestContext<S>,
    parts: &Parts,
    login: Login,
) -> Result<(), Refused> {
    if parts.uri.path() == SOCKET {
        context.login = Some(Box::new(login));
    } else if !is_static(parts) {
        let advice = "log in with a client certificate, or with the header Authorization: Bearer TOKEN or Basic user:password";
        let caller = login.into_caller(&context.shared.service, || what(parts), advice)?;
        // The request, and all that it begins, counts for its end user and not for the address.
        if matches!(caller.credential, Some(Credential::Token(_))) {
            let permit = permit_of(&caller, &context.connection.peer.permit)?;
            if !context.memory.0.lock().move_to(&permit) {
                return Err(Refused::overloaded());
            }
        }
        context.caller = Some(caller);
    }
    Ok(())
}

/// A request in the audit log.
fn what(parts: &Parts) -> String {
    format!("{} {}", parts.method, parts.uri.path())
}

fn login<S: Service>(
    shared: &Shared<S>,
    peer: &TcpClient,
    parts: &Parts,
) -> Result<Login, Refused> {
    let (service, headers) = (&shared.service, &parts.headers);
    let noted = |refused: Refused| {
        let name = peer.certificate.as_ref().map_or("", |who| &who.identity);
        audit_refusal(service, peer.from, name, &what(parts), &refused.message);
        refused
    };
    let host = host(parts);
    let public = &shared.proxies.public_urls;
    let is_foreign = is_foreign(headers, host.as_ref().ok().copied().flatten(), public);
    let is_listed = is_foreign && listed(&shared.cors, headers).is_some();
    let is_open = is_listed || parts.extensions.get::<CrossOrigin>().is_some();
    let only_explicit = is_open || (is_foreign && (is_for_plugin(parts) || is_embedded(headers)));
    let certificate = peer.certificate.as_ref().filter(|_| !only_explicit);
    if certificate.is_none()
        && service.is_closed_to(peer.is_forwarded)
        && let Some(reason) = service.anonymous().closed_to(peer.is_forwarded)
    {
        return Err(noted(Refused::forbidden(reason)));
    }
    let host = host?;
    if is_foreign && !is_open {
        only_reads(parts).map_err(noted)?;
    }
    let mut login = Login {
        from: peer.from,
        is_owner: peer.is_owner,
        takes_secrets: peer.takes_secrets,
        is_forwarded: peer.is_forwarded,
        certificate: certificate.cloned(),
        caller: certificate.map(|caller| (caller.clone(), Sent::Ambient)),
        host: HostName::Direct,
        site: None,
    };
    // A stored password that has become wrong must not hide the login form.
    let counts = |sent: &&[u8]| !is_static(parts) && (!only_explicit || is_bearer(sent));
    if let Some(credentials) = authorization(headers).map_err(noted)?.filter(counts) {
        refuse_cleartext(service, peer.from, peer.takes_secrets)?;
        // The service verifies only the credential that gives the identity.
        if let Some(Err(revoked)) = certificate.map(|caller| service.verify(caller)) {
            return Err(noted(CallError::from(revoked).into()));
        }
        let sent = if is_bearer(credentials) {
            Sent::Explicit
        } else {
            Sent::Ambient
        };
        let caller = authenticated(service, peer.from, credentials)?;
        login.add(service, caller, sent)?;
    }
    // Browsers always name the host.
    if login.caller.is_none()
        && let Some(host) = host
    {
        login.host = host_name(shared, &peer.server_names, host, headers);
    }
    Ok(login)
}

/// The value of the header `Authorization`. A proxy may have added a second one.
fn authorization(headers: &HeaderMap) -> Result<Option<&[u8]>, Refused> {
    let mut values = headers.get_all(AUTHORIZATION).into_iter();
    let first = values.next();
    if values.any(|other| Some(other) != first) {
        return Err(Refused::invalid(
            "the request has different headers Authorization; send only one of them",
        ));
    }
    Ok(first.map(HeaderValue::as_bytes))
}

/// The client by its `Authorization` header.
fn authenticated<S: Service>(
    service: &S,
    from: SocketAddr,
    credentials: &[u8],
) -> Result<Caller, Refused> {
    let Some(secret) = Secret::parse(credentials) else {
        let message =
            "the header Authorization must be Bearer TOKEN or Basic base64(user:password)";
        audit_refusal(service, from, "", "authenticate", message);
        return Err(Refused::unauthenticated(message));
    };
    by_secret(service, from, secret.name.as_deref(), &secret.secret)
}

/// `Token` is the scheme of clients that were written for Django and Rails.
fn is_bearer(credentials: &[u8]) -> bool {
    split_once(credentials, b' ').is_some_and(|(scheme, _)| {
        scheme.eq_ignore_ascii_case(b"bearer") || scheme.eq_ignore_ascii_case(b"token")
    })
}

/// The token in a request's header `Authorization`, if it has logged the caller in as a user of this plugin.
pub(super) fn login_token<'a>(parts: &'a Parts, caller: &Caller, plugin: &str) -> Option<&'a str> {
    let (issuer, _) = logins::issuer_and_user(&caller.identity)?;
    let credentials = parts.headers.get(AUTHORIZATION)?.to_str().ok()?;
    let token = credentials.split_once(' ')?.1.trim_ascii();
    (issuer == plugin && is_bearer(credentials.as_bytes()) && logins::is_token(token))
        .then_some(token)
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
        if is_bearer(credentials) {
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

/// Whether a request comes from a page of another origin.
fn is_foreign(headers: &HeaderMap, host: Option<&str>, public: &[PublicUrl]) -> bool {
    let is_own = |origin: &HeaderValue| {
        let own = origin.to_str().unwrap_or_default().split_once("://");
        own.zip(host)
            .is_some_and(|((_, own), host)| own.eq_ignore_ascii_case(host))
            || public.iter().any(|url| url.origin().is(origin.as_bytes()))
    };
    let site = headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes);
    !headers.get(ORIGIN).is_none_or(is_own)
        || !matches!(site, None | Some(b"same-origin" | b"none"))
}

/// Refuses a request of a foreign page if it can change something.
fn only_reads(parts: &Parts) -> Result<(), Refused> {
    let problem = if parts.uri.path() == SOCKET {
        "the handshake comes from a web page of another origin"
    } else if parts.method.is_safe() {
        return Ok(());
    } else {
        "the request comes from a web page of another origin, which may only read"
    };
    Err(Refused::forbidden(format!(
        "{problem}; to allow it, start the node with --cors ORIGIN, or with --public-url URL if a proxy serves the \
         node at that origin. Without --auth or access rules, the pages of --cors may do everything"
    )))
}

/// Tells the node's names from those that a foreign page could have made resolve to it.
fn host_name<S>(
    shared: &Shared<S>,
    certified: &ServerNames,
    host: &str,
    headers: &HeaderMap,
) -> HostName {
    let (name, own) = (without_port(host), shared.host_name.as_deref());
    if is_direct(host, own) {
        // A tunnel adds no header, but passes on the address that its client has dialled.
        let is_local = is_loopback(host) || own.is_some_and(|own| own.eq_ignore_ascii_case(name));
        return if is_local {
            HostName::Direct
        } else {
            HostName::Public
        };
    }
    let public = shared.proxies.public_urls.iter().map(PublicUrl::origin);
    let mut origins = public.chain(shared.cors.iter());
    // A proxy may replace the host with any name.
    let page = page(headers);
    let is_known = |origin: &Origin| {
        without_port(origin.authority()).eq_ignore_ascii_case(name)
            || page.is_some_and(|page| origin.has(page))
    };
    if origins.any(is_known) || certified.has_dns_name(name) {
        return HostName::Public;
    }
    HostName::Unknown(Refused::forbidden(format!(
        "this node does not know '{}' as its own name; use its IP address, start it with --public-url URL, or log in",
        word(name.as_bytes())
    )))
}

/// Whether the client of a request could reach this node by a DNS name.
pub(super) fn is_own_name<S>(shared: &Shared<S>, parts: &Parts, name: &str) -> bool {
    let public = shared
        .proxies
        .public_urls
        .iter()
        .map(|url| url.origin().authority());
    let mut hosts = public
        .chain(shared.host_name.as_deref())
        .chain(host(parts).ok().flatten());
    hosts.any(|host| without_port(host).eq_ignore_ascii_case(name))
}

/// The origin or URL of the page that makes a request. A page cannot forge these headers, as it can `X-Forwarded-Host`.
fn page(headers: &HeaderMap) -> Option<&[u8]> {
    let header = |name: HeaderName| headers.get(name).map(HeaderValue::as_bytes);
    // Otherwise the referrer may only have a link to a foreign site.
    let is_same_origin = matches!(header(SEC_FETCH_SITE), Some(b"same-origin"));
    header(ORIGIN).or_else(|| header(REFERER).filter(|_| is_same_origin))
}

/// Whether a host is an IP address, `localhost`, or the node's `own` name.
fn is_direct(host: &str, own: Option<&str>) -> bool {
    let name = without_port(host);
    let is_address = name.parse::<IpAddr>().is_ok()
        || name
            .strip_prefix('[')
            .and_then(|name| name.strip_suffix(']'))
            .is_some_and(|name| name.parse::<Ipv6Addr>().is_ok());
    is_address
        || name.eq_ignore_ascii_case("localhost")
        || own.is_some_and(|own| own.eq_ignore_ascii_case(name))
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
    fn pages_of_other_origins_are_recognised() {
        let is_own = |name: HeaderName, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_str(value).unwrap());
            !is_foreign(&headers, Some("node:11001"), &[])
        };
        assert!(is_own(ORIGIN, "http://node:11001"));
        assert!(is_own(ORIGIN, "https://NODE:11001"));
        for origin in ["http://evil", "http://node", "http://node:3000", "null", ""] {
            assert!(!is_own(ORIGIN, origin), "{origin}");
        }
        assert!(!is_own(SEC_FETCH_SITE, "cross-site"));
        assert!(is_own(SEC_FETCH_SITE, "none"));
        assert!(!is_foreign(&HeaderMap::new(), None, &[]));
    }

    #[test]
    fn a_client_that_has_not_logged_in_must_use_a_name_that_cannot_be_rebound() {
        let asks = |host: &str| is_direct(host, Some("db.example"));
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
        assert!(!is_direct("db.example", None));
    }
}
