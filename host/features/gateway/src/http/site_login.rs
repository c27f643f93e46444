//! Identifies the client of a site: a visitor, or an end user with a token in `Authorization` or in the cookie.
//!
//! A browser adds the cookie to the requests of any page, and `SameSite` does not stop those of other ports and subdomains. So:
//!
//! - A page of another origin cannot write or open a WebSocket, not even to log in. The pages of `--cors` can, without the cookie.
//! - A write or a WebSocket with the cookie must show that it comes from the site. One that shows nothing is refused.
//! - A read from another origin has the cookie only if it opens a new document, as a link in an email does.
//! - Any page can post to a route that is [`CrossOrigin`]. The cookie never counts there, but the answer can set it.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::site::below;
use hostd_schema::route::LOGIN_HEADER;
use hyper::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_LOCATION, COOKIE, HeaderMap, HeaderName, HeaderValue,
    LOCATION, ORIGIN, SET_COOKIE, VARY,
};
use hyper::http::request::Parts;

use super::cors::{CrossOrigin, listed};
use super::sandbox::APP;
use crate::auth::{audit_refusal, audit_wrong_secret};
use crate::context::Shared;
use crate::login::{HostName, Login, Sent, by_token, refuse_cleartext};
use crate::refused::Refused;
use crate::sites::{host_of, is_loopback};
use crate::tcp_client::TcpClient;
use crate::{Caller, Credential, Device, Service};

/// The header in which a plugin answers with a token for the cookie, or with nothing to clear it. No client gets it.
pub(super) const LOGIN: HeaderName = HeaderName::from_static(LOGIN_HEADER);

/// With this prefix, browsers take a cookie only over HTTPS, and only from the host itself.
const SECURE_PREFIX: &str = "__Host-";

/// What the name of the device cookie has after that of the login's.
const DEVICE: &str = "-device";

/// 400 days, which is the most that browsers allow, and the longest lifetime of a login.
const AGE_SECONDS_MAX: u64 = 400 * 24 * 60 * 60;

/// How long a follower waits to apply the login that it has just answered.
const CATCH_UP_MS: u32 = 1_000;

/// The page that has made a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Own,
    /// Of an origin in `--cors`.
    Listed,
    Foreign,
    /// The request does not say, as that of curl.
    Unknown,
}

/// A request to the plugin of a site.
pub(super) struct Visit {
    pub(super) plugin: Arc<str>,
    api: String,
    source: Source,
    /// The cookie's name. Cookies ignore ports, so it tells plugins and clusters apart.
    pub(super) name: String,
    /// The cookie's value, if it counts for this request.
    token: Option<Vec<u8>>,
    pub(super) device: Device,
}

impl Visit {
    pub(super) fn new<S: Service>(
        shared: &Shared<S>,
        (plugin, api): (&str, &str),
        request: &Request,
    ) -> Self {
        let (headers, host) = (request.headers(), host_of(request));
        let header = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
        let origin = header(ORIGIN.as_str()).map(|it| it.split_once("://").unwrap_or_default());
        let cluster = blake3::hash(shared.service.cluster_id().unwrap_or_default().as_bytes());
        let plain = format!("hostd-{plugin}-{}", &cluster.to_hex()[..8]);
        let secure = format!("{SECURE_PREFIX}{plain}");
        // A proxy may replace the host with a loopback address, but leaves the origin and the cookies as they are.
        let is_local = is_loopback(host)
            && origin.is_none_or(|it| is_loopback(it.1))
            && cookie(headers, &secure).is_none();
        let name = if is_local { plain } else { secure };
        let token = cookie(headers, &name);

        let is_own = |(scheme, page): (&str, &str)| {
            let is_named = shared
                .sites
                .named(page)
                .is_some_and(|it| it.plugin.as_deref().is_none_or(|it| it == plugin));
            // Over plain HTTP, anybody on the way can be that page.
            let is_genuine = scheme == "https" || is_local || token.is_none();
            (!page.is_empty() && page.eq_ignore_ascii_case(host) && is_genuine)
                || (is_named && scheme == "https" && !page.contains(':'))
                || (shared.sites.trusts_local_pages && is_loopback(page))
        };
        let source = match (header("sec-fetch-site"), origin) {
            (Some("same-origin" | "none"), _) => Source::Own,
            (None, None) => Source::Unknown,
            (None, Some(origin)) if is_own(origin) => Source::Own,
            _ if listed(&shared.cors, headers).is_some() => Source::Listed,
            _ => Source::Foreign,
        };
        let is_link = request.method().is_safe() && header("sec-fetch-dest") == Some("document");
        let counts = is_link || matches!(source, Source::Own | Source::Unknown);
        Self {
            plugin: plugin.into(),
            api: api.to_owned(),
            source,
            token: token.filter(|_| counts).map(<[u8]>::to_vec),
            device: Device::new(cookie(headers, &format!("{name}{DEVICE}")).filter(|_| counts)),
            name,
        }
    }

