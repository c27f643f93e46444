//! The snapshots of one node. Each node keeps its own, so these requests go to no other.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use hostd_protocol::{
    CallError, Failure, FailureCode, FullScan, Request, Response, SNAPSHOT_PIECE_BYTES_MAX,
    SnapshotInfo, SnapshotRequest,
};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::cluster::Route;
use crate::failure;
use crate::full_scan::{follow, millis, receive, send};
use crate::link::Pending;

/// Pieces that a download asks for ahead, so that it does not wait a round trip for each.
const PIECES_AHEAD: usize = 4;

/// Pause before a download asks again for a piece that was refused.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A node and its snapshots.
#[derive(Debug)]
pub struct Snapshots {
    route: Route,
    timeout: Duration,
}

impl Client {
    /// The snapshots of the first node that answers.
    pub async fn snapshots(&self) -> Result<Snapshots, CallError> {
        Ok(Snapshots {
            route: self.any_route(None).await?,
            timeout: self.inner.timeout,
        })
    }
}

impl Snapshots {
    /// Address of the node.
    pub fn address(&self) -> &str {
        self.route.node.address()
    }

    /// Takes a snapshot with every write that is acknowledged by now. The node reads and writes all data for it, so the request
    /// has its own deadline, `timeout`. Prefer [`Self::take_with_progress`].
    pub async fn take(&self, timeout: Duration) -> Result<SnapshotInfo, CallError> {
        let timeout_ms = millis(timeout);
        let asked = SnapshotRequest::Now { timeout_ms };
        taken(self.ask(asked, timeout).await?)
    }

    /// Takes a snapshot of what this node has applied, also if it reaches no majority. It may lack acknowledged writes that only
    /// other nodes have.
    pub async fn take_alone(&self, timeout: Duration) -> Result<SnapshotInfo, CallError> {
        let timeout_ms = millis(timeout);
        let asked = SnapshotRequest::Alone { timeout_ms };
        taken(self.ask(asked, timeout).await?)
    }

    /// Takes a compressed snapshot with every write that is acknowledged by now, however long that takes. Fails when the node
    /// makes no progress for `stall`. `progress` gets the number of bytes that it has read.
    pub async fn take_with_progress(
        &self,
        stall: Duration,
        progress: impl FnMut(u64),
    ) -> Result<SnapshotInfo, CallError> {
        self.follow(false, stall, progress).await
    }

    /// As [`Self::take_with_progress`], for the snapshot of [`Self::take_alone`].
    pub async fn take_alone_with_progress(
        &self,
        stall: Duration,
        progress: impl FnMut(u64),
    ) -> Result<SnapshotInfo, CallError> {
        self.follow(true, stall, progress).await
    }

    async fn follow(
        &self,
        alone: bool,
        stall: Duration,
        progress: impl FnMut(u64),
    ) -> Result<SnapshotInfo, CallError> {
        let stall_ms = millis(stall);
        let request = Request::Snapshot(SnapshotRequest::Take { alone, stall_ms });
        taken(follow(&self.route, &request, FullScan::Snapshot, stall, progress).await?)
    }

    /// Reads a snapshot's whole file in pieces. It fails when nothing has arrived for `stall`.
    pub fn download<'a>(&'a self, info: &'a SnapshotInfo, stall: Duration) -> Download<'a> {
        Download {
            route: &self.route,
            info,
            stall,
            received_bytes: 0,
            asked: VecDeque::new(),
        }
    }

    /// The snapshots that the node keeps, oldest first.
    pub async fn list(&self) -> Result<Vec<SnapshotInfo>, CallError> {
        match self.ask(SnapshotRequest::List, self.timeout).await? {
            Response::Snapshots(kept) => Ok(kept),
            _ => Err(failure::unexpected()),
        }
    }

    /// Reads a part of a snapshot's file: at most as much as fits into one answer, and nothing after its end.
    pub async fn read(&self, id: &str, from: u64, to: u64) -> Result<Vec<u8>, CallError> {
        let id = id.to_owned();
        let asked = SnapshotRequest::Read { id, from, to };
        match self.ask(asked, self.timeout).await? {
            Response::SnapshotPiece(piece) => Ok(piece.into_vec()),
            _ => Err(failure::unexpected()),
        }
    }

    async fn ask(&self, asked: SnapshotRequest, within: Duration) -> Result<Response, CallError> {
        let mut pending = send(&self.route, &Request::Snapshot(asked))?;
        receive(&self.route, &mut pending, within).await
    }
}

fn taken(response: Response) -> Result<SnapshotInfo, CallError> {
    match response {
        Response::Snapshots(mut taken) => taken.pop().ok_or_else(failure::unexpected),
        _ => Err(failure::unexpected()),
    }
}

/// A snapshot's file that is being read from its node.
pub struct Download<'a> {
    route: &'a Route,
    info: &'a SnapshotInfo,
    stall: Duration,
    received_bytes: u64,
    /// Requests for the next pieces, in order.
    asked: VecDeque<Pending>,
}

impl Download<'_> {
    /// The next piece; `None` after the last.
    pub async fn next_piece(&mut self) -> Result<Option<Vec<u8>>, CallError> {
        let begun = Instant::now();
        loop {
            self.ask_ahead()?;
            let Some(pending) = self.asked.front_mut() else {
                return Ok(None);
            };
            let expected = SNAPSHOT_PIECE_BYTES_MAX.min(self.info.size_bytes - self.received_bytes);
            let error: CallError = match receive(self.route, pending, self.stall).await {
                Ok(Response::SnapshotPiece(piece)) if piece.len() as u64 == expected => {
                    self.asked.pop_front();
                    self.received_bytes += expected;
                    return Ok(Some(piece.into_vec()));
                }
                Ok(_) => {
                    let (id, node) = (&self.info.id, self.route.node.address());
                    let message = format!("the file of {id} was changed on {node}");
                    Failure::new(FailureCode::Fault, message).into()
                }
                Err(error) => error,
            };
            self.asked.clear();
            // An election or a moment of overload must not end a long download.
            if !error.is_retryable() || begun.elapsed() >= self.stall {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn ask_ahead(&mut self) -> Result<(), CallError> {
        while self.asked.len() < PIECES_AHEAD {
            let from = self.received_bytes + self.asked.len() as u64 * SNAPSHOT_PIECE_BYTES_MAX;
            if from >= self.info.size_bytes {
                break;
            }
            let (id, to) = (self.info.id.clone(), from + SNAPSHOT_PIECE_BYTES_MAX);
            let request = Request::Snapshot(SnapshotRequest::Read { id, from, to });
            self.asked.push_back(send(self.route, &request)?);
        }
        Ok(())
    }
}

impl fmt::Debug for Download<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Download")
            .field("info", self.info)
            .finish_non_exhaustive()
    }
}
