//! Gets access tokens by OAuth2's client credentials grant (RFC 6749, section 4.4), and decides when to renew them.
//!
//! Asking for a token is no attempt at a request: its errors are for operators, and never reach a plugin or the log.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::future::BoxFuture;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::outbox::{Endpoint, EndpointOptions, HttpResponse};
use percent_encoding::utf8_percent_encode;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::policy;
use crate::transport::{Attempt, Client, ClientSettings, USER_AGENT};
use crate::url::ESCAPED;

const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// The shortest pause between two requests to the token service, and the pauses after failures.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(PAUSE_MIN, Duration::from_secs(30));

/// The lifetime of a token that comes without one.
const LIFETIME_DEFAULT: Duration = Duration::from_hours(1);
const LIFETIME_MAX: Duration = Duration::from_hours(30 * 24);

/// How to ask for a token. It has no `Debug`.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) client: Client,
    request: Attempt,
}

impl Grant {
    /// The token service's client has the endpoint's certificates, and limits of its own.
    pub(crate) fn client_settings(of_endpoint: &ClientSettings, url: &str) -> ClientSettings {
        ClientSettings {
            endpoint: Arc::new(Endpoint {
                ca: of_endpoint.endpoint.ca.clone(),
                response_bytes_max: RESPONSE_BYTES_MAX,
                ..Endpoint::new(of_endpoint.endpoint.name.clone(), vec![url.to_owned()])
            }),
            client_certificate: of_endpoint.client_certificate.clone(),
        }
    }

    pub(crate) fn new(client: Client, url: &str, options: &EndpointOptions, secret: &str) -> Self {
        let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let id = options
            .get(EndpointOptions::OAUTH_CLIENT_ID)
            .unwrap_or_default();
        let mut headers = vec![
            ("accept".into(), "application/json".into()),
            (
                "content-type".into(),
                "application/x-www-form-urlencoded".into(),
            ),
            ("user-agent".into(), USER_AGENT.into()),
        ];
        let mut form = vec![
            ("grant_type", Some("client_credentials")),
            ("scope", options.get(EndpointOptions::OAUTH_SCOPE)),
            ("audience", options.get(EndpointOptions::OAUTH_AUDIENCE)),
        ];
        if options.get(EndpointOptions::OAUTH_AUTH) == Some("post") {
            form.extend([("client_id", Some(id)), ("client_secret", Some(secret))]);
        } else {
            // Both are escaped here too (section 2.3.1).
            let pair = BASE64_STANDARD.encode(format!("{}:{}", escaped(id), escaped(secret)));
            headers.push(("authorization".into(), format!("Basic {pair}")));
        }
        let fields = form
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", escaped(value?))));
        let request = Attempt {
            method: "POST".into(),
            url: url.to_owned(),
            headers,
            body: fields.collect::<Vec<_>>().join("&").into(),
        };
        Self { client, request }
    }

    async fn ask(self) -> Result<HttpResponse, String> {
        let response = timeout(TIMEOUT, (self.client)(self.request)).await;
        response.map_err(|_| format!("no complete response within {TIMEOUT:?}"))?
    }
}

/// An access token. It has no `Debug`.
pub(crate) struct Token {
    pub(crate) value: String,
    renew_at: Instant,
    /// A little before it expires, so that an attempt arrives in time.
    usable_until: Instant,
}

impl Token {
    /// Reads a response of the token service (section 5.1).
    fn parse(response: &HttpResponse, now: Instant) -> Result<Self, String> {
        let body: Value = hostd_protocol::json::parse(&response.body).unwrap_or_default();
        let is_valid =
            |it: &&str| !it.is_empty() && it.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        let value = body["access_token"].as_str().filter(is_valid);
        let (200..=299, Some(value)) = (response.status, value) else {
            return Err(refusal(response.status, body["error"].as_str()));
        };
        // Some services send the number as a string.
        let seconds = &body["expires_in"];
        let seconds = seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok());
        let lifetime = seconds
            .filter(|it| *it >= 1.0)
            .map_or(LIFETIME_DEFAULT, |seconds| {
                Duration::from_secs(seconds as u64).min(LIFETIME_MAX)
            });
        Ok(Self {
            value: value.to_owned(),
            renew_at: now + lifetime * 3 / 4,
            usable_until: now + lifetime * 19 / 20,
        })
    }
}

