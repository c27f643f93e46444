//! A connection to Redis, with pipelines.
//!
//! Replies are decoded here, because libraries keep a whole reply in memory, and one of Redis can have gigabytes. A reply that
//! is too large is read and dropped, and the connection stays usable.

use std::fmt;
use std::io;
use std::time::Duration;

use hostd_protocol::{Failure, FailureCode, Reply, text};
use rustls::pki_types::ServerName;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite,
    AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::address::Address;
use crate::DataError;

/// Memory for the replies of one pipeline.
pub(super) const REPLIES_BYTES_MAX: usize = 64 << 20;

const LINE_BYTES_MAX: u64 = 64 << 10;
const DEPTH_MAX: usize = 16;

/// Redis's answer to one command.
pub(super) type RedisResult = Result<Reply, Refusal>;

/// Why a command has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Redis's error, with its code in front.
    Error(String),
    /// The reply did not fit into memory.
    TooLarge,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => write!(f, "Redis answered: {}", text::shortened(error, 200)),
            Self::TooLarge => write!(
                f,
                "Redis's reply has more than {} MiB",
                REPLIES_BYTES_MAX >> 20
            ),
        }
    }
}

/// Commands that are sent together.
#[derive(Default)]
pub(super) struct Pipeline {
    bytes: Vec<u8>,
    commands: usize,
}

impl Pipeline {
    pub(super) fn add(&mut self, words: &[&[u8]]) {
        self.bytes.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            self.bytes.extend(format!("${}\r\n", word.len()).bytes());
            self.bytes.extend_from_slice(word);
            self.bytes.extend_from_slice(b"\r\n");
        }
        self.commands += 1;
    }
}

trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

/// Makes connections to one Redis.
pub(super) struct Dialer {
    pub(super) address: Address,
    tls: Option<TlsConnector>,
    connect_within: Duration,
    answer_within: Duration,
}

impl Dialer {
    pub(super) fn new(
        address: Address,
        tls: Option<TlsConnector>,
        connect_within: Duration,
        answer_within: Duration,
    ) -> Self {
        Self {
            address,
            tls,
            connect_within,
            answer_within,
        }
    }

    /// Connects, logs in and selects the database of the address.
    pub(super) async fn connect(&self) -> Result<Connection, DataError> {
        self.connect_to(self.address.database.unwrap_or(0)).await
    }

    /// Connects, logs in and selects a database.
    pub(super) async fn connect_to(&self, number: u32) -> Result<Connection, DataError> {
        let socket = within(self.connect_within, self.open()).await;
        let mut redis = Connection {
            socket: BufReader::with_capacity(
                64 << 10,
                socket.map_err(|error| self.advise(&error))?,
            ),
            address: self.address.to_string(),
            timeout: self.connect_within,
        };
        self.log_in(&mut redis).await?;
        redis.timeout = self.answer_within;
        if number != 0 {
            let selected = redis
                .ask(&[b"SELECT", number.to_string().as_bytes()])
                .await?;
            selected.map_err(|why| DataError::Usage(format!("no database {number}. {why}")))?;
        }
        Ok(redis)
    }

    async fn open(&self) -> io::Result<Box<dyn Socket>> {
        let Address { host, port, .. } = &self.address;
        let socket = TcpStream::connect((host.as_str(), *port)).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            return Ok(Box::new(socket));
        };
        let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        Ok(Box::new(tls.connect(name, socket).await?))
    }

    /// Without a password it sends PING, to learn whether this is a Redis and whether it wants one.
    async fn log_in(&self, redis: &mut Connection) -> Result<(), DataError> {
        let mut first = Pipeline::default();
        match (&self.address.user, &self.address.password) {
            (Some(user), Some(password)) => first.add(&[b"AUTH", user, password]),
            (None, Some(password)) => first.add(&[b"AUTH", password]),
            (_, None) => first.add(&[b"PING"]),
        }
        let answers = redis.exchange(&first).await;
        let Some(Err(Refusal::Error(error))) = answers.map_err(|error| self.advise(&error))?.pop()
        else {
            return Ok(());
        };
        // An error of AUTH may repeat the password, so it is not shown.
        let why = if self.address.password.is_none() {
            if !error.starts_with("NOAUTH") {
                return Ok(());
            }
            "needs a password: give it with --password-file or HOSTCTL_REDIS_PASSWORD"
        } else if error.contains("without any password configured") {
            "has no password: leave it out"
        } else {
            "does not accept this user and password"
        };
        let message = format!("the Redis at {} {why}", self.address);
        Err(DataError::Call(
            Failure::new(FailureCode::Unauthenticated, message).into(),
        ))
    }

    fn advise(&self, error: &io::Error) -> DataError {
        let advice = match (error.kind(), self.address.tls) {
            (io::ErrorKind::ConnectionRefused, _) => "check the address, and that Redis runs",
            (_, false) => "check the address; if Redis uses TLS, write rediss://",
            (_, true) => {
                "check the address, --redis-ca, and whether Redis wants --redis-cert; if it does not use TLS, write redis://"
            }
        };
        DataError::Failed(format!(
            "no Redis answers at {}: {error}; {advice}",
            self.address
        ))
    }
}

