//! Makes attempts of a plugin's requests, with the endpoint's URL, headers, secrets and client.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hostd_protocol::outbox::{Endpoint, Header, HttpRequest};
use tokio::time::Instant;

use crate::secrets::Secrets;
use crate::transport::{Attempt, Client, ClientSettings, Transport};

/// How long secrets are used before their files are read again.
pub(crate) const SECRETS_TTL: Duration = Duration::from_secs(1);

const USER_AGENT: &str = concat!("hostd/", env!("CARGO_PKG_VERSION"));

/// All that is needed to send to an endpoint.
pub(crate) struct Prepared {
    pub(crate) client: Client,
    settings: ClientSettings,
    secrets: Secrets,
    expires: Option<Instant>,
}

impl Prepared {
    /// Reads the secrets. The client of `before` stays, with its connections, if its settings are the same.
    pub(crate) async fn new(
        transport: Arc<dyn Transport>,
        directory: Option<PathBuf>,
        endpoint: Arc<Endpoint>,
        before: Option<Self>,
    ) -> Result<Self, String> {
        let mut secrets = Secrets::load(directory, &endpoint).await?;
        let settings = ClientSettings {
            endpoint,
            client_certificate: secrets.client_certificate.take(),
        };
        let client = match before {
            Some(before) if before.settings == settings => before.client,
            _ => transport.client(settings.clone()).await?,
        };
        Ok(Self {
            client,
            expires: Secrets::are_needed(&settings.endpoint).then(|| Instant::now() + SECRETS_TTL),
            settings,
            secrets,
        })
    }

    pub(crate) fn is_stale(&self, now: Instant) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }

    /// The attempt at the endpoint's URL with this index.
    pub(crate) fn attempt(
        &self,
        request: HttpRequest,
        url: usize,
        date: impl FnOnce() -> SystemTime,
    ) -> Attempt {
        let endpoint = &self.settings.endpoint;
        let mut headers = request.headers;
        if !headers.iter().any(|(name, _)| name == "user-agent") {
            headers.push(("user-agent".into(), USER_AGENT.into()));
        }
        let operators = endpoint.headers.iter().chain(&self.secrets.headers);
        replace(&mut headers, operators.cloned());
        let key = request.idempotency_key;
        if let Some(signer) = &self.secrets.signer {
            let timestamp = date().duration_since(UNIX_EPOCH).unwrap_or_default();
            let signed = signer.headers(&key, timestamp.as_secs(), &request.body);
            replace(&mut headers, signed);
        }
        replace(&mut headers, [("idempotency-key".into(), key)]);
        let mut base = endpoint.urls[url].as_str();
        if request.path.starts_with('/') {
            base = base.trim_end_matches('/');
        }
        Attempt {
            method: request.method,
            url: [base, &request.path].concat(),
            headers,
            body: request.body.into_vec().into(),
        }
    }
}

/// Adds headers in place of those with the same names. Some servers read `_` and `.` in a name as `-`.
fn replace(headers: &mut Vec<Header>, winners: impl IntoIterator<Item = Header>) {
    let plain = |byte| if b"_.".contains(&byte) { b'-' } else { byte };
    for winner in winners {
        headers.retain(|(name, _)| !name.bytes().map(plain).eq(winner.0.bytes().map(plain)));
        headers.push(winner);
    }
}
