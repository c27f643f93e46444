//! Verifies the tokens of end users. Anybody can send one, and an issuer can sign any claims.
//!
//! The first byte chooses the signer. Lines follow: a header, claims, and perhaps a subject that replaces theirs.

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use hostd_jwt::{EndUser, Fetch, KeySource, Provider, Verifier};
use hostd_protocol::policy::check_new_identity;
use hostd_protocol::principal;
use hostd_protocol::{Claims, Principal};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "token",
    what: "a token gives a subject of the issuer that signed it for this application, or none",
    run,
    seeds,
    bytes_max: 4096,
    inputs: 5_000,
};

/// The providers' names. The index is a provider's issuer, and the URL of its keys.
const NAMES: [Option<&str>; 3] = [None, Some("a"), Some("b")];

/// One for each provider, and an unknown one.
static KEYS: LazyLock<[Ed25519KeyPair; 4]> = LazyLock::new(|| {
    [0, 1, 2, 3]
        .map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("it has 32 bytes"))
});

/// The keys stay loaded when the runtime is dropped.
static VERIFIER: LazyLock<Verifier> = LazyLock::new(|| {
    let fetch: Fetch = Arc::new(|url| {
        let key = KEYS[url.parse::<usize>().expect("it is an index")].public_key();
        let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": BASE64.encode(key)});
        Box::pin(std::future::ready(Ok(key.to_string().into_bytes())))
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.expect("it starts").block_on(async {
        let verifier = Verifier::start((0..NAMES.len()).map(provider).collect(), fetch);
        while verifier.status().iter().any(|status| status.keys == 0) {
            tokio::task::yield_now().await;
        }
        verifier
    })
});

/// The provider whose tokens name a client, and no audience.
const BY_CLIENT: usize = 2;

fn provider(index: usize) -> Provider {
    let mut provider = Provider::new(index.to_string());
    provider.name = NAMES[index].map(str::to_owned);
    provider.keys = KeySource::Url(index.to_string());
    provider.claims = vec!["r.s.t".into()];
    if index == BY_CLIENT {
        provider.clients = vec!["web".into()];
    } else {
        provider.audiences = vec!["shop".into()];
    }
    provider
}

fn verify(token: &str) -> Option<EndUser> {
    let verifier = &*VERIFIER;
    crate::memory::bounded(token.as_bytes(), 256, || verifier.verify(token).ok())
}

fn run(bytes: &[u8]) {
    assert_eq!(
        verify(&String::from_utf8_lossy(bytes)),
        None,
        "nobody signed it"
    );
    accepted(bytes);
}

/// Signs an input, and checks the user if there is one.
fn accepted(bytes: &[u8]) -> Option<EndUser> {
    let (signer, bytes) = bytes.split_first()?;
    let signer = usize::from(*signer) % KEYS.len();
    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let (header, mut claims) = (lines.next()?, lines.next()?.to_vec());
    if let Some(sub) = lines.next()
        && let Ok(mut object @ Value::Object(_)) = serde_json::from_slice::<Value>(&claims)
    {
        object["sub"] = String::from_utf8_lossy(sub).into();
        claims = object.to_string().into_bytes();
    }
    let message = format!("{}.{}", BASE64.encode(header), BASE64.encode(&claims));
    let signature = BASE64.encode(KEYS[signer].sign(message.as_bytes()));
    let token = format!("{message}.{signature}");
    let user = verify(&token)?;
    assert_eq!(verify(&format!("{message}.")), None, "it has no signature");
    check(
        &user,
        signer,
        &serde_json::from_slice(&claims).expect("accepted claims are JSON"),
    );
    Some(user)
}

fn check(user: &EndUser, signer: usize, claims: &Value) {
    let name = *NAMES.get(signer).expect("an unknown key is refused");
    assert_eq!(claims["iss"], signer.to_string());
    let sub = claims["sub"].as_str().expect("it has a subject");
    assert_eq!(principal::split_subject(&user.subject), (name, sub));
    assert!(!["", "*"].contains(&sub));
    if signer == BY_CLIENT {
        assert!(claims["azp"] == "web" || claims["client_id"] == "web");
    } else {
        let mut listed = claims["aud"].as_array().into_iter().flatten();
        assert!(claims["aud"] == "shop" || listed.any(|one| one == "shop"));
    }
    assert!(
        claims["exp"].as_f64().is_some_and(|exp| exp > 1.7e9),
        "it expired long ago"
    );
    let (identity, listed) = (format!("jwt:{}", user.subject), user.claims.as_deref());
    assert_eq!(check_new_identity(&identity), Ok(()));
    let claims = listed.map(Claims::new);
    let logged = Principal::new(&identity, claims.as_ref());
    assert_eq!(
        (logged.identity(), logged.claims().as_deref()),
        (&*identity, claims.as_ref())
    );
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for signer in 0..3_u8 {
        let claims = json!({
            "iss": signer.to_string(), "sub": "ann", "aud": ["shop"], "azp": "web", "exp": 9e9, "nbf": 1, "r": {"s.t": [1]},
        });
        let header = json!({"alg": "EdDSA", "kid": "k"});
        let seed =
            |sub: &str| format!("{}{header}\n{claims}{sub}", char::from(signer)).into_bytes();
        assert!(accepted(&seed("")).is_some(), "the seed is a valid token");
        seeds.extend(["", "\n:a:ann", "\na:b:auth0|5f/%2F{subject}", "\n*"].map(seed));
    }
    seeds
}
