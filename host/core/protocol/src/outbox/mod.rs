//! The outbox: endpoints that operators add, HTTP requests that plugins ask for, and how these end.
//!
//! The checks in `endpoint`, `http`, `options`, `path` and `rate` decide the outcomes of log entries. So they and their limits are fixed by
//! the cluster version, and they use no parser of a library.

mod endpoint;
mod http;
mod options;
mod path;
mod rate;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

pub use endpoint::{CA_BYTES_MAX, CONCURRENCY_MAX, ENDPOINTS_MAX, URLS_MAX, is_file_name, origin};
pub use http::{
    BODY_BYTES_MAX, CONTEXT_BYTES_MAX, HEADER_BYTES_MAX, HEADERS_MAX, ORDERING_KEY_BYTES_MAX,
    RESPONSE_BYTES_MAX, RESPONSE_HEADER_BYTES_MAX, RESPONSE_HEADERS_MAX, check_handler,
};
pub use options::EndpointOptions;
pub use path::{PATH_BYTES_MAX, check_path};
pub use rate::Rate;

use crate::TimeNs;

/// Requests that one change affects, and that one page lists.
pub const REQUESTS_MAX: usize = 1_000;

/// How long hostd relies on a service to remember an idempotency key. Stripe and most others keep one for a day, and an hour
/// is left for the last attempt and for wrong clocks.
pub const KEY_LIFETIME_MS: u64 = 23 * 3_600_000;

/// A request's number. Numbers rise in the order of the log, over all endpoints, and are never used again.
pub type RequestId = u64;

/// An HTTP header: its name in lowercase, and its value.
pub type Header = (String, String);

/// Where plugins may send requests, and how. It contains no secret, only names of files in each node's directory of
/// secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The name that plugins use.
    pub name: String,
    /// Base URLs of one service. The leader goes on to the next when one fails.
    pub urls: Vec<String>,
    /// The plugins that may use it.
    pub plugins: BTreeSet<String>,
    /// Sent with each request, in place of a plugin's headers of these names.
    pub headers: Vec<Header>,
    /// The same, but each value is the name of the file that has it.
    pub secret_headers: Vec<Header>,
    /// The file with the secrets that sign each attempt, by the Standard Webhooks convention.
    pub signing_secret: Option<String>,
    /// Certificates in PEM that are trusted instead of the system's.
    pub ca: Option<String>,
    /// The file with a client certificate and its key, in PEM.
    pub client_certificate: Option<String>,
    /// Attempts that are under way at the same time.
    pub concurrency: u32,
    /// How long an attempt may take, with the body of its response.
    pub timeout_ms: u64,
    /// Attempts of one leader after which a request is undelivered; `None` for no limit.
    pub attempts_max: Option<u32>,
    /// Time since its first attempt, by any leader, after which a request is undelivered.
    pub retry_for_ms: u64,
    /// The longest pause between two attempts, unless `Retry-After` asks for more.
    pub backoff_ms_max: u64,
    /// How much of a response's body is kept.
    pub response_bytes_max: u64,
    /// Requests in the backlog, with the failed ones. A command that adds another is refused with `no_space`.
    pub backlog_max: u64,
    /// Their size.
    pub backlog_bytes_max: u64,
}

impl Endpoint {
    /// An endpoint with the default settings, for no plugin yet.
    pub fn new(name: impl Into<String>, urls: Vec<String>) -> Self {
        Self {
            name: name.into(),
            urls,
            plugins: BTreeSet::new(),
            headers: Vec::new(),
            secret_headers: Vec::new(),
            signing_secret: None,
            ca: None,
            client_certificate: None,
            concurrency: 64,
            timeout_ms: 30_000,
            attempts_max: None,
            retry_for_ms: KEY_LIFETIME_MS,
            backoff_ms_max: 30_000,
            response_bytes_max: 1 << 20,
            backlog_max: 10_000_000,
            backlog_bytes_max: 8 << 30,
        }
    }
}

/// What a plugin asks to send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRequest {
    /// In capitals.
    pub method: String,
    /// What follows the endpoint's URL.
    pub path: String,
    /// The plugin's headers.
    pub headers: Vec<Header>,
    /// The body.
    pub body: ByteBuf,
    /// The same in every attempt, and different for every other request of any cluster.
    pub idempotency_key: String,
}

/// An endpoint's answer: see `response` in `wit/types.wit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: Vec<Header>,
    /// The body, or its beginning.
    pub body: ByteBuf,
    /// Whether the body was longer than [`Endpoint::response_bytes_max`], or broke off.
    pub truncated: bool,
}

/// Why an attempt has brought no response for the handler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelivered {
    /// What kind of failure.
    pub code: UndeliveredCode,
    /// One line for a person. It can get into the log and to the plugin, so it has no secret and no URL.
    pub message: String,
}

/// Kinds of [`Undelivered`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UndeliveredCode {
    /// There was no connection, or it broke.
    Unreachable,
    /// The response was not complete in time.
    Timeout,
    /// The status was one that is retried.
    Status,
}

impl UndeliveredCode {
    /// The code as plugins and users see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Timeout => "timeout",
            Self::Status => "status",
        }
    }
}

/// How a request has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The endpoint's name.
    pub endpoint: String,
    /// The request.
    pub id: RequestId,
    /// The number of attempts that this leader has made.
    pub attempts: u32,
    /// The response, or the last failure.
    pub outcome: Result<HttpResponse, Undelivered>,
}

