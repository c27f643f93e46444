//! Checks one token against a set of keys (RFC 7519, RFC 8725). It must not know where keys come from.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hostd_protocol::policy::{IDENTITY_BYTES_MAX, check_new_identity};
use hostd_protocol::principal::{split_subject, subject_at};
use jsonwebtoken::{Algorithm, crypto, get_current_timestamp};
use serde_json::Value;
use thiserror::Error;

use crate::keys::{KeySet, algorithm_named};
use crate::provider::Provider;

/// Bytes of a token. It must fit into the first message of a WebSocket, and into the header of HTTP/2.
const TOKEN_BYTES_MAX: usize = 24 << 10;

/// Bytes of a subject. With `jwt:` before it, it is an identity.
const SUBJECT_BYTES_MAX: usize = IDENTITY_BYTES_MAX - "jwt:".len();

/// Bytes of the listed claims as JSON: enough for 200 groups with long names. Each write carries them into the log.
const CLAIMS_BYTES_MAX: usize = 16 << 10;

/// How far the issuer's clock may be ahead, for `nbf`. There is no leeway for `exp`.
const LEEWAY_SECONDS: u64 = 60;

/// The end of the year 9999. A later `exp` counts as this, so that no sum of times overflows.
const EXPIRY_MAX: u64 = 253_402_300_799;

/// Keys that are tried for one token, which matters if it has no `kid`. Anybody can send one, and each try takes time.
const TRIES_MAX: usize = 4;

/// Who has a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndUser {
    /// The claim `sub`, [with its provider's name](subject_at).
    pub subject: Arc<str>,
    /// The second since the Unix epoch from which the token is refused.
    pub expires: u64,
    /// The listed claims that the token has, as a JSON object with sorted names. `None` if it has none of them.
    pub claims: Option<Arc<str>>,
}

/// Why a token is refused. The client is told, so no message quotes the token or the node's files.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// It is longer than the limit.
    #[error(
        "the token has more than {TOKEN_BYTES_MAX} bytes; have the issuer put fewer claims or groups into it"
    )]
    TooLarge,
    /// It cannot be read, or is not signed with a public-key algorithm.
    #[error(
        "the token is malformed, or is not signed with RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, Ed25519 or EdDSA"
    )]
    Malformed,
    /// The issuer has no key with its `kid`.
    #[error("the token is signed with a key that the issuer does not list")]
    UnknownKey,
    /// Its `alg` is not that of its key.
    #[error("the token's algorithm is not that of the issuer's key")]
    WrongAlgorithm,
    /// Its key has not signed it.
    #[error("the token's signature is wrong")]
    WrongSignature,
    /// A mandatory claim is missing or has the wrong type.
    #[error("the token has no valid claim {0}")]
    MissingClaim(String),
    /// Its `iss` is not this one.
    #[error("the token's issuer (iss) is not '{0}'")]
    WrongIssuer(String),
    /// Its `iss` is that of none of several providers.
    #[error("the token's issuer (iss) is not one that this node accepts")]
    UnknownIssuer,
    /// It needs an `aud`, and has none.
    #[error(
        "the token has no valid claim aud; if the issuer names the application in client_id or azp, the node needs \
         --jwt-provider issuer=ISSUER,client=CLIENT"
    )]
    MissingAudience,
    /// Its `client_id` or `azp` is none of these.
    #[error("the token's client (client_id or azp) is not '{0}'")]
    WrongClient(String),
    /// Its `aud` has none of these.
    #[error("the token's audience (aud) is not '{0}'")]
    WrongAudience(String),
    /// Its `exp` has come.
    #[error("the token has expired; get a new one")]
    Expired,
    /// Its `nbf` has not come.
    #[error("the token is not valid yet (nbf); check the clocks of the issuer and of this node")]
    Early,
    /// Its `sub` cannot be an identity.
    #[error(
        "the token's subject (sub) needs 1 to {SUBJECT_BYTES_MAX} bytes without spaces and invisible characters, and cannot be '*' \
         or begin with another provider's ':NAME:'"
    )]
    InvalidSubject,
    /// The listed claims are longer than the limit.
    #[error(
        "the token's claims that this node passes to plugins have more than {CLAIMS_BYTES_MAX} bytes; list fewer in --jwt-claim or claim="
    )]
    ClaimsTooLarge,
    /// The node has no keys, or has yet to ask for the token's key. The token may be good.
    #[error(
        "this node does not have the issuer's keys at present; try again shortly. If this lasts, the node's log says why"
    )]
    KeysUnavailable,
}

/// Whether a secret has the form of a JWT: a JSON object in base64, and two more parts.
pub fn is_token(secret: &str) -> bool {
    secret.starts_with('e') && secret.bytes().filter(|byte| *byte == b'.').count() == 2
}

/// A token that is not verified yet. `jsonwebtoken` only checks its signature, because it cannot read a header with `Ed25519`.
pub(crate) struct Token<'a> {
    /// The header and the claims, as they were signed.
    message: &'a str,
    signature: &'a str,
    algorithm: Algorithm,
    claims: Value,
    /// The header's `kid`.
    pub(crate) key_id: Option<String>,
}

