//! Runs a store's requests on a runtime of its own: callers need none, and TLS stays off the threads that serve clients.

use std::io;
use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::store::Pending;

/// Limit for the threads that wait for a disk or for DNS.
pub(super) const THREADS_MAX: usize = 8;

/// What a store is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Nothing is made, changed or deleted.
    Read,
    /// The first request makes the directory, if it is missing.
    Write,
}

impl Access {
    pub(super) fn check_write(self) -> io::Result<()> {
        match self {
            Self::Read => Err(io::Error::other("the archive is open for reading only")),
            Self::Write => Ok(()),
        }
    }
}

pub(super) struct Requests(Option<Runtime>);

impl Requests {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        let runtime = Builder::new_multi_thread()
            .thread_name("archive")
            .worker_threads(1)
            .max_blocking_threads(THREADS_MAX)
            .enable_all()
            .build()?;
        Ok(Arc::new(Self(Some(runtime))))
    }

    /// Starts a request. It is cancelled when the result is dropped, and not when the store is.
    pub(super) fn start<T: Send + 'static>(
        self: &Arc<Self>,
        request: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> Pending<T> {
        let runtime = self.0.as_ref().expect("only `drop` takes it");
        let (mut task, requests) = (JoinSet::new(), Arc::clone(self));
        task.spawn_on(request, runtime.handle());
        Box::pin(async move {
            let ended = task.join_next().await.expect("a task was spawned");
            drop(requests);
            ended?
        })
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        // Waiting would panic within another runtime, and never end on a mount that hangs.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
