//! An identity provider for the end users of `bank`, and the access rules that admit only them.

use std::fs;
use std::path::Path;

use anyhow::{Result, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

const URL: &str = "https://login.example.com";
const RULES: &str = "admin admin\njwt:* call bank.transfer\njwt:* call bank.balance\n";

#[derive(Debug)]
pub(crate) struct Issuer(Ed25519KeyPair);

impl Issuer {
    pub(super) fn new() -> Result<Self> {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new());
        let key = document.and_then(|it| Ok(Ed25519KeyPair::from_pkcs8(it.as_ref())?));
        key.map(Self).map_err(|_| anyhow!("cannot generate a key"))
    }

    /// Writes the public key and the rules into `dir`, and returns the flags that give them to a node.
    pub(super) fn flags(&self, dir: &Path) -> Result<[String; 5]> {
        let (keys, rules) = (dir.join("keys.json"), dir.join("rules"));
        let key = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(self.0.public_key())});
        fs::write(&keys, key.to_string())?;
        fs::write(&rules, RULES)?;
        Ok([
            format!("--jwt-issuer={URL}"),
            format!("--jwt-keys={}", keys.display()),
            "--jwt-audience=bank".to_owned(),
            "--jwt-claim=email".to_owned(),
            format!("--policy={}", rules.display()),
        ])
    }

    pub(super) fn token(&self, user: usize) -> String {
        let claims = json!({
            "iss": URL,
            "aud": "bank",
            "sub": format!("user-{user}"),
            "email": format!("user-{user}@example.com"),
            "exp": 9_000_000_000_u64,
        });
        let parts = [json!({"alg": "EdDSA", "typ": "JWT"}), claims];
        let message = parts.map(|it| BASE64.encode(it.to_string())).join(".");
        let signature = BASE64.encode(self.0.sign(message.as_bytes()));
        format!("{message}.{signature}")
    }
}
