//! BCAST: a connection learns of every change of the keys that begin with its prefixes. Each prefix is a watch of the client,
//! so access rules hold as for subscriptions.

use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream, SelectAll};
use hostd_protocol::database::EVERY_DATABASE;
use hostd_protocol::{CallError, Failure, FailureCode, Watch};

use super::{changed_keys, renews};
use crate::admission::{ConnectionPermit, WatchPermit};
use crate::resp::clients::invalidations::Invalid;
use crate::{Caller, Service};

/// The prefixes of a connection.
#[derive(Default)]
pub(crate) struct Prefixes {
    names: Vec<Vec<u8>>,
    changes: SelectAll<BoxStream<'static, Result<Invalid, CallError>>>,
    counted: Vec<WatchPermit>,
}

impl Prefixes {
    /// Begins to watch all prefixes or, if one is refused, none.
    pub(crate) async fn begin<S: Service>(
        service: &S,
        caller: &Arc<Caller>,
        permit: &Arc<ConnectionPermit>,
        names: Vec<Vec<u8>>,
    ) -> Result<Self, CallError> {
        let mut prefixes = Self::default();
        for name in &names {
            let Some(counted) = permit.watch(name.len()) else {
                let message = "the node has no memory for another prefix; ask another node";
                return Err(Failure::new(FailureCode::Overloaded, message).into());
            };
            prefixes.counted.push(counted);
            let watch = Watch {
                progress_ms: 0,
                ..Watch::keys(name).of(EVERY_DATABASE)
            };
            let prefix = Prefix {
                items: service.watch(caller, watch.clone()).await?,
                service: service.clone(),
                caller: Arc::clone(caller),
                watch,
            };
            let changes = stream::try_unfold(prefix, |mut prefix| async move {
                Ok(Some((prefix.next().await?, prefix)))
            });
            prefixes.changes.push(changes.boxed());
        }
        prefixes.names = names;
        Ok(prefixes)
    }

    pub(crate) fn names(&self) -> &[Vec<u8>] {
        &self.names
    }

    pub(crate) fn extend(&mut self, more: Self) {
        self.names.extend(more.names);
        self.changes.extend(more.changes);
        self.counted.extend(more.counted);
    }

    /// The keys of the next command that has changed any. After an error, changes are missed.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Invalid, CallError>> {
        match self.changes.poll_next_unpin(context) {
            Poll::Ready(Some(next)) => Poll::Ready(next),
            _ => Poll::Pending,
        }
    }
}

impl Debug for Prefixes {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} prefixes", self.names.len())
    }
}

/// The watch of a prefix, with what it takes to begin it again.
struct Prefix<S: Service> {
    service: S,
    caller: Arc<Caller>,
    watch: Watch,
    items: S::Watching,
}

impl<S: Service> Prefix<S> {
    async fn next(&mut self) -> Result<Invalid, CallError> {
        loop {
            match self.items.next().await {
                Some(Ok(item)) if renews(&item) => return Ok(Invalid::All),
                Some(Ok(item)) if changed_keys(&item).next().is_none() => {}
                Some(Ok(item)) => {
                    let keys = changed_keys(&item).map(|(_, key)| Arc::clone(key));
                    return Ok(Invalid::Keys(keys.collect()));
                }
                Some(Err(error)) if !has_missed_some(&error) => return Err(error),
                _ => {
                    self.items = self.service.watch(&self.caller, self.watch.clone()).await?;
                    return Ok(Invalid::All);
                }
            }
        }
    }
}

/// Whether a watch has ended only because there were too many changes for it.
fn has_missed_some(error: &CallError) -> bool {
    matches!(error, CallError::Failed(failure)
        if matches!(failure.code, FailureCode::Compacted(_) | FailureCode::Overloaded))
}
