//! Lets connections send their small answers in a burst, after all that are ready have run their requests. It must not know the
//! protocols.
//!
//! If queries and sends alternate, each drives the other's code out of the processor's caches. A proxy or a client on this machine
//! also falls asleep between two answers, and the node pays for waking it. So a connection yields once before it sends.
//!
//! That is only for answers that are ready in the turn in which their requests were read. Those of writes come together anyway.

use std::pin::pin;
use std::task::Context;

use tokio::task::yield_now;

/// A larger answer is sent at once, so waiting answers need no memory besides that of their connections.
const BYTES_MAX: usize = 1 << 10;

/// Whether an answer of this size waits for the burst.
pub(crate) fn takes(bytes: usize) -> bool {
    (1..=BYTES_MAX).contains(&bytes)
}

/// Waits for the burst. A task that woke itself instead would also wake a sleeping thread.
pub(crate) async fn join() {
    yield_now().await;
}

/// Whether an answer of this size waits. If so, the task is woken for the burst.
pub(crate) fn defers(bytes: usize, context: &mut Context<'_>) -> bool {
    takes(bytes) && pin!(join()).poll(context).is_pending()
}
