//! A client of the Redis protocol with pipelines, which checks every answer. It does what redis-benchmark cannot do.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, bail};
use cluster_tests::resp::{self, Reply};
use tokio::task::JoinSet;

use super::wire::{Parsed, Server, Wire};
use super::{Rows, key};

/// Connections that fill or read a whole server, and the bytes of values that each has in flight.
const FILLERS: usize = 8;
const FILL_BYTES: usize = 64 << 10;

/// A connection.
#[derive(Debug)]
pub(crate) struct Connection(Wire);

/// An answer that has no parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RespReply {
    /// A status, such as OK.
    Status(String),
    /// A value. `None` for nil, and for an empty array.
    Value(Option<Vec<u8>>),
    /// An error, with its code in front.
    Error(String),
    /// An integer.
    Integer(i64),
}

impl RespReply {
    fn of(reply: Reply) -> Result<Self> {
        Ok(match reply {
            Reply::Line(b'+', status) => Self::Status(String::from_utf8(status)?),
            Reply::Line(b'-', error) => Self::Error(String::from_utf8_lossy(&error).into()),
            Reply::Line(b':', number) => Self::Integer(str::from_utf8(&number)?.parse()?),
            Reply::Bulk(b'$', value) => Self::Value(Some(value)),
            Reply::Line(b'$', _) => Self::Value(None),
            Reply::Items(b'*', items) if items.is_empty() => Self::Value(None),
            other => bail!("an answer of an unexpected type: {other}"),
        })
    }

    /// An integer, or a value that is one.
    pub(crate) fn number(&self) -> Option<i64> {
        match self {
            RespReply::Integer(number) => Some(*number),
            RespReply::Value(Some(value)) => str::from_utf8(value).ok()?.parse().ok(),
            _ => None,
        }
    }
}

impl Connection {
    /// Connects.
    pub(crate) async fn open(server: impl Into<Server>) -> Result<Self> {
        Wire::open(&server.into(), None).await.map(Self)
    }

    /// Adds a command. [`flush`](Self::flush) sends all added commands.
    pub(crate) fn add(&mut self, words: &[&[u8]]) {
        resp::encode(words, &mut self.0.unsent);
    }

    /// Sends what was added.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        self.0.flush().await
    }

    /// The next answer.
    pub(crate) async fn answer(&mut self) -> Result<RespReply> {
        self.0.read(parse).await
    }

    /// Sends one command and waits for its answer.
    pub(crate) async fn ask(&mut self, words: &[&[u8]]) -> Result<RespReply> {
        self.add(words);
        self.flush().await?;
        self.answer().await
    }
}

fn parse(bytes: &[u8]) -> Parsed<RespReply> {
    let mut rest = bytes;
    match Reply::read(&mut rest) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        reply => Ok(Some((RespReply::of(reply?)?, bytes.len() - rest.len()))),
    }
}

/// Writes every row once.
pub(crate) async fn fill(address: SocketAddr, rows: Rows) -> Result<()> {
    let value = vec![b'x'; rows.value_bytes];
    let at_once = (FILL_BYTES / rows.value_bytes.max(1)).clamp(1, 128) as u64;
    let add = move |connection: &mut Connection, number| {
        connection.add(&[b"SET", key(number).as_bytes(), &value]);
    };
    let check = |answer| match answer {
        RespReply::Status(status) if status == "OK" => Ok(0),
        _ => bail!("SET answered {answer:?}"),
    };
    let filled = for_each(address, rows.count, at_once, add, check).await;
    filled
        .map(drop)
        .with_context(|| format!("fill the server at {address}"))
}

/// Sends a command for each number below `count`, in pipelines of `at_once` on several connections. `add` adds the command,
/// and `value` checks its answer. Returns the sum of the values.
pub(crate) async fn for_each(
    server: impl Into<Server>,
    count: u64,
    at_once: u64,
    add: impl Fn(&mut Connection, u64) + Clone + Send + 'static,
    value: impl Fn(RespReply) -> Result<i64> + Clone + Send + 'static,
) -> Result<i64> {
    let server = server.into();
    let next = Arc::new(AtomicU64::new(0));
    let mut connections = JoinSet::new();
    for _ in 0..FILLERS {
        let (next, add, value) = (Arc::clone(&next), add.clone(), value.clone());
        let mut connection = Connection::open(server.clone()).await?;
        connections.spawn(async move {
            let mut sum = 0_i128;
            loop {
                let first = next.fetch_add(at_once, Ordering::Relaxed);
                let numbers = first..count.min(first + at_once);
                if numbers.is_empty() {
                    return anyhow::Ok(sum);
                }
                for number in numbers.clone() {
                    add(&mut connection, number);
                }
                connection.flush().await?;
                for _ in numbers {
                    let answer = connection.answer().await?;
                    sum += i128::from(value(answer)?);
                }
            }
        });
    }
    let mut sum = 0;
    while let Some(part) = connections.join_next().await {
        sum += part??;
    }
    i64::try_from(sum).context("the sum is too large")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// A server on loopback that answers the first bytes of each connection with `answer`, and closes it.
    pub(crate) async fn saying(answer: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 1024];
                let _ = stream.read(&mut request).await;
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        address
    }

    #[tokio::test]
    async fn answers_of_a_pipeline_come_in_order() {
        let address = saying("+OK\r\n$2\r\nhi\r\n$-1\r\n$0\r\n\r\n-ERR no\r\n").await;
        let mut connection = Connection::open(address).await.unwrap();
        let first = connection.ask(&[b"GET", b"k"]).await.unwrap();
        assert_eq!(first, RespReply::Status("OK".into()));
        for expected in [
            RespReply::Value(Some(b"hi".to_vec())),
            RespReply::Value(None),
            RespReply::Value(Some(Vec::new())),
            RespReply::Error("ERR no".into()),
        ] {
            assert_eq!(connection.answer().await.unwrap(), expected);
        }
        let closed = connection.answer().await.unwrap_err();
        assert!(closed.to_string().contains("closed"), "{closed}");
    }

    #[tokio::test]
    async fn a_refused_row_ends_the_filling() {
        let address = saying("-ERR full\r\n").await;
        let error = fill(address, Rows::USUAL).await.unwrap_err();
        assert!(format!("{error:#}").contains("ERR full"), "{error:#}");
    }
}
