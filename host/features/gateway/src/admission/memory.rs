//! Counts the memory and the calls of a connection. Dropping the values frees them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hostd_protocol::backoff::ExponentialBackoff;
use tokio::time::sleep;

use super::{
    Backlog, ConnectionPermit, END_USER_CALLS_MAX, FREE_BYTES, FREE_CALLS, Load, Usage, budget,
    fits,
};

/// Memory of a request under way, besides its own bytes.
const REQUEST_BYTES: usize = 4 << 10;

/// Memory of a watch or a subscription, besides its name.
const WATCH_BYTES: usize = 4 << 10;

/// Changes up to this size are sent to a watcher without being counted.
const TOLD_FREE_BYTES: usize = 4 << 10;

/// Pauses between attempts to get memory for a watcher's next changes.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(5), Duration::from_millis(500));

impl ConnectionPermit {
    /// How many more bytes the connection may take now.
    pub(crate) fn budget(&self) -> usize {
        let bytes = |usage: &Usage| usage.bytes.load(Ordering::Relaxed);
        let own = bytes(&self.usage);
        let has = own + bytes(&self.address);
        let free = budget(bytes(&self.load.usage), self.load.memory_bytes_max);
        free.saturating_sub(has).max(FREE_BYTES.saturating_sub(own))
    }

    /// Takes memory. `None` when the connection may not have that much more.
    pub(crate) fn take(self: &Arc<Self>, bytes: usize) -> Option<MemoryPermit> {
        let mut memory = MemoryPermit::new(self);
        memory.set(bytes).then_some(memory)
    }

    /// Takes the memory that a request of this size needs while it is under way.
    pub(crate) fn begin(self: &Arc<Self>, bytes: usize) -> Option<RequestPermit> {
        let memory = self.take(REQUEST_BYTES + bytes)?;
        self.load.requests.fetch_add(1, Ordering::Relaxed);
        Some(RequestPermit { memory, calls: 0 })
    }

    /// The same for a small request that must never be refused, such as a health check.
    pub(crate) fn begin_vital(self: &Arc<Self>, bytes: usize) -> RequestPermit {
        let mut memory = MemoryPermit::new(self);
        memory.force(REQUEST_BYTES + bytes);
        self.load.requests.fetch_add(1, Ordering::Relaxed);
        RequestPermit { memory, calls: 0 }
    }

    /// Takes the memory that a watch needs; `bytes` is the length of its name.
    pub(crate) fn watch(self: &Arc<Self>, bytes: usize) -> Option<WatchPermit> {
        let memory = self.take(WATCH_BYTES + bytes)?;
        self.load.watches.fetch_add(1, Ordering::Relaxed);
        Some(WatchPermit(memory))
    }

    /// Waits until there is memory for a watcher's next changes, and takes it. One write may concern thousands of
    /// watchers, and each gets an encoding of its own.
    pub(crate) async fn take_soon(self: &Arc<Self>, bytes: usize) -> Option<MemoryPermit> {
        if bytes <= TOLD_FREE_BYTES {
            return None;
        }
        let mut backoff = BACKOFF;
        loop {
            if let Some(memory) = self.take(bytes) {
                return Some(memory);
            }
            sleep(backoff.next_pause()).await;
        }
    }

    /// Whether `more` fits, for the connection, its address and all.
    fn fits(&self, of: fn(&Usage) -> &AtomicUsize, more: usize, max: usize, free: usize) -> bool {
        let usages = [&self.usage, &*self.address, &self.load.usage];
        let [own, address, all] = usages.map(|usage| of(usage).load(Ordering::Relaxed));
        fits(more, own, address, all, max, free)
    }

    /// Whether the connection is within its share after it has taken `more`. Then that also fits piece by piece.
    fn fits_after(
        &self,
        of: fn(&Usage) -> &AtomicUsize,
        more: usize,
        max: usize,
        free: usize,
    ) -> bool {
        let usages = [&self.usage, &*self.address, &self.load.usage];
        let [own, address, all] = usages.map(|usage| of(usage).load(Ordering::Relaxed) + more);
        fits(0, own, address, all, max, free)
    }

    fn has_budget(&self, bytes: usize) -> bool {
        let max = self.load.memory_bytes_max;
        self.fits(|usage| &usage.bytes, bytes, max, FREE_BYTES)
    }

    fn may_call(&self) -> bool {
        let calls = |usage: &Usage| usage.calls.load(Ordering::Relaxed);
        if self.is_end_user() && calls(&self.address) >= END_USER_CALLS_MAX {
            return false;
        }
        self.fits(|usage| &usage.calls, 1, self.load.calls_max, FREE_CALLS)
    }

