//! Live queries whose node is played by the test, and tokens that need no signature.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use hostd_gateway::{Caller, Credential, Live, LiveReply, LiveUpdate, Subscriptions};
use hostd_protocol::{Call, CallError, Outcome, Reply};
use hostd_schema::{Dates, Schema};
use serde_json::json;
use tokio::sync::{Mutex, mpsc, oneshot};

/// What a frontend asks of the node.
#[derive(Debug)]
pub enum Asked {
    Subscribe(u64, Call),
    Cancel(u64),
    /// It waits until this is dropped.
    Sync(oneshot::Sender<()>),
}

struct Recorder(mpsc::UnboundedSender<Asked>);

impl Subscriptions for Recorder {
    fn subscribe(&self, id: u64, call: Call) {
        let _ = self.0.send(Asked::Subscribe(id, call));
    }

    fn cancel(&self, id: u64) {
        let _ = self.0.send(Asked::Cancel(id));
    }

    fn sync(&self) -> BoxFuture<'_, ()> {
        let (sender, synced) = oneshot::channel();
        let _ = self.0.send(Asked::Sync(sender));
        Box::pin(async { drop(synced.await) })
    }
}

/// The node's end of the live queries of one connection.
pub struct Engine {
    pub asked: mpsc::UnboundedReceiver<Asked>,
    pub updates: mpsc::UnboundedSender<Result<LiveUpdate, CallError>>,
}

impl Engine {
    pub async fn subscribed(&mut self) -> (u64, Call) {
        match self.asked.recv().await {
            Some(Asked::Subscribe(id, call)) => (id, call),
            other => panic!("{other:?}"),
        }
    }

    pub async fn cancelled(&mut self) -> u64 {
        match self.asked.recv().await {
            Some(Asked::Cancel(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    pub async fn syncing(&mut self) -> oneshot::Sender<()> {
        match self.asked.recv().await {
            Some(Asked::Sync(sync)) => sync,
            other => panic!("{other:?}"),
        }
    }

    pub fn update(&self, revision: u64, replies: &[(u64, Result<Arc<LiveReply>, CallError>)]) {
        let replies = replies.to_vec();
        let update = LiveUpdate { revision, replies };
        self.updates.send(Ok(update)).unwrap();
    }
}

/// The engines of all connections that have begun live queries, in their order.
pub struct Engines {
    sender: mpsc::UnboundedSender<Engine>,
    receiver: Mutex<mpsc::UnboundedReceiver<Engine>>,
}

impl Default for Engines {
    fn default() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let receiver = Mutex::new(receiver);
        Self { sender, receiver }
    }
}

impl Engines {
    pub fn open(&self) -> Live {
        let (recorder, asked) = mpsc::unbounded_channel();
        let (updates, mut sent) = mpsc::unbounded_channel();
        self.sender.send(Engine { asked, updates }).unwrap();
        Live {
            subscriptions: Arc::new(Recorder(recorder)),
            updates: stream::poll_fn(move |context| sent.poll_recv(context)).boxed(),
        }
    }

    pub async fn next(&self) -> Engine {
        self.receiver.lock().await.recv().await.unwrap()
    }

    pub async fn is_empty(&self) -> bool {
        self.receiver.lock().await.is_empty()
    }
}

/// The plugin `hall`, whose command `free` replies with a `u64`. Typed JSON has that as a string.
pub fn hall() -> Arc<Schema> {
    let schema = json!({ "name": "hall", "commands": [
        { "name": "free", "reply": "u64", "arguments": [{ "name": "show", "type": "u32" }] },
    ] });
    Arc::new(serde_json::from_value(schema).unwrap())
}

/// A run of `free`.
pub fn run(outcome: Outcome) -> Arc<LiveReply> {
    let reply = LiveReply::new(outcome, hall(), "free".into(), Dates::default());
    Arc::new(reply)
}

pub fn free(seats: i64) -> Arc<LiveReply> {
    run(Ok(Reply::Integer(seats)))
}

/// A token that expires within so many seconds, and after more than one less.
pub fn token(subject: &str, claims: &str, seconds: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    format!("{subject}.{claims}.{}", now.as_secs() + seconds)
}

/// The client that has a [`token`].
pub fn end_user(from: SocketAddr, token: &str) -> Option<Caller> {
    let (subject, rest) = token.split_once('.')?;
    let (claims, expiry) = rest.split_once('.')?;
    Some(Caller {
        credential: Some(Credential::Token(expiry.parse().ok()?)),
        claims: Some(hostd_protocol::Claims::new(claims).into()),
        ..Caller::new(format!("jwt:{subject}").into(), from)
    })
}
