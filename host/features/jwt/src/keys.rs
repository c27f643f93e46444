//! Reads a JSON Web Key Set (RFC 7517). It must not know where the text comes from.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

/// Bytes of a key set or a discovery document.
pub const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

/// RFC 7518, section 3.3, asks for 2048 bits. `ring` takes up to 8192.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// A public key, and the one algorithm that it is used with.
#[derive(Debug)]
pub(crate) struct Key {
    pub(crate) id: Option<String>,
    pub(crate) algorithm: Algorithm,
    pub(crate) public: DecodingKey,
}

/// The keys of a set that can verify signatures. Providers list others too, such as keys for encryption.
#[derive(Debug, Default)]
pub(crate) struct KeySet {
    pub(crate) keys: Vec<Key>,
    /// Why the last of the others cannot be used.
    skipped: Option<&'static str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

impl KeySet {
    /// Reads a set, or a single key. No error quotes the text, which may be a secret by mistake.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = r#"hostd needs public keys as a JSON Web Key Set, {"keys":[…]}"#;
        if text.contains("-----BEGIN") && !text.trim_start().starts_with('{') {
            return Err(format!("it is in PEM, and {EXPECTED}"));
        }
        let document: Value = hostd_protocol::json::parse(text.as_bytes())
            .map_err(|error| format!("it is not JSON ({error}); {EXPECTED}"))?;
        let listed = match &document["keys"] {
            Value::Array(keys) => keys.as_slice(),
            _ if document["kty"].is_string() => std::slice::from_ref(&document),
            _ => return Err(format!("it has no keys; {EXPECTED}")),
        };
        let mut set = Self::default();
        for key in listed {
            if key.get("d").is_some() {
                return Err(format!("it has a private key; {EXPECTED}"));
            }
            let key = Jwk::deserialize(key).map_err(|_| "a key is malformed");
            match key.and_then(Jwk::into_key) {
                Ok(key) => set.keys.push(key),
                Err(reason) => set.skipped = Some(reason),
            }
        }
        Ok(set)
    }

    /// Checks that there is a key.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.keys.is_empty() {
            let reason = self.skipped.unwrap_or("the list is empty");
            return Err(format!("it has no key that verifies signatures: {reason}"));
        }
        Ok(())
    }

    /// The keys that may have signed a token with this `kid`. Without one on either side, any may have.
    pub(crate) fn named<'a>(&'a self, id: Option<&'a str>) -> impl Iterator<Item = &'a Key> {
        let fits = move |key: &&Key| key.id.as_deref().zip(id).is_none_or(|(own, id)| own == id);
        self.keys.iter().filter(fits)
    }
}

impl Jwk {
    fn into_key(self) -> Result<Key, &'static str> {
        let verifies = |operations: &Vec<String>| operations.iter().any(|one| one == "verify");
        if self.purpose.as_ref().is_some_and(|it| it != "sig")
            || !self.key_ops.as_ref().is_none_or(verifies)
        {
            return Err("a key is not meant for signatures");
        }
        let (usual, public) = match (self.kty.as_str(), self.crv.as_str()) {
            ("RSA", _) => (Algorithm::RS256, self.rsa()?),
            ("EC", "P-256") => (Algorithm::ES256, self.point()?),
            ("EC", "P-384") => (Algorithm::ES384, self.point()?),
            ("OKP", "Ed25519") => {
                let public = DecodingKey::from_ed_components(&self.x);
                (Algorithm::EdDSA, public.map_err(|_| NOT_BASE64)?)
            }
            ("oct", _) => return Err("shared secrets (HS256) are not supported"),
            _ => return Err("only RSA, P-256, P-384 and Ed25519 are supported"),
        };
        let is_rsa = |algorithm: Algorithm| algorithm.family() == AlgorithmFamily::Rsa;
        let algorithm = match self.alg.as_deref().map(algorithm_named) {
            None => usual,
            Some(Some(named)) if named == usual || is_rsa(named) && is_rsa(usual) => named,
            Some(_) => return Err("a key's alg is not supported, or does not fit its type"),
        };
        Ok(Key {
            id: self.kid,
            algorithm,
            public,
        })
    }

    fn rsa(&self) -> Result<DecodingKey, &'static str> {
        let (modulus, exponent) = (number(&self.n)?, number(&self.e)?);
        if !MODULUS_BYTES.contains(&modulus.len()) {
            return Err("an RSA key needs 2048 to 8192 bits");
        }
        Ok(DecodingKey::from_rsa_raw_components(&modulus, &exponent))
    }

    fn point(&self) -> Result<DecodingKey, &'static str> {
        DecodingKey::from_ec_components(&self.x, &self.y).map_err(|_| NOT_BASE64)
    }
}

/// The public-key algorithm with this name. `Ed25519` replaces `EdDSA` (RFC 9864), whose only supported curve it is.
pub(crate) fn algorithm_named(name: &str) -> Option<Algorithm> {
    let name = if name == "Ed25519" { "EdDSA" } else { name };
    let algorithm: Algorithm = name.parse().ok()?;
    (algorithm.family() != AlgorithmFamily::Hmac).then_some(algorithm)
}

const NOT_BASE64: &str = "a key is not in base64url";

/// Some providers write padding, or a zero byte in front (RFC 7518, section 6.3.1.1).
fn number(text: &str) -> Result<Vec<u8>, &'static str> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('='));
    let bytes = bytes.map_err(|_| NOT_BASE64)?.into_iter();
    Ok(bytes.skip_while(|byte| *byte == 0).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rsa(bytes: usize, more: &Value) -> Value {
        let modulus = URL_SAFE_NO_PAD.encode([vec![0], vec![0xff; bytes]].concat());
        let mut key = json!({"kty": "RSA", "n": modulus, "e": "AQAB"});
        let more = more.as_object().unwrap().clone();
        key.as_object_mut().unwrap().extend(more);
        key
    }

    #[test]
    fn each_key_has_one_algorithm_and_unusable_keys_are_skipped() {
        let keys = json!({"keys": [
            rsa(256, &json!({})),
            rsa(256, &json!({"alg": "PS384", "use": "sig", "key_ops": ["verify"]})),
            rsa(256, &json!({"alg": "HS256"})),
            rsa(256, &json!({"alg": "none"})),
            rsa(256, &json!({"use": "enc"})),
            rsa(256, &json!({"key_ops": ["encrypt"]})),
            rsa(128, &json!({})),
            {"kty": "oct", "k": "c2VjcmV0"},
            {"kty": "EC", "crv": "P-256", "alg": "ES384", "x": "AA", "y": "AA"},
            {"kty": "EC", "crv": "P-521", "x": "AA", "y": "AA"},
            7,
        ]});
        let set = KeySet::parse(&keys.to_string()).unwrap();
        let algorithms: Vec<_> = set.keys.iter().map(|key| key.algorithm).collect();
        assert_eq!(algorithms, [Algorithm::RS256, Algorithm::PS384]);
    }

    #[test]
    fn what_is_no_set_of_public_keys_is_named_and_not_quoted() {
        let private = rsa(256, &json!({"d": "hush"})).to_string();
        for (text, reason) in [
            ("-----BEGIN PUBLIC KEY-----\nhush", "PEM"),
            (&private, "private key"),
            ("hush", "not JSON"),
            (r#"{"issuer": "hush"}"#, "no keys"),
            (r#"{"keys": []}"#, "empty"),
            (r#"{"kty": "oct", "k": "hush"}"#, "HS256"),
        ] {
            let error = KeySet::parse(text).and_then(|set| set.check()).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hush"), "{error}");
        }
    }
}
