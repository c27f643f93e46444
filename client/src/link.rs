//! One connection to one node, with a stream that carries the requests of all callers. It must not know what a request
//! means, nor whether it may be sent again.

use std::time::Duration;

use hostd_protocol::codec::{FRAME_BYTES_MAX, decode};
use hostd_protocol::{CallError, Request, Response};
use hostd_quic::{Close, Ended, FrameStream, Mux, MuxConfig};
use quinn::Connection;

/// How long to wait for the reason after a connection's stream has ended.
const LAST_WORDS: Duration = Duration::from_millis(100);

/// A request without an answer so far. If this is dropped, the answer is ignored, but the node may still execute the
/// request.
pub(crate) type Pending = hostd_quic::Pending<Result<Response, CallError>>;

/// The result of a request: the node's answer, or why there will be none.
pub(crate) type Completion = Result<Result<Response, CallError>, Ended>;

/// A connection that carries requests. It is closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) connection: Connection,
    pub(crate) requests: Mux<Result<Response, CallError>>,
}

impl Link {
    /// Opens the stream for requests on a fresh connection.
    pub(crate) async fn open(connection: Connection) -> Result<Self, Ended> {
        let stream = FrameStream::open(&connection, FRAME_BYTES_MAX).await?;
        let config = MuxConfig {
            decode,
            // Callers wait for their answers, and so limit it.
            backlog_bytes_max: usize::MAX,
            last_words: LAST_WORDS,
        };
        Ok(Self {
            requests: Mux::new(connection.clone(), stream, config),
            connection,
        })
    }

    /// Sends a request.
    pub(crate) fn send(&self, request: &Request) -> Result<Pending, Ended> {
        self.requests.send(|id| (id, request))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        Close::Done.close(&self.connection, "");
    }
}
