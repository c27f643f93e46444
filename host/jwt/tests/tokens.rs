//! Tokens against a provider in memory, with keys that are made here. Tokio's clock is paused, so waits take no time.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use hostd_jwt::{KeySource, Settings, TokenError, Verifier, is_token};
use parking_lot::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::time::sleep;

const ISSUER: &str = "https://login.example/";
const DISCOVERY: &str = "https://login.example/.well-known/openid-configuration";
const KEYS: &str = "https://login.example/keys";

/// Longer than the pause between two loads.
const SOON: Duration = Duration::from_secs(3);

struct Key(&'static str, EcdsaKeyPair);

impl Key {
    fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let private = EcdsaKeyPair::generate_pkcs8(&P256, &random).unwrap();
        Self(
            id,
            EcdsaKeyPair::from_pkcs8(&P256, private.as_ref(), &random).unwrap(),
        )
    }

    fn public(&self) -> Value {
        let (x, y) = self.1.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.0, "x": BASE64.encode(x), "y": BASE64.encode(y)})
    }

    fn sign_as(&self, header: &Value, changes: &Value) -> String {
        let message = unsigned(header, changes);
        let signature = self.1.sign(&SystemRandom::new(), message.as_bytes());
        format!("{message}.{}", BASE64.encode(signature.unwrap()))
    }

    fn sign(&self, changes: &Value) -> String {
        self.sign_as(&json!({"alg": "ES256", "kid": self.0}), changes)
    }

    fn token(&self) -> String {
        self.sign(&json!({}))
    }
}

fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// Good claims with these changes. `null` removes one.
fn unsigned(header: &Value, changes: &Value) -> String {
    let mut claims = json!({"iss": ISSUER, "aud": "shop", "sub": "ann", "exp": now() + 3600});
    let all = claims.as_object_mut().unwrap();
    all.extend(changes.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    let [header, claims] = [header, &claims].map(|part| BASE64.encode(part.to_string()));
    format!("{header}.{claims}")
}

type Pages = HashMap<&'static str, Value>;

/// Pages by URL, and the URLs that were asked for.
#[derive(Clone, Default)]
struct Provider(Arc<Mutex<(Pages, Vec<String>)>>);

impl Provider {
    fn with(keys: &[&Key]) -> Self {
        let provider = Self::default();
        provider.publish(keys);
        provider
    }

    fn serve(&self, url: &'static str, page: Value) {
        self.0.lock().0.insert(url, page);
    }

    fn publish(&self, keys: &[&Key]) {
        let keys: Vec<_> = keys.iter().map(|key| key.public()).collect();
        self.serve(DISCOVERY, json!({"issuer": ISSUER, "jwks_uri": KEYS}));
        self.serve(KEYS, json!({ "keys": keys }));
    }

    fn asked(&self, url: &str) -> usize {
        self.0.lock().1.iter().filter(|one| *one == url).count()
    }

    async fn verifier(&self, keys: KeySource) -> Verifier {
        let settings = Settings {
            keys,
            claims: vec!["roles".into(), "email".into()],
            ..Settings::new(ISSUER, "shop")
        };
        settings.check().unwrap();
        let provider = self.clone();
        let verifier = Verifier::start(
            settings,
            Arc::new(move |url| {
                let (pages, asked) = &mut *provider.0.lock();
                let page = pages.get(&*url).map(|page| page.to_string().into_bytes());
                asked.push(url);
                Box::pin(async { page.ok_or_else(|| "cannot connect".to_owned()) })
            }),
        );
        sleep(SOON).await;
        verifier
    }
}

#[tokio::test(start_paused = true)]
async fn a_valid_token_gives_its_subject_its_expiry_and_the_listed_claims() {
    let (other, key) = (Key::new("0"), Key::new("1"));
    let provider = Provider::with(&[&other, &key]);
    let verifier = provider.verifier(KeySource::Discovery).await;
    let expires = now() + 600;
    let token = key.sign(&json!({
        "exp": expires, "nbf": now() + 30, "aud": ["other", "shop"], "roles": ["a"], "email": "a@b", "name": "Ann",
    }));
    assert!(is_token(&token) && !is_token("e.f") && !is_token("a.b.c"));
    // The second answer comes from the cache.
    for _ in 0..2 {
        let user = verifier.verify(&token).unwrap();
        assert_eq!((&*user.subject, user.expires), ("ann", expires));
        assert_eq!(
            user.claims.unwrap().as_ref(),
            r#"{"email":"a@b","roles":["a"]}"#
        );
    }
    for subject in ["auth0|5f7c", "ann@example.com", "https://id.example/ann"] {
        let token = key.sign_as(&json!({"alg": "ES256"}), &json!({ "sub": subject }));
        let user = verifier.verify(&token).unwrap();
        assert_eq!((&*user.subject, user.claims), (subject, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_with_a_wrong_claim_is_refused_with_the_reason() {
    let key = Key::new("1");
    let verifier = Provider::with(&[&key]).verifier(KeySource::Discovery).await;
    let missing = |name: &str| TokenError::MissingClaim(name.into());
    let foreign = TokenError::WrongIssuer(ISSUER.into());
    for (changes, error) in [
        (json!({"exp": now()}), TokenError::Expired),
        (json!({"exp": 1}), TokenError::Expired),
        (json!({"nbf": now() + 600}), TokenError::Early),
        (json!({"iss": "https://login.example"}), foreign.clone()),
        (json!({"iss": [ISSUER]}), foreign.clone()),
        (json!({"iss": null}), foreign),
        (
            json!({"aud": "bank"}),
            TokenError::WrongAudience("shop".into()),
        ),
        (json!({"aud": []}), TokenError::WrongAudience("shop".into())),
        (json!({"aud": null}), missing("aud")),
        (json!({"exp": null}), missing("exp")),
        (json!({"exp": "never"}), missing("exp")),
        (json!({"sub": null}), missing("sub")),
        (json!({"sub": ""}), TokenError::InvalidSubject),
        (json!({"sub": "*"}), TokenError::InvalidSubject),
        (json!({"sub": "a b"}), TokenError::InvalidSubject),
        (json!({"sub": "a\u{1b}"}), TokenError::InvalidSubject),
        (json!({"sub": "a".repeat(253)}), TokenError::InvalidSubject),
        (
            json!({"email": "a".repeat(5000)}),
            TokenError::ClaimsTooLarge,
        ),
        (json!({"name": "a".repeat(12_000)}), TokenError::TooLarge),
    ] {
        let token = key.sign(&changes);
        for _ in 0..2 {
            assert_eq!(verifier.verify(&token).as_ref(), Err(&error), "{changes}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_issuers_signature_counts() {
    let key = Key::new("1");
    let verifier = Provider::with(&[&key]).verifier(KeySource::Discovery).await;
    let with = |algorithm: &str| unsigned(&json!({"alg": algorithm, "kid": "1"}), &json!({}));
    let public = hmac::Key::new(hmac::HMAC_SHA256, key.1.public_key().as_ref());
    let message = with("HS256");
    let mac = BASE64.encode(hmac::sign(&public, message.as_bytes()));
    let of_bob = key.sign(&json!({"sub": "bob"}));
    let (_, of_bob) = of_bob.rsplit_once('.').unwrap();
    let forger = Key::new("1");
    let with_own_key = json!({"alg": "ES256", "kid": "1", "jwk": forger.public()});
    let critical = json!({"alg": "ES256", "kid": "1", "crit": ["new"], "new": 1});
    for (token, error) in [
        (format!("{}.", with("none")), TokenError::Malformed),
        (format!("{message}.{mac}"), TokenError::Malformed),
        (format!("{}.", with("ES256")), TokenError::WrongSignature),
        (
            format!("{}.{of_bob}", with("ES256")),
            TokenError::WrongSignature,
        ),
        (
            format!("{}.{of_bob}", with("RS256")),
            TokenError::WrongAlgorithm,
        ),
        (
            forger.sign_as(&with_own_key, &json!({})),
            TokenError::WrongSignature,
        ),
        (key.sign_as(&critical, &json!({})), TokenError::Malformed),
        ("e.e.e".to_owned(), TokenError::Malformed),
    ] {
        assert_eq!(verifier.verify(&token), Err(error), "{token}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_is_fetched_at_once_and_a_withdrawn_one_ends_within_minutes() {
    let (old, new) = (Key::new("old"), Key::new("new"));
    let provider = Provider::with(&[&old]);
    let verifier = provider.verifier(KeySource::Url(KEYS.into())).await;
    let (of_old, of_new) = (old.token(), new.token());
    provider.publish(&[&old, &new]);
    assert_eq!(verifier.verify(&of_new), Err(TokenError::KeysUnavailable));
    sleep(Duration::from_millis(1)).await;
    assert!(verifier.verify(&of_new).is_ok() && verifier.verify(&of_old).is_ok());

    provider.publish(&[&new]);
    sleep(Duration::from_mins(6)).await;
    assert!(verifier.verify(&of_old).is_err() && verifier.verify(&of_new).is_ok());
    provider.publish(&[]);
    sleep(Duration::from_mins(6)).await;
    assert!(verifier.verify(&of_new).is_err());
    assert_eq!(provider.asked(DISCOVERY), 0);
}

#[tokio::test(start_paused = true)]
async fn unknown_keys_cause_few_requests_and_end_as_unknown() {
    let provider = Provider::with(&[&Key::new("1")]);
    let verifier = provider.verifier(KeySource::Discovery).await;
    let token = Key::new("2").token();
    for _ in 0..100 {
        assert!(verifier.verify(&token).is_err());
        sleep(Duration::from_millis(100)).await;
    }
    assert!(provider.asked(KEYS) <= 7, "{}", provider.asked(KEYS));
    assert_eq!(verifier.verify(&token), Err(TokenError::UnknownKey));
}

#[tokio::test(start_paused = true)]
async fn without_keys_nobody_gets_in_and_old_keys_serve_for_a_day() {
    let (key, provider) = (Key::new("1"), Provider::default());
    let verifier = provider.verifier(KeySource::Discovery).await;
    let token = key.token();
    assert_eq!(verifier.verify(&token), Err(TokenError::KeysUnavailable));
    assert!(verifier.status().keys == 0 && verifier.status().failures > 0);
    provider.publish(&[&key]);
    sleep(Duration::from_secs(31)).await;
    assert!(verifier.verify(&token).is_ok());

    provider.0.lock().0.clear();
    sleep(Duration::from_hours(23)).await;
    assert!(verifier.verify(&token).is_ok() && verifier.status().keys == 1);
    sleep(Duration::from_hours(1)).await;
    assert_eq!(verifier.verify(&token), Err(TokenError::KeysUnavailable));
}

#[tokio::test(start_paused = true)]
async fn discovery_must_name_the_issuer_and_keys_over_https() {
    let key = Key::new("1");
    for (issuer, keys) in [
        ("https://other.example/", KEYS),
        (ISSUER, "http://login.example/keys"),
        (ISSUER, "http://localhost/keys"),
    ] {
        let provider = Provider::with(&[&key]);
        provider.serve(DISCOVERY, json!({"issuer": issuer, "jwks_uri": keys}));
        let verifier = provider.verifier(KeySource::Discovery).await;
        assert_eq!(
            verifier.verify(&key.token()),
            Err(TokenError::KeysUnavailable)
        );
        assert_eq!(provider.asked(keys), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_is_read_again_also_as_windows_saves_it() {
    let (old, new) = (Key::new("old"), Key::new("new"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("\u{feff}{}\r\n", old.public())).unwrap();
    let source = KeySource::File(file.path().into());
    let verifier = Provider::default().verifier(source).await;
    assert!(verifier.verify(&old.token()).is_ok());

    std::fs::write(&file, "{\"keys\": [").unwrap();
    sleep(SOON).await;
    assert!(
        verifier.verify(&old.token()).is_ok(),
        "half a file changes nothing"
    );

    let text = format!("\u{feff}{}", json!({"keys": [new.public()]}));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&file, utf16).unwrap();
    sleep(SOON).await;
    assert!(verifier.verify(&new.token()).is_ok() && verifier.verify(&old.token()).is_err());
}