    /// Counts for the connection, its address and all.
    fn count(&self, of: fn(&Usage) -> &AtomicUsize, before: usize, now: usize) {
        for usage in [&self.usage, &*self.address, &self.load.usage] {
            if now > before {
                of(usage).fetch_add(now - before, Ordering::Relaxed);
            } else {
                of(usage).fetch_sub(before - now, Ordering::Relaxed);
            }
        }
    }
}

/// Memory of a connection.
#[derive(Debug)]
pub struct MemoryPermit {
    permit: Arc<ConnectionPermit>,
    bytes: usize,
}

impl MemoryPermit {
    /// Nothing yet.
    pub fn new(permit: &Arc<ConnectionPermit>) -> Self {
        Self {
            permit: Arc::clone(permit),
            bytes: 0,
        }
    }

    /// Changes the amount. Returns `false`, and changes nothing, when the connection may not have that much.
    pub(crate) fn set(&mut self, bytes: usize) -> bool {
        if bytes > self.bytes && !self.permit.has_budget(bytes - self.bytes) {
            let address = self.permit.address.bytes.load(Ordering::Relaxed);
            self.permit.load.backlogs.press(address);
            return false;
        }
        self.force(bytes);
        true
    }

    /// The same without a limit, for memory that is in use already.
    pub(crate) fn force(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.permit.count(|usage| &usage.bytes, self.bytes, bytes);
            self.bytes = bytes;
        }
    }

    /// Takes more. Returns `false` when the connection may not have it.
    pub fn add(&mut self, bytes: usize) -> bool {
        self.set(self.bytes + bytes)
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.force(0);
    }
}

/// A request under way, or several that are answered together.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    memory: MemoryPermit,
    calls: usize,
}

impl RequestPermit {
    /// The permit of its connection.
    pub(crate) fn connection(&self) -> &Arc<ConnectionPermit> {
        &self.memory.permit
    }

    /// Counts a request without calls under another permit from now on. Returns whether there is room for it.
    pub(crate) fn move_to(&mut self, permit: &Arc<ConnectionPermit>) -> bool {
        debug_assert_eq!(self.calls, 0);
        let bytes = self.memory.bytes;
        self.memory = MemoryPermit::new(permit);
        self.memory.set(bytes)
    }

    /// For the rest of the request, when the client has not sent all of it.
    pub(crate) fn rest(&self) -> Backlog {
        Backlog::new(&self.memory.permit)
    }

    /// Counts further bytes. Returns whether there is room for them.
    pub(crate) fn add(&mut self, bytes: usize) -> bool {
        self.memory.add(bytes)
    }

    /// The request is answered: counts the answer's bytes instead of the request's. Returns whether there is room for
    /// them. They are counted in any case.
    pub(crate) fn answer(&mut self, bytes: usize) -> bool {
        let bytes = REQUEST_BYTES + bytes;
        let fits = self.memory.set(bytes);
        self.memory.force(bytes);
        fits
    }

    /// Counts a call, which others may have to wait for. Returns `false` when the connection has as many under way as
    /// it may.
    pub(crate) fn add_call(&mut self) -> bool {
        let may = self.memory.permit.may_call();
        if may {
            self.force_call();
        }
        may
    }

    /// The same without a limit, for a client that would wait forever otherwise.
    pub(crate) fn force_call(&mut self) {
        let permit = &self.memory.permit;
        permit.count(|usage| &usage.calls, self.calls, self.calls + 1);
        self.calls += 1;
    }

    /// Counts `count` calls that have `bytes` together, or none of them. Close to a limit it refuses what [`Self::add`] and
    /// [`Self::add_call`] still admit.
    pub(crate) fn add_calls(&mut self, count: usize, bytes: usize) -> bool {
        let permit = &self.memory.permit;
        let of_address = permit.address.calls.load(Ordering::Relaxed) + count;
        let may = (!permit.is_end_user() || of_address <= END_USER_CALLS_MAX)
            && permit.fits_after(
                |usage| &usage.calls,
                count,
                permit.load.calls_max,
                FREE_CALLS,
            )
            && permit.fits_after(
                |usage| &usage.bytes,
                bytes,
                permit.load.memory_bytes_max,
                FREE_BYTES,
            );
        if may {
            permit.count(|usage| &usage.calls, self.calls, self.calls + count);
            self.calls += count;
            self.memory.force(self.memory.bytes + bytes);
        }
        may
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        let permit = &self.memory.permit;
        if self.calls > 0 {
            permit.count(|usage| &usage.calls, self.calls, 0);
        }
        permit.load.requests.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A watch that goes on.
#[derive(Debug)]
pub(crate) struct WatchPermit(MemoryPermit);

impl Drop for WatchPermit {
    fn drop(&mut self) {
        let load: &Load = &self.0.permit.load;
        load.watches.fetch_sub(1, Ordering::Relaxed);
    }
}
