//! Counts QUIC handshakes in progress. Nobody knows yet whether a client or another node connects, so no address may
//! have all of them.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::connections::network;
use super::fits;

/// Counts handshakes by address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handshakes(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    all: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// A handshake under way, until it is dropped.
#[derive(Debug)]
pub(crate) struct Begun {
    handshakes: Handshakes,
    from: IpAddr,
}

impl Handshakes {
    /// How many are under way.
    pub(crate) fn all(&self) -> usize {
        self.0.lock().all
    }

    /// Counts another one. `None` when its address may have no more; there are `max` in total.
    pub(crate) fn begin(&self, from: IpAddr, max: usize) -> Option<Begun> {
        let from = network(from);
        let mut counts = self.0.lock();
        let address = counts.by_address.get(&from).copied().unwrap_or(0);
        if !fits(1, 0, address, counts.all, max, 0) {
            return None;
        }
        counts.all += 1;
        counts.by_address.insert(from, address + 1);
        Some(Begun {
            handshakes: self.clone(),
            from,
        })
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        let mut counts = self.handshakes.0.lock();
        counts.all -= 1;
        if let Some(count) = counts.by_address.get_mut(&self.from) {
            *count -= 1;
            if *count == 0 {
                counts.by_address.remove(&self.from);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_some_for_others() {
        let handshakes = Handshakes::default();
        let begin = |last| handshakes.begin([192, 0, 2, last].into(), 100);
        let mut begun: Vec<_> = std::iter::from_fn(|| begin(1)).collect();
        assert_eq!(begun.len(), 75);
        begun.extend(begin(2));
        begun.extend(begin(3));
        assert_eq!(handshakes.all(), 77);
        drop(begun);
        assert!(handshakes.all() == 0 && handshakes.0.lock().by_address.is_empty());
    }
}
