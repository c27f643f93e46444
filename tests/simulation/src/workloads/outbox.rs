//! The outbox: each request of a command that took effect reaches the service, always with the same idempotency key and
//! in the order of its ordering key, and its handler runs once. Clients also pause and resume the endpoint, and give it
//! options, which hold for all later requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::Reply;
use hostd_machine::Machine;
use hostd_protocol::outbox::{Endpoint, EndpointOptions};

use super::{Boxed, CallResult, Chosen, User, Workload, lock};
use crate::net::service::{REQUEST_ID, Received, TIMEOUT_MS};
use crate::world::World;

const ENDPOINT: &str = "api";

/// The plugin makes a request with this body, and then rejects the command.
const REJECTED: &str = "rejected";

/// The ordering keys of each client. The service has time to keep up with so many queues.
const ORDERS: u64 = 6;

#[derive(Default)]
pub(super) struct Outbox {
    has_endpoint: AtomicBool,
    has_options: AtomicBool,
    /// Each client's posts are in the order in which it has made them.
    posts: Mutex<Vec<Post>>,
    /// What the handlers have noted at the end: `BODY=STATUS` and a space for each run.
    handled: Mutex<Option<String>>,
}

struct Post {
    /// It is unique, except for [`REJECTED`].
    body: String,
    order: Option<String>,
    /// `None` if that is unknown.
    took_effect: Option<bool>,
    /// The endpoint had its options before.
    has_options: bool,
}

/// Only the simulated service is behind it.
fn endpoint() -> Endpoint {
    Endpoint {
        plugins: ["mails".to_owned()].into(),
        concurrency: 8,
        timeout_ms: TIMEOUT_MS,
        backoff_ms_max: 500,
        ..Endpoint::new(ENDPOINT, vec!["http://service.invalid".into()])
    }
}

impl Outbox {
    async fn set_options(&self, user: &User) {
        let options =
            EndpointOptions::from_iter([(EndpointOptions::IDEMPOTENCY_HEADER, REQUEST_ID)]);
        if user
            .client
            .set_endpoint_with(endpoint(), options)
            .await
            .is_ok()
        {
            self.has_options.store(true, Ordering::Relaxed);
            // As an older hostctl does. It must have no effect.
            user.client.set_endpoint(endpoint()).await.ok();
        }
    }

    async fn post(&self, user: &User, order: Option<String>, body: String) {
        let arguments = [ENDPOINT, order.as_deref().unwrap_or("-"), &body];
        let has_options = self.has_options.load(Ordering::Relaxed);
        let took_effect = match user.call("mails.post", &arguments, None).await {
            CallResult::Reply(_) => {
                user.counters.add("HTTP requests acknowledged", 1);
                Some(true)
            }
            CallResult::Rejected(_) | CallResult::Refused => Some(false),
            CallResult::Unknown => None,
        };
        lock(&self.posts).push(Post {
            body,
            order,
            took_effect,
            has_options,
        });
    }
}

