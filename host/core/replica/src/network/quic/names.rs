//! Name resolution for peers. If the name server is slow or down, the last answer is used (serve-stale, RFC 8767), so
//! that it cannot keep running nodes apart.

use std::{future::Future, net::SocketAddr, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

/// How long a dial waits for a new answer if there is an earlier one.
const FRESH_WITHIN: Duration = Duration::from_millis(200);
/// A look-up that takes longer is logged.
const SLOW: Duration = Duration::from_secs(1);

type Resolved = Result<Vec<SocketAddr>, String>;

/// What is known about one `host:port`.
pub(super) struct Name {
    pub(super) address: String,
    /// The newest look-up: its result, and until then that of the one before. Its sender is dropped when it ends.
    lookup: Mutex<watch::Receiver<Resolved>>,
}

impl Name {
    pub(super) fn new(address: String) -> Self {
        let (_, lookup) = watch::channel(Err(format!("{address} is not resolved yet")));
        Self {
            address,
            lookup: Mutex::new(lookup),
        }
    }

    /// The addresses to dial.
    pub(super) async fn resolve(&self) -> Resolved {
        if let Ok(address) = self.address.parse() {
            return Ok(vec![address]);
        }
        let address = self.address.clone();
        self.resolve_by(async move { hostd_quic::resolve(&address).await })
            .await
    }

    async fn resolve_by(
        &self,
        request: impl Future<Output = Resolved> + Send + 'static,
    ) -> Resolved {
        let mut lookup = self.begin(request);
        let is_known = lookup.borrow().is_ok();
        let ended = async { while lookup.changed().await.is_ok() {} };
        if is_known {
            drop(timeout(FRESH_WITHIN, ended).await);
        } else {
            ended.await;
        }
        lookup.borrow().clone()
    }

    /// Starts a look-up unless one is under way: each takes a thread, and cannot be cancelled.
    fn begin(
        &self,
        request: impl Future<Output = Resolved> + Send + 'static,
    ) -> watch::Receiver<Resolved> {
        let mut lookup = self.lookup.lock();
        let has_ended = lookup.has_changed().is_err();
        if has_ended {
            let (sender, receiver) = watch::channel(lookup.borrow().clone());
            *lookup = receiver;
            let address = self.address.clone();
            tokio::spawn(async move {
                let begun = Instant::now();
                let resolved = request.await;
                let took = begun.elapsed();
                if took > SLOW {
                    tracing::warn!(address, ?took, "the name server is slow to resolve a peer");
                }
                if resolved.is_ok() || sender.borrow().is_err() {
                    drop(sender.send_replace(resolved));
                }
            });
        }
        lookup.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Resolved {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        if port == 0 {
            Err("no such name".into())
        } else {
            Ok(vec![address])
        }
    }

    async fn after(seconds: u64, port: u16) -> Resolved {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        at(port)
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_answer_is_awaited_however_long_it_takes() {
        let name = Name::new("node:1".into());
        assert_eq!(name.resolve_by(after(30, 0)).await, at(0));
        assert_eq!(name.resolve_by(after(30, 1)).await, at(1));
        assert_eq!(name.resolve_by(after(0, 2)).await, at(2));
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_answer_is_used_while_the_name_server_is_slow_or_fails() {
        let name = Name::new("node:1".into());
        assert_eq!(name.resolve_by(after(0, 1)).await, at(1));
        assert_eq!(name.resolve_by(after(0, 0)).await, at(1));
        assert_eq!(name.resolve_by(after(5, 2)).await, at(1));
        assert_eq!(name.resolve_by(after(0, 3)).await, at(1), "one at a time");
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(name.resolve_by(after(5, 4)).await, at(2), "a late answer");
    }
}
