//! Finds the end user that has the token of a plugin's login, and tells open connections when their login ends. It must not know
//! protocols, nor how the machine keeps logins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use hostd_gateway::{Caller, Credential};
use hostd_machine::policy::{Action, allows};
use hostd_machine::{Fault, LoginGenerations, View, Views, login_has_ended, login_shard};
use hostd_protocol::logins::issuer_and_user;
use hostd_protocol::{CallError, Claims, Failure, FailureCode};
use hostd_replica::Replica;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::config::NodeConfig;

/// The least time between two read barriers for unknown tokens, however many of them arrive.
const BARRIER_PAUSE: Duration = Duration::from_millis(15);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(3);

/// Unknown tokens that a node remembers. One that it forgets waits for another barrier.
const DOUBTS_MAX: usize = 1 << 16;

/// Cloning is cheap.
#[derive(Clone)]
pub(crate) struct PluginLogins(Arc<Inner>);

struct Inner {
    replica: Replica,
    views: Views,
    /// The names of this node's providers of JWTs.
    providers: BTreeSet<String>,
    doubts: Mutex<Doubts>,
    /// For each shard of logins, what changes when one of them ends; and the task that sends it, from the first open connection on.
    shards: OnceLock<(Vec<watch::Receiver<u64>>, JoinSet<()>)>,
}

/// A token that this node does not know may be newer than its state. It is certain to be invalid only after a read barrier that has
/// begun after the token was first seen.
#[derive(Default)]
struct Doubts {
    /// By the digest of a token, the number of the first such barrier.
    tokens: BTreeMap<[u8; 32], u64>,
    /// The numbers of the last barrier that has begun, that has succeeded, and that a token waits for.
    begun: u64,
    passed: u64,
    wanted: u64,
    is_asking: bool,
}

impl PluginLogins {
    pub(crate) fn new(config: &NodeConfig, replica: &Replica) -> Self {
        let providers = config.access.all_jwt_providers().into_iter();
        Self(Arc::new(Inner {
            replica: replica.clone(),
            views: replica.views(),
            providers: providers.filter_map(|it| it.name).collect(),
            doubts: Mutex::default(),
            shards: OnceLock::new(),
        }))
    }

    /// The end user that has this token. After `overloaded`, the answer is known in a moment.
    #[hostd_planted::site("new-login-is-refused")]
    pub(crate) fn authenticate(&self, from: SocketAddr, token: &str) -> Result<Caller, Failure> {
        let now = self.0.replica.now();
        let find = || {
            self.0
                .views
                .latest()
                .logins()
                .find(token, now)
                .map_err(unreadable)
        };
        let login = match find()? {
            Some(login) => login,
            // The barrier may have passed since the first look.
            None if self.has_caught_up_for(token) => find()?.ok_or_else(ended)?,
            None => {
                let message =
                    "this node does not know the token, and may be behind the leader; try again";
                return Err(Failure::new(FailureCode::Overloaded, message));
            }
        };
        if let Some((issuer, _)) = issuer_and_user(&login.identity)
            && self.0.providers.contains(issuer)
        {
            return Err(collision(issuer));
        }
        // Frontends count in seconds of this computer's clock. Calls are checked on the cluster's clock, to the nanosecond.
        let left = Duration::from_nanos(login.expires.saturating_sub(now));
        let date = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Ok(Caller {
            identity: login.identity.into(),
            from,
            credential: Some(Credential::Token((date + left).as_secs() + 1)),
            claims: Some(login.claims.into()),
            is_cleartext: false,
        })
    }

    /// Whether this node has applied all that was acknowledged before it first saw a token. If not, it begins to catch up.
    fn has_caught_up_for(&self, token: &str) -> bool {
        let mut doubts = self.0.doubts.lock();
        if doubts.tokens.len() >= DOUBTS_MAX {
            doubts.tokens.clear();
        }
        let (next, digest) = (doubts.begun + 1, blake3::hash(token.as_bytes()).into());
        if *doubts.tokens.entry(digest).or_insert(next) <= doubts.passed {
            return true;
        }
        doubts.wanted = next;
        if !std::mem::replace(&mut doubts.is_asking, true) {
            tokio::spawn(self.clone().ask_leader());
        }
        false
    }

