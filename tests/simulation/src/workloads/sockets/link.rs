//! A client's WebSocket to one node after another, and its watch of the counter, which it resumes at each.

use std::mem::take;
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::DuplexStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::COUNTER;
use crate::net::Local;
use crate::workloads::User;
use crate::workloads::resp::PASSWORD;

/// Time limit for a handshake, and for answers.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The id of the watch. Those of other requests count up from 1.
const WATCH: u64 = 0;

#[derive(Default)]
pub(super) struct Link {
    socket: Option<WebSocketStream<DuplexStream>>,
    last_id: u64,
    is_watching: bool,
    resume: Option<String>,
    /// The last value that the watch has reported, unless it had to begin anew since.
    value: Option<i64>,
    /// What the watch has reported since [`Self::watched`].
    changes: u64,
    wrong: Option<String>,
}

impl Link {
    /// Keeps the connection, or opens one to any node. Begins the watch if it has ended.
    pub(super) async fn connect(&mut self, ports: &Local, user: &mut User) -> Option<()> {
        if self.socket.is_none() {
            let stream = ports.connect(user.chance.any())?;
            let handshake = client_async("ws://localhost/v1/socket", stream);
            self.socket = Some(timeout(TIMEOUT, handshake).await.ok()?.ok()?.0);
            let hello = json!({ "op": "hello", "password": PASSWORD });
            self.ask(hello).await?.get("result")?;
        }
        if !self.is_watching {
            self.is_watching = true;
            let watch = json!({
                "id": WATCH, "op": "watch", "plugin": "kv", "prefix": COUNTER, "from": self.resume, "credit": 4,
            });
            timeout(TIMEOUT, self.send(watch)).await.ok()??;
        }
        Some(())
    }

    pub(super) fn disconnect(&mut self) {
        (self.socket, self.is_watching) = (None, false);
    }

    pub(super) async fn ask(&mut self, request: Value) -> Option<Value> {
        self.ask_all(vec![request], None).await.pop()
    }

    /// Sends requests as one message. Returns their answers in their order, with null for those that did not come in time.
    pub(super) async fn ask_all(
        &mut self,
        mut requests: Vec<Value>,
        within: Option<Duration>,
    ) -> Vec<Value> {
        let first = self.last_id + 1;
        for request in &mut requests {
            self.last_id += 1;
            request["id"] = self.last_id.into();
        }
        let mut answers = vec![Value::Null; requests.len()];
        let exchange = async {
            self.send(requests.into()).await?;
            while answers.contains(&Value::Null) {
                for answer in self.receive().await? {
                    match answer["id"].as_u64().expect("an answer has an id") {
                        WATCH => self.follow(&answer).await?,
                        id => answers[(id - first) as usize] = answer,
                    }
                }
            }
            Some(())
        };
        if timeout(within.unwrap_or(TIMEOUT), exchange).await != Ok(Some(())) {
            self.disconnect();
        }
        answers
    }

    async fn send(&mut self, message: Value) -> Option<()> {
        let message = Message::text(message.to_string());
        self.socket.as_mut()?.send(message).await.ok()
    }

    async fn receive(&mut self) -> Option<Vec<Value>> {
        let Message::Text(text) = self.socket.as_mut()?.next().await?.ok()? else {
            return Some(Vec::new());
        };
        match serde_json::from_str(&text).expect("a message is JSON") {
            Value::Array(answers) => Some(answers),
            answer => Some(vec![answer]),
        }
    }

    /// Takes an event of the watch, or the error that ends it.
    async fn follow(&mut self, event: &Value) -> Option<()> {
        if let Some(code) = event["error"]["code"].as_str() {
            self.is_watching = false;
            if code == "compacted" {
                (self.resume, self.value) = (None, None);
            }
            return Some(());
        }
        self.resume = event["resume"].as_str().map(str::to_owned);
        for change in event["data"]["changes"].as_array().into_iter().flatten() {
            let value = change["value"].as_str().and_then(|text| text.parse().ok());
            if let Some(last) = self.value.filter(|last| value != Some(last + 1)) {
                let text = format!("a watch reported {change} after the value {last}");
                self.wrong.get_or_insert(text);
            }
            self.value = value;
            self.changes += 1;
        }
        self.send(json!({ "id": WATCH, "op": "credit", "count": 1 }))
            .await
    }

    /// Checks what the watch has reported.
    pub(super) fn watched(&mut self, user: &User) -> Result<(), String> {
        user.counters
            .add("changes watched over WebSockets", take(&mut self.changes));
        self.wrong.take().map_or(Ok(()), Err)
    }
}
