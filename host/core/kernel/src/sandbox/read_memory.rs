//! Bounds the memory that the instances of clients' reads take together. Nothing that decides a write is counted here.
//!
//! Reads share a small budget. One that finds it used up ends as if it were out of fuel, which frees its instances, and runs again
//! as *the large read*. There is one of those at a time, with a budget of its own. So no read waits while it holds memory.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hostd_protocol::{Rejection, RejectionCode};
use parking_lot::Mutex;

use super::out_of_fuel;
use super::slots::Slots;

/// The budgets of a node. They count what instances grow by during calls, since their first pages are mostly shared.
pub struct ReadMemory {
    shared_bytes_max: usize,
    large_bytes_max: usize,
    /// By running and idle instances.
    shared_bytes: AtomicUsize,
    large: Mutex<()>,
    slots: Arc<Slots>,
}

/// The read that runs on this thread. It is not passed along, because its callees' instances are made far from it.
struct Running {
    memory: Arc<ReadMemory>,
    /// Set for the large read.
    large_bytes_left: Option<usize>,
    lacks_memory: bool,
}

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

impl ReadMemory {
    pub(super) fn new(shared_bytes_max: usize, large_bytes_max: usize, slots: Arc<Slots>) -> Self {
        Self {
            shared_bytes_max,
            large_bytes_max,
            shared_bytes: AtomicUsize::new(0),
            large: Mutex::default(),
            slots,
        }
    }

    /// Runs a read within the budgets. If it `may_wait`, it runs again as the large read if it has to.
    pub fn run<T>(self: &Arc<Self>, may_wait: bool, read: impl Fn() -> T) -> T {
        let attempt = |large_bytes_left| {
            RUNNING.set(Some(Running {
                memory: Arc::clone(self),
                large_bytes_left,
                lacks_memory: false,
            }));
            let result = read();
            (result, RUNNING.take().is_some_and(|it| it.lacks_memory))
        };
        match attempt(None) {
            (_, true) if may_wait => {
                let _turn = self.large.lock();
                attempt(Some(self.large_bytes_max)).0
            }
            (result, _) => result,
        }
    }

    fn take_shared(&self, bytes: usize) -> bool {
        let fits = |used: usize| Some(used + bytes).filter(|it| *it <= self.shared_bytes_max);
        while self
            .shared_bytes
            .try_update(Relaxed, Relaxed, fits)
            .is_err()
        {
            if bytes > self.shared_bytes_max || !self.slots.drop_idle() {
                return false;
            }
        }
        true
    }
}

/// What one instance or declared query has of the budgets, until it is dropped.
#[derive(Default)]
pub(crate) struct Charge {
    shared: Option<(Arc<ReadMemory>, usize)>,
    /// It has grown during the large read, so it must not outlast that.
    pub(super) is_large: bool,
}

impl Charge {
    /// Counts further bytes, if a client's read runs on this thread.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Rejection> {
        RUNNING.with_borrow_mut(|running| {
            let Some(Running {
                memory,
                large_bytes_left,
                lacks_memory,
            }) = running
            else {
                return Ok(());
            };
            if let Some(left) = large_bytes_left {
                self.is_large = true;
                *left = left.checked_sub(bytes).ok_or_else(|| too_large(memory))?;
            } else if memory.take_shared(bytes) {
                self.shared.get_or_insert_with(|| (Arc::clone(memory), 0)).1 += bytes;
            } else {
                *lacks_memory = true;
                return Err(out_of_fuel());
            }
            Ok(())
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Some((memory, bytes)) = &self.shared {
            memory.shared_bytes.fetch_sub(*bytes, Relaxed);
        }
    }
}

fn too_large(memory: &ReadMemory) -> Rejection {
    let message = format!(
        "the read needs more than the {} MiB that this node gives one read; read less at once, or raise the node's --memory",
        memory.large_bytes_max >> 20
    );
    Rejection::new(RejectionCode::MemoryExceeded, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_beyond_the_shared_budget_is_the_large_one_or_ends() {
        let memory = Arc::new(ReadMemory::new(10, 100, Arc::new(Slots::new(4))));
        let read = |may_wait, bytes| {
            memory.run(may_wait, || {
                let mut charge = Charge::default();
                let grown = charge.grow(bytes).map_err(|it| it.code);
                grown.map(|()| (memory.large.is_locked(), charge))
            })
        };
        let (is_large, held) = read(false, 8).unwrap();
        assert!(!is_large);
        assert_eq!(read(false, 3).err(), Some(RejectionCode::FuelExhausted));
        assert!(read(true, 3).is_ok_and(|it| it.0 && it.1.is_large));
        assert!(read(true, 100).is_ok());
        assert_eq!(read(true, 101).err(), Some(RejectionCode::MemoryExceeded));
        // A write on the same thread.
        assert_eq!(Charge::default().grow(1_000), Ok(()));
        drop(held);
        assert!(read(false, 10).is_ok());
    }
}
