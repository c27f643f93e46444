//! Compilations of plugins that are not activated yet. Each runs once, however often it is asked for.
//!
//! New files take turns. One that nobody asks for any more is cancelled when another waits, and all are when the node stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use hostd_machine::Plugin;
use hostd_protocol::{Failure, FailureCode};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// Results that are kept for the next request, or for the activation. Compiled code is dropped with its last reference.
const KEPT_MAX: usize = 4;

/// Compilations that run or wait. Each has its component in memory.
const UNFINISHED_MAX: usize = 8;

/// The result of a compilation. `invalid_argument` is about the component, and `no_space` says that this node's compiler
/// has failed with it. Any other error is about this node.
pub(super) type Compiled = Result<Arc<Plugin>, Failure>;

/// A compilation. It has a result once it has ended.
pub(super) type Job = watch::Receiver<Option<Compiled>>;

/// A client that waits for a compilation asks again well within this time.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

struct Entry {
    digest: [u8; 32],
    /// Dropping it cancels the compilation, once no request waits for that.
    job: Job,
    asked_at: Instant,
}

impl Entry {
    fn has_ended(&self) -> bool {
        self.job.borrow().is_some()
    }
}

/// Compilations, oldest first.
#[derive(Default)]
pub(super) struct Prepared {
    entries: Mutex<Vec<Entry>>,
    /// One at a time, because each uses all cores, and may use much memory.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Prepared {
    pub(super) fn find(&self, digest: &[u8; 32]) -> Option<Job> {
        find(&mut self.entries.lock(), digest)
    }

    /// Starts a compilation, unless there is one of this component. Only a new file waits for its turn, so that none can hold
    /// up a rollback. `compile` is dropped if it is cancelled.
    pub(super) fn start(
        &self,
        digest: [u8; 32],
        is_new: bool,
        compile: impl Future<Output = Compiled> + Send + 'static,
    ) -> Result<Job, Failure> {
        let mut entries = self.entries.lock();
        if let Some(job) = find(&mut entries, &digest) {
            return Ok(job);
        }
        let mut ended = entries.iter().filter(|it| it.has_ended()).count();
        if is_new && entries.len() - ended >= UNFINISHED_MAX {
            let message = "this node has too many plugins to compile; try again later";
            return Err(Failure::new(FailureCode::Overloaded, message));
        }
        entries.retain(|entry| {
            let is_dropped = ended >= KEPT_MAX && entry.has_ended();
            ended -= usize::from(is_dropped);
            !is_dropped
        });
        let (result, job) = watch::channel(None);
        entries.push(Entry {
            digest,
            job: job.clone(),
            asked_at: Instant::now(),
        });
        let turn = is_new.then(|| Arc::clone(&self.turn));
        let in_turn = async move {
            let _turn = OptionFuture::from(turn.map(tokio::sync::Mutex::lock_owned)).await;
            compile.await
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = result.closed() => {}
                compiled = in_turn => drop(result.send_replace(Some(compiled))),
            }
        });
        Ok(job)
    }

    /// Drops a result, so that the next request compiles again.
    pub(super) fn forget(&self, digest: &[u8; 32]) {
        self.entries.lock().retain(|it| it.digest != *digest);
    }
}

/// The compilation of a component. Unless that has ended, it cancels the abandoned ones, for which it might wait.
fn find(entries: &mut Vec<Entry>, digest: &[u8; 32]) -> Option<Job> {
    let entry = entries.iter_mut().find(|it| it.digest == *digest);
    let job = entry.map(|entry| {
        entry.asked_at = Instant::now();
        entry.job.clone()
    });
    if job.as_ref().is_none_or(|job| job.borrow().is_none()) {
        entries.retain(|it| it.has_ended() || it.asked_at.elapsed() < ABANDONED_AFTER);
    }
    job
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::sleep;

    use super::*;

    fn refused() -> Compiled {
        Err(Failure::new(FailureCode::InvalidArgument, "no plugin"))
    }

    async fn has_ended(prepared: &Prepared, digest: u8) -> bool {
        let job = prepared.find(&[digest; 32]).unwrap();
        sleep(Duration::from_secs(1)).await;
        job.borrow().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_compilation_holds_up_no_rollback_and_others_only_while_it_is_asked_for() {
        let prepared = Prepared::default();
        prepared.start([1; 32], true, pending()).unwrap();
        prepared.start([2; 32], true, ready(refused())).unwrap();
        prepared.start([3; 32], false, ready(refused())).unwrap();
        assert!(has_ended(&prepared, 3).await);
        for _ in 0..ABANDONED_AFTER.as_secs() {
            assert!(!has_ended(&prepared, 1).await && !has_ended(&prepared, 2).await);
        }
        sleep(ABANDONED_AFTER).await;
        assert!(has_ended(&prepared, 2).await);
        assert!(prepared.find(&[1; 32]).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_compilation_goes_on_while_no_other_waits() {
        let prepared = Prepared::default();
        let slow = async {
            sleep(3 * ABANDONED_AFTER).await;
            refused()
        };
        prepared.start([1; 32], true, slow).unwrap();
        sleep(3 * ABANDONED_AFTER).await;
        assert!(has_ended(&prepared, 1).await);
    }
}