    async fn ask_leader(self) {
        loop {
            let number = {
                let mut doubts = self.0.doubts.lock();
                if doubts.wanted <= doubts.begun {
                    doubts.is_asking = false;
                    return;
                }
                doubts.begun += 1;
                doubts.begun
            };
            let barrier = self
                .0
                .replica
                .read_barrier(Instant::now() + BARRIER_TIMEOUT);
            if barrier.await.is_ok() {
                self.0.doubts.lock().passed = number;
            }
            sleep(BARRIER_PAUSE).await;
        }
    }

    /// See [`hostd_gateway::Authenticator::logged_out`].
    pub(crate) fn logged_out(&self, caller: &Caller) -> Option<BoxFuture<'static, Failure>> {
        let id = Claims::login_of(caller.claims.as_deref())?;
        let (shards, _) = self.0.shards.get_or_init(|| {
            let channels =
                (0..size_of::<LoginGenerations>() / size_of::<u64>()).map(|_| watch::channel(0));
            let (senders, receivers) = channels.unzip();
            let mut task = JoinSet::new();
            task.spawn(follow(
                self.0.views.clone(),
                self.0.replica.applied(),
                senders,
            ));
            (receivers, task)
        });
        let (mut shard, views, caller) = (
            shards[login_shard(id)].clone(),
            self.0.views.clone(),
            caller.clone(),
        );
        Some(Box::pin(async move {
            loop {
                shard.mark_unchanged();
                if let Err(failure) = check(&views.latest(), &caller) {
                    return failure;
                }
                if shard.changed().await.is_err() {
                    // The node stops, which ends the connection in its own way.
                    return std::future::pending().await;
                }
            }
        }))
    }
}

async fn follow(views: Views, mut applied: watch::Receiver<u64>, shards: Vec<watch::Sender<u64>>) {
    loop {
        // After a fault, the connections look for themselves, and find it too.
        let generations = views.latest().logins().generations();
        for (number, shard) in shards.iter().enumerate() {
            let new = generations.as_ref().map_or(0, |all| all[number]);
            shard.send_if_modified(|old| std::mem::replace(old, new) != new);
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Checks that a caller's login has not ended and gives no admin's rights, and that no JWT passes for a plugin's login.
pub(crate) fn check(view: &View, caller: &Caller) -> Result<(), Failure> {
    let (identity, claims) = (&*caller.identity, caller.claims.as_deref());
    let (Some(Credential::Token(_)), Some((issuer, _))) =
        (caller.credential, issuer_and_user(identity))
    else {
        return Ok(());
    };
    if Claims::login_of(claims).is_none() {
        return if view.logins().is_issuer(issuer) {
            Err(collision(issuer))
        } else {
            Ok(())
        };
    }
    if view
        .logins()
        .has_ended(identity, claims, 0)
        .map_err(unreadable)?
    {
        return Err(ended());
    }
    if allows(view.policy(), identity, Action::Administer) {
        let message =
            "a rule makes this user an admin, and no plugin may log an admin in; revoke that rule";
        return Err(Failure::new(FailureCode::Unauthenticated, message));
    }
    Ok(())
}

/// Turns the machine's rejection of an ended login into the error that the node itself would have given.
pub(crate) fn as_unauthenticated(error: &mut CallError) {
    if matches!(error, CallError::Rejected(it) if it.code == hostd_protocol::RejectionCode::PermissionDenied && *it == login_has_ended())
    {
        *error = ended().into();
    }
}

fn ended() -> Failure {
    Failure::new(FailureCode::Unauthenticated, login_has_ended().message)
}

/// Why neither the plugin's users nor the provider's are accepted: they would share identities, rules and data.
pub(crate) fn collision(name: &str) -> Failure {
    let message = format!(
        "a plugin and a --jwt-provider are both named '{name}', so the users of both are refused; remove one of them"
    );
    Failure::new(FailureCode::Unauthenticated, message)
}

fn unreadable(fault: Fault) -> Failure {
    tracing::error!(%fault, "a login cannot be read");
    Failure::new(
        FailureCode::Fault,
        "this node cannot read its data; ask another one",
    )
}
