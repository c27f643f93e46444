//! Connections of clients of the Redis protocol, on the nodes' own computers.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::time::Duration;

use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::timeout;

use super::{User, lock};
use crate::net::Local;

/// The password of these clients.
pub(crate) const PASSWORD: &str = "simulated";

/// Time limit for answers. It is longer than the time in which a node gives up.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// A connection for each client.
pub(super) struct Connections {
    ports: Local,
    kept: Mutex<BTreeMap<u64, DuplexStream>>,
}

impl Connections {
    pub(super) fn new(ports: Local) -> Self {
        Self {
            ports,
            kept: Mutex::default(),
        }
    }

    /// Returns the client's connection, or a new one to any node.
    pub(super) async fn take(&self, user: &mut User) -> Option<DuplexStream> {
        let kept = lock(&self.kept).remove(&user.number);
        if kept.is_some() && !user.chance.percent(10) {
            return kept;
        }
        authenticate(self.ports.connect(user.chance.below(u64::MAX))?).await
    }

    /// Keeps the connection for the client's next step.
    pub(super) fn keep(&self, user: &User, connection: DuplexStream) {
        lock(&self.kept).insert(user.number, connection);
    }
}

/// Logs in. `None` if that fails.
pub(super) async fn authenticate(mut connection: DuplexStream) -> Option<DuplexStream> {
    let greeting = encode(&["AUTH", PASSWORD]);
    let answers = converse(&mut connection, &greeting, 1).await;
    matches!(answers.as_slice(), [OwnedFrame::SimpleString(_)]).then_some(connection)
}

/// Whether an error means that the command had no effect, so that client libraries may repeat it.
pub(super) fn is_certain(error: &str) -> bool {
    error.starts_with("CLUSTERDOWN ") || error.starts_with("BUSY ")
}

pub(super) fn encode(words: &[&str]) -> Vec<u8> {
    let mut encoded = format!("*{}\r\n", words.len());
    for word in words {
        // Writing to a string cannot fail.
        let _ = write!(encoded, "${}\r\n{word}\r\n", word.len());
    }
    encoded.into_bytes()
}

/// Sends commands and reads their answers. There are fewer answers if the connection ends or the time limit is reached.
pub(super) async fn converse(
    connection: &mut DuplexStream,
    sent: &[u8],
    count: usize,
) -> Vec<OwnedFrame> {
    let mut answers = Vec::new();
    let conversation = async {
        connection.write_all(sent).await?;
        let mut come = Vec::new();
        while answers.len() < count {
            if connection.read_buf(&mut come).await? == 0 {
                break;
            }
            while let Ok(Some((answer, length))) = decode(&come) {
                come.drain(..length);
                answers.push(answer);
            }
        }
        Ok::<_, std::io::Error>(())
    };
    // The number of answers shows how it ended.
    let _ = timeout(WAIT_TIMEOUT, conversation).await;
    answers
}
