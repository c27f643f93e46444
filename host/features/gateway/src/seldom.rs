//! Waits for a rare event, such as the node's stop, on a task that is polled for every request.
//!
//! It must not know what the event is.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

/// A future that is polled only after its own wake-ups. Polling a channel takes a lock that connections share.
pub(crate) struct Seldom<F> {
    future: Pin<Box<F>>,
    signal: Arc<Signal>,
    /// A copy of the signal's waker, which is compared without the lock.
    task: Waker,
}

struct Signal {
    is_woken: AtomicBool,
    task: Mutex<Waker>,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        let task = self.task.lock().clone();
        task.wake();
    }
}

impl<F> Seldom<F> {
    pub(crate) fn new(future: F) -> Self {
        Self {
            future: Box::pin(future),
            signal: Arc::new(Signal {
                is_woken: AtomicBool::new(true),
                task: Mutex::new(Waker::noop().clone()),
            }),
            task: Waker::noop().clone(),
        }
    }
}

impl<F: Future> Future for Seldom<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        if !self.task.will_wake(context.waker()) {
            self.task.clone_from(context.waker());
            self.signal.task.lock().clone_from(context.waker());
        }
        let is_woken = &self.signal.is_woken;
        if !is_woken.load(Ordering::Acquire) || !is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.signal));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_future_is_polled_only_after_its_wake_up_which_reaches_the_latest_task() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let polls = Cell::new(0);
        let mut seldom = Seldom::new(poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(context)
        }));
        assert_eq!((&mut seldom).now_or_never(), None);
        let task = Arc::new(Signal {
            is_woken: AtomicBool::new(false),
            task: Mutex::new(Waker::noop().clone()),
        });
        let waker = Waker::from(Arc::clone(&task));
        assert!(
            seldom
                .poll_unpin(&mut Context::from_waker(&waker))
                .is_pending()
        );
        assert_eq!(polls.get(), 1);

        sender.send(7).unwrap();
        assert!(task.is_woken.load(Ordering::Acquire));
        assert_eq!(seldom.now_or_never(), Some(Ok(7)));
    }
}
