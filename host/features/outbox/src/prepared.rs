//! Makes attempts of a plugin's requests, with the endpoint's URL, headers, secrets and client.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hostd_pki::Validity;
use hostd_protocol::outbox::{Endpoint, EndpointOptions, Header, HttpRequest, HttpResponse};
use tokio::time::Instant;

use crate::oauth::{Grant, Token};
use crate::secrets::Secrets;
use crate::transport::{Attempt, AttemptError, ClientSettings, Transport, TypedClient, USER_AGENT};
use crate::url;

/// How long secrets are used before their files are read again.
pub(crate) const SECRETS_TTL: Duration = Duration::from_secs(1);

/// All that is needed to send to an endpoint.
pub(crate) struct Prepared {
    client: TypedClient,
    /// `None` without OAuth2.
    pub(crate) grant: Option<Grant>,
    settings: ClientSettings,
    /// The client certificate is an earlier one, because that of the file is not valid now.
    keeps_certificate: bool,
    options: Arc<EndpointOptions>,
    secrets: Arc<Secrets>,
    expires: Option<Instant>,
}

impl Prepared {
    /// Reads the secrets. The clients of `before` stay, with their connections, if the settings are the same.
    pub(crate) async fn new(
        transport: Arc<dyn Transport>,
        directory: Option<PathBuf>,
        endpoint: Arc<Endpoint>,
        options: Arc<EndpointOptions>,
        before: Option<Self>,
    ) -> Result<Self, String> {
        let mut secrets = Secrets::load(directory, &endpoint, &options).await?;
        let mut settings = ClientSettings {
            endpoint,
            client_certificate: secrets.client_certificate.take(),
        };
        let keeps_certificate = before
            .as_ref()
            .is_some_and(|before| before.keep_valid_certificate(&mut settings));
        let (client, old_grant) = match before {
            Some(before) if before.settings == settings && before.options == options => {
                (before.client, before.grant)
            }
            _ => (transport.typed_client(settings.clone()).await?, None),
        };
        let mut grant = None;
        if let Some(url) = options.get(EndpointOptions::OAUTH_TOKEN_URL)
            && let Some(secret) = &secrets.oauth_secret
        {
            let client = match old_grant {
                Some(old) => old.client,
                None => {
                    transport
                        .client(Grant::client_settings(&settings, url))
                        .await?
                }
            };
            grant = Some(Grant::new(client, url, &options, secret));
        }
        Ok(Self {
            client,
            grant,
            expires: Secrets::are_needed(&settings.endpoint, &options)
                .then(|| Instant::now() + SECRETS_TTL),
            settings,
            keeps_certificate,
            options,
            secrets: Arc::new(secrets),
        })
    }

    /// Gives `next` the present client certificate, if that is valid and the same file now has one that is not. Returns
    /// whether it did.
    fn keep_valid_certificate(&self, next: &mut ClientSettings) -> bool {
        let validity = |of: &ClientSettings| {
            let pem = of.client_certificate.as_ref()?;
            Validity::in_pem(pem).first().copied()
        };
        let present = &self.settings;
        let Some(invalid) = validity(next).filter(|it| !it.is_current()) else {
            return false;
        };
        if present.endpoint.client_certificate != next.endpoint.client_certificate
            || !validity(present).is_some_and(|it| it.is_current())
        {
            return false;
        }
        if !self.keeps_certificate {
            let endpoint = &next.endpoint.name;
            tracing::warn!(
                endpoint,
                "the new --client-certificate is valid only {invalid}; the node keeps the present one"
            );
        }
        next.client_certificate
            .clone_from(&present.client_certificate);
        true
    }

    pub(crate) fn is_stale(&self, now: Instant) -> bool {
        self.expires.is_some_and(|expires| now >= expires)
    }

    /// Makes an attempt, with the access token if the endpoint needs one.
    pub(crate) fn send(
        &self,
        mut attempt: Attempt,
        token: Option<Arc<Token>>,
    ) -> impl Future<Output = Result<HttpResponse, AttemptError>> + use<> {
        if let Some(token) = &token {
            let bearer = format!("Bearer {}", token.value);
            replace(&mut attempt.headers, [("authorization".into(), bearer)]);
        }
        let (response, secrets) = ((self.client)(attempt), Arc::clone(&self.secrets));
        async move {
            let mut response = response.await?;
            secrets.mask(&mut response, token.as_ref().map(|it| &*it.value));
            Ok(response)
        }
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
        replace(
            &mut headers,
            [(self.options.idempotency_header().into(), key)],
        );
        let urls = self.secrets.urls.as_ref();
        let urls = urls.map_or(&endpoint.urls, |urls| &urls.whole);
        Attempt {
            method: request.method,
            url: url::join(&urls[url], &request.path),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::HttpTransport;

    #[tokio::test]
    async fn a_client_certificate_that_is_not_valid_now_does_not_replace_a_valid_one() {
        let directory = tempfile::tempdir().unwrap();
        let endpoint = Arc::new(Endpoint {
            client_certificate: Some("own.pem".into()),
            ..Endpoint::new("hook", vec!["http://127.0.0.1".into()])
        });
        let (mut before, mut written) = (None, Vec::new());
        for (from, to, used) in [
            (2000, 3000, 0),
            (2000, 2001, 0),
            (2999, 3000, 0),
            (2001, 3000, 3),
        ] {
            let key = rcgen::KeyPair::generate().unwrap();
            let mut params = rcgen::CertificateParams::default();
            params.not_before = rcgen::date_time_ymd(from, 1, 1);
            params.not_after = rcgen::date_time_ymd(to, 1, 1);
            let pem = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
            std::fs::write(directory.path().join("own.pem"), &pem).unwrap();
            written.push(Some(pem));
            let (transport, secrets) = (
                Arc::new(HttpTransport::default()),
                Some(directory.path().to_owned()),
            );
            let next = Prepared::new(
                transport,
                secrets,
                Arc::clone(&endpoint),
                Arc::default(),
                before,
            );
            let next = next.await.unwrap();
            assert_eq!(
                next.settings.client_certificate, written[used],
                "{from} to {to}"
            );
            before = Some(next);
        }
    }
}
