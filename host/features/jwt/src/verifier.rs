//! Verifies tokens without waiting, while a task keeps the keys up to date.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::backoff::ExponentialBackoff;
use jsonwebtoken::get_current_timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::crypto;
use crate::keys::KeySet;
use crate::provider::Provider;
use crate::settings::KeySource;
use crate::source::{Document, Fetch, load};
use crate::token::{EndUser, Token, TokenError};

/// How often a provider is asked. A key that it has withdrawn is accepted this much longer.
const REFRESH_EVERY: Duration = Duration::from_mins(5);

/// The least time between two loads, whatever tokens arrive. A file is read this often.
const REFRESH_PAUSE: Duration = Duration::from_secs(2);

/// Pauses after failures.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(REFRESH_PAUSE, Duration::from_secs(30));

/// How long keys are used while they cannot be loaded again.
const KEYS_AGE_MAX: Duration = Duration::from_hours(24);

/// Verified tokens that are remembered, and bytes of their subjects and claims.
const VERIFIED_MAX: usize = 32_768;
const VERIFIED_BYTES_MAX: usize = 4 << 20;

/// Unknown keys that are remembered.
const UNKNOWN_MAX: usize = 1_024;

type Digest = [u8; 32];

/// Verifies the tokens of all providers, each with only its own keys. Dropping it stops the loading of keys.
#[derive(Debug)]
pub struct Verifier {
    providers: Vec<Arc<Shared>>,
    _refreshers: JoinSet<()>,
}

/// The keys of one provider, for monitoring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyStatus {
    /// The provider's name.
    pub name: Option<String>,
    /// Its issuer.
    pub issuer: String,
    /// `discovery`, `url` or `file`.
    pub source: &'static str,
    /// Keys in use. With none, all tokens are refused.
    pub keys: usize,
    /// Loads that have failed since the start.
    pub failures: u64,
    /// Why the last load failed, if it did.
    pub problem: Option<String>,
}

#[derive(Debug)]
struct Shared {
    provider: Provider,
    state: Mutex<State>,
    /// A token suggests that the issuer has new keys.
    wanted: Notify,
}

#[derive(Debug, Default)]
struct State {
    keys: Option<Arc<Keys>>,
    /// When the last load began that succeeded.
    loaded: Option<Instant>,
    /// When each `kid` was first seen that no key has.
    unknown: HashMap<Digest, Instant>,
    failures: u64,
    problem: Option<String>,
}

/// A set of keys with the tokens that it has verified, so that these are forgotten with it.
#[derive(Debug)]
struct Keys {
    set: KeySet,
    /// Of the set's text.
    digest: Digest,
    verified: Mutex<Verified>,
}

#[derive(Debug, Default)]
struct Verified {
    users: HashMap<Digest, EndUser>,
    bytes: usize,
}

impl Verifier {
    /// Begins to load keys. The providers must have passed [`check`](crate::check).
    pub fn start(providers: Vec<Provider>, fetch: Fetch) -> Self {
        crypto::install();
        let mut refreshers = JoinSet::new();
        let start = |provider| {
            let shared = Arc::new(Shared {
                provider,
                state: Mutex::default(),
                wanted: Notify::new(),
            });
            refreshers.spawn(refresh(Arc::clone(&shared), Arc::clone(&fetch)));
            shared
        };
        Self {
            providers: providers.into_iter().map(start).collect(),
            _refreshers: refreshers,
        }
    }

    /// The end user that has this token.
    ///
    /// # Errors
    /// Only [`TokenError::KeysUnavailable`] is worth another try with the same token.
    pub fn verify(&self, token: &str) -> Result<EndUser, TokenError> {
        let digest = digest_of(token);
        let known =
            |shared: &Arc<Shared>| shared.keys()?.verified.lock().users.get(&digest).cloned();
        let user = if let Some(user) = self.providers.iter().find_map(known) {
            user
        } else {
            let token = Token::parse(token)?;
            let shared = self.provider_of(&token)?;
            let keys = shared.keys().ok_or(TokenError::KeysUnavailable)?;
            let user = shared.verify(&token, &keys)?;
            keys.verified.lock().insert(digest, user.clone());
            user
        };
        if get_current_timestamp() >= user.expires {
            return Err(TokenError::Expired);
        }
        Ok(user)
    }

    /// Anybody can get this error, so it does not list the providers.
    fn provider_of(&self, token: &Token<'_>) -> Result<&Arc<Shared>, TokenError> {
        let mut all = self.providers.iter();
        let found = all.find(|shared| token.issuer() == Some(shared.provider.issuer.as_str()));
        found.ok_or_else(|| match self.providers.as_slice() {
            [only] => TokenError::WrongIssuer(only.provider.issuer.clone()),
            _ => TokenError::UnknownIssuer,
        })
    }

    /// How the loading of keys goes, for each provider.
    pub fn status(&self) -> Vec<KeyStatus> {
        self.providers
            .iter()
            .map(|shared| shared.status())
            .collect()
    }
}

