//! Sends a snapshot, over as many connections as it takes.

use std::{sync::Arc, time::Duration};

use hostd_machine::SnapshotReader;
use hostd_protocol::NodeId;
use hostd_quic::{Ended, FrameStream, transfer_time};
use tokio::time::{Instant, timeout};

use super::{
    super::{
        error::PeerError,
        link::{Link, priority},
    },
    window::Window,
};
use crate::{
    files::compression::compress,
    messages::{Opening, SnapshotHead, SnapshotPart, SnapshotReport, SnapshotResult},
    network::PeerService,
    observe,
    pace::Periodic,
    types::{LogId, wire},
};

/// A stream without progress for this long is replaced, besides the time that a chunk takes on a slow link.
const STALL_MAX: Duration = Duration::from_mins(1);
/// A copy without progress for this long is given up. The member may restart meanwhile.
const RESUME_WITHIN: Duration = Duration::from_mins(10);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(500);

/// Why an attempt has ended.
enum End {
    /// The member has answered for the whole snapshot.
    Answered(wire::Vote),
    /// Another attempt can continue.
    Interrupted(PeerError),
    /// Only another snapshot can succeed.
    Failed(String),
}

impl From<PeerError> for End {
    fn from(error: PeerError) -> Self {
        Self::Interrupted(error)
    }
}

impl From<Ended> for End {
    fn from(ended: Ended) -> Self {
        PeerError::Broken(ended.into()).into()
    }
}

impl From<SnapshotResult> for End {
    fn from(result: SnapshotResult) -> Self {
        result.map_or_else(|reason| PeerError::Refused(reason).into(), Self::Answered)
    }
}

/// One snapshot on its way to one member.
struct Transfer {
    node: NodeId,
    index: u64,
    head: SnapshotHead,
    window: Window,
    step_max: Duration,
    /// When the member last reported progress; `None` before its first report.
    progressed: Option<Instant>,
    news: Periodic,
}

/// Sends a snapshot and waits until it is installed. Attempts are repeated here, because Raft would begin each of its
/// own with the newest checkpoint.
#[hostd_planted::site("copy-starts-again")]
pub(crate) async fn send<F: Future<Output = Result<Arc<Link>, PeerError>>>(
    service: &PeerService,
    node: NodeId,
    connect: impl Fn() -> F,
    head: SnapshotHead,
    reader: Box<SnapshotReader>,
) -> Result<wire::Vote, PeerError> {
    let mode = service.snapshot_mode().map_err(PeerError::Unreachable)?;
    let chunks = reader.map(|chunk| {
        let chunk = chunk.map_err(|fault| fault.to_string())?;
        compress(&chunk).map_err(|error| error.to_string())
    });
    let mut transfer = Transfer {
        node,
        index: head.last_log_id().as_ref().map_or(0, LogId::index),
        head,
        window: Window::new(Box::new(chunks), mode),
        step_max: STALL_MAX,
        progressed: None,
        news: Periodic::new(),
    };
    loop {
        let ended = match connect().await {
            Ok(link) => transfer
                .attempt(service, &link)
                .await
                .unwrap_or_else(|end| end),
            Err(error) => error.into(),
        };
        let reason = match (ended, transfer.progressed) {
            (End::Answered(response), _) => return Ok(response),
            (End::Interrupted(error), None) => return Err(error),
            (End::Interrupted(error), Some(at)) if at.elapsed() < RESUME_WITHIN => {
                if transfer.news.is_due() {
                    tracing::info!(node, %error, "a snapshot is interrupted, and will resume");
                }
                tokio::time::sleep(RETRY).await;
                continue;
            }
            (End::Interrupted(error), _) => format!("no progress for {RESUME_WITHIN:?}: {error}"),
            (End::Failed(reason), _) => reason,
        };
        tracing::warn!(node, reason, "a snapshot has to begin again");
        return Err(PeerError::Broken(reason));
    }
}

impl Transfer {
    /// Sends the chunks that the member lacks, on a new stream. The error is an end before the last chunk's answer.
    async fn attempt(&mut self, service: &PeerService, link: &Link) -> Result<End, End> {
        self.keep_log(service)?;
        let history = service.history().map_err(PeerError::Unreachable)?;
        let mut stream = link
            .open_bulk(
                priority::SNAPSHOT,
                &Opening::Snapshot,
                self.head.vote,
                history,
            )
            .await?;
        let stream = &mut stream.0;
        step(self.step_max, stream.write(&self.head)).await??;
        self.find_start(stream).await?;
        while let Some(chunk) = self
            .window
            .next()
            .await
            .map_err(|why| self.unreadable(&why))?
        {
            self.keep_log(service)?;
            self.step_max = self.step_max.max(STALL_MAX + transfer_time(chunk.len()));
            if step(self.step_max, stream.write(&SnapshotPart::Chunk(chunk)))
                .await?
                .is_err()
            {
                // The other side may have sent the reason why it stopped reading.
                return self.result(stream).await;
            }
            while self.window.is_full() {
                self.report(stream).await?;
            }
            if self.news.is_due() {
                let (node, bytes) = (self.node, self.window.sent_bytes);
                tracing::info!(node, bytes, "still sending a snapshot");
            }
        }
        step(self.step_max, stream.write(&SnapshotPart::End)).await??;
        self.result(stream).await
    }

    fn keep_log(&self, service: &PeerService) -> Result<(), End> {
        if service.keep_log_after(self.node, self.index) {
            return Ok(());
        }
        Err(End::Failed("the log after it is purged".into()))
    }

    fn unreadable(&self, reason: &str) -> End {
        observe::given_up(self.node, u64::MAX);
        End::Failed(format!("this node's state cannot be read: {reason}"))
    }

    /// Agrees with the member on the chunk with which this attempt begins.
    async fn find_start(&mut self, stream: &mut FrameStream) -> Result<(), End> {
        while let SnapshotReport::Has(prefix) = self.report(stream).await? {
            let fits = self.window.seek(prefix).await;
            let fits = fits.map_err(|why| self.unreadable(&why))?;
            if !fits && prefix.bytes == 0 {
                break;
            }
            step(self.step_max, stream.write(&fits)).await??;
            if fits {
                return Ok(());
            }
        }
        Err(End::Failed("the member has lost its first chunks".into()))
    }

    /// Waits for the member's next report. Its last one ends the attempt.
    async fn report(&mut self, stream: &mut FrameStream) -> Result<SnapshotReport, End> {
        let report: SnapshotReport = step(self.step_max, stream.read()).await??;
        match report {
            SnapshotReport::Done(result) => return Err(result.into()),
            SnapshotReport::Has(_) if self.progressed.is_some() => return Ok(report),
            SnapshotReport::Stored { synced_bytes } => self.window.confirm(synced_bytes),
            SnapshotReport::Has(_) | SnapshotReport::Installing => {}
        }
        self.progressed = Some(Instant::now());
        Ok(report)
    }

    async fn result(&mut self, stream: &mut FrameStream) -> Result<End, End> {
        loop {
            self.report(stream).await?;
        }
    }
}

async fn step<T>(within: Duration, step: impl Future<Output = T>) -> Result<T, PeerError> {
    let stalled = |_| PeerError::Broken(format!("the snapshot made no progress for {within:?}"));
    timeout(within, step).await.map_err(stalled)
}