/// A connection that is logged in. After a [`DataError`] it cannot be used any more.
pub(super) struct Connection {
    socket: BufReader<Box<dyn Socket>>,
    address: String,
    timeout: Duration,
}

impl Connection {
    /// Sends one command.
    pub(super) async fn ask(&mut self, words: &[&[u8]]) -> Result<RedisResult, DataError> {
        let mut pipeline = Pipeline::default();
        pipeline.add(words);
        Ok(self.ask_all(&pipeline).await?.remove(0))
    }

    /// Sends several commands, and returns an answer for each.
    pub(super) async fn ask_all(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<Vec<RedisResult>, DataError> {
        let answers = self.exchange(pipeline).await;
        answers.map_err(|error| {
            DataError::Failed(format!(
                "the connection to the Redis at {} failed: {error}",
                self.address
            ))
        })
    }

    async fn exchange(&mut self, pipeline: &Pipeline) -> io::Result<Vec<RedisResult>> {
        within(self.timeout, async {
            self.socket.write_all(&pipeline.bytes).await?;
            self.socket.flush().await?;
            let mut budget = REPLIES_BYTES_MAX;
            let mut answers = Vec::with_capacity(pipeline.commands);
            for _ in 0..pipeline.commands {
                answers.push(read(&mut self.socket, &mut budget).await?);
            }
            Ok(answers)
        })
        .await
    }
}

async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::other(format!("no answer within {time:?}"));
    timeout(time, work).await.map_err(late)?
}

/// Reads one reply of RESP2, and takes its size from `budget` if it fits.
async fn read(
    from: &mut (impl AsyncBufRead + Unpin),
    budget: &mut usize,
) -> io::Result<RedisResult> {
    // The unfinished arrays: their items so far, and how many are missing.
    let mut open: Vec<(Vec<Reply>, usize)> = Vec::new();
    let mut size = 0_usize;
    let mut line = Vec::new();
    loop {
        let (kind, rest) = read_line(from, &mut line).await?;
        size = size.saturating_add(size_of::<Reply>() + rest.len());
        let mut item = match (kind, rest) {
            (b'-', _) if open.is_empty() => return Ok(Err(Refusal::Error(lossy(rest)))),
            (b'+' | b'-', _) => Reply::Text(lossy(rest)),
            (b':', _) => Reply::Integer(number(rest)?),
            (b'$' | b'*', b"-1") => Reply::Nil,
            (b'$', _) => {
                let length: usize = number(rest)?;
                size = size.saturating_add(length);
                Reply::Bytes(read_bulk(from, length, size <= *budget).await?)
            }
            (b'*', b"0") => Reply::Array(Vec::new()),
            (b'*', _) if open.len() < DEPTH_MAX => {
                open.push((Vec::new(), number::<std::num::NonZeroUsize>(rest)?.get()));
                continue;
            }
            _ => return Err(foreign()),
        };
        loop {
            let Some((mut items, missing)) = open.pop() else {
                let left = budget.checked_sub(size).inspect(|left| *budget = *left);
                return Ok(left.map(|_| item).ok_or(Refusal::TooLarge));
            };
            if size <= *budget {
                items.push(item);
            }
            if missing > 1 {
                open.push((items, missing - 1));
                break;
            }
            item = Reply::Array(items);
        }
    }
}

