//! Sends a snapshot in chunks, with one of them in memory at a time.

use std::time::Duration;

use hostd_machine::SnapshotReader;
use hostd_quic::Ended;
use openraft::raft::SnapshotResponse;
use tokio::time::timeout;

use super::{
    error::PeerError,
    link::{BulkStream, Link, open, priority},
};
use crate::{
    messages::{Opening, SnapshotHead, SnapshotPart, SnapshotResult},
    types::{GROUP, SnapshotMeta, TypeConfig, Vote},
};

/// Sends a snapshot and waits until it is installed. Each chunk may take `step_max`, and so may the installation: the
/// whole takes as long as the link needs.
pub(super) async fn send(
    link: &Link,
    vote: Vote,
    meta: SnapshotMeta,
    reader: Box<SnapshotReader>,
    step_max: Duration,
) -> Result<SnapshotResponse<TypeConfig>, PeerError> {
    let stream = open(&link.connection, priority::SNAPSHOT, &Opening::Snapshot).await?;
    let mut stream = BulkStream(stream);
    let stream = &mut stream.0;
    let stalled = |_| PeerError::Broken(format!("the snapshot made no progress for {step_max:?}"));
    let head = SnapshotHead {
        group: GROUP,
        vote,
        meta,
    };
    let broken = |ended: Ended| PeerError::Broken(ended.into());
    stream.write(&head).await.map_err(broken)?;
    for chunk in reader {
        let chunk = chunk.map_err(|fault| {
            PeerError::Broken(format!("this node's state cannot be read: {fault}"))
        })?;
        let written = timeout(step_max, stream.write(&SnapshotPart::Chunk(chunk))).await;
        if let Err(ended) = written.map_err(stalled)? {
            // The other side may have sent the reason why it stopped reading.
            return Err(match stream.read::<SnapshotResult>().await {
                Ok(Err(reason)) => PeerError::Refused(reason),
                _ => broken(ended),
            });
        }
    }
    let installed = async {
        stream.write(&SnapshotPart::End).await?;
        stream.read::<SnapshotResult>().await
    };
    let answer = timeout(step_max, installed).await.map_err(stalled)?;
    answer.map_err(broken)?.map_err(PeerError::Refused)
}
