//! Compilations of plugins that are not activated yet. Each runs once and to its end, however often it is asked for.

use std::sync::Arc;

use hostd_machine::Plugin;
use hostd_protocol::{Failure, FailureCode};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Results that are kept for the next request, or for the activation. Compiled code is dropped with its last reference.
const KEPT_MAX: usize = 4;

/// Compilations that run or wait. Each has its component in memory.
const UNFINISHED_MAX: usize = 8;

/// The result of a compilation. `invalid_argument` is about the component, any other error about this node.
pub(super) type Compiled = Result<Arc<Plugin>, Failure>;

/// A compilation. It has a result once it has ended.
pub(super) type Job = watch::Receiver<Option<Compiled>>;

/// Compilations by the digest of their component, oldest first.
#[derive(Default)]
pub(super) struct Prepared {
    jobs: Mutex<Vec<([u8; 32], Job)>>,
    /// One at a time, because each uses all cores.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Prepared {
    pub(super) fn find(&self, digest: &[u8; 32]) -> Option<Job> {
        find(&self.jobs.lock(), digest)
    }

    /// Starts a compilation, unless there is one of this component.
    pub(super) fn start(
        &self,
        digest: [u8; 32],
        compile: impl Future<Output = Compiled> + Send + 'static,
    ) -> Result<Job, Failure> {
        let mut jobs = self.jobs.lock();
        if let Some(job) = find(&jobs, &digest) {
            return Ok(job);
        }
        let has_ended = |(_, job): &([u8; 32], Job)| job.borrow().is_some();
        let mut ended = jobs.iter().filter(|job| has_ended(job)).count();
        if jobs.len() - ended >= UNFINISHED_MAX {
            let message = "this node has too many plugins to compile; try again later";
            return Err(Failure::new(FailureCode::Overloaded, message));
        }
        jobs.retain(|job| {
            let is_dropped = ended >= KEPT_MAX && has_ended(job);
            ended -= usize::from(is_dropped);
            !is_dropped
        });
        let (result, job) = watch::channel(None);
        jobs.push((digest, job.clone()));
        let turn = Arc::clone(&self.turn);
        tokio::spawn(async move {
            let _turn = turn.lock().await;
            result.send_replace(Some(compile.await));
        });
        Ok(job)
    }

    /// Drops a result, so that the next request compiles again.
    pub(super) fn forget(&self, digest: &[u8; 32]) {
        self.jobs.lock().retain(|(known, _)| known != digest);
    }
}

fn find(jobs: &[([u8; 32], Job)], digest: &[u8; 32]) -> Option<Job> {
    let (_, job) = jobs.iter().find(|(known, _)| known == digest)?;
    Some(job.clone())
}