/// Reads a line, and returns its first byte and the rest.
async fn read_line<'a>(
    from: &mut (impl AsyncBufRead + Unpin),
    line: &'a mut Vec<u8>,
) -> io::Result<(u8, &'a [u8])> {
    line.clear();
    if from.take(LINE_BYTES_MAX).read_until(b'\n', line).await? == 0 {
        return Err(io::Error::other("it closed the connection"));
    }
    match line.as_slice() {
        [kind, rest @ .., b'\r', b'\n'] => Ok((*kind, rest)),
        _ => Err(foreign()),
    }
}

/// Reads the bytes of a string. Unless it is to be kept, they are dropped.
async fn read_bulk(
    from: &mut (impl AsyncBufRead + Unpin),
    length: usize,
    keep: bool,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if keep {
        bytes = vec![0; length];
        from.read_exact(&mut bytes).await?;
    } else {
        tokio::io::copy_buf(&mut from.take(length as u64), &mut tokio::io::sink()).await?;
    }
    let mut end = [0; 2];
    from.read_exact(&mut end).await?;
    if end != *b"\r\n" {
        return Err(foreign());
    }
    Ok(bytes)
}

fn number<N: std::str::FromStr>(digits: &[u8]) -> io::Result<N> {
    let number = str::from_utf8(digits).ok().and_then(|it| it.parse().ok());
    number.ok_or_else(foreign)
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn foreign() -> io::Error {
    io::Error::other("its answer is not in the Redis protocol")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A connection that gets these answers, whatever it sends.
    pub(in crate::redis) fn answering(answers: &'static str) -> Connection {
        let socket = tokio::io::join(answers.as_bytes(), tokio::io::sink());
        Connection {
            socket: BufReader::new(Box::new(socket)),
            address: String::new(),
            timeout: Duration::from_mins(1),
        }
    }

    #[tokio::test]
    async fn replies_of_every_kind_are_read() {
        let mut bytes =
            &b"*4\r\n:-7\r\n*2\r\n$-1\r\n*0\r\n+OK\r\n$3\r\n\xff\r\n\r\n-ERR no\r\n"[..];
        let expected = Reply::Array(vec![
            Reply::Integer(-7),
            Reply::Array(vec![Reply::Nil, Reply::Array(Vec::new())]),
            Reply::Text("OK".into()),
            Reply::Bytes(b"\xff\r\n".to_vec()),
        ]);
        assert_eq!(read(&mut bytes, &mut 1000).await.unwrap(), Ok(expected));
        let refused = read(&mut bytes, &mut 1000).await.unwrap();
        assert_eq!(refused, Err(Refusal::Error("ERR no".into())));
    }

    #[tokio::test]
    async fn a_reply_that_does_not_fit_is_dropped_and_the_next_one_is_read() {
        let text = format!("*2\r\n*1\r\n$200\r\n{}\r\n:1\r\n:2\r\n", "x".repeat(200));
        let (mut bytes, mut budget) = (text.as_bytes(), 200);
        let first = read(&mut bytes, &mut budget).await.unwrap();
        assert_eq!((first, budget), (Err(Refusal::TooLarge), 200));
        let second = read(&mut bytes, &mut budget).await.unwrap();
        assert_eq!(second, Ok(Reply::Integer(2)));
        assert!(budget < 200);
    }

    #[tokio::test]
    async fn broken_replies_are_errors() {
        let deep = "*1\r\n".repeat(DEPTH_MAX + 1) + ":1\r\n";
        for text in [
            "",
            "HTTP/1.1 400 Bad Request\r\n",
            "+OK\n",
            ":x\r\n",
            "$-2\r\n",
            "$5\r\nabc",
            "$1\r\nabc\r\n",
            "$18446744073709551615\r\nabc\r\n",
            "*00\r\n",
            "*9999999999\r\n:1\r\n",
            &deep,
        ] {
            assert!(
                read(&mut text.as_bytes(), &mut 1000).await.is_err(),
                "{text:?}"
            );
        }
    }
}
