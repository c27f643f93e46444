//! The futures of a stream's requests. It must not know what they do.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{FuturesUnordered, StreamExt};

/// Futures that begin in the order in which they were added, and end in any order.
pub(super) struct Running<F> {
    /// One that was added while there was no other. `FuturesUnordered` would allocate for it, and wake the task again after
    /// polling it, for which tokio wakes another thread.
    first: Pin<Box<Option<F>>>,
    others: FuturesUnordered<F>,
}

impl<F: Future> Running<F> {
    pub(super) fn new() -> Self {
        Self {
            first: Box::pin(None),
            others: FuturesUnordered::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_none() && self.others.is_empty()
    }

    /// Adds a future. It begins in a later [`Self::poll_ended`].
    pub(super) fn push(&mut self, future: F) {
        if self.is_empty() {
            self.first.set(Some(future));
        } else {
            self.others.push(future);
        }
    }

    /// The output of a future that has ended. After `None`, the task is woken when one can continue.
    pub(super) fn poll_ended(&mut self, context: &mut Context<'_>) -> Option<F::Output> {
        if let Some(first) = self.first.as_mut().as_pin_mut()
            && let Poll::Ready(output) = first.poll(context)
        {
            self.first.set(None);
            return Some(output);
        }
        if self.others.is_empty() {
            return None;
        }
        match self.others.poll_next_unpin(context) {
            Poll::Ready(output) => output,
            Poll::Pending => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_later_future_does_not_begin_before_an_earlier_one() {
        let mut context = Context::from_waker(Waker::noop());
        let mut running = Running::new();
        running.push(ready(1));
        running.push(ready(2));
        assert_eq!(running.poll_ended(&mut context), Some(1));
        running.push(ready(3));
        assert!(std::iter::from_fn(|| running.poll_ended(&mut context)).eq([2, 3]));
        assert!(running.is_empty());
    }
}
