//! The promise to elect nobody else for a while, across a restart. The leader's lease relies on it ([`super::lease`]).
//! A node keeps it whatever its own settings are, because its leader may have `--read-leases`, or be hostd 0.7.
//!
//! openraft renews the promise at its start only if the saved vote is committed. This one holds for any vote.

use std::{io, time::Duration};

use hostd_protocol::NodeId;
use tokio::time::{Instant, sleep_until};

use super::log_store::LogStore;

/// The time in which this node may not vote or stand for election, because an earlier process on this data has promised
/// that to its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    until: Instant,
}

impl Promise {
    /// The promise of a process that starts now. `faithful` is how long followers elect nobody else.
    ///
    /// If the node's last vote is for itself, it has no promise to keep: it stood for election after its last promise
    /// had ended. This is so for the only voter, and for a node that led. A new node has never voted.
    pub(crate) fn of_earlier_process(
        log: &LogStore,
        own: NodeId,
        faithful: Duration,
    ) -> io::Result<Self> {
        let followed = log.voted_for_another(own)?;
        let lasts = if followed { faithful } else { Duration::ZERO };
        Ok(Self {
            until: Instant::now() + lasts,
        })
    }

    pub(crate) fn holds(&self) -> bool {
        Instant::now() < self.until
    }

    /// Waits until the promise has ended. A candidate that asks for this node's vote then gets an answer a little
    /// later, instead of a refusal now.
    pub(crate) async fn ended(&self) {
        if self.holds() {
            sleep_until(self.until).await;
        }
    }
}
