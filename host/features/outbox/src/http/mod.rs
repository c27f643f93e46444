//! The transport of real nodes: HTTP/1.1, and HTTP/2 where TLS offers it, with a pool of connections for each endpoint.
//!
//! It follows no redirect and decompresses nothing, so a request reaches only the operator's URL, and a
//! response takes no more memory than it has bytes.

mod connector;
mod error;
mod proxy;
mod resolver;
mod stream;
mod tls;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hostd_protocol::outbox::{Header, HttpResponse, RESPONSE_HEADER_BYTES_MAX};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderValue};
use hyper::{Request, Response};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::{Instant, timeout_at};

use self::connector::Connector;
use self::error::describe;
use self::proxy::ProxyRules;
use self::resolver::Resolver;
use crate::policy::CONFLICT;
use crate::transport::{
    Attempt, AttemptError, Client, ClientSettings, Transport, TypedClient, untyped,
};

/// How long an unused connection stays open. Most servers and load balancers wait longer.
const IDLE_MAX: Duration = Duration::from_secs(50);

/// The silence after which an HTTP/2 connection in use gets a ping, and the time for the answer. Without pings, all
/// attempts would go on using a dead connection.
const PING_AFTER: Duration = Duration::from_secs(20);

/// Header lines that a response can have. hyper reserves memory for all of them, and its default is 100.
const HEADER_LINES_MAX: usize = 4_096;

/// Bytes of a 409 that are read even if the endpoint's limit is lower, because its body can show that it ends the request.
const CONFLICT_BYTES: usize = 64 << 10;

/// Headers of a response that are about its connection (RFC 9110, section 7.6.1), and cookies, which must not get into
/// the log.
const DROPPED_HEADERS: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-connection",
    "set-cookie",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Sends over the operating system's network. The default uses no proxy.
#[derive(Clone, Default)]
pub struct HttpTransport {
    resolver: Resolver,
    system_roots: Arc<tls::SystemRoots>,
    proxy: Arc<ProxyRules>,
}

impl HttpTransport {
    /// A transport that follows this process's `HTTPS_PROXY` and `NO_PROXY`.
    pub fn from_env() -> Self {
        Self::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    /// As [`HttpTransport::from_env`], with a function that looks the variables up.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        Self {
            proxy: Arc::new(ProxyRules::read(variable)),
            ..Self::default()
        }
    }
}

impl Transport for HttpTransport {
    fn client(&self, settings: ClientSettings) -> BoxFuture<'static, Result<Client, String>> {
        untyped(self.typed_client(settings))
    }

    fn typed_client(
        &self,
        settings: ClientSettings,
    ) -> BoxFuture<'static, Result<TypedClient, String>> {
        let transport = self.clone();
        Box::pin(async move {
            let tls = tls::config(&settings, &transport.system_roots).await?;
            let endpoint = &settings.endpoint;
            let connector = Connector::new(endpoint, tls, transport.resolver, transport.proxy);
            let pool = legacy::Client::builder(TokioExecutor::new())
                .timer(TokioTimer::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_MAX)
                .pool_max_idle_per_host(endpoint.concurrency as usize)
                .http1_max_buf_size(2 * RESPONSE_HEADER_BYTES_MAX)
                .http1_max_headers(HEADER_LINES_MAX)
                // A response that is refused for one of its header lines has its request sent again (RFC 9112, section 5).
                .http1_allow_obsolete_multiline_headers_in_responses(true)
                .http1_allow_spaces_after_header_name_in_responses(true)
                .http1_ignore_invalid_headers_in_responses(true)
                .http2_max_header_list_size(2 * RESPONSE_HEADER_BYTES_MAX as u32)
                .http2_keep_alive_interval(PING_AFTER)
                .http2_keep_alive_timeout(PING_AFTER)
                .build(connector);
            let client = Arc::new(HttpClient {
                pool,
                body_bytes_max: endpoint.response_bytes_max as usize,
            });
            let limit = Duration::from_millis(endpoint.timeout_ms);
            // The deadline is set before the caller's own, so a response whose body stalls is returned in time.
            let client: TypedClient = Arc::new(move |attempt| {
                Box::pin(client.clone().send(attempt, Instant::now() + limit))
            });
            Ok(client)
        })
    }
}

