//! Subscribers of live queries, each with a WebSocket of its own.
//!
//! They run on a thread of their own, so that the writers do not wait for them. Each comes from another address of
//! loopback, because a node gives each address a budget for its queries.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt as _, StreamExt as _};
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{self, Runtime};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

/// The address of the first subscriber.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

/// Subscribers that connect at the same time, and how long each may take for its first reply.
const CONNECTING_MAX: usize = 64;
const FIRST_REPLY_WITHIN: Duration = Duration::from_mins(1);

/// Files that this process needs beside the subscribers' sockets.
const OTHER_FILES: u64 = 1_000;

type Socket = WebSocketStream<TcpStream>;

/// The name of a key, whose value is the number of the last write to it.
pub(super) fn key(index: usize) -> String {
    format!("live:{index}")
}

/// What a subscriber has received.
#[derive(Debug, Default)]
pub(super) struct Received {
    /// The number in its last reply.
    pub(super) last: u64,
    /// The number in each reply after the first, and when it came.
    pub(super) updates: Vec<(u64, Instant)>,
    /// Why it has stopped.
    pub(super) error: Option<String>,
}

/// A connection with one query, until it is dropped.
#[derive(Debug)]
pub(super) struct Subscriber {
    /// The index of the key that it reads.
    pub(super) key: usize,
    received: Arc<Mutex<Received>>,
    task: JoinHandle<()>,
}

impl Subscriber {
    pub(super) fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The thread of all subscribers.
#[derive(Debug)]
pub(super) struct Audience {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    addresses: u32,
}

impl Audience {
    /// Makes room for so many subscribers.
    pub(super) fn new(subscribers: usize) -> Result<Self> {
        let limit = getrlimit(Resource::Nofile);
        let needed = subscribers as u64 + OTHER_FILES;
        ensure!(
            limit.maximum.is_none_or(|files| files >= needed),
            "{subscribers} subscribers need {needed} open files: raise `ulimit -Hn`, or lower --subscribers"
        );
        let mut builder = runtime::Builder::new_multi_thread();
        Ok(Self {
            runtime: Some(builder.worker_threads(1).enable_all().build()?),
            addresses: 0,
        })
    }

    /// Connects a subscriber for each of these keys, and waits for their first replies.
    pub(super) async fn subscribe(
        &mut self,
        node: SocketAddr,
        keys: Vec<usize>,
    ) -> Result<Vec<Subscriber>> {
        let handle = self.runtime.as_ref().context("no runtime")?.handle();
        let (mut connecting, mut subscribers) = (JoinSet::new(), Vec::new());
        for index in keys {
            if connecting.len() >= CONNECTING_MAX
                && let Some(connected) = connecting.join_next().await
            {
                subscribers.push(connected??);
            }
            let own = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + self.addresses);
            self.addresses += 1;
            let connect = async move {
                let connected = timeout(FIRST_REPLY_WITHIN, connect(own, node, index)).await;
                connected?.with_context(|| format!("subscribe from {own}"))
            };
            connecting.spawn_on(connect, handle);
        }
        while let Some(connected) = connecting.join_next().await {
            subscribers.push(connected??);
        }
        Ok(subscribers)
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        // A task must not wait for a runtime to end.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn connect(own: Ipv4Addr, node: SocketAddr, index: usize) -> Result<Subscriber> {
    let tcp = TcpSocket::new_v4()?;
    tcp.bind((own, 0).into())?;
    let tcp = tcp.connect(node).await?;
    tcp.set_nodelay(true)?;
    // The default is 128 KiB for each socket.
    let config = WebSocketConfig::default().read_buffer_size(1 << 10);
    let url = format!("ws://{node}/v1/socket");
    let (mut socket, _) = client_async_with_config(url, tcp, Some(config)).await?;
    send(&mut socket, json!({"id": 1, "op": "hello"})).await?;
    receive(&mut socket).await?;
    let request =
        json!({"id": 2, "op": "subscribe", "plugin": "kv", "command": "get", "args": [key(index)]});
    send(&mut socket, request).await?;
    let received = Arc::new(Mutex::new(Received {
        last: next_reply(&mut socket).await?,
        ..Received::default()
    }));
    Ok(Subscriber {
        key: index,
        task: tokio::spawn(listen(socket, Arc::clone(&received))),
        received,
    })
}

async fn listen(mut socket: Socket, received: Arc<Mutex<Received>>) {
    loop {
        let reply = next_reply(&mut socket).await;
        let now = Instant::now();
        let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = reply.and_then(|number| received.add(number, now)) {
            received.error = Some(format!("{error:#}"));
            return;
        }
    }
}

impl Received {
    fn add(&mut self, number: u64, now: Instant) -> Result<()> {
        ensure!(number > self.last, "{number} came after {}", self.last);
        self.updates.push((number, now));
        self.last = number;
        Ok(())
    }
}

async fn send(socket: &mut Socket, request: Value) -> Result<()> {
    Ok(socket.send(Message::text(request.to_string())).await?)
}

/// The number in the next reply.
async fn next_reply(socket: &mut Socket) -> Result<u64> {
    let event = receive(socket).await?;
    ensure!(event["event"] == "reply", "the node sent {event}");
    let number = event["data"].as_str().and_then(|text| text.parse().ok());
    number.with_context(|| format!("{event} has no number of a write"))
}

/// The last answer or event of the next message.
async fn receive(socket: &mut Socket) -> Result<Value> {
    loop {
        let text = match socket.next().await.context("the connection has ended")?? {
            Message::Text(text) => text,
            Message::Close(reason) => bail!("the node closed the connection: {reason:?}"),
            _ => continue,
        };
        let answer = match serde_json::from_str(&text)? {
            Value::Array(mut answers) => answers.pop().unwrap_or_default(),
            answer => answer,
        };
        ensure!(answer["error"].is_null(), "the node sent {answer}");
        return Ok(answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_repeats_or_goes_back_is_an_error() {
        let mut received = Received {
            last: 2,
            ..Received::default()
        };
        let mut add = |number| received.add(number, Instant::now()).is_ok();
        assert!(add(3));
        assert!(!add(3));
        assert!(!add(1));
    }
}
