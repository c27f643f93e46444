//! Verifies the signature of a webhook's delivery, which takes the place of a login. No error quotes a secret or a signature.
//!
//! The styles: <https://www.standardwebhooks.com>, <https://docs.stripe.com/webhooks#verify-manually>, and
//! <https://docs.github.com/webhooks/using-webhooks/validating-webhook-deliveries>.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hostd_protocol::text::entries;
use hostd_protocol::{CallError, Claims, Failure, FailureCode};
use hostd_schema::{GITHUB_DELIVERY, Signature, SignatureStyle};
use hyper::header::{HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use ring::hmac;
use tokio::time::sleep;

use super::request::RequestContext;
use crate::auth::audit_refusal;
use crate::login::WRONG_PAUSE;
use crate::refused::Refused;
use crate::{Caller, Credential, Service};

/// How far a timestamp may be from this node's clock, as in the senders' own libraries.
const TOLERANCE_SECONDS: u64 = 300;

/// Digits of the timestamps from 2001 to 2286.
const TIMESTAMP_DIGITS: usize = 10;

/// Secrets in one file. Each costs a pass over the body.
const SECRETS_MAX: usize = 16;

/// Bytes that are hashed before other tasks get a turn.
const SLICE_BYTES: usize = 128 << 10;

/// The headers of Standard Webhooks, and their older names.
const STANDARD: [&str; 3] = ["webhook-id", "webhook-timestamp", "webhook-signature"];
const SVIX: [&str; 3] = ["svix-id", "svix-timestamp", "svix-signature"];

/// The caller of a signed request. Afterwards its headers have no signature, and only the id and timestamp that are signed.
pub(super) async fn verify<S: Service>(
    context: &RequestContext<S>,
    signature: &Signature,
    parts: &mut Parts,
    body: &[u8],
) -> Result<Caller, Refused> {
    let (shared, peer) = (&context.shared, &context.connection.peer);
    let (service, identity) = (&shared.service, signature.identity());
    let checked = match service.anonymous().closed {
        Some(reason) if peer.certificate.is_none() => Err(Refused::forbidden(reason)),
        _ => check(service, signature, &mut parts.headers, body).await,
    };
    if let Err(refused) = &checked {
        let what = format!("{} {}", parts.method, parts.uri.path());
        audit_refusal(service, peer.from, &identity, &what, &refused.message);
        sleep(WRONG_PAUSE).await;
    }
    let id = (signature.style == SignatureStyle::Github).then(|| github_id(&parts.headers));
    Ok(Caller {
        credential: Some(Credential::Signature(checked?, id)),
        claims: Some(Claims::new(signature.claims()).into()),
        ..Caller::new(identity.into(), peer.from)
    })
}

/// The digest of a delivery's id. A missing id counts as an empty one. Nodes of all versions must agree on it.
fn github_id(headers: &HeaderMap) -> [u8; 16] {
    let id = headers.get(GITHUB_DELIVERY).map(HeaderValue::as_bytes);
    let digest = blake3::hash(id.unwrap_or_default());
    std::array::from_fn(|at| digest.as_bytes()[at])
}

/// The digest of the signed content, if the signature is good.
async fn check(
    service: &impl Service,
    Signature { style, secret }: &Signature,
    headers: &mut HeaderMap,
    body: &[u8],
) -> Result<[u8; 32], Refused> {
    let sent = Sent::take(*style, headers).map_err(Refused::unauthenticated)?;
    let file = service.webhook_secrets(secret).await;
    let keys = file.and_then(|text| keys(*style, &text)).map_err(|why| {
        let message = format!(
            "node {} cannot use the file '{secret}' of --webhook-secrets: {why}",
            service.node()
        );
        CallError::from(Failure::new(FailureCode::Unreachable, message))
    })?;
    if !sent.is_signed(&keys, body).await {
        return Err(Refused::unauthenticated(format!(
            "no signature matches: the sender's secret must be in the file '{secret}' of --webhook-secrets, and the body \
             must arrive unchanged"
        )));
    }
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    match sent.timestamp.map(|it| it.abs_diff(now.as_secs())) {
        Some(off) if off > TOLERANCE_SECONDS => Err(Refused::unauthenticated(format!(
            "the signature's timestamp is {off} seconds from this node's clock, and the limit is {TOLERANCE_SECONDS}; sign \
             each attempt anew, and check both clocks"
        ))),
        _ => Ok(sent.digest(body)),
    }
}

/// What the headers of a request say about its signature.
#[derive(Default)]
struct Sent {
    /// Empty in styles without one.
    id: String,
    /// Seconds since the Unix epoch.
    timestamp: Option<u64>,
    /// What is signed before the body.
    prefix: String,
    /// Those of unknown versions are left out. The type is chosen because it compares in constant time.
    signatures: Vec<blake3::Hash>,
}

impl Sent {
    fn take(style: SignatureStyle, headers: &mut HeaderMap) -> Result<Self, String> {
        match style {
            SignatureStyle::Standard => Self::take_standard(headers),
            SignatureStyle::Stripe => {
                let list = take_list(headers, "stripe-signature")?;
                let timestamp = seconds(items(&list, "t=").next().unwrap_or_default())?;
                Ok(Self {
                    id: String::new(),
                    timestamp: Some(timestamp),
                    prefix: format!("{timestamp}."),
                    signatures: items(&list, "v1=").flat_map(str::parse).collect(),
                })
            }
            SignatureStyle::Github => {
                let list = take_list(headers, "x-hub-signature-256")?;
                Ok(Self {
                    signatures: items(&list, "sha256=").flat_map(str::parse).collect(),
                    ..Self::default()
                })
            }
        }
    }

    fn take_standard(headers: &mut HeaderMap) -> Result<Self, String> {
        let is_svix = headers.contains_key(SVIX[2]) && !headers.contains_key(STANDARD[2]);
        let names = if is_svix { SVIX } else { STANDARD };
        let list = take_list(headers, names[2])?;
        headers.remove(SVIX[2]);
        let [id, timestamp] = [0, 1].map(|at| {
            let value = headers.get(names[at]).filter(|it| !it.is_empty());
            let value = value.cloned().ok_or_else(|| missing(names[at]))?;
            headers.insert(STANDARD[at], value.clone());
            headers.insert(SVIX[at], value.clone());
            String::from_utf8(value.as_bytes().into())
                .map_err(|_| format!("the header {} is not UTF-8", names[at]))
        });
        let (id, timestamp) = (id?, seconds(&timestamp?)?);
        // Dots separate the signed parts, so the same bytes could be cut into another id and another body.
        if id
            .split('.')
            .skip(1)
            .any(|it| it.len() == TIMESTAMP_DIGITS && seconds(it).is_ok())
        {
            return Err(format!(
                "the header {} must not have a timestamp after a dot",
                names[0]
            ));
        }
        // A proxy may have joined several header lines with commas.
        let signatures = list.split(' ').filter_map(|item| {
            let bytes = base64(item.strip_prefix("v1,")?.trim_end_matches(','))?;
            blake3::Hash::from_slice(&bytes).ok()
        });
        Ok(Self {
            prefix: format!("{id}.{timestamp}."),
            id,
            timestamp: Some(timestamp),
            signatures: signatures.collect(),
        })
    }

    async fn is_signed(&self, keys: &[hmac::Key], body: &[u8]) -> bool {
        for key in keys {
            let mut signed = hmac::Context::with_key(key);
            signed.update(self.prefix.as_bytes());
            for slice in body.chunks(SLICE_BYTES) {
                signed.update(slice);
                if slice.len() == SLICE_BYTES {
                    tokio::task::yield_now().await;
                }
            }
            let expected = signed.sign();
            if self.signatures.iter().any(|sent| sent == expected.as_ref()) {
                return true;
            }
        }
        false
    }

    /// It leaves out timestamp and secret, because a retry can have others. Nodes of all versions must agree on it.
    #[hostd_planted::site("retry-is-new-delivery")]
    fn digest(&self, body: &[u8]) -> [u8; 32] {
        let mut content = blake3::Hasher::new();
        // No header has a line break.
        content
            .update(self.id.as_bytes())
            .update(b"\n")
            .update(body);
        content.finalize().into()
    }
}

/// Removes a header, and returns all its lines with spaces between them.
fn take_list(headers: &mut HeaderMap, name: &str) -> Result<String, String> {
    let lines: Vec<_> = headers
        .get_all(name)
        .iter()
        .flat_map(|it| it.to_str())
        .collect();
    let list = lines.join(" ");
    headers
        .remove(name)
        .map(|_| list)
        .ok_or_else(|| missing(name))
}

/// What follows `label` in the items of a list.
fn items<'a>(list: &'a str, label: &'a str) -> impl Iterator<Item = &'a str> {
    list.split([',', ' '])
        .filter_map(move |item| item.strip_prefix(label))
}

fn missing(header: &str) -> String {
    format!("this route takes only signed requests, and the header {header} is missing")
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    text.parse()
        .map_err(|_| "the signature needs a timestamp, in whole seconds since 1970")
}

fn base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

/// The secrets in a file.
fn keys(style: SignatureStyle, text: &str) -> Result<Vec<hmac::Key>, String> {
    let keys = entries(text).map(|(line, number)| {
        let secret = match style {
            SignatureStyle::Standard => base64(line.strip_prefix("whsec_").unwrap_or(line))
                .filter(|secret| !secret.is_empty())
                .ok_or_else(|| format!("line {number} is not whsec_ followed by Base64"))?,
            // Each line is a secret, and everybody knows this one.
            _ if line.starts_with("-----BEGIN") || line.starts_with("-----END") => {
                return Err(format!(
                    "line {number} belongs to a PEM file, and is no secret"
                ));
            }
            SignatureStyle::Stripe | SignatureStyle::Github => line.into(),
        };
        Ok(hmac::Key::new(hmac::HMAC_SHA256, &secret))
    });
    let keys: Vec<_> = keys.collect::<Result<_, String>>()?;
    if !(1..=SECRETS_MAX).contains(&keys.len()) {
        return Err(format!(
            "it needs 1 to {SECRETS_MAX} secrets, each on a line that does not begin with #"
        ));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_of_a_pem_file_is_no_secret() {
        let pem = "-----BEGIN PRIVATE KEY-----\r\nhush\r\n-----END PRIVATE KEY-----\r\n";
        for style in [
            SignatureStyle::Standard,
            SignatureStyle::Stripe,
            SignatureStyle::Github,
        ] {
            assert!(keys(style, pem).unwrap_err().starts_with("line 1 "));
            assert_eq!(keys(style, "hush\r\n").unwrap().len(), 1);
        }
    }
}
