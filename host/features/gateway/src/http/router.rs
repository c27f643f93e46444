//! The way of a request from its connection to the function that serves it, and the way of its answer back.
//!
//! The steps are plain calls. As layers of axum's router, which boxes and clones each for every request, they cost more than
//! running a small command.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use hyper::body::Body as _;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LANGUAGE, CONTENT_LENGTH, HeaderMap,
    HeaderName, HeaderValue, VARY, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri};

use super::admit::{Admission, VITAL, until_read};
use super::cors::Cors;
use super::events::EventSource;
use super::identity::{self, SOCKET};
use super::preconditions::Preconditions;
use super::refused::{adapt, other_method};
use super::request::{Connection, RequestContext};
use super::route::{Handler, handler};
use super::sandbox::{APP, confine};
use super::site::{self, Target};
use super::site_login::LOGIN;
use super::{
    app, calls, dashboard, forwarded, health, keys, live, members, metrics, openapi, operations,
    socket, watch,
};
use crate::boxed;
use crate::burst;
use crate::context::Shared;
use crate::refused::Refused;
use crate::{Caller, Service, Trace};

/// Stands for the methods that a path has no other handler for.
const ANY: &str = "*";

const CALL: &str = "/v1/call/{plugin}/{command}";
const KEY: &str = "/keys/{*key}";

const TRACE_ID: HeaderName = HeaderName::from_static("hostd-trace-id");

const NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");
const PRIVATE: HeaderValue = HeaderValue::from_static("private, no-cache");