impl<'a> Token<'a> {
    /// Refuses what no key can make valid.
    pub(crate) fn parse(text: &'a str) -> Result<Self, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLarge);
        }
        Self::split(text).ok_or(TokenError::Malformed)
    }

    fn split(text: &'a str) -> Option<Self> {
        // This parser refuses a repeated name (RFC 7519, section 4).
        let json =
            |part: &str| hostd_protocol::json::parse(&URL_SAFE_NO_PAD.decode(part).ok()?).ok();
        let (message, signature) = text.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let header: Value = json(header)?;
        // No extension is supported (RFC 7515, section 4.1.11), and so no unencoded payload (RFC 7797).
        if header.get("crit").is_some() || header["b64"] == false {
            return None;
        }
        Some(Self {
            message,
            signature,
            algorithm: algorithm_named(header["alg"].as_str()?)?,
            claims: json(claims)?,
            key_id: header["kid"].as_str().map(str::to_owned),
        })
    }

    /// Chooses the only keys that may verify it.
    pub(crate) fn issuer(&self) -> Option<&str> {
        self.claims["iss"].as_str()
    }

    /// Checks the signature and the claims, with the keys and the settings of its [issuer](Self::issuer). The caller compares
    /// [`EndUser::expires`] with the time, at each use.
    pub(crate) fn verify(&self, set: &KeySet, provider: &Provider) -> Result<EndUser, TokenError> {
        self.check_signature(set)?;
        let claims = &self.claims;
        let missing = |name: &str| TokenError::MissingClaim(name.to_owned());
        // They may have a fraction (RFC 7519, section 2).
        let seconds = |name: &str| {
            let seconds = claims[name].as_f64().filter(|it| *it >= 0.0);
            seconds.map(|it| it as u64).ok_or_else(|| missing(name))
        };
        let expires = seconds("exp")?;
        let sub = claims["sub"].as_str().ok_or_else(|| missing("sub"))?;
        if !claims["nbf"].is_null() && seconds("nbf")? > get_current_timestamp() + LEEWAY_SECONDS {
            return Err(TokenError::Early);
        }
        check_application(claims, provider)?;
        end_user(claims, provider, sub, expires)
    }

    fn check_signature(&self, set: &KeySet) -> Result<(), TokenError> {
        let mut named = set.named(self.key_id.as_deref()).peekable();
        let mut refusal = match named.peek() {
            Some(_) => TokenError::WrongAlgorithm,
            None => TokenError::UnknownKey,
        };
        let message = self.message.as_bytes();
        let keys = named.filter(|key| key.algorithm == self.algorithm);
        for key in keys.take(TRIES_MAX) {
            match crypto::verify(self.signature, message, &key.public, key.algorithm) {
                Ok(true) => return Ok(()),
                Ok(false) => refusal = TokenError::WrongSignature,
                Err(_) => return Err(TokenError::Malformed),
            }
        }
        Err(refusal)
    }
}

/// Checks that the token is meant for this application, and not for another one of the same issuer.
fn check_application(claims: &Value, provider: &Provider) -> Result<(), TokenError> {
    let Provider {
        audiences, clients, ..
    } = provider;
    let is_among = |value: &Value, all: &[String]| all.iter().any(|one| value == one);
    // A provider with neither accepts nothing.
    if !audiences.is_empty() || clients.is_empty() {
        let named = match &claims["aud"] {
            Value::Array(all) if all.iter().all(Value::is_string) => all.as_slice(),
            one @ Value::String(_) => std::slice::from_ref(one),
            _ => return Err(TokenError::MissingAudience),
        };
        if !named.iter().any(|one| is_among(one, audiences)) {
            return Err(TokenError::WrongAudience(audiences.join("' or '")));
        }
    }
    // If there are both, one may be a custom claim, which must not overrule the issuer's own.
    let named = [claims.get("client_id"), claims.get("azp")];
    let fits = named.iter().any(Option::is_some)
        && named
            .into_iter()
            .flatten()
            .all(|one| is_among(one, clients));
    if !clients.is_empty() && !fits {
        return Err(TokenError::WrongClient(clients.join("' or '")));
    }
    Ok(())
}

/// The member at a path such as `realm_access.roles`. Names can have dots too, as `https://example.com/roles` has, so each
/// step takes the longest name that the object has.
fn claim<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    object.get(path).or_else(|| {
        let mut dots = path.rmatch_indices('.');
        let (inner, at) = dots.find_map(|(at, _)| Some((object.get(&path[..at])?, at)))?;
        claim(inner, &path[at + 1..])
    })
}

fn end_user(
    claims: &Value,
    provider: &Provider,
    sub: &str,
    expires: u64,
) -> Result<EndUser, TokenError> {
    let name = provider.name.as_deref();
    let subject = subject_at(name, sub);
    // Whichever providers this node has: others may have more, and data outlive a provider.
    let is_foreign = split_subject(&subject).0 != name;
    // In a rule, `*` is all users of a provider.
    if is_foreign
        || sub == "*"
        || subject.len() > SUBJECT_BYTES_MAX
        || check_new_identity(sub).is_err()
    {
        return Err(TokenError::InvalidSubject);
    }
    let names = provider.claims.iter();
    let listed: BTreeMap<_, _> = names
        .filter_map(|name| Some((name, claim(claims, name)?)))
        .collect();
    let json = serde_json::to_string(&listed).map_err(|_| TokenError::Malformed)?;
    if json.len() > CLAIMS_BYTES_MAX {
        return Err(TokenError::ClaimsTooLarge);
    }
    Ok(EndUser {
        subject: subject.into(),
        expires: expires.min(EXPIRY_MAX),
        claims: (!listed.is_empty()).then(|| json.into()),
    })
}
