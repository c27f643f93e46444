//! Keys that a client must drop from its cache, on their way to its connection.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::resp::wire::encode::{Value, Version};

/// Bytes of the keys that wait for one connection. If there are more, the client is told to drop all keys.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// Memory of a key that waits, besides its bytes.
const KEY_BYTES: usize = 32;

/// The channel on which RESP2 clients get invalidations.
const CHANNEL: &str = "__redis__:invalidate";

pub(crate) type Key = Arc<[u8]>;

/// What a client must drop.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Invalid {
    Keys(BTreeSet<Key>),
    All,
}

impl Invalid {
    /// The message for a client. In RESP2, only a subscriber can take it.
    pub(crate) fn message(self, version: Version) -> Value {
        let keys = match self {
            Self::Keys(keys) => {
                Value::Array(keys.iter().map(|key| Value::Bulk(key.to_vec())).collect())
            }
            Self::All => Value::Nil,
        };
        Value::Push(match version {
            Version::Two => vec!["message".into(), CHANNEL.into(), keys],
            Version::Three => vec!["invalidate".into(), keys],
        })
    }
}

/// Collects what is invalid until a connection takes it. Senders never wait, and nothing is lost.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// Spares connections without a cache the lock.
    has_any: AtomicBool,
    /// With the bytes of the keys.
    waiting: Mutex<Option<(Invalid, usize)>>,
}

impl Inbox {
    pub(crate) fn add(&self, invalid: Invalid) {
        let mut waiting = self.waiting.lock();
        let (earlier, bytes) = waiting.get_or_insert((Invalid::Keys(BTreeSet::new()), 0));
        let fits = match (&mut *earlier, invalid) {
            (Invalid::Keys(earlier), Invalid::Keys(keys)) => keys.into_iter().all(|key| {
                let length = key.len();
                if earlier.insert(key) {
                    *bytes += KEY_BYTES + length;
                }
                *bytes <= WAITING_BYTES_MAX
            }),
            _ => false,
        };
        if !fits {
            *earlier = Invalid::All;
        }
        self.has_any.store(true, Ordering::Release);
    }

    pub(crate) fn take(&self) -> Option<Invalid> {
        if !self.has_any.load(Ordering::Acquire) {
            return None;
        }
        let mut waiting = self.waiting.lock();
        self.has_any.store(false, Ordering::Release);
        waiting.take().map(|(invalid, _)| invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(names: impl IntoIterator<Item = usize>) -> Invalid {
        let names = names.into_iter();
        Invalid::Keys(names.map(|name| name.to_be_bytes().into()).collect())
    }

    #[test]
    fn keys_are_collected_until_there_are_too_many() {
        let inbox = Inbox::default();
        inbox.add(keys([2, 1]));
        inbox.add(keys([2, 3]));
        assert_eq!(inbox.take(), Some(keys(1..=3)));
        assert_eq!(inbox.take(), None);
        inbox.add(keys(0..WAITING_BYTES_MAX / KEY_BYTES));
        inbox.add(keys([1]));
        assert_eq!(inbox.take(), Some(Invalid::All));
        inbox.add(keys([1]));
        assert_eq!(inbox.take(), Some(keys([1])));
    }
}
