//! Answers requests about snapshots. It must not know protocols.

use std::time::Duration;

use hostd_backup::Snapshots;
use hostd_protocol::{CallError, Failure, FailureCode, Response, SnapshotRequest};
use serde_bytes::ByteBuf;
use tokio::time::Instant;

/// The longest time for a request with a deadline.
const TAKE_MAX: Duration = Duration::from_mins(10);

pub(crate) async fn answer(
    snapshots: &Snapshots,
    request: SnapshotRequest,
) -> Result<Response, CallError> {
    match request {
        SnapshotRequest::Now { timeout_ms } => {
            let timeout = Duration::from_millis(u64::from(timeout_ms)).min(TAKE_MAX);
            let taken = snapshots.take_snapshot(Instant::now() + timeout).await?;
            Ok(Response::Snapshots(vec![taken]))
        }
        SnapshotRequest::Alone { timeout_ms } => {
            let timeout = Duration::from_millis(u64::from(timeout_ms)).min(TAKE_MAX);
            let taken = tokio::time::timeout(timeout, snapshots.take_snapshot_alone()).await;
            let taken = taken.map_err(|_| {
                Failure::new(
                    FailureCode::Timeout,
                    "the snapshot takes longer than that; try again with a longer --timeout",
                )
            })??;
            Ok(Response::Snapshots(vec![taken]))
        }
        SnapshotRequest::Take { alone, stall_ms } => {
            let stall = Duration::from_millis(stall_ms.into());
            let taken = snapshots.take_snapshot_unless_stalled(alone, stall).await?;
            Ok(Response::Snapshots(vec![taken]))
        }
        SnapshotRequest::List => Ok(Response::Snapshots(snapshots.kept_snapshots()?)),
        SnapshotRequest::Read { id, from, to } => {
            let piece = snapshots.read_snapshot(id, from..to).await?;
            Ok(Response::SnapshotPiece(ByteBuf::from(piece)))
        }
    }
}