struct HttpClient {
    pool: legacy::Client<Connector, Full<Bytes>>,
    body_bytes_max: usize,
}

impl HttpClient {
    async fn send(
        self: Arc<Self>,
        attempt: Attempt,
        deadline: Instant,
    ) -> Result<HttpResponse, AttemptError> {
        let request = request(&attempt).map_err(AttemptError::MaybeSent)?;
        // The pool takes another connection only if it has written nothing to a closed one.
        let response = self.pool.request(request).await;
        let response = response.map_err(|error| {
            if error.is_connect() {
                AttemptError::NotSent(describe("cannot connect", &error))
            } else {
                AttemptError::MaybeSent(describe("no response", &error))
            }
        })?;
        match self.read(response, deadline).await {
            // The status shows that the endpoint has acted, so only a request without effect is worth repeating.
            (_, Some(error)) if attempt.method == "GET" => Err(AttemptError::MaybeSent(error)),
            (response, _) => Ok(response),
        }
    }

    /// Returns the response, and why its body broke off if it did. The rest of a body that is too long is never read: its
    /// connection, or its stream, is closed.
    async fn read(
        &self,
        response: Response<Incoming>,
        deadline: Instant,
    ) -> (HttpResponse, Option<String>) {
        let (head, mut incoming) = response.into_parts();
        let bytes_max = match head.status.as_u16() {
            CONFLICT => self.body_bytes_max.max(CONFLICT_BYTES),
            _ => self.body_bytes_max,
        };
        let (mut body, mut truncated) = (Vec::new(), false);
        let reading = timeout_at(deadline, async {
            while !truncated && let Some(frame) = incoming.frame().await {
                if let Some(data) = frame?.data_ref() {
                    let taken = data.len().min(bytes_max - body.len());
                    body.extend_from_slice(&data[..taken]);
                    truncated = taken < data.len();
                }
            }
            Ok::<(), hyper::Error>(())
        });
        let error = match reading.await {
            Ok(read) => read.err().map(|it| describe("the response broke off", &it)),
            Err(_) => Some("the response was not complete in time".to_owned()),
        };
        let response = HttpResponse {
            status: head.status.as_u16(),
            headers: kept_headers(&head.headers),
            body: body.into(),
            truncated: truncated || error.is_some(),
        };
        (response, error)
    }
}

fn request(attempt: &Attempt) -> Result<Request<Full<Bytes>>, String> {
    let invalid = |error: &(dyn Error + 'static)| describe("the request is not valid HTTP", error);
    let method = attempt.method.as_str();
    let mut request = Request::builder().method(method).uri(&attempt.url);
    for (name, value) in &attempt.headers {
        let mut value = HeaderValue::from_str(value).map_err(|error| invalid(&error))?;
        // Any of them may be a secret. This keeps it out of traces, and of HTTP/2's compression.
        value.set_sensitive(true);
        request = request.header(name, value);
    }
    // Some servers answer 411 without it, and hyper leaves it out.
    if attempt.body.is_empty() && matches!(method, "POST" | "PUT" | "PATCH") {
        request = request.header(CONTENT_LENGTH, 0);
    }
    let request = request.body(Full::new(attempt.body.clone()));
    request.map_err(|error| invalid(&error))
}

fn kept_headers(headers: &HeaderMap) -> Vec<Header> {
    let named = headers.get_all(CONNECTION).iter();
    let named = named.flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let dropped: Vec<&str> = named.map(str::trim).chain(DROPPED_HEADERS).collect();
    let is_dropped = |name: &str| dropped.iter().any(|it| it.eq_ignore_ascii_case(name));
    let kept = headers.iter().filter(|(it, _)| !is_dropped(it.as_str()));
    kept.map(|(name, value)| {
        let value = String::from_utf8_lossy(value.as_bytes());
        (name.as_str().to_owned(), value.into_owned())
    })
    .collect()
}