/// An operator's change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxChange {
    /// Adds an endpoint, or replaces its settings. Its requests stay, and so does a pause. It is refused if the endpoint
    /// has options, which the sender may not know of.
    SetEndpoint(Endpoint),
    /// Removes an endpoint that has no requests.
    RemoveEndpoint(String),
    /// Stops sending to one endpoint, or to all, also to those that are added later.
    Pause(Option<String>),
    /// Ends a pause of one endpoint, or of all.
    Resume(Option<String>),
    /// A failed request with a response runs its handler again, and another failed one is sent again. That is refused if
    /// it is older than [`KEY_LIFETIME_MS`].
    Retry(Selection),
    /// Removes requests. Their handlers never run.
    Drop(Selection),
    /// Adds an endpoint, or replaces its settings and its options.
    SetEndpointWith(Endpoint, EndpointOptions),
    /// As `Retry`, although the service may have forgotten the requests' keys. Their time for retries begins anew, also if
    /// they are pending.
    Resend(Selection),
}

impl OutboxChange {
    /// What it changes, in one short line. The change may be unchecked. No header is shown, and only valid URLs.
    pub fn subject(&self) -> String {
        match self {
            Self::SetEndpoint(endpoint) | Self::SetEndpointWith(endpoint, _) => {
                let mut words = vec![shown(&endpoint.name)];
                if endpoint.check().is_ok() {
                    words.extend(endpoint.urls.iter().map(|url| endpoint::origin(url).into()));
                    let plugins = endpoint.plugins.iter();
                    words.extend(plugins.map(|plugin| format!("--plugin {plugin}")));
                }
                words.join(" ")
            }
            Self::RemoveEndpoint(name) | Self::Pause(Some(name)) | Self::Resume(Some(name)) => {
                shown(name)
            }
            Self::Pause(None) | Self::Resume(None) => "(all endpoints)".into(),
            Self::Retry(Selection { endpoint, ids })
            | Self::Resend(Selection { endpoint, ids })
            | Self::Drop(Selection { endpoint, ids }) => match ids[..] {
                [id] => format!("{} {id}", shown(endpoint)),
                _ => format!("{} ({} requests)", shown(endpoint), ids.len()),
            },
        }
    }
}

/// A name that may be invalid, for a message: its start, with `?` for each character that is not printable ASCII.
pub fn shown(name: &str) -> String {
    let printable = |one: char| if matches!(one, ' '..='~') { one } else { '?' };
    name.chars().take(64).map(printable).collect()
}

/// Requests of one endpoint.
///
/// A change takes them in the order given, and replies how many it has dealt with. One log command does a limited amount
/// of work, so these may be fewer than all. The caller then skips that many ids and asks again, until none is left or the
/// reply is 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The endpoint's name.
    pub endpoint: String,
    /// At most [`REQUESTS_MAX`]. Those that have ended meanwhile are passed over.
    pub ids: Vec<RequestId>,
}

/// An endpoint with its backlog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointStatus {
    /// Its settings.
    pub endpoint: Endpoint,
    /// Why nothing is sent; `None` if it is not paused.
    pub paused: Option<Pause>,
    /// Requests that are still to be answered.
    pub pending: u64,
    /// Requests that wait for an operator.
    pub failed: u64,
    /// Size of all of them.
    pub bytes: u64,
    /// The date on which the oldest pending request was made.
    pub oldest: Option<TimeNs>,
    /// Why the last attempt failed, if it did. Only the leader knows it.
    pub last_error: Option<String>,
}

/// Why an endpoint is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// An operator has paused it.
    Operator,
    /// The cluster was restored or recovered, or all its nodes have moved. So another cluster may have sent its requests.
    Restored,
}

/// Asks for a page of an endpoint's requests, in the order of their numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxQuery {
    /// The endpoint's name.
    pub endpoint: String,
    /// The failed requests, or else the pending ones.
    pub failed: bool,
    /// 0, or [`OutboxPage::next`] of the page before.
    pub from: RequestId,
    /// How many at most.
    pub count: u32,
}

/// Some requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxPage {
    /// The requests.
    pub requests: Vec<RequestInfo>,
    /// Where the next page begins; `None` on the last one.
    pub next: Option<RequestId>,
}

/// A request, for operators. Its query, headers and body are left out: they may be private.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestInfo {
    /// Its number.
    pub id: RequestId,
    /// The plugin that made it.
    pub plugin: String,
    /// Its handler; empty if it has none.
    pub handler: String,
    /// Its method.
    pub method: String,
    /// The start of its path.
    pub path: String,
    /// Its idempotency key.
    pub idempotency_key: String,
    /// The date on which it was made.
    pub created: TimeNs,
    /// Where it stands.
    pub state: RequestState,
    /// How often it was sent. Of a pending request, only the leader knows it.
    pub attempts: u32,
    /// Why it has failed, or why the leader's last attempt did.
    pub error: Option<String>,
}

/// Where a request stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestState {
    /// It is being sent, or will be.
    Ready,
    /// It waits for an earlier one with its ordering key.
    Waiting,
    /// Its handler has failed with a response. A retry runs the handler, and sends nothing.
    HandlerFailed,
    /// It was not delivered and no handler has dealt with that, or its status was not 2xx and it has no handler or one that
    /// failed with `bad_status`, or its handler could not read a truncated body. A retry sends it again.
    DeliveryFailed,
}

impl RequestState {
    /// The state as users see it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Waiting => "waiting",
            Self::HandlerFailed => "handler_failed",
            Self::DeliveryFailed => "delivery_failed",
        }
    }
}
