//! Answers the requests of peers on the connections that they dialled.

use std::{
    convert::Infallible,
    future::Future,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures_util::{
    FutureExt, Stream, StreamExt,
    stream::{FuturesOrdered, FuturesUnordered},
};
use hostd_protocol::{NodeId, codec, codec::FRAME_BYTES_MAX};
use hostd_quic::{Close, FrameStream, FrameWriter, Next};
use quinn::Connection;
use serde::{Serialize, de::DeserializeOwned};

use super::{link::priority, pool::Pool, snapshot};
use crate::{
    messages::LeaderLog,
    network::{
        ControlRequest, Hello, HelloRejection, Opening, PeerRequest, PeerService, RequestFrame,
        ResponseFrame,
    },
    types::{GROUP, wire::AppendRequest},
};

/// How long a peer may take to introduce itself, and this node to be ready for it.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// A transfer from the leader is alive if so many bytes arrive in this time: more than QUIC's probes of a dead path.
const TRANSFER_BYTES_MIN: u64 = 4 << 10;
const TRANSFER_CHECK: Duration = Duration::from_millis(250);

/// Bytes of answers that may wait for a peer that does not read them.
const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// Serves a connection until it ends.
pub(super) async fn connection(pool: Arc<Pool>, node: NodeId, connection: Connection) {
    let greeted = tokio::time::timeout(GREETING_TIMEOUT, greet(&pool, node, &connection));
    let (service, hello, control) = match greeted.await {
        Ok(Ok(greeted)) => greeted,
        Ok(Err(reason)) => {
            // The peer tries again twice a second, so each reason is logged once.
            if pool.is_news(node, &reason) {
                tracing::warn!(node, from = %connection.remote_address(), reason, "refused a peer");
            }
            // The peer reads the reason from the stream. If the connection was closed at once, the
            // reason could be lost.
            drop(tokio::time::timeout(GREETING_TIMEOUT, connection.closed()).await);
            return Close::Refused.close(&connection, &reason);
        }
        Err(_) => return Close::Refused.close(&connection, "no greeting came in time"),
    };
    if service.is_itself(&hello) {
        pool.heard_of(&hello).await;
    }
    tracing::debug!(node, from = %connection.remote_address(), "a peer has connected");
    let hello = Arc::new(hello);
    tokio::spawn(control_stream(service.clone(), Arc::clone(&hello), control));
    let mut stopping = pool.service.subscribe();
    loop {
        let stream = tokio::select! {
            stream = connection.accept_bi() => stream,
            _ = stopping.wait_for(Option::is_none) => {
                return Close::ShuttingDown.close(&connection, "the node stops");
            }
        };
        // The connection has ended, and with it all its streams.
        let Ok(halves) = stream else { return };
        let stream = FrameStream::new(halves, FRAME_BYTES_MAX);
        let peer = (Arc::clone(&hello), connection.clone());
        tokio::spawn(stream_of(service.clone(), peer, stream));
    }
}

async fn greet(
    pool: &Pool,
    node: NodeId,
    connection: &Connection,
) -> Result<(PeerService, Hello, FrameStream), String> {
    let mut ready = pool.service.subscribe();
    let service = ready.wait_for(Option::is_some).await;
    let service = service
        .ok()
        .and_then(|service| service.clone())
        .ok_or("the node is stopping")?;
    let halves = connection.accept_bi().await;
    let halves = halves.map_err(|error| error.to_string())?;
    let mut stream = FrameStream::new(halves, FRAME_BYTES_MAX);
    let Opening::Control(hello) = stream.read().await? else {
        return Err("it did not introduce itself".into());
    };
    let greeting = service
        .admit(&hello, Some(node))
        .and_then(|()| service.hello().map_err(HelloRejection::temporary));
    stream.write(&greeting).await?;
    greeting.map_err(|rejection| rejection.reason)?;
    drop(stream.send.set_priority(priority::CONTROL));
    Ok((service, hello, stream))
}

async fn control_stream(service: PeerService, from: Arc<Hello>, stream: FrameStream) {
    let ended = serve_stream(stream, FuturesUnordered::new(), |request| {
        let (service, from) = (service.clone(), Arc::clone(&from));
        async move {
            let RequestFrame { id, body, .. }: RequestFrame<ControlRequest> = request;
            ResponseFrame {
                id,
                body: service.control(&from, body).await,
            }
        }
    });
    log_end("control", ended.await);
}

async fn stream_of(
    service: PeerService,
    (from, connection): (Arc<Hello>, Connection),
    mut stream: FrameStream,
) {
    let (opening, leader) = match read_opening(&service, &from, &mut stream).await {
        Ok(found) => found,
        Err(reason) => return log_end("new", Err(reason)),
    };
    match opening {
        Opening::Control(_) | Opening::Leader(_) => {
            Close::Malformed.close(&connection, "a second greeting");
        }
        Opening::Append => {
            drop(stream.send.set_priority(priority::APPEND));
            let ended = serve_stream(stream, FuturesOrdered::new(), |request| {
                let (service, from) = (service.clone(), Arc::clone(&from));
                in_turn(async move {
                    let RequestFrame { id, body, .. }: RequestFrame<AppendRequest> = request;
                    ResponseFrame {
                        id,
                        body: service.append(&from, body.into()).await,
                    }
                })
            });
            tokio::select! {
                biased;
                ended = ended => log_end("append", ended),
                never = hear_leader(&service, &from, &connection) => match never {},
            }
        }
        Opening::Forward => {
            drop(stream.send.set_priority(priority::FORWARD));
            let ended = serve_stream(stream, FuturesUnordered::new(), |request| {
                let (service, from) = (service.clone(), Arc::clone(&from));
                async move {
                    let RequestFrame { id, body, .. }: RequestFrame<PeerRequest> = request;
                    ResponseFrame {
                        id,
                        body: Ok(service.ask(&from, body).await),
                    }
                }
            });
            log_end("forward", ended.await);
        }
        Opening::Retired(never) => match never {},
        Opening::Snapshot => {
            tokio::select! {
                biased;
                ended = snapshot::receive(&service, &from, stream) => log_end("snapshot", ended),
                never = hear_leader(&service, &from, &connection) => match never {},
            }
            // The snapshot has replaced this node's log, whose earlier terms it now takes from the leader's.
            if let Some(leader) = leader {
                drop(service.admit_leader(&from, &leader));
            }
        }
    }
}

/// Reads what a stream is for, and checks the log of a leader that opens it.
async fn read_opening(
    service: &PeerService,
    from: &Hello,
    stream: &mut FrameStream,
) -> Result<(Opening, Option<LeaderLog>), String> {
    match stream.read().await? {
        Opening::Leader(leader) => {
            service.admit_leader(from, &leader)?;
            Ok((stream.read().await?, Some(leader)))
        }
        opening => Ok((opening, None)),
    }
}

/// Lets an append reach Raft's queue when it is first polled, so that appends get there in the log's order. Otherwise tokio
/// postpones those after the first 128, and wakes them in reverse. That queue is far longer than a stream's requests in flight.
fn in_turn<F: Future>(append: F) -> impl Future<Output = F::Output> {
    tokio::task::coop::unconstrained(append)
}

/// Counts the bytes of entries or of a snapshot as heartbeats. On a slow link the real ones wait behind these bytes in
/// the queues of routers, where priorities do not help. A leader that steps down resets its streams, which ends this.
async fn hear_leader(service: &PeerService, from: &Hello, connection: &Connection) -> Infallible {
    let mut received = connection.stats().udp_rx.bytes;
    loop {
        tokio::time::sleep(TRANSFER_CHECK).await;
        let before = std::mem::replace(&mut received, connection.stats().udp_rx.bytes);
        if received - before >= TRANSFER_BYTES_MIN {
            service.still_hears(from.node).await;
        }
    }
}

fn log_end(class: &str, ended: Result<(), String>) {
    if let Err(reason) = ended {
        tracing::debug!(class, reason, "a peer's stream has ended");
    }
}

/// Futures under way. Implementations decide the order of their results.
trait UnderWay<F>: Stream + Unpin {
    /// Requests of one stream that are answered at the same time. Others wait in the stream.
    const IN_FLIGHT_MAX: usize;

    fn add(&mut self, future: F);
    fn started(&self) -> usize;
}

impl<F: Future> UnderWay<F> for FuturesUnordered<F> {
    // As many as the proposer takes. In the stream, the writes of one client would be ahead of all others.
    const IN_FLIGHT_MAX: usize = 1 << 17;

    fn add(&mut self, future: F) {
        self.push(future);
    }

    fn started(&self) -> usize {
        self.len()
    }
}

impl<F: Future> UnderWay<F> for FuturesOrdered<F> {
    const IN_FLIGHT_MAX: usize = 4096;

    fn add(&mut self, future: F) {
        self.push_back(future);
    }

    fn started(&self) -> usize {
        self.len()
    }
}

/// Answers the requests of a stream until it ends. Requests are begun in the order in which they
/// came; the order of the answers is that of `under_way`. All answers that are ready are sent in
/// one write.
async fn serve_stream<Q, A, F, U>(
    stream: FrameStream,
    mut under_way: U,
    answer: impl Fn(RequestFrame<Q>) -> F,
) -> Result<(), String>
where
    Q: DeserializeOwned,
    A: Serialize,
    F: Future<Output = ResponseFrame<A>>,
    U: UnderWay<F> + Stream<Item = ResponseFrame<A>>,
{
    let FrameStream {
        mut send,
        mut writer,
        mut recv,
        mut reader,
    } = stream;
    loop {
        let has_capacity = |writer: &FrameWriter, started| {
            started < U::IN_FLIGHT_MAX && writer.pending_bytes() < OUTBOX_BYTES_MAX
        };
        while has_capacity(&writer, under_way.started()) {
            match reader.next() {
                Next::Frame(payload) => {
                    let request: RequestFrame<Q> =
                        codec::decode(payload).map_err(|error| error.to_string())?;
                    known_group(request.group)?;
                    under_way.add(answer(request));
                }
                Next::Oversized { length, .. } => {
                    return Err(format!("a question of {length} bytes"));
                }
                Next::Partial => break,
            }
        }
        tokio::select! {
            // New requests are started first.
            biased;
            Some(answer) = under_way.next(), if under_way.started() > 0 => {
                writer.push(&answer);
                while let Some(Some(answer)) = under_way.next().now_or_never() {
                    writer.push(&answer);
                }
                let context = &mut Context::from_waker(Waker::noop());
                if let Poll::Ready(Err(error)) = writer.poll_write(context, &mut send) {
                    return Err(error.to_string());
                }
            }
            written = std::future::poll_fn(|context| writer.poll_write(context, &mut send)),
                if writer.pending_bytes() > 0 =>
            {
                written.map_err(|error| error.to_string())?;
            }
            filled = std::future::poll_fn(|context| reader.poll_fill(context, &mut recv)),
                if has_capacity(&writer, under_way.started()) =>
            {
                if filled.map_err(|error| error.to_string())? == 0 {
                    return Ok(());
                }
            }
        }
    }
}

fn known_group(group: u64) -> Result<(), String> {
    if group == GROUP {
        Ok(())
    } else {
        Err(format!("this node has no group {group}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn many_appends_that_wait_together_reach_a_queue_in_order() {
        const COUNT: usize = 1_000;
        let (queue, mut arrived) = tokio::sync::mpsc::channel(COUNT);
        let appends = async move {
            let appends = (0..COUNT).map(|number| in_turn(queue.send(number)));
            appends.collect::<FuturesOrdered<_>>().count().await
        };
        tokio::spawn(appends).await.unwrap();
        let mut order = Vec::new();
        arrived.recv_many(&mut order, COUNT).await;
        assert_eq!(order, (0..COUNT).collect::<Vec<_>>());
    }
}