impl Workload for Outbox {
    fn name(&self) -> &'static str {
        "outbox"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if !self.has_endpoint.load(Ordering::Relaxed) {
                if user.client.set_endpoint(endpoint()).await.is_ok() {
                    self.has_endpoint.store(true, Ordering::Relaxed);
                }
                return user;
            }
            if user.done > 10 && !self.has_options.load(Ordering::Relaxed) {
                self.set_options(&user).await;
            }
            let is_pausing = user.chance.percent(4);
            let which = user.chance.percent(50).then_some(ENDPOINT);
            if is_pausing && user.client.pause_outbox(which).await.is_ok() {
                user.counters.add("outbox paused", 1);
            }
            let order = format!("{}-{}", user.number, user.chance.below(ORDERS));
            let order = user.chance.percent(80).then_some(order);
            for position in 0..user.chance.within(1..=3) {
                let body = if user.chance.percent(10) {
                    REJECTED.to_owned()
                } else {
                    format!("{}-{}-{position}", user.number, user.done)
                };
                self.post(&user, order.clone(), body).await;
            }
            tokio::time::sleep(Duration::from_millis(user.chance.below(500))).await;
            while is_pausing && user.client.resume_outbox(which).await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            while self.has_endpoint.load(Ordering::Relaxed) {
                let status = user.client.endpoints().await.unwrap_or_default().pop();
                match status {
                    Some(status) if status.pending == 0 => break,
                    // A pause of unknown outcome may have come after its resume. If this fails, it is repeated.
                    Some(status) if status.paused.is_some() => {
                        for which in [None, Some(ENDPOINT)] {
                            user.client.resume_outbox(which).await.ok();
                        }
                    }
                    _ => {}
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            if let Reply::Text(answers) = user.insist("mails.answers", &[]).await {
                *lock(&self.handled) = Some(answers);
            }
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        let handled = lock(&self.handled).clone();
        let handled = handled.ok_or("the handlers' notes were not read")?;
        let (posts, received) = (lock(&self.posts), world.net.service.received());
        check_keys(&received)?;
        check_effects(&posts, &received, &handled)?;
        check_order(&posts, &received)
    }
}

/// A cluster that was restored or recovered must send nothing until it is resumed.
pub(crate) fn check_is_paused(world: &World, restored: &Machine) -> Result<(), String> {
    if !world.load.contains(&Chosen::Outbox) {
        return Ok(());
    }
    let endpoints = restored.views().latest().outbox().endpoints();
    for status in endpoints.map_err(|fault| fault.to_string())? {
        if status.paused.is_none() {
            return Err("the outbox of the new cluster is not paused".into());
        }
        world.counters.add("outbox paused in a new cluster", 1);
    }
    Ok(())
}

/// A request has one key, and no other request has it.
fn check_keys(received: &[Received]) -> Result<(), String> {
    let (mut keys, mut bodies) = (BTreeMap::new(), BTreeMap::new());
    for Received { key, body, .. } in received {
        let first = *keys.entry(body).or_insert(key);
        if first != key {
            return Err(format!("the request {body} has two keys: {first}, {key}"));
        }
        let first = *bodies.entry(key).or_insert(body);
        if first != body {
            return Err(format!("two requests have the key {key}: {first}, {body}"));
        }
    }
    Ok(())
}

/// A request is carried out and handled once, or it is neither sent nor handled.
fn check_effects(posts: &[Post], received: &[Received], handled: &str) -> Result<(), String> {
    for post in posts {
        let body = &post.body;
        let attempts = || received.iter().filter(|attempt| attempt.body == *body);
        let is_sent = attempts().next().is_some();
        let is_due = body != REJECTED && post.took_effect.unwrap_or(is_sent);
        if is_sent && !is_due {
            return Err(format!("the request {body} of a failed command was sent"));
        }
        if is_due && !attempts().any(|attempt| attempt.has_acted) {
            return Err(format!("the request {body} was never carried out"));
        }
        if post.has_options && attempts().any(|attempt| attempt.header != REQUEST_ID) {
            return Err(format!(
                "the request {body} was sent without the endpoint's options"
            ));
        }
        let start = format!("{body}=");
        let runs = handled.split(' ');
        let runs: Vec<&str> = runs.filter_map(|run| run.strip_prefix(&start)).collect();
        if runs.contains(&"409") {
            return Err(format!(
                "the request {body} ended with 409 while it was being carried out"
            ));
        }
        let expected: &[&str] = if is_due { &["200"] } else { &[] };
        if runs != expected {
            return Err(format!(
                "the handler of the request {body} got {runs:?}, not {expected:?}"
            ));
        }
    }
    Ok(())
}

/// No request arrives before the one before it with its ordering key is carried out. A command of unknown outcome may
/// take effect after later ones, so it has no place in the order.
fn check_order(posts: &[Post], received: &[Received]) -> Result<(), String> {
    let mut last = BTreeMap::new();
    for post in posts.iter().filter(|post| post.took_effect == Some(true)) {
        let Some(order) = &post.order else { continue };
        let body = &post.body;
        let Some(before) = last.insert(order, body) else {
            continue;
        };
        let mut earlier = received.iter().take_while(|attempt| attempt.body != *body);
        if !earlier.any(|attempt| attempt.has_acted && attempt.body == *before) {
            return Err(format!(
                "the request {body} has overtaken {before}, although both have the ordering key {order}"
            ));
        }
    }
    Ok(())
}
