//! Tells operators that this node sheds requests: in its log, its status and its metrics. It must not know which, or why.

use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{NodeId, Warning, WarningKind};
use parking_lot::Mutex;
use tokio::time::Instant;

/// An episode ends when nothing was shed for this long.
const QUIET: Duration = Duration::from_mins(1);

const ADVICE: &str = "see `hostctl trace --outcome overloaded`";

/// The requests of this node's clients that were shed. Clones are the same one.
#[derive(Clone, Default)]
pub(crate) struct Shed(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    total: u64,
    /// Those of the latest episode, and the time of the last one.
    episode: Option<(u64, Instant)>,
}

impl Counts {
    fn current(&self) -> Option<(u64, Instant)> {
        self.episode.filter(|it| it.1.elapsed() < QUIET)
    }
}

impl Shed {
    pub(crate) fn note(&self) {
        let mut counts = self.0.lock();
        let before = counts.current().map_or(0, |it| it.0);
        counts.total += 1;
        counts.episode = Some((before + 1, Instant::now()));
        drop(counts);
        if before == 0 {
            tracing::warn!("this node is overloaded, and sheds requests; {ADVICE}");
        }
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.lock().total
    }

    pub(crate) fn warning(&self, node: NodeId) -> Option<Warning> {
        let (count, last) = self.0.lock().current()?;
        let seconds = last.elapsed().as_secs();
        let message = format!(
            "node {node} has shed {count} of its requests under overload, the last {seconds} s ago; {ADVICE}"
        );
        Some(Warning::new(WarningKind::Overloaded, message))
    }
}
