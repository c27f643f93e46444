//! Checks one token against a set of keys (RFC 7519, RFC 8725). It must not know where keys come from.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::policy::{IDENTITY_BYTES_MAX, check_new_identity};
use jsonwebtoken::dangerous::insecure_decode_claims;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, Validation, decode, decode_header};
use serde_json::Value;
use thiserror::Error;

use crate::keys::{Key, KeySet};
use crate::settings::Settings;

/// Bytes of a token. It must fit into the first message of a WebSocket.
const TOKEN_BYTES_MAX: usize = 12 << 10;

/// Bytes of a subject. With `jwt:` before it, it is an identity.
const SUBJECT_BYTES_MAX: usize = IDENTITY_BYTES_MAX - "jwt:".len();

/// Bytes of the listed claims as JSON. Each write carries them into the log.
const CLAIMS_BYTES_MAX: usize = 4 << 10;

/// How far the issuer's clock may be ahead, for `nbf`. There is no leeway for `exp`.
const LEEWAY_SECONDS: u64 = 60;

/// The end of the year 9999. A later `exp` counts as this, so that no sum of times overflows.
const EXPIRY_MAX: u64 = 253_402_300_799;

/// Keys that are tried for one token, which matters if it has no `kid`. Anybody can send one, and each try takes time.
const TRIES_MAX: usize = 4;

/// Who has a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndUser {
    /// The claim `sub`.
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
    #[error("the token has more than {TOKEN_BYTES_MAX} bytes")]
    TooLarge,
    /// It cannot be read, or is not signed with a public-key algorithm.
    #[error(
        "the token is malformed, or is not signed with RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA"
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
    /// Its `aud` does not have this one.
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
        "the token's subject (sub) needs 1 to {SUBJECT_BYTES_MAX} bytes without spaces and invisible characters, and cannot be '*'"
    )]
    InvalidSubject,
    /// The listed claims are longer than the limit.
    #[error("the token's claims that --jwt-claim lists have more than {CLAIMS_BYTES_MAX} bytes")]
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

/// A token that is not verified yet.
pub(crate) struct Token<'a> {
    text: &'a str,
    pub(crate) header: jsonwebtoken::Header,
}

impl<'a> Token<'a> {
    /// Refuses what no key can make valid. So tokens of other issuers get their own error, and cause no search for keys.
    pub(crate) fn parse(text: &'a str, settings: &Settings) -> Result<Self, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLarge);
        }
        let header = decode_header(text).map_err(|_| TokenError::Malformed)?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(TokenError::Malformed);
        }
        let claims: Value = insecure_decode_claims(text).map_err(|_| TokenError::Malformed)?;
        if claims["iss"] != *settings.issuer {
            return Err(TokenError::WrongIssuer(settings.issuer.clone()));
        }
        Ok(Self { text, header })
    }

    /// Checks the signature and the claims. The caller compares [`EndUser::expires`] with the time, at each use.
    pub(crate) fn verify(&self, set: &KeySet, settings: &Settings) -> Result<EndUser, TokenError> {
        let mut named = set.named(self.header.kid.as_deref()).peekable();
        let mut refusal = match named.peek() {
            Some(_) => TokenError::WrongAlgorithm,
            None => TokenError::UnknownKey,
        };
        let keys = named.filter(|key| key.algorithm == self.header.alg);
        for key in keys.take(TRIES_MAX) {
            match self.claims(key, settings) {
                Err(TokenError::WrongSignature) => refusal = TokenError::WrongSignature,
                claims => return end_user(&claims?, settings),
            }
        }
        Err(refusal)
    }

    fn claims(&self, key: &Key, settings: &Settings) -> Result<Value, TokenError> {
        let mut validation = Validation::new(key.algorithm);
        validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);
        validation.set_issuer(&[&settings.issuer]);
        validation.set_audience(&[&settings.audience]);
        validation.validate_nbf = true;
        validation.leeway = LEEWAY_SECONDS;
        let verified = decode(self.text, &key.public, &validation);
        let verified = verified.map_err(|error| match error.into_kind() {
            ErrorKind::InvalidSignature => TokenError::WrongSignature,
            ErrorKind::ExpiredSignature => TokenError::Expired,
            ErrorKind::ImmatureSignature => TokenError::Early,
            ErrorKind::InvalidIssuer => TokenError::WrongIssuer(settings.issuer.clone()),
            ErrorKind::InvalidAudience => TokenError::WrongAudience(settings.audience.clone()),
            ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
                TokenError::MissingClaim(name)
            }
            _ => TokenError::Malformed,
        })?;
        Ok(verified.claims)
    }
}

fn end_user(claims: &Value, settings: &Settings) -> Result<EndUser, TokenError> {
    let subject = claims["sub"].as_str().unwrap_or_default();
    // In a rule, `jwt:*` is all end users.
    if subject == "*" || subject.len() > SUBJECT_BYTES_MAX || check_new_identity(subject).is_err() {
        return Err(TokenError::InvalidSubject);
    }
    let names = settings.claims.iter();
    let listed: BTreeMap<_, _> = names
        .filter_map(|name| Some((name, claims.get(name)?)))
        .collect();
    let json = serde_json::to_string(&listed).map_err(|_| TokenError::Malformed)?;
    if json.len() > CLAIMS_BYTES_MAX {
        return Err(TokenError::ClaimsTooLarge);
    }
    // It may have a fraction (RFC 7519, section 2).
    let expires = claims["exp"].as_f64().unwrap_or_default() as u64;
    Ok(EndUser {
        subject: subject.into(),
        expires: expires.min(EXPIRY_MAX),
        claims: (!listed.is_empty()).then(|| json.into()),
    })
}
