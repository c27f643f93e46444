//! Read snapshots: all tables at one revision, on one node. It must not know what rows mean.

use std::time::Duration;

use hostd_protocol::backup::Point;
pub use hostd_protocol::rows::read::*;
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::cluster::Route;
use crate::failure;
use crate::full_scan::{receive, send};

/// The shortest deadline for a state of the past, for which a node may replay its whole log.
const REPLAY_TIMEOUT: Duration = Duration::from_mins(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A state that a node keeps until this is closed or dropped. It ends with the connection to that node.
#[derive(Debug)]
pub struct ReadSnapshot {
    pub(crate) route: Route,
    pub(crate) number: u64,
    timeout: Duration,
    keep_alive: JoinHandle<()>,
}

impl Client {
    /// Opens a read snapshot. If the node no longer has the moment, the inner error is its oldest one. Needs the rule
    /// `admin`.
    pub async fn read_snapshot(
        &self,
        open: Open,
    ) -> Result<Result<(ReadSnapshot, Contents), Point>, CallError> {
        let timeout = self.inner.timeout;
        let within = open.at.map_or(timeout, |_| timeout.max(REPLAY_TIMEOUT));
        let (begun, mut passed_over) = (Instant::now(), None);
        loop {
            let route = self.any_route(passed_over.as_ref()).await?;
            match ask(&route, ReadRequest::Open(open.clone()), within).await {
                Ok(ReadResponse::Opened(number, contents)) => {
                    let keep_alive = tokio::spawn(keep_alive(route.clone(), number));
                    return Ok(Ok((
                        ReadSnapshot {
                            route,
                            number,
                            timeout,
                            keep_alive,
                        },
                        contents,
                    )));
                }
                Ok(ReadResponse::OutOfReach(oldest)) => return Ok(Err(oldest)),
                Ok(_) => return Err(failure::unexpected()),
                Err(error) if error.is_retryable() && begun.elapsed() < timeout => {
                    passed_over = Some(route.node);
                }
                Err(error) => return Err(error),
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl ReadSnapshot {
    /// The first batch of a scan.
    pub async fn batch(&self, scan: Scan) -> Result<Batch, CallError> {
        let begun = Instant::now();
        loop {
            let request = ReadRequest::Scan(self.number, scan.clone());
            match ask(&self.route, request, self.timeout).await {
                Ok(ReadResponse::Batch(batch)) => return Ok(batch),
                Ok(_) => return Err(failure::unexpected()),
                Err(error) if error.code() == "overloaded" && begun.elapsed() < self.timeout => {
                    sleep(RETRY_PAUSE).await;
                }
                Err(_) if self.route.link.connection.close_reason().is_some() => {
                    let node = self.route.node.address();
                    let message = format!(
                        "the connection to {node} ended before all rows were read; run the command again"
                    );
                    return Err(Failure::new(FailureCode::Unreachable, message).into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Lets the node free it now, and not only after [`IDLE_MAX`].
    pub async fn close(&self) {
        self.keep_alive.abort();
        _ = ask(&self.route, ReadRequest::Close(self.number), CLOSE_TIMEOUT).await;
    }
}

impl Drop for ReadSnapshot {
    fn drop(&mut self) {
        self.keep_alive.abort();
    }
}

async fn keep_alive(route: Route, number: u64) {
    let pause = IDLE_MAX / 5;
    loop {
        sleep(pause).await;
        // The next scan reports what has gone wrong.
        _ = ask(&route, ReadRequest::KeepAlive(number), pause).await;
    }
}

async fn ask(
    route: &Route,
    request: ReadRequest,
    within: Duration,
) -> Result<ReadResponse, CallError> {
    let mut pending = send(route, &Request::ReadRows(Box::new(request)))?;
    match receive(route, &mut pending, within).await? {
        Response::ReadRows(response) => Ok(*response),
        _ => Err(failure::unexpected()),
    }
}
