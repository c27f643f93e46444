//! Serves a stream of a client. Its first frame shows whether it carries requests, live queries, one watch, or one blocking call.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use hostd_protocol::codec::encode_frame;
use hostd_protocol::{Call, Request, Watch};
use hostd_quic::{Close, FrameChunks, NoFrame};
use quinn::{RecvStream, SendStream};
use tokio::time::timeout;

use super::finish;
use super::frames::{Finished, decode_request};
use super::live::serve_live;
use super::requests::RequestStream;
use super::watch::{serve_watch, write};
use crate::admission::{ConnectionPermit, MemoryPermit};
use crate::answer::overloaded;
use crate::call::{Client, IfBlocking};
use crate::context::Shared;
use crate::{Caller, Mode, Service};

/// Streams for requests that one connection may have.
const REQUEST_STREAMS_MAX: usize = 4;

/// A first frame up to this size may ask for a watch, whose prefix is no longer than a key, or be a blocking call or a live query.
const OPENING_BYTES_MAX: usize = 72 << 10;

/// State that the streams of one connection share.
#[derive(Debug)]
pub(crate) struct Streams {
    permit: Arc<ConnectionPermit>,
    for_requests: AtomicUsize,
    /// See [`RequestStream::is_outdated`].
    is_outdated: bool,
    /// The client's protocol can mark values of a watch as omitted.
    knows_omitted: bool,
}

impl Streams {
    pub(crate) fn new(
        permit: &Arc<ConnectionPermit>,
        is_outdated: bool,
        knows_omitted: bool,
    ) -> Self {
        Self {
            permit: Arc::clone(permit),
            for_requests: AtomicUsize::new(0),
            is_outdated,
            knows_omitted,
        }
    }
}

/// Serves a stream until it ends.
pub(crate) async fn serve_stream<S: Service>(
    shared: Arc<Shared<S>>,
    caller: Arc<Caller>,
    streams: Arc<Streams>,
    send: SendStream,
    mut recv: RecvStream,
) -> Finished {
    let mut stop = shared.stop.clone();
    let opening = tokio::select! {
        opening = open(&mut recv, &streams, shared.limits.stall_timeout) => opening,
        _ = stop.wait_for(|stop| *stop) => return Finished::Gone,
    };
    let client = Client {
        shared: &shared,
        caller: &caller,
        permit: &streams.permit,
        closed: None,
        site: None,
        device: None,
        trace: None,
    };
    match opening {
        Ok(Opening::Watch(id, watch)) => {
            drop(recv);
            Box::pin(serve_watch(
                client,
                send,
                (id, watch),
                streams.knows_omitted,
            ))
            .await
        }
        Ok(Opening::Block(request, bytes)) => {
            drop(recv);
            Box::pin(serve_blocking(client, send, request, bytes)).await
        }
        Ok(Opening::Live(begun)) => Box::pin(serve_live(client, send, recv, begun)).await,
        Ok(Opening::Requests(begun)) => {
            let counted = Counted::new(&streams.for_requests);
            if counted.before >= REQUEST_STREAMS_MAX {
                let reason = format!(
                    "the limit of a connection is {REQUEST_STREAMS_MAX} streams for requests"
                );
                return Finished::Broken(Close::Overloaded, reason);
            }
            let requests = RequestStream {
                client,
                is_outdated: streams.is_outdated,
            };
            Box::pin(requests.run(send, recv, &begun)).await
        }
        Ok(Opening::Slow) => {
            let reason = "the first request of a stream arrived too slowly".to_owned();
            Finished::Broken(Close::Stalled, reason)
        }
        Err(NoFrame::Ended | NoFrame::Broken(_)) => Finished::Gone,
        Err(error) => Finished::Broken(Close::Malformed, error.to_string()),
    }
}

/// Answers a blocking call of so many `bytes`, unless the client stops the stream before.
async fn serve_blocking<S: Service>(
    client: Client<'_, S>,
    mut send: SendStream,
    (id, call, wait_ms): (u64, Call, u64),
    bytes: usize,
) -> Finished {
    let permit = client.permit;
    let admitted = (
        permit.keep(),
        permit.begin(bytes).filter(|_| !permit.is_over_limit()),
    );
    let answer = if let (Some(_), Some(_)) = &admitted {
        let if_blocking = IfBlocking::Announced(Duration::from_millis(wait_ms));
        tokio::select! {
            biased;
            _ = send.stopped() => return Finished::Gone,
            answer = client.call(call, Mode::Pipeline, if_blocking) => answer,
        }
    } else {
        Err(overloaded())
    };
    let mut frame = Vec::new();
    encode_frame(&(id, answer), &mut frame);
    let mut memory = MemoryPermit::new(permit);
    // What the call has taken would be lost if the answer were refused.
    memory.force(frame.len());
    if !write(&mut send, &frame, permit).await {
        return Finished::Gone;
    }
    finish(send).await;
    Finished::Answered
}

enum Opening {
    Watch(u64, Watch),
    /// The id, the call and its wait in milliseconds; and the bytes of their frame.
    Block((u64, Call, u64), usize),
    /// With the bytes that have been read.
    Requests(Vec<u8>),
    /// The same for live queries.
    Live(Vec<u8>),
    /// The first frame did not arrive in time.
    Slow,
}

async fn open(
    recv: &mut RecvStream,
    streams: &Streams,
    stall: Duration,
) -> Result<Opening, NoFrame> {
    let mut frames = FrameChunks::new(OPENING_BYTES_MAX);
    // This may wait forever: using a stream also opens all streams with lower numbers (RFC 9000, section 3).
    frames.begin(recv).await?;
    let frame = if let Some(frame) = frames.next(recv).now_or_never() {
        frame
    } else {
        // Its memory is counted: thousands of streams may each wait for the rest of a frame.
        let Some(_held) = streams.permit.take(OPENING_BYTES_MAX) else {
            return Ok(Opening::Requests(frames.into_rest()));
        };
        match timeout(stall, frames.next(recv)).await {
            Ok(frame) => frame,
            Err(_) => return Ok(Opening::Slow),
        }
    };
    let frame = match frame {
        Ok(frame) => frame,
        Err(NoFrame::TooLarge { .. }) => return Ok(Opening::Requests(frames.into_rest())),
        Err(error) => return Err(error),
    };
    let opening = match decode_request(&frame) {
        _ if streams.is_outdated => Opening::Requests,
        Ok(Ok((id, Request::Watch(watch), _))) => return Ok(Opening::Watch(id, watch)),
        Ok(Ok((id, Request::Block { call, wait_ms }, bytes))) => {
            return Ok(Opening::Block((id, call, wait_ms), bytes));
        }
        Ok(Ok((_, Request::Live(_), _))) => Opening::Live,
        _ => Opening::Requests,
    };
    let length = u32::try_from(frame.len()).expect("it was found to be small");
    let mut begun = length.to_le_bytes().to_vec();
    begun.extend_from_slice(&frame);
    begun.extend_from_slice(&frames.into_rest());
    Ok(opening(begun))
}

/// Is counted until it is dropped.
struct Counted<'a> {
    counter: &'a AtomicUsize,
    /// How many there were before it.
    before: usize,
}

impl<'a> Counted<'a> {
    fn new(counter: &'a AtomicUsize) -> Self {
        let before = counter.fetch_add(1, Ordering::Relaxed);
        Self { counter, before }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.counter.fetch_sub(1, Ordering::Relaxed);
    }
}
