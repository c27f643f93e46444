//! Serves a stream that carries one watch. While it is idle, it needs no buffer and no timer.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;

use futures_util::{FutureExt, StreamExt};
use hostd_protocol::codec::encode_frame;
use hostd_protocol::{CallError, Failure, FailureCode, Watch, WatchItem};
use hostd_quic::Close;
use quinn::SendStream;
use tracing::debug;

use super::finish;
use super::frames::Finished;
use crate::Service;
use crate::admission::{Backlog, ConnectionPermit};
use crate::call::Client;
use crate::watch::size_bytes;

/// Items that are ready are written together up to this size.
const TOGETHER_BYTES: usize = 64 << 10;

/// Serves a watch until it ends, the client stops it, or the node stops.
pub(crate) async fn serve_watch<S: Service>(
    client: Client<'_, S>,
    mut send: SendStream,
    (id, watch): (u64, Watch),
    knows_omitted: bool,
) -> Finished {
    let push = |buffer: &mut Vec<u8>, item: Result<WatchItem, CallError>| {
        encode_frame(
            &(id, item.map(|it| it.into_response(knows_omitted))),
            buffer,
        );
    };
    let (shared, caller, permit) = (client.shared, client.caller, client.permit);
    let counted = (!permit.is_over_limit()).then(|| permit.watch(0)).flatten();
    let kept = permit.keep();
    let begun = match (&counted, &kept) {
        (Some(_), Some(_)) => shared.service.watch(caller, watch).await,
        _ => Err(overloaded()),
    };
    let mut watching = match begun {
        Ok(watching) => watching,
        Err(error) => {
            let mut buffer = Vec::new();
            push(&mut buffer, Err(error));
            if write(&mut send, &buffer, permit).await {
                finish(send).await;
            }
            return Finished::Answered;
        }
    };
    let mut stop = shared.stop.clone();
    // Ready when the client has stopped the stream or is gone.
    let mut stopped = pin!(send.stopped());
    // An item that is too large to be sent with the ones before it.
    let mut ahead = None;
    loop {
        let next = async {
            let item = match ahead.take() {
                Some(item) => Some(item),
                None => watching.next().await,
            };
            // Before the item is encoded: one change may go to thousands of watches.
            let bytes = item.as_ref().map_or(0, bytes_of);
            (item, permit.take_soon(bytes).await)
        };
        let (item, mut taken) = tokio::select! {
            next = next => next,
            _ = &mut stopped => return Finished::Answered,
            _ = stop.wait_for(|stop| *stop) => (None, None),
        };
        let mut over = item.as_ref().is_none_or(Result::is_err);
        let mut buffer = Vec::new();
        if let Some(item) = item {
            push(&mut buffer, item);
        }
        while !over && buffer.len() < TOGETHER_BYTES {
            let Some(item) = watching.next().now_or_never().flatten() else {
                break;
            };
            if taken.is_none() {
                taken = permit.take(2 * TOGETHER_BYTES);
            }
            if taken.is_none() || bytes_of(&item) > TOGETHER_BYTES {
                ahead = Some(item);
                break;
            }
            over = item.is_err();
            push(&mut buffer, item);
        }
        if !write(&mut send, &buffer, permit).await {
            debug!(from = %caller.from, "watch ended: the client read it too slowly");
            return Finished::Gone;
        }
        if over {
            finish(send).await;
            return Finished::Answered;
        }
    }
}

fn bytes_of(item: &Result<WatchItem, CallError>) -> usize {
    item.as_ref().map_or(0, size_bytes)
}

/// Writes all bytes. If the client reads too slowly, or others need its memory, the stream is reset; the client can
/// resume after the last change that it has. Returns whether all was written.
pub(super) async fn write(
    send: &mut SendStream,
    mut bytes: &[u8],
    permit: &Arc<ConnectionPermit>,
) -> bool {
    let mut unread = None;
    while !bytes.is_empty() {
        let written = poll_fn(|context| {
            if let Poll::Ready(written) = Pin::new(&mut *send).poll_write(context, bytes) {
                return Poll::Ready(Some(written));
            }
            // Most clients take everything at once and need no watching.
            let unread = unread.get_or_insert_with(|| Backlog::new(permit));
            unread.set(bytes.len(), 0);
            unread.poll_given_up(context).map(|()| None)
        });
        match written.await {
            Some(Ok(count)) => {
                bytes = &bytes[count..];
                if let Some(unread) = &unread {
                    unread.set(bytes.len(), count);
                }
            }
            Some(Err(_)) => return false,
            None => {
                // It may have been reset already.
                let _ = send.reset(Close::Stalled.code());
                return false;
            }
        }
    }
    true
}

fn overloaded() -> CallError {
    Failure::new(
        FailureCode::Overloaded,
        "the node has no memory for another watch; use another node",
    )
    .into()
}