    /// Certificates and passwords count for nothing here.
    pub(super) fn login<S: Service>(
        &self,
        service: &S,
        peer: &TcpClient,
        request: &Parts,
    ) -> Result<Login, Refused> {
        if let Some(reason) = self.refusal(service, peer, request) {
            let what = format!("{} {}", request.method, request.uri.path());
            audit_refusal(service, peer.from, "", &what, &reason);
            return Err(Refused::forbidden(reason));
        }
        Ok(Login {
            from: peer.from,
            is_owner: peer.is_owner,
            takes_secrets: peer.takes_secrets,
            is_forwarded: peer.is_forwarded,
            certificate: None,
            caller: self.end_user(service, peer, request)?,
            host: HostName::Direct,
            site: Some(Arc::clone(&self.plugin)),
        })
    }

    fn refusal<S: Service>(
        &self,
        service: &S,
        peer: &TcpClient,
        request: &Parts,
    ) -> Option<String> {
        let anonymous = service.anonymous();
        let writes = !request.method.is_safe() || request.uri.path() == "/v1/socket";
        let is_guarded = writes && request.extensions.get::<CrossOrigin>().is_none();
        let has_cookie = self.token.is_some() && bearer(&request.headers).is_none();
        let reason = match self.source {
            _ if !anonymous.has_rules => {
                "a site's API needs access rules, because without them everybody is an admin; add `rules` to app.toml"
            }
            Source::Foreign if is_guarded => {
                "the request comes from a web page of another origin; to let that use tokens, start the node with --cors ORIGIN. \
                 For a login provider's callback, declare the route `cross_origin`. A proxy must pass the header Host on"
            }
            Source::Unknown if is_guarded && has_cookie => {
                "a write with the cookie must have the site's origin in the header Origin; or send the token as Authorization: \
                 Bearer TOKEN"
            }
            _ => return anonymous.closed_to(peer.is_forwarded),
        };
        Some(reason.to_owned())
    }

    fn end_user<S: Service>(
        &self,
        service: &S,
        peer: &TcpClient,
        request: &Parts,
    ) -> Result<Option<(Caller, Sent)>, Refused> {
        if self.token.is_some() || bearer(&request.headers).is_some() {
            refuse_cleartext(service, peer.from, peer.takes_secrets)?;
        }
        if let Some(token) = bearer(&request.headers) {
            let caller = by_token(service, peer.from, token).inspect_err(|refused| {
                if !refused.retry {
                    audit_wrong_secret(service, peer.from, None, &refused.message);
                }
            })?;
            return Ok(Some((caller, Sent::Explicit)));
        }
        match self
            .token
            .as_ref()
            .filter(|_| request.extensions.get::<CrossOrigin>().is_none())
            .map(|token| by_token(service, peer.from, token))
        {
            Some(Ok(caller)) => Ok(Some((caller, Sent::Ambient))),
            // This node cannot tell at present.
            Some(Err(refused)) if refused.retry || refused.status.is_server_error() => Err(refused),
            // The cookie is not cleared, because a slow answer would delete that of a newer login.
            Some(Err(refused)) => {
                let reason = format!("the cookie is ignored: {}", refused.message);
                audit_wrong_secret(service, peer.from, None, &reason);
                Ok(None)
            }
            None => Ok(None),
        }
    }

