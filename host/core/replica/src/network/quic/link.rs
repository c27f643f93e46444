//! An open connection to a peer, and its streams. It is closed as soon as the peer does not answer any more.

use std::time::Duration;

use hostd_quic::{Close, Ended, FrameStream};
use parking_lot::Mutex;
use quinn::Connection;
use tokio::{sync::OnceCell, time::Instant};

use super::{error::PeerError, requests::RequestStream};
use crate::{
    messages::{
        ControlResponse, Hello, LeaderLog, Opening, PeerRequest, PeerResponse, RESPONSE_BYTES_MAX,
        Refusal,
    },
    term_history::TermHistory,
    types::wire,
};

/// A peer that was asked and from which nothing arrives for this long, and for three round trips, counts as gone.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Round trips that a message may need on a congested link, where it is lost and sent again.
const ROUND_TRIPS_MAX: u32 = 8;
/// While data flow to a peer, it acknowledges some of them at least this often.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_millis(200);

/// Priorities of the kinds of streams, for when there is more to send than the network takes.
pub(super) mod priority {
    pub(crate) const CONTROL: i32 = 3;
    pub(crate) const APPEND: i32 = 2;
    /// Takes turns with entries: a follower's reads must not wait for a large one.
    pub(crate) const FORWARD: i32 = 2;
    pub(crate) const SNAPSHOT: i32 = -1;
}

/// A connection to a peer that has introduced itself.
pub(crate) struct Link {
    pub(super) connection: Connection,
    pub(super) hello: Hello,
    /// The stream for messages that must not wait.
    pub(super) control: RequestStream<ControlResponse>,
    /// The streams for small and for large requests between replicas.
    forward: [OnceCell<Forward>; 2],
    heard: Mutex<LastReceived>,
}

type Forward = RequestStream<Result<PeerResponse, Refusal>>;

/// When the last bytes of the peer arrived.
struct LastReceived {
    datagrams: u64,
    at: Instant,
}

impl Link {
    /// `control` is the stream on which the hellos were exchanged.
    pub(super) fn new(connection: Connection, hello: Hello, control: FrameStream) -> Self {
        Self {
            heard: Mutex::new(LastReceived {
                datagrams: 0,
                at: Instant::now(),
            }),
            control: RequestStream::new(&connection, control),
            forward: Default::default(),
            hello,
            connection,
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.connection.close_reason().is_none()
            && self.control.is_open()
            && self
                .forward
                .iter()
                .filter_map(OnceCell::get)
                .all(RequestStream::is_open)
    }

    /// The stream for a request between replicas. Those that can be large have their own, so that a read does not wait
    /// behind a write.
    pub(super) async fn forward(&self, request: &PeerRequest) -> Result<&Forward, PeerError> {
        let open = || async {
            let stream = open(&self.connection, priority::FORWARD, &Opening::Forward).await?;
            Ok(RequestStream::new(&self.connection, stream))
        };
        let is_bulk = matches!(
            request,
            PeerRequest::Writes { .. }
                | PeerRequest::ClientWrites { .. }
                | PeerRequest::Traces(_)
                | PeerRequest::Rows { .. }
                | PeerRequest::RowsWhilePolled { .. }
        );
        self.forward[usize::from(is_bulk)]
            .get_or_try_init(open)
            .await
    }

    /// Opens a stream for entries or a snapshot. The peer first compares the `history` of this node's log with its own.
    pub(super) async fn open_bulk(
        &self,
        priority: i32,
        opening: &Opening,
        vote: wire::Vote,
        history: TermHistory,
    ) -> Result<BulkStream, PeerError> {
        let mut stream = BulkStream(
            open(
                &self.connection,
                priority,
                &Opening::Leader(LeaderLog { vote, history }),
            )
            .await?,
        );
        let written = stream.0.write(opening).await;
        written.map_err(|ended| PeerError::Unreachable(ended.into()))?;
        Ok(stream)
    }

    /// The longest time that the link alone can delay an answer.
    pub(super) fn delay_max(&self) -> Duration {
        self.connection.rtt() * ROUND_TRIPS_MAX
    }

    /// Whether the link is slow enough to explain that there was no answer for so long. The peer's machine must still
    /// acknowledge packets.
    pub(super) fn is_delayed(&self, unanswered: Duration) -> bool {
        unanswered < self.delay_max() && self.silence() < ACKNOWLEDGED_WITHIN
    }

    /// Called before a heartbeat or a vote is sent. If not a byte has arrived since earlier ones, the connection is
    /// closed, because QUIC would take seconds to notice.
    pub(super) fn close_if_silent(&self) {
        if self.silence() > SILENCE_MAX.max(3 * self.connection.rtt()) {
            self.close("nothing arrives from it any more");
        }
    }

    /// The time since the first call that saw the peer's newest datagram. Callers have just sent something that the
    /// peer must acknowledge.
    fn silence(&self) -> Duration {
        let datagrams = self.connection.stats().udp_rx.datagrams;
        let mut heard = self.heard.lock();
        if datagrams != heard.datagrams {
            let at = Instant::now();
            *heard = LastReceived { datagrams, at };
        }
        heard.at.elapsed()
    }

    pub(super) fn close(&self, reason: &str) {
        Close::Done.close(&self.connection, reason);
    }
}

/// Opens a stream and sends what it is for.
pub(super) async fn open(
    connection: &Connection,
    priority: i32,
    opening: &Opening,
) -> Result<FrameStream, PeerError> {
    let lost = |ended: Ended| PeerError::Unreachable(ended.into());
    let stream = FrameStream::open(connection, RESPONSE_BYTES_MAX).await;
    let mut stream = stream.map_err(lost)?;
    let prioritised = stream.send.set_priority(priority);
    prioritised.map_err(|error| PeerError::Unreachable(error.to_string()))?;
    stream.write(opening).await.map_err(lost)?;
    Ok(stream)
}

/// A stream for entries or a snapshot. If it is dropped, what was not sent yet is discarded. Otherwise megabytes that
/// nobody waits for would take the link from the next attempt.
pub(super) struct BulkStream(pub(super) FrameStream);

impl Drop for BulkStream {
    fn drop(&mut self) {
        // The stream may have ended already.
        drop(self.0.send.reset(0u32.into()));
    }
}
