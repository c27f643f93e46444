//! Requests for which a node reads the whole state. They have no deadline: the node ends them if it makes no progress, and the
//! client if the node stops answering. It must not know what is done with their results.

use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{CallError, FullScan, Request, Response, Verified};
use hostd_quic::Ended;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::client::Client;
use crate::cluster::{NoRoute, Route};
use crate::failure;
use crate::link::Pending;
use crate::node::Node;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Client {
    /// Compares the states of all members at a new checkpoint, however long that takes. A member that makes no progress for
    /// `stall` counts as silent. `progress` gets the number of rows that all members together have read.
    pub async fn verify_with_progress(
        &self,
        stall: Duration,
        mut progress: impl FnMut(u64),
    ) -> Result<Verified, CallError> {
        let request = Request::VerifyUnlessStalled {
            stall_ms: millis(stall),
        };
        let (begun, mut passed_over) = (Instant::now(), None);
        loop {
            let route = self.any_route(passed_over.as_ref()).await?;
            match follow(&route, &request, FullScan::Verify, stall, &mut progress).await {
                Ok(Response::Verified(verified)) => return Ok(*verified),
                Ok(_) => return Err(failure::unexpected()),
                Err(error) => match error.code() {
                    "overloaded" if begun.elapsed() < stall => {}
                    "no_leader" if begun.elapsed() < stall => passed_over = Some(route.node),
                    _ => return Err(error),
                },
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The first node that answers. It is `last` only if there is no other.
    pub(crate) async fn any_route(&self, last: Option<&Arc<Node>>) -> Result<Route, CallError> {
        let (cluster, within) = (&self.inner.cluster, self.inner.timeout);
        let deadline = Instant::now() + within;
        loop {
            match timeout_at(deadline, cluster.route(&[], last)).await {
                Ok(Ok(route)) => return Ok(route),
                Ok(Err(NoRoute::Unreachable(failed))) => {
                    for (address, why) in failed {
                        if let Some(refusal) = failure::refusal(&address, &why) {
                            return Err(refusal);
                        }
                    }
                }
                Ok(Err(NoRoute::AllAsked)) => {}
                Err(_) => return Err(failure::unreachable(&cluster.addresses(), within)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Sends a request, and waits for its answer as long as the node answers questions about its progress.
pub(crate) async fn follow(
    route: &Route,
    request: &Request,
    scan: FullScan,
    stall: Duration,
    mut progress: impl FnMut(u64),
) -> Result<Response, CallError> {
    let pending = send(route, request)?;
    let poll = async {
        loop {
            sleep(POLL_INTERVAL).await;
            match timeout(stall, send(route, &Request::Progress(scan))?).await {
                Ok(Ok(Ok(Response::Progress(done)))) => progress(done),
                // A refusal also shows that the node is alive, and a lost connection ends the request itself.
                Ok(_) => {}
                Err(_) => return Err(failure::timeout(stall, false)),
            }
        }
    };
    tokio::select! {
        biased;
        answer = pending => answer.map_err(|ended| lost(route, &ended))?,
        silent = poll => silent,
    }
}

pub(crate) fn send(route: &Route, request: &Request) -> Result<Pending, CallError> {
    route
        .link
        .send(request)
        .map_err(|ended| lost(route, &ended))
}

/// Waits `within` for an answer, and longer while its bytes arrive.
pub(crate) async fn receive(
    route: &Route,
    pending: &mut Pending,
    within: Duration,
) -> Result<Response, CallError> {
    loop {
        match timeout(within, &mut *pending).await {
            Ok(answer) => return answer.map_err(|ended| lost(route, &ended))?,
            Err(_) if pending.is_arriving(within) => {}
            Err(_) => return Err(failure::timeout(within, false)),
        }
    }
}

pub(crate) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

fn lost(route: &Route, ended: &Ended) -> CallError {
    failure::lost(route.node.address(), ended.message())
}