    /// Sets or clears the cookie, and lets links to the plugin's routes lead to where the site has them.
    pub(super) async fn complete<S: Service>(
        &self,
        service: &S,
        peer: &TcpClient,
        response: &mut Response,
    ) {
        let may_log_in = matches!(self.source, Source::Own | Source::Unknown)
            || response.extensions().get::<CrossOrigin>().is_some();
        let has_succeeded = response.status().as_u16() < 400;
        let answer = response.headers_mut();
        answer.append(VARY, HeaderValue::from_static("Cookie"));
        let login = answer.get(LOGIN).and_then(|it| it.to_str().ok());
        let device = self.device.earned(login.is_some_and(|it| !it.is_empty()));
        if let Some(token) = login.filter(|_| may_log_in).map(str::to_owned) {
            let age = match &*token {
                "" => 0,
                // Boxed because it is large, and all other requests would pay for it.
                _ => Box::pin(seconds_left(service, peer, &token)).await,
            };
            set_cookie(answer, &self.name, &token, age);
        }
        if let Some(token) = device.filter(|_| may_log_in && has_succeeded) {
            let name = format!("{}{DEVICE}", self.name);
            set_cookie(answer, &name, &token, AGE_SECONDS_MAX);
        }
        for name in [LOCATION, CONTENT_LOCATION] {
            let url = answer
                .get(&name)
                .and_then(|it| str::from_utf8(it.as_bytes()).ok());
            let rest = url.and_then(|it| below(it.strip_prefix(APP)?, &self.plugin));
            if let Some(Ok(url)) =
                rest.map(|rest| HeaderValue::try_from(format!("{}{rest}", self.api).into_bytes()))
            {
                answer.insert(name, url);
            }
        }
    }
}

fn set_cookie(answer: &mut HeaderMap, name: &str, value: &str, age_seconds: u64) {
    let secure = if name.starts_with(SECURE_PREFIX) {
        "; Secure"
    } else {
        ""
    };
    let cookie =
        format!("{name}={value}; Path=/; Max-Age={age_seconds}; HttpOnly; SameSite=Lax{secure}");
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        answer.append(SET_COOKIE, cookie);
    }
    answer.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

/// The time until a new login expires. If this node cannot tell, the cookie must not end before the login.
async fn seconds_left<S: Service>(service: &S, peer: &TcpClient, token: &str) -> u64 {
    drop(service.catch_up(CATCH_UP_MS).await);
    let caller = by_token(service, peer.from, token.as_bytes());
    let Ok(Some(Credential::Token(expires))) = caller.map(|it| it.credential) else {
        return AGE_SECONDS_MAX;
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let left = expires.saturating_sub(now.as_ref().map_or(0, Duration::as_secs));
    left.min(AGE_SECONDS_MAX)
}

/// The value of the first cookie with this name. Other cookies may have any bytes.
fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a [u8]> {
    let lines = headers.get_all(COOKIE).into_iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| {
        pair.trim_ascii()
            .strip_prefix(name.as_bytes())?
            .strip_prefix(b"=")
    })
}

/// The token in `Authorization`. Any other scheme, such as `Basic`, is meant for a proxy that protects the whole site.
fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get_all(AUTHORIZATION).into_iter().find_map(|line| {
        let (scheme, token) = line
            .as_bytes()
            .split_at(line.as_bytes().iter().position(|it| *it == b' ')?);
        (scheme.eq_ignore_ascii_case(b"bearer") || scheme.eq_ignore_ascii_case(b"token"))
            .then(|| token.trim_ascii())
    })
}
