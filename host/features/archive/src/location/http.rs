//! Sends the requests that `object_store` has signed: TLS, time limits, retries, and errors that say what to do.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Method, Response};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::time::{sleep, timeout};

use super::bucket::is_name;
use super::listing::{self, element};
use crate::envelope::OBJECT_BYTES_MAX;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for the answer about one object. An upload gets a second more for so many bytes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const UPLOAD_BYTES_PER_SECOND: usize = 32 << 10;

/// Time for listing or deleting a thousand objects, and the longest pause within an answer.
const SLOW_TIMEOUT: Duration = Duration::from_secs(30);

/// Time for a page of a listing that is slow at every attempt. In a bucket with versioning, S3 steps over the delete markers of
/// all pruned objects within one request.
const LISTING_TIMEOUT: Duration = Duration::from_mins(15);

/// Time between the probes of a silent connection. They keep it open at a NAT gateway, and notice a server that is gone.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Shorter than the time for an answer, so that a retry does not take another dead connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(8);

/// The pauses before the retries. Every request may be repeated, because objects never change.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];

#[derive(Clone, Debug)]
pub(super) struct Http(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

/// The CAs in a file, or else those of the system.
pub(super) fn trusted_roots(bundle: Option<&str>) -> Result<RootCertStore, String> {
    let found = match bundle {
        Some(file) => rustls_native_certs::load_certs_from_paths(Some(Path::new(file)), None),
        None => rustls_native_certs::load_native_certs(),
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    match bundle {
        _ if !roots.is_empty() => Ok(roots),
        Some(file) => Err(format!(
            "AWS_CA_BUNDLE: {file} cannot be read, or has no certificate in PEM"
        )),
        None => Err(
            "this system has no CA certificates; install ca-certificates, or set AWS_CA_BUNDLE"
                .into(),
        ),
    }
}

impl Http {
    pub(super) fn new(roots: RootCertStore) -> Self {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange, but needs no large C library"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has these versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_keepalive_retries(Some(3));
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        // With HTTP/1, the log does not share a connection with a snapshot, and a timeout closes the connection.
        let https = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(https);
        Self(client)
    }

    async fn send(&self, request: &HttpRequest) -> io::Result<HttpResponse> {
        let is_final = |answer: &Response<Vec<u8>>| {
            !matches!(answer.status().as_u16(), 408 | 429 | 500 | 502..=504)
        };
        let query = request.uri().query().unwrap_or("");
        let is_listing = query.split('&').any(|it| it == "list-type=2");
        let retried = |limit_min| async move {
            let mut answer = self.attempt(request, limit_min).await;
            for pause in PAUSES {
                if !answer.as_ref().is_ok_and(is_final) {
                    sleep(pause).await;
                    answer = self.attempt(request, limit_min).await;
                }
            }
            answer
        };
        let answer = if is_listing {
            hedged(retried(LISTING_TIMEOUT), || async {
                self.attempt(request, Duration::ZERO)
                    .await
                    .ok()
                    .filter(is_final)
            })
            .await?
        } else {
            retried(Duration::ZERO).await?
        };
        if !answer.status().is_success() {
            return Err(refusal(request, &answer));
        }
        let (head, body) = answer.into_parts();
        let body = if is_listing {
            listing::checked(&body)?
        } else {
            body
        };
        Ok(Response::from_parts(head, body.into()))
    }

    /// `limit_min` raises the usual time limits.
    async fn attempt(
        &self,
        request: &HttpRequest,
        limit_min: Duration,
    ) -> io::Result<Response<Vec<u8>>> {
        let (limit, pause_max) = (
            time_for(request).max(limit_min),
            SLOW_TIMEOUT.max(limit_min),
        );
        let answer = within(limit, self.0.request(request.clone())).await?;
        let (head, mut body) = answer.into_parts();
        let mut bytes = Vec::with_capacity(body.size_hint().lower().min(16 << 20) as usize);
        while body.size_hint().lower().max(bytes.len() as u64) <= OBJECT_BYTES_MAX {
            match within(pause_max, async { body.frame().await.transpose() }).await? {
                Some(frame) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
                None => return Ok(Response::from_parts(head, bytes)),
            }
        }
        Err(io::Error::other("sends more than any object has"))
    }
}

/// Waits for a listing, and meanwhile asks again. So a slow request can finish, and a lost one does not hold up the backup.
pub(super) async fn hedged<T, F: Future<Output = Option<T>>>(
    first: impl Future<Output = io::Result<T>>,
    again: impl Fn() -> F,
) -> io::Result<T> {
    let others = async {
        loop {
            sleep(SLOW_TIMEOUT).await;
            if let Some(answer) = again().await {
                return answer;
            }
        }
    };
    tokio::select! {
        answer = first => answer,
        answer = timeout(LISTING_TIMEOUT, others) => answer.map_err(|_| {
            let text = format!(
                "does not list the objects within {} s; if the bucket has versioning, let a lifecycle rule remove expired delete markers",
                LISTING_TIMEOUT.as_secs()
            );
            io::Error::new(ErrorKind::TimedOut, text)
        }),
    }
}

fn time_for(request: &HttpRequest) -> Duration {
    if request.method() != Method::PUT && request.uri().query().is_some() {
        return SLOW_TIMEOUT;
    }
    let seconds = request.body().content_length() / UPLOAD_BYTES_PER_SECOND;
    ANSWER_TIMEOUT + Duration::from_secs(seconds as u64)
}

async fn within<T, E: Error + 'static>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> io::Result<T> {
    let Ok(done) = timeout(limit, step).await else {
        let text = format!("does not answer within {} s", limit.as_secs());
        return Err(io::Error::new(ErrorKind::TimedOut, text));
    };
    done.map_err(|error| {
        let outermost: &(dyn Error + 'static) = &error;
        let causes = iter::successors(Some(outermost), |&error| error.source());
        let mut text = format!("cannot be reached: {}", causes.last().unwrap_or(outermost));
        if is_unknown_issuer(outermost) {
            text += "; name its CA in AWS_CA_BUNDLE";
        }
        io::Error::other(text)
    })
}

fn is_unknown_issuer(error: &(dyn Error + 'static)) -> bool {
    // The `source` of an I/O error skips the error that it wraps.
    if let Some(wrapped) = error.downcast_ref().and_then(io::Error::get_ref) {
        return is_unknown_issuer(wrapped);
    }
    error.downcast_ref() == Some(&rustls::Error::from(CertificateError::UnknownIssuer))
        || error.source().is_some_and(is_unknown_issuer)
}

/// The server's own explanation, without the request's secrets.
fn message(request: &HttpRequest, body: &str) -> Option<String> {
    let mut text = element(body, "<Message>")?.into_owned();
    for (name, value) in request.headers() {
        let is_secret = ["authorization", "token", "key"]
            .iter()
            .any(|end| name.as_str().ends_with(end));
        if is_secret && let Ok(secret) = value.to_str() {
            text = text.replace(secret, "***");
        }
    }
    // A longer word may be a token in another encoding, or that of a web identity.
    let words = text
        .split_whitespace()
        .map(|word| if word.len() > 200 { "***" } else { word });
    let text = words.collect::<Vec<_>>().join(" ");
    (!text.is_empty()).then(|| format!(" ({})", &text[..text.floor_char_boundary(400)]))
}

/// It takes only code, message and region from the answer. The rest may repeat the request, with its session token.
fn refusal(request: &HttpRequest, answer: &Response<Vec<u8>>) -> io::Error {
    let body = String::from_utf8_lossy(answer.body());
    let [code, named_region] =
        ["<Code>", "<Region>"].map(|tag| element(&body, tag).filter(|it| is_name(it)));
    let message = message(request, &body).unwrap_or_default();
    let status = answer.status();
    let code = code.as_deref().or(status.canonical_reason()).unwrap_or("");
    let region = answer.headers().get("x-amz-bucket-region");
    let region = region
        .and_then(|it| it.to_str().ok())
        .or(named_region.as_deref());
    let advice = match (status.as_u16(), code) {
        (_, "NoSuchBucket") => "; make the bucket, or correct its name",
        (_, "InvalidAccessKeyId") => "; check AWS_ACCESS_KEY_ID",
        (_, "SignatureDoesNotMatch") => "; check AWS_SECRET_ACCESS_KEY",
        (_, "ExpiredToken" | "InvalidToken") => "; renew AWS_SESSION_TOKEN",
        (_, "RequestTimeTooSkewed") => "; set this machine's clock",
        (301 | 307, _) | (_, "AuthorizationHeaderMalformed") => &format!(
            "; set AWS_REGION to {}",
            region.unwrap_or("the bucket's region")
        ),
        (400 | 501, _) if message.contains("-checksum-") && request.method() == Method::PUT => {
            "; if the server has no checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required"
        }
        (401 | 403, _) => "; check that the keys may list, get, put and delete objects there",
        _ => "",
    };
    let kind = match (status.as_u16(), code) {
        (404, "NoSuchKey") => ErrorKind::NotFound,
        (401 | 403, _) => ErrorKind::PermissionDenied,
        _ => ErrorKind::Other,
    };
    io::Error::new(
        kind,
        format!("answers {} {code}{message}{advice}", status.as_u16()),
    )
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let agent = HeaderValue::from_static(concat!("hostd/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        self.send(&request).await.map_err(|error| {
            let server = request.uri().authority().map_or("", |it| it.as_str());
            let error = io::Error::new(error.kind(), format!("{server} {error}"));
            HttpError::new(HttpErrorKind::Unknown, error)
        })
    }
}