/// Of the response, only a standard error code is quoted (section 5.2): a description can repeat the secret.
fn refusal(status: u16, code: Option<&str>) -> String {
    const CREDENTIALS: &str = "check --oauth-client-id, --oauth-secret-file and --oauth-auth";
    let (what, advice) = match (code, status) {
        (Some(code @ ("invalid_client" | "invalid_grant" | "invalid_request")), _)
        | (Some(code @ "access_denied"), 401) => (code, CREDENTIALS),
        (Some(code @ ("invalid_scope" | "invalid_target" | "access_denied")), _) => {
            (code, "check --oauth-scope and --oauth-audience")
        }
        (Some(code @ ("unauthorized_client" | "unsupported_grant_type")), _) => (
            code,
            "check the secret, and that the client may use the grant client_credentials",
        ),
        (_, 400 | 401 | 403) => ("no token", CREDENTIALS),
        (_, 408 | 429 | 500..) => ("no token", "the leader asks again"),
        _ => ("no token", "check --oauth-token-url"),
    };
    format!("it answered {status} with {what}; {advice}")
}

/// An endpoint's token, and the request for the next one. Only a request that is due causes one, so an endpoint that is idle
/// or paused leaves the token service alone.
#[derive(Default)]
pub(crate) struct Tokens {
    current: Option<Arc<Token>>,
    /// The sender polls it, and passes its result to [`Tokens::receive`].
    pub(crate) asking: Option<BoxFuture<'static, Result<HttpResponse, String>>>,
    not_before: Option<Instant>,
    failures: u32,
    /// Why the last request for a token failed.
    pub(crate) error: Option<String>,
}

impl Tokens {
    /// The token for an attempt. Begins to renew it if that is due; the old one serves meanwhile.
    pub(crate) fn get(&mut self, grant: &Grant, now: Instant) -> Option<Arc<Token>> {
        if self.current.as_ref().is_none_or(|it| now >= it.renew_at) && self.may_ask(now) {
            self.asking = Some(Box::pin(grant.clone().ask()));
        }
        self.usable(now).cloned()
    }

    fn usable(&self, now: Instant) -> Option<&Arc<Token>> {
        self.current.as_ref().filter(|it| now < it.usable_until)
    }

    fn may_ask(&self, now: Instant) -> bool {
        self.asking.is_none() && self.pause_end(now).is_none()
    }

    /// Whether requests must wait, for the token service or for [`Tokens::pause_end`].
    pub(crate) fn is_awaited(&self, now: Instant) -> bool {
        self.usable(now).is_none() && !self.may_ask(now)
    }

    /// When the token service may be asked again, if that is in the future.
    pub(crate) fn pause_end(&self, now: Instant) -> Option<Instant> {
        self.not_before.filter(|at| now < *at)
    }

    pub(crate) fn hurry(&mut self) {
        self.not_before = None;
    }

    /// Drops a token that the endpoint has refused, unless a newer one has replaced it.
    pub(crate) fn discard(&mut self, refused: &Arc<Token>) {
        self.current.take_if(|it| Arc::ptr_eq(it, refused));
    }

    /// Takes the token service's answer. Returns whether it ends an outage in which nothing could be sent.
    pub(crate) fn receive(
        &mut self,
        endpoint: &str,
        response: Result<HttpResponse, String>,
        (now, date): (Instant, SystemTime),
    ) -> bool {
        self.asking = None;
        let retry_after = response
            .as_ref()
            .ok()
            .and_then(|it| policy::retry_after(it, || date));
        match response.and_then(|response| Token::parse(&response, now)) {
            Ok(token) => {
                let ends_outage = self.error.is_some() && self.usable(now).is_none();
                if self.error.is_some() {
                    tracing::info!(endpoint, "an endpoint gets tokens again");
                }
                *self = Self {
                    current: Some(Arc::new(token)),
                    not_before: Some(now + PAUSE_MIN),
                    ..Self::default()
                };
                ends_outage
            }
            Err(why) => {
                let error = format!("the OAuth2 token service fails: {why}");
                if self.error.as_ref() != Some(&error) {
                    tracing::warn!(endpoint, error, "an endpoint gets no token");
                }
                let pause = BACKOFF.nth(self.failures);
                self.not_before = Some(now + pause.max(retry_after.unwrap_or_default()));
                self.failures = self.failures.saturating_add(1);
                self.error = Some(error);
                false
            }
        }
    }
}
