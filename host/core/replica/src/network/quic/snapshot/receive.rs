//! Reads a snapshot from its stream, and reports the progress.

use std::{convert::Infallible, time::Duration};

use hostd_quic::FrameStream;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::{
    messages::{Hello, SnapshotHead, SnapshotPart, SnapshotReport, SnapshotResult},
    network::{PeerService, SnapshotReceiver},
    observe,
    types::{GROUP, LogId, Vote},
};

/// The shortest pause between two reports about an installation.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Serves a snapshot's stream.
pub(crate) async fn receive(
    service: &PeerService,
    from: &Hello,
    mut stream: FrameStream,
) -> Result<(), String> {
    let installed = take(service, from, &mut stream).await;
    if let Err(reason) = &installed {
        tracing::warn!(reason, "cannot install a snapshot");
    }
    stream.write(&SnapshotReport::Done(installed)).await?;
    // The other side may have closed the stream already.
    drop(stream.send.finish());
    drop(stream.send.stopped().await);
    Ok(())
}

async fn take(service: &PeerService, from: &Hello, stream: &mut FrameStream) -> SnapshotResult {
    let head: SnapshotHead = stream.read().await?;
    if head.group != GROUP {
        return Err(format!("this node has no group {}", head.group));
    }
    let vote = Vote::from(head.vote);
    let index = head.last_log_id().as_ref().map_or(0, LogId::index);
    let mut receiver = service.receive_snapshot(from, head).await?;
    loop {
        let Some(prefix) = receiver.prefix() else {
            return receiver.finish().await;
        };
        stream.write(&SnapshotReport::Has(prefix)).await?;
        if read::<bool>(stream, &mut receiver).await? {
            observe::copying(&vote, index, prefix.bytes);
            break;
        }
        receiver.clear().await?;
    }
    receiver.announce();
    while let SnapshotPart::Chunk(chunk) = read(stream, &mut receiver).await? {
        receiver.chunk(chunk).await?;
        let synced_bytes = receiver.synced_bytes();
        stream
            .write(&SnapshotReport::Stored { synced_bytes })
            .await?;
    }
    let (progress, installed) = watch::channel(0);
    tokio::select! {
        biased;
        result = receiver.install(progress) => result,
        never = report_progress(stream, installed) => match never {},
    }
}

async fn read<T: DeserializeOwned>(
    stream: &mut FrameStream,
    receiver: &mut SnapshotReceiver,
) -> Result<T, String> {
    tokio::select! {
        biased;
        () = receiver.superseded() => Err("a newer stream has taken over".into()),
        read = stream.read() => Ok(read?),
    }
}

/// Never returns, because an installation goes on without its stream.
async fn report_progress(
    stream: &mut FrameStream,
    mut installed: watch::Receiver<u64>,
) -> Infallible {
    while installed.changed().await.is_ok()
        && stream.write(&SnapshotReport::Installing).await.is_ok()
    {
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
    std::future::pending().await
}
