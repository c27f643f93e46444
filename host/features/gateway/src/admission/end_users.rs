//! Gives each end user a share of its own. Many of them come through one proxy, and even on one connection.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Usage;

/// WebSockets, event streams and HTTP requests in progress that one end user may have at a node.
pub(crate) const END_USER_CONNECTIONS_MAX: usize = 256;

/// Calls that one end user may have in progress, beyond the one that each connection may have.
pub(super) const END_USER_CALLS_MAX: usize = 256;

/// The end users that are connected, by identity.
#[derive(Debug, Default)]
pub(super) struct EndUsers(Mutex<HashMap<Arc<str>, EndUser>>);

#[derive(Debug, Default)]
struct EndUser {
    connections: usize,
    usage: Arc<Usage>,
}

impl EndUsers {
    /// Counts a connection, and returns what all those of its user hold. `None` if the user may have no more.
    pub(super) fn add(&self, identity: &Arc<str>) -> Option<Arc<Usage>> {
        let mut users = self.0.lock();
        let user = users.entry(Arc::clone(identity)).or_default();
        (user.connections < END_USER_CONNECTIONS_MAX).then(|| {
            user.connections += 1;
            Arc::clone(&user.usage)
        })
    }

    /// Undoes [`Self::add`].
    pub(super) fn remove(&self, identity: &str) {
        let mut users = self.0.lock();
        if let Some(user) = users.get_mut(identity) {
            user.connections -= 1;
            if user.connections == 0 {
                users.remove(identity);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}
