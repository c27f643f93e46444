//! The HTTP service that the outbox sends to. It is slow, refuses requests and loses answers, as the seed decides. Every
//! node reaches it, also one that is cut off from the others.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd::outbox::{Attempt, Client, ClientSettings, Transport};
use hostd_protocol::outbox::HttpResponse;

use crate::chance::Chance;
use crate::trace::Counters;

/// Longer than an attempt may take.
const STUCK_MS: u64 = 2 * TIMEOUT_MS;

/// The time for an attempt that the endpoint is configured with.
pub(crate) const TIMEOUT_MS: u64 = 500;

/// An attempt that has reached the service.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    /// Its idempotency key.
    pub(crate) key: String,
    pub(crate) body: String,
    /// Whether the service has carried it out.
    pub(crate) has_acted: bool,
}

/// The service. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    inner: Arc<Mutex<Inner>>,
    counters: Counters,
}

#[derive(Debug)]
struct Inner {
    chance: Chance,
    received: Vec<Received>,
}

impl Transport for Service {
    fn client(&self, _: ClientSettings) -> BoxFuture<'static, Result<Client, String>> {
        let service = self.clone();
        let client: Client = Arc::new(move |attempt| Box::pin(service.clone().respond(attempt)));
        Box::pin(async { Ok(client) })
    }
}

impl Service {
    pub(crate) fn new(seed: u64, counters: Counters) -> Self {
        let inner = Inner {
            chance: Chance::new(seed, "HTTP service"),
            received: Vec::new(),
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
            counters,
        }
    }

    /// All attempts so far, in the order of their arrival.
    pub(crate) fn received(&self) -> Vec<Received> {
        self.lock().received.clone()
    }

    async fn respond(self, attempt: Attempt) -> Result<HttpResponse, String> {
        let mut headers = attempt.headers.into_iter();
        let (_, key) = headers
            .find(|(name, _)| name == "idempotency-key")
            .expect("every attempt has an idempotency key");
        let body = String::from_utf8_lossy(&attempt.body).into_owned();
        Ok(HttpResponse {
            status: self.answer(key, body).await.ok_or("the connection broke")?,
            headers: Vec::new(),
            body: Vec::new().into(),
            truncated: false,
        })
    }

    /// The status of the response, or `None` if the connection breaks.
    async fn answer(&self, key: String, body: String) -> Option<u16> {
        let (there_ms, back_ms, fate) = {
            let chance = &mut self.lock().chance;
            (chance.below(40), chance.below(150), chance.below(25))
        };
        tokio::time::sleep(Duration::from_millis(there_ms)).await;
        let (has_acted, status, back_ms) = match fate {
            0 => return None,
            1 => (false, Some(429), back_ms),
            2 => (false, Some(500), back_ms),
            3 => (true, Some(500), back_ms),
            4 => (true, None, back_ms),
            5 => (true, Some(200), STUCK_MS),
            _ => (true, Some(200), back_ms),
        };
        self.counters.add("HTTP attempts received", 1);
        self.lock().received.push(Received {
            key,
            body,
            has_acted,
        });
        tokio::time::sleep(Duration::from_millis(back_ms)).await;
        status
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner
            .lock()
            .expect("nothing panics while it holds the lock")
    }
}
