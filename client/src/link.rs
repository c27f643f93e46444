//! One connection to one node, with a stream that carries the requests of all callers. It must not know what a request
//! means, nor whether it may be sent again.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hostd_protocol::codec::{FRAME_BYTES_MAX, decode};
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::{Close, Ended, FrameStream, Mux, MuxConfig};
use quinn::Connection;
use tokio::time::{Instant, timeout_at};

/// How long to wait for the reason after a connection's stream has ended.
pub(crate) const LAST_WORDS: Duration = Duration::from_millis(100);

/// A request without an answer so far.
pub(crate) enum Pending {
    /// On the stream of all callers. If this is dropped, the answer is ignored, but the node may still execute the request.
    Shared(hostd_quic::Pending<Result<Response, CallError>>),
    /// A blocking call, on a stream of its own. Dropping it stops the stream, which cancels the call.
    Blocked(BoxFuture<'static, Completion>),
}

impl Pending {
    /// Waits for the answer; `None` if the deadline passes first, and the request stays pending.
    pub(crate) async fn until(&mut self, deadline: Instant) -> Option<Completion> {
        match self {
            Self::Shared(pending) => pending.until(deadline).await,
            Self::Blocked(pending) => timeout_at(deadline, pending).await.ok(),
        }
    }

    /// The size of the request on the wire, if it can be large.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Shared(pending) => pending.size_bytes(),
            Self::Blocked(_) => 0,
        }
    }

    /// Whether a part of a large answer has arrived within this time.
    pub(crate) fn is_arriving(&self, within: Duration) -> bool {
        matches!(self, Self::Shared(pending) if pending.is_arriving(within))
    }
}

impl Future for Pending {
    type Output = Completion;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Completion> {
        match self.get_mut() {
            Self::Shared(pending) => pending.poll_unpin(context),
            Self::Blocked(pending) => pending.poll_unpin(context),
        }
    }
}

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
            decode: |payload| match decode(payload)? {
                (id, Ok(tagged @ Response::Tagged(_))) => Ok((id, Ok(tagged.untagged()?))),
                answer => Ok(answer),
            },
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
        if !matches!(request, Request::Block { .. }) {
            return self.requests.send(|id| (id, request)).map(Pending::Shared);
        }
        let (connection, request) = (self.connection.clone(), request.clone());
        Ok(Pending::Blocked(Box::pin(async move {
            let Some(stream) = FrameStream::open(&connection, FRAME_BYTES_MAX).now_or_never()
            else {
                let message = "this client has as many blocking calls as a connection can have; use another client";
                return Ok(Err(Failure::new(FailureCode::Overloaded, message).into()));
            };
            let mut stream = stream?;
            stream.write(&(0u64, request)).await?;
            let (_, answer): (u64, _) = stream.read().await?;
            Ok(answer)
        })))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        Close::Done.close(&self.connection, "");
    }
}
