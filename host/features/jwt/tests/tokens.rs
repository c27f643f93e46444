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
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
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
        self.verifier_of(vec![settings.into()]).await
    }

    async fn verifier_of(&self, providers: Vec<hostd_jwt::Provider>) -> Verifier {
        hostd_jwt::check(&providers).unwrap();
        let provider = self.clone();
        let verifier = Verifier::start(
            providers,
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
        (json!({"aud": null}), TokenError::MissingAudience),
        (json!({"exp": null}), missing("exp")),
        (json!({"exp": "never"}), missing("exp")),
        (json!({"nbf": "now"}), missing("nbf")),
        (json!({"sub": null}), missing("sub")),
        (json!({"sub": 7}), missing("sub")),
        (json!({"sub": ""}), TokenError::InvalidSubject),
        (json!({"sub": "*"}), TokenError::InvalidSubject),
        (json!({"sub": ":staff:ann"}), TokenError::InvalidSubject),
        (
            json!({"aud": null, "azp": "shop", "client_id": "shop"}),
            TokenError::MissingAudience,
        ),
        (json!({"sub": "a b"}), TokenError::InvalidSubject),
        (json!({"sub": "a\u{1b}"}), TokenError::InvalidSubject),
        (json!({"sub": "a".repeat(253)}), TokenError::InvalidSubject),
        (
            json!({"email": "a".repeat(17_000)}),
            TokenError::ClaimsTooLarge,
        ),
        (json!({"name": "a".repeat(24_000)}), TokenError::TooLarge),
    ] {
        let token = key.sign(&changes);
        for _ in 0..2 {
            assert_eq!(verifier.verify(&token).as_ref(), Err(&error), "{changes}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_that_repeats_a_claim_is_refused() {
    let key = Key::new("1");
    let verifier = Provider::with(&[&key]).verifier(KeySource::Discovery).await;
    let token = |more: &str| {
        let expires = now() + 3600;
        let claims = format!(
            r#"{{"iss":"{ISSUER}","aud":"shop","sub":"ann","exp":{expires},"role":"guest"{more}}}"#
        );
        let message = [r#"{"alg":"ES256","kid":"1"}"#, &claims]
            .map(|it| BASE64.encode(it))
            .join(".");
        let signature = key.1.sign(&SystemRandom::new(), message.as_bytes());
        format!("{message}.{}", BASE64.encode(signature.unwrap()))
    };
    assert!(verifier.verify(&token("")).is_ok());
    let refused = verifier.verify(&token(r#","role":"admin""#));
    assert_eq!(refused, Err(TokenError::Malformed));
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
async fn ed25519_has_two_names_in_tokens_and_in_keys() {
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
    let public = BASE64.encode(key.public_key());
    for of_key in [None, Some("EdDSA"), Some("Ed25519")] {
        let provider = Provider::default();
        provider.serve(
            KEYS,
            json!({"kty": "OKP", "crv": "Ed25519", "alg": of_key, "x": public}),
        );
        let verifier = provider.verifier(KeySource::Url(KEYS.into())).await;
        for (of_token, is_valid) in [("EdDSA", true), ("Ed25519", true), ("Ed448", false)] {
            let message = unsigned(&json!({ "alg": of_token }), &json!({}));
            let token = format!("{message}.{}", BASE64.encode(key.sign(message.as_bytes())));
            assert_eq!(
                verifier.verify(&token).is_ok(),
                is_valid,
                "{of_key:?} {of_token}"
            );
        }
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
    assert!(verifier.status()[0].keys == 0 && verifier.status()[0].failures > 0);
    provider.publish(&[&key]);
    sleep(Duration::from_secs(31)).await;
    assert!(verifier.verify(&token).is_ok());

    provider.0.lock().0.clear();
    sleep(Duration::from_hours(23)).await;
    assert!(verifier.verify(&token).is_ok() && verifier.status()[0].keys == 1);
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

/// A provider with the keys at [`KEYS`]. Lists are separated by spaces.
fn accepting(issuer: &str, audiences: &str, clients: &str) -> hostd_jwt::Provider {
    let list = |words: &str| words.split_whitespace().map(str::to_owned).collect();
    let mut provider = hostd_jwt::Provider::new(issuer);
    (provider.audiences, provider.clients) = (list(audiences), list(clients));
    provider.keys = KeySource::Url(KEYS.into());
    provider
}

#[tokio::test(start_paused = true)]
async fn tokens_in_the_shapes_of_common_providers_are_accepted_for_their_application_only() {
    let key = Key::new("1");
    let guid = |number: u32| format!("{number:08x}-1111-4222-8333-444455556666");
    let guids: Vec<_> = (0..200).map(guid).collect();
    let paths: Vec<_> = guids
        .iter()
        .map(|it| format!("/company/departments/projects/{it}"))
        .collect();
    let cognito = json!({
        "iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_Shop", "sub": guid(1), "aud": null, "client_id": "7web",
        "token_use": "access", "scope": "openid email", "version": 2, "username": "ann", "cognito:groups": ["staff"],
    });
    let clerk = json!({
        "iss": "https://clerk.example.com", "sub": "user_2a", "aud": null, "azp": "https://example.com", "sid": "sess_2b",
        "nbf": now() - 10, "org_role": "org:admin", "act": {"sub": "user_2c"},
    });
    let keycloak = json!({
        "iss": "https://sso.example.com/realms/shop", "sub": guid(2), "aud": ["shop.api", "account"], "azp": "web", "typ": "Bearer",
        "realm_access": {"roles": ["staff"]}, "resource_access": {"shop": {}, "shop.api": {"roles": ["refund"]}}, "groups": paths,
    });
    let auth0 = json!({
        "iss": "https://shop.eu.auth0.com/", "sub": "auth0|5f7c", "azp": "Xy1", "scope": "openid",
        "aud": ["https://api.example.com", "https://shop.eu.auth0.com/userinfo"],
        "https://example.com/roles": ["staff"], "https://example": {"com/roles": []}, "https://example.com/app": {"plan": "gold"},
    });
    let entra = json!({
        "iss": format!("https://login.microsoftonline.com/{}/v2.0", guid(3)), "sub": "AAbb-_cc", "aud": guid(4), "azp": guid(5),
        "tid": guid(3), "oid": guid(6), "scp": "orders", "ver": "2.0", "groups": guids,
    });
    let entra_1 = json!({
        "iss": format!("https://sts.windows.net/{}/", guid(3)), "sub": "AAbb-_cc", "aud": "api://shop", "appid": guid(5),
        "tid": guid(3), "oid": guid(6), "scp": "orders", "ver": "1.0", "roles": ["staff"],
    });
    let of_keycloak = json!({"realm_access.roles": ["staff"], "resource_access.shop.api.roles": ["refund"], "groups": paths});
    let of_auth0 =
        json!({"https://example.com/roles": ["staff"], "https://example.com/app.plan": "gold"});
    for (claims, audiences, clients, seen) in [
        (
            cognito,
            "",
            "7app 7web",
            json!({"cognito:groups": ["staff"]}),
        ),
        (
            clerk,
            "",
            "https://example.com",
            json!({"act.sub": "user_2c"}),
        ),
        (keycloak, "shop.api", "web", of_keycloak),
        (auth0, "old https://api.example.com", "", of_auth0),
        (entra_1, "api://shop", "", json!({"roles": ["staff"]})),
        (entra, guid(4).as_str(), "", json!({ "groups": guids })),
    ] {
        let issuer = claims["iss"].as_str().unwrap();
        let mut provider = accepting(issuer, audiences, clients);
        provider.claims = seen.as_object().unwrap().keys().cloned().collect();
        provider.claims.push("sub.missing".into());
        let verifier = Provider::with(&[&key]).verifier_of(vec![provider]).await;
        let user = verifier.verify(&key.sign(&claims)).unwrap();
        assert_eq!(claims["sub"], *user.subject);
        assert_eq!(user.claims.unwrap().parse::<Value>().unwrap(), seen);

        for (name, expected) in [("aud", audiences), ("azp", clients), ("client_id", clients)] {
            let mut foreign = claims.clone();
            foreign[name] = "bank".into();
            let is_accepted = verifier.verify(&key.sign(&foreign)).is_ok();
            assert_eq!(is_accepted, expected.is_empty(), "{issuer} {name}");
        }
        let for_nobody = key.sign(&json!({"iss": issuer, "aud": null}));
        assert!(verifier.verify(&for_nobody).is_err(), "{issuer}");
    }
}

#[tokio::test(start_paused = true)]
async fn providers_share_neither_subjects_nor_keys_nor_outages() {
    let (key, staff_key) = (Key::new("1"), Key::new("1"));
    let pages = Provider::with(&[&key]);
    pages.serve("https://staff/keys", staff_key.public());
    let named = |name: &str| {
        let mut provider = accepting(name, "shop", "");
        provider.name = Some(name.into());
        provider.keys = KeySource::Url(format!("https://{name}/keys"));
        provider
    };
    let all = vec![named("down"), accepting(ISSUER, "shop", ""), named("staff")];
    let verifier = pages.verifier_of(all).await;
    for (key, issuer, sub, expected) in [
        (&key, ISSUER, "ann", Ok("ann")),
        (&key, ISSUER, "staff:ann", Ok("staff:ann")),
        (&key, ISSUER, ":staff:ann", Err(TokenError::InvalidSubject)),
        (&staff_key, "staff", "ann", Ok(":staff:ann")),
        (&staff_key, "staff", ":down:ann", Ok(":staff::down:ann")),
        (&staff_key, "staff", "*", Err(TokenError::InvalidSubject)),
        (&staff_key, "staff", "", Err(TokenError::InvalidSubject)),
        (&staff_key, ISSUER, "ann", Err(TokenError::WrongSignature)),
        (&key, "staff", "ann", Err(TokenError::WrongSignature)),
        (&key, "down", "ann", Err(TokenError::KeysUnavailable)),
        (&key, "other", "ann", Err(TokenError::UnknownIssuer)),
    ] {
        let user = verifier.verify(&key.sign(&json!({"iss": issuer, "sub": sub})));
        assert_eq!(
            user.map(|user| user.subject),
            expected.map(Arc::<str>::from),
            "{issuer} {sub}"
        );
    }
}