impl Shared {
    fn keys(&self) -> Option<Arc<Keys>> {
        self.state.lock().usable()
    }

    fn status(&self) -> KeyStatus {
        let state = self.state.lock();
        KeyStatus {
            name: self.provider.name.clone(),
            issuer: self.provider.issuer.clone(),
            source: match self.provider.keys {
                KeySource::Discovery => "discovery",
                KeySource::Url(_) => "url",
                KeySource::File(_) => "file",
            },
            keys: state.usable().map_or(0, |keys| keys.set.keys.len()),
            failures: state.failures,
            problem: state.problem.clone(),
        }
    }

    fn verify(&self, token: &Token<'_>, keys: &Arc<Keys>) -> Result<EndUser, TokenError> {
        let error = match token.verify(&keys.set, &self.provider) {
            Ok(user) => return Ok(user),
            Err(error) => error,
        };
        // Some issuers give a new key the name of the old one, or none.
        if matches!(error, TokenError::UnknownKey | TokenError::WrongSignature) {
            self.wanted.notify_one();
        }
        let id = token.key_id.as_deref().unwrap_or_default();
        if error == TokenError::UnknownKey && !self.state.lock().is_missing(digest_of(id), keys) {
            return Err(TokenError::KeysUnavailable);
        }
        Err(error)
    }

    /// Uses the keys of a document from now on, even if it lists none: so an issuer withdraws its last key.
    fn replace(&self, Document { origin, text }: Document, begun: Instant) -> Result<(), String> {
        let named = |reason| format!("{origin}: {reason}");
        let (set, digest) = (KeySet::parse(&text).map_err(named)?, digest_of(&text));
        let checked = set.check().map_err(named);
        let mut state = self.state.lock();
        state.loaded = Some(begun);
        state.problem = None;
        if state.keys.as_ref().is_none_or(|old| old.digest != digest) {
            tracing::info!(
                from = origin,
                keys = set.keys.len(),
                "loaded the keys for the tokens of end users"
            );
            state.keys = Some(Arc::new(Keys {
                set,
                digest,
                verified: Mutex::default(),
            }));
        }
        checked
    }

    /// Counts a failed load, and says what follows from it.
    fn fail(&self, reason: &str) -> String {
        let mut state = self.state.lock();
        state.failures += 1;
        state.problem = Some(reason.to_owned());
        let effect = match state.usable() {
            Some(_) => "the last ones stay in use for up to 24 hours",
            None => "all tokens are refused until that works",
        };
        format!("cannot load the keys for the tokens of end users, and {effect}: {reason}")
    }
}

impl State {
    fn usable(&self) -> Option<Arc<Keys>> {
        let is_fresh = self.loaded?.elapsed() < KEYS_AGE_MAX;
        let keys = self.keys.as_ref()?;
        (is_fresh && !keys.set.keys.is_empty()).then(|| Arc::clone(keys))
    }

    /// Whether it is certain that the issuer lacks a key that is not in `tried`: it was asked after the key was first seen.
    fn is_missing(&mut self, id: Digest, tried: &Arc<Keys>) -> bool {
        if self.unknown.len() >= UNKNOWN_MAX {
            self.unknown.clear();
        }
        let seen = *self.unknown.entry(id).or_insert_with(Instant::now);
        self.loaded.is_some_and(|loaded| loaded > seen)
            && self
                .keys
                .as_ref()
                .is_some_and(|keys| Arc::ptr_eq(keys, tried))
    }
}

impl Verified {
    fn insert(&mut self, token: Digest, user: EndUser) {
        if self.users.len() >= VERIFIED_MAX || self.bytes >= VERIFIED_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += user.subject.len() + user.claims.as_deref().map_or(0, str::len);
        self.users.insert(token, user);
    }
}

fn digest_of(text: &str) -> Digest {
    blake3::hash(text.as_bytes()).into()
}

/// Loads the keys again and again. A problem is logged when it begins or changes.
async fn refresh(shared: Arc<Shared>, fetch: Fetch) {
    let Provider { issuer, keys, .. } = &shared.provider;
    let is_file = matches!(keys, KeySource::File(_));
    let (mut problem, mut backoff) = (None, BACKOFF);
    loop {
        let begun = Instant::now();
        let document = load(issuer, keys, &fetch).await;
        let loaded = document.and_then(|document| shared.replace(document, begun));
        let now = loaded.err().map(|reason| shared.fail(&reason));
        match &now {
            _ if now == problem => {}
            Some(message) => tracing::warn!(%issuer, "{message}"),
            None => {
                tracing::info!(%issuer, "the keys for the tokens of end users can be loaded again");
            }
        }
        problem = now;
        if is_file {
            sleep(REFRESH_PAUSE).await;
        } else if problem.is_some() {
            sleep(backoff.next_pause()).await;
        } else {
            backoff = BACKOFF;
            sleep(REFRESH_PAUSE).await;
            drop(timeout(REFRESH_EVERY, shared.wanted.notified()).await);
        }
    }
}