/// The handlers of one path by method. The first that fits serves a request.
type Methods<S> = Vec<(&'static str, Handler<S>)>;

/// All routes.
pub(super) struct Router<S> {
    shared: Arc<Shared<S>>,
    paths: matchit::Router<(&'static str, Methods<S>)>,
}

impl<S: Service> Router<S> {
    pub(super) fn new(shared: Arc<Shared<S>>) -> Self {
        let fixed = [
            ("GET", CALL, handler(calls::read::<S>)),
            ("POST", CALL, handler(calls::call::<S>)),
            (ANY, CALL, handler(calls::other::<S>)),
            ("GET", KEY, handler(keys::get::<S>)),
            ("POST", KEY, handler(keys::set::<S>)),
            ("PUT", KEY, handler(keys::set::<S>)),
            ("DELETE", KEY, handler(keys::delete::<S>)),
            (ANY, "/app/{*target}", handler(app::serve::<S>)),
            ("POST", "/cluster/join", handler(members::join::<S>)),
            ("POST", "/cluster/leave", handler(members::leave::<S>)),
            ("GET", "/openapi.json", handler(openapi::document::<S>)),
            ("GET", "/metrics", handler(metrics::metrics::<S>)),
            ("GET", "/", handler(dashboard::page::<S>)),
            ("GET", "/dashboard/{file}", handler(dashboard::file::<S>)),
            ("GET", "/v1/watch/{plugin}", handler(watch::watch::<S>)),
            (
                "GET",
                "/v1/live/{plugin}/{command}",
                handler(live::subscribe::<S>),
            ),
            ("GET", SOCKET, handler(socket::open::<S>)),
            ("GET", "/livez", handler(health::live::<S>)),
            ("GET", "/readyz", handler(health::ready::<S>)),
        ];
        let operations = operations::routes().map(|it| (it.method, it.path, it.handler));
        let mut by_path = BTreeMap::<_, Methods<S>>::new();
        for (method, path, handler) in operations.chain(fixed) {
            by_path.entry(path).or_default().push((method, handler));
        }
        let mut paths = matchit::Router::new();
        for (path, methods) in by_path {
            let added = paths.insert(path, (path, methods));
            added.expect("the paths of routes do not conflict");
        }
        Self { shared, paths }
    }

    /// Answers a request. Refusals also get the headers that are added here.
    pub(super) fn answer(
        self: Arc<Self>,
        connection: Arc<Connection>,
        mut request: Request,
    ) -> BoxFuture<'static, Response> {
        boxed::in_place(|| async move {
            let is_site = connection.peer.is_site;
            let (target, visit) = if is_site {
                site::enter(&self.shared, &mut request)
            } else {
                (Target::Route, None)
            };
            let cors = Cors::of(&self.shared.cors, &request);
            if let Some(preflight) = cors.as_ref().and_then(|it| it.preflight(&request)) {
                return preflight;
            }
            let source = EventSource::of(&request);
            let is_of_plugin = request.uri().path().starts_with(APP);
            let is_head = request.method() == Method::HEAD;
            let audience = self.shared.sites.audience(is_site);
            let hsts = site::hsts(&connection.peer, &request);

            let trace = Arc::new(Trace::of(request.headers()));
            let (method, uri) = (request.method().clone(), request.uri().clone());
            let is_page = matches!(target, Target::Site(_));
            let unread_max = self.shared.limits.backlog_bytes_max;
            let mut turn = None;
            if connection.unread.bytes() >= unread_max && !VITAL.contains(&uri.path()) {
                turn = Box::pin(until_read(&connection, method.is_safe(), unread_max)).await;
            }
            let note = |response: &Response| {
                if response.status().as_u16() >= 400 {
                    self.trace_failure(&trace, &connection, (&method, &uri, is_page), response);
                }
            };

            let mut response = match Admission::of(&connection, &request) {
                Ok(admission) => {
                    let context = RequestContext {
                        shared: Arc::clone(&self.shared),
                        connection: Arc::clone(&connection),
                        memory: admission.memory.clone(),
                        trace: Arc::clone(&trace),
                        caller: None,
                        login: None,
                        visit: visit.clone(),
                    };
                    let (mut serving, mut turns) =
                        (pin!(self.serve(context, target, request)), 0_u64);
                    let mut response = poll_fn(|task| {
                        turns += 1;
                        serving.as_mut().poll(task)
                    })
                    .await;
                    note(&response);
                    adapt(&mut response, audience);
                    response
                        .headers_mut()
                        .entry(CACHE_CONTROL)
                        .or_insert(PRIVATE);
                    if admission.is_small(&response) {
                        if turns == 1 {
                            burst::join().await;
                        }
                        response
                    } else {
                        admission.count(response)
                    }
                }
                Err(refused) => {
                    let response = audience.adapt(refused).into_response();
                    note(&response);
                    response
                }
            };
            drop(turn);

            if let Ok(id) = HeaderValue::from_str(trace.id()) {
                response.headers_mut().insert(TRACE_ID, id);
            }
            response
                .headers_mut()
                .insert(X_CONTENT_TYPE_OPTIONS, NO_SNIFF);
            if let Some((name, value)) = hsts {
                // A site may declare its own.
                response.headers_mut().entry(name).or_insert(value);
            }
            if let Some(visit) = &visit {
                let (service, peer) = (&self.shared.service, &connection.peer);
                visit.complete(service, peer, &mut response).await;
            }
            if is_of_plugin {
                response.headers_mut().remove(LOGIN);
                confine(response.headers_mut());
            }
            if let Some(source) = source {
                response = source.keep_trying(response);
            }
            if let Some(cors) = cors {
                cors.share(response.headers_mut());
            }
            join_lists(response.headers_mut());
            if is_head {
                remove_body(&mut response);
            }
            response
        })
    }

    /// Leaves the line of a failed request, unless its call has. The path itself stays out of it, because it can have arguments.
    #[cold]
    fn trace_failure(
        &self,
        trace: &Trace,
        connection: &Connection,
        (method, uri, is_page): (&Method, &Uri, bool),
        response: &Response,
    ) {
        let (service, path) = (&self.shared.service, uri.path());
        if trace.has_ended() || VITAL.contains(&path) {
            return;
        }
        let of_route = || {
            let target = path.strip_prefix(APP)?;
            let (plugin, path) = target.split_at(target.find('/')?);
            let schema = service.schema(plugin)?;
            let command = schema.find_route(method.as_str(), path).ok()?.command;
            Some(format!("{}.{}", schema.name, command.name))
        };
        let command = trace.command_name().or_else(of_route).unwrap_or_else(|| {
            let known = self.paths.at(path).ok().filter(|_| !is_page);
            match known.map(|it| it.value) {
                Some((route, methods)) if methods.iter().any(|it| it.0 == method.as_str()) => {
                    format!("{method} {route}")
                }
                _ if is_page => "(page)".to_owned(),
                _ => "(unknown route)".to_owned(),
            }
        });
        let outcome = match response.extensions().get::<Refused>() {
            Some(refused) => refused.code.clone(),
            None => format!("http_{}", response.status().as_u16()),
        };
        let identity = trace.identity.get().cloned().unwrap_or_default();
        let caller = Caller::new(identity, connection.peer.from);
        service.trace_failure(trace, &caller, &command, &outcome);
    }

    /// Identifies the client of an admitted request, and runs the handler.
    async fn serve(
        &self,
        mut context: RequestContext<S>,
        target: Target,
        request: Request,
    ) -> Response {
        let preconditions = match Preconditions::of(&request) {
            Ok(preconditions) => preconditions,
            Err(refused) => return refused.into_response(),
        };
        if let Target::Site(found) = target {
            // Boxed because it is large, and all other requests would pay for it.
            return preconditions.apply(Box::pin(site::answer(context, *found, request)).await);
        }
        if context.visit.is_none()
            && let Some(redirect) = forwarded::add_slash(&self.shared.proxies, &request)
        {
            return redirect;
        }
        let (parts, mut body) = request.into_parts();
        if parts.method.is_safe() && !body.is_end_stream() {
            // Nobody reads it, and the received part would stay in memory until the answer is sent.
            body = Body::empty();
        }
        let challenge = identity::only_challenge(&context.connection.peer, &parts);
        let mut response = if identity::is_needed(&parts)
            && let Err(refused) = identity::add_identity(&mut context, &parts).await
        {
            refused.into_response()
        } else if let Some(handler) = self.handler(&parts) {
            handler(context, Request::from_parts(parts, body)).await
        } else {
            self.unknown(&parts)
        };
        if let (StatusCode::UNAUTHORIZED, Some(challenge)) = (response.status(), challenge) {
            let challenge = HeaderValue::from_static(challenge);
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        preconditions.apply(response)
    }

    fn handler(&self, request: &Parts) -> Option<&Handler<S>> {
        let wanted = match request.method.as_str() {
            "HEAD" => "GET",
            method => method,
        };
        let mut methods = self.paths.at(request.uri.path()).ok()?.value.1.iter();
        let (_, handler) = methods.find(|(method, _)| [wanted, ANY].contains(method))?;
        Some(handler)
    }

    /// The answer to a request that has no handler.
    fn unknown(&self, request: &Parts) -> Response {
        if let Ok(found) = self.paths.at(request.uri.path()) {
            let methods: Vec<_> = found.value.1.iter().map(|(method, _)| *method).collect();
            return other_method(
                &request.method,
                &methods.join(",").replace("GET", "GET,HEAD"),
            );
        }
        // `OPTIONS *` is about the server as a whole (RFC 9110, section 9.3.7).
        if request.method == Method::OPTIONS && request.uri.path() == "*" {
            return StatusCode::NO_CONTENT.into_response();
        }
        Refused::not_found("no such route; /openapi.json lists all routes").into_response()
    }
}

/// Sends each list in one line (RFC 9110, section 5.3). The cache of nginx 1.22 reads only the last line of `Vary`, and would
/// give one client's answer to another. Browsers read the challenges of `WWW-Authenticate` only in lines of their own.
fn join_lists(headers: &mut HeaderMap) {
    const LISTS: [HeaderName; 5] = [
        VARY,
        CACHE_CONTROL,
        ALLOW,
        CONTENT_ENCODING,
        CONTENT_LANGUAGE,
    ];
    if headers.len() == headers.keys_len() {
        return;
    }
    for name in LISTS {
        if headers.get_all(&name).iter().nth(1).is_none() {
            continue;
        }
        let lines = headers.get_all(&name).into_iter();
        let mut items: Vec<&[u8]> = Vec::new();
        for item in lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')) {
            let item = item.trim_ascii();
            let is_repeat = name == VARY && items.iter().any(|it| it.eq_ignore_ascii_case(item));
            if !item.is_empty() && !is_repeat {
                items.push(item);
            }
        }
        // Caches know `*` only if it stands alone.
        if name == VARY && items.contains(&&b"*"[..]) {
            items = vec![&b"*"[..]];
        }
        let line = HeaderValue::try_from(items.join(&b", "[..]));
        headers.insert(name, line.expect("its parts are values of headers"));
    }
}

/// The answer to HEAD only tells the length of its body. 204 and 304 have none to tell (RFC 9110, section 8.6).
fn remove_body(response: &mut Response) {
    if let Some(length) = std::mem::take(response.body_mut()).size_hint().exact()
        && !matches!(response.status().as_u16(), 204 | 304)
    {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_sent_in_one_line() {
        let sent = |name: HeaderName, lines: &[&'static str]| {
            let lines = lines.iter().map(|it| HeaderValue::from_static(it));
            let mut headers: HeaderMap = lines.map(|it| (name.clone(), it)).collect();
            join_lists(&mut headers);
            let lines = headers.values().map(|it| it.to_str().unwrap());
            lines.collect::<Vec<_>>().join("|")
        };
        assert_eq!(sent(VARY, &["X-A,origin", "", "Origin"]), "X-A, origin");
        assert_eq!(sent(VARY, &["*", "Cookie"]), "*");
        assert_eq!(sent(CACHE_CONTROL, &["public", "a=1"]), "public, a=1");
        assert_eq!(sent(CONTENT_ENCODING, &["gzip", "gzip"]), "gzip, gzip");
        assert_eq!(sent(WWW_AUTHENTICATE, &["Basic", "Bearer"]), "Basic|Bearer");
    }
}
