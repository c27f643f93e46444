//! Connections for watches. Calls have their own, so that a program that reads a watch slowly delays no call. It must
//! not know what is watched.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use hostd_quic::{Close, Ended};
use parking_lot::Mutex;
use quinn::Connection;

use crate::node::Dialer;

/// Watches on one connection; a node takes some more.
const WATCHES_MAX: usize = 2_000;

/// A connection, closed with its last watch.
#[derive(Debug)]
pub(crate) struct WatchConnection(pub(crate) Connection);

impl Drop for WatchConnection {
    fn drop(&mut self) {
        Close::Done.close(&self.0, "");
    }
}

type OfAddress = Arc<tokio::sync::Mutex<Vec<Weak<WatchConnection>>>>;

/// The connections of a client, by address.
#[derive(Debug, Default)]
pub(crate) struct WatchConnections(Mutex<HashMap<String, OfAddress>>);

impl WatchConnections {
    /// A connection with room for one more watch.
    pub(crate) async fn take(
        &self,
        dialer: &Dialer,
        address: &str,
    ) -> Result<Arc<WatchConnection>, Ended> {
        let open = {
            let mut all = self.0.lock();
            Arc::clone(all.entry(address.to_owned()).or_default())
        };
        // Held while dialling, so that many watches dial once.
        let mut open = open.lock().await;
        open.retain(|connection| connection.strong_count() > 0);
        let with_capacity = open
            .iter()
            .filter(|connection| connection.strong_count() < WATCHES_MAX)
            .filter_map(Weak::upgrade)
            .find(|connection| connection.0.close_reason().is_none());
        if let Some(connection) = with_capacity {
            return Ok(connection);
        }
        let connection = Arc::new(WatchConnection(dialer.connect(address).await?));
        open.push(Arc::downgrade(&connection));
        Ok(connection)
    }
}
