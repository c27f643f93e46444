//! Commands, and replies with their exact RESP types.

use std::fmt::{self, Display, Formatter};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use anyhow::{Context as _, Result, bail};
use cluster_tests::WAIT_TIMEOUT;

/// The name of a command and its arguments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Command {
    pub(crate) words: Vec<Vec<u8>>,
    /// How many of the arguments may be invalid.
    pub(crate) mistakes: usize,
}

impl Command {
    pub(crate) fn new(words: Vec<Vec<u8>>) -> Self {
        Self { words, mistakes: 0 }
    }

    /// A command whose words have no spaces.
    pub(crate) fn of(line: &str) -> Self {
        Self::new(line.split(' ').map(Into::into).collect())
    }

    /// A word in lower case, or the empty string if the command is shorter.
    pub(crate) fn word(&self, index: usize) -> String {
        let word = self.words.get(index).map_or(&[][..], Vec::as_slice);
        String::from_utf8_lossy(word).to_ascii_lowercase()
    }

    pub(crate) fn name(&self) -> String {
        self.word(0)
    }

    pub(crate) fn has(&self, word: &str) -> bool {
        (self.words.iter()).any(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(format!("*{}\r\n", self.words.len()).as_bytes());
        for word in &self.words {
            bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }
    }
}

/// As redis-cli reads it.
impl Display for Command {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        let words = self.words.iter().map(|word| {
            let text = word.escape_ascii().to_string();
            if text.is_empty() || text.contains([' ', '\\']) {
                format!("\"{text}\"")
            } else {
                text
            }
        });
        out.write_str(&words.collect::<Vec<_>>().join(" "))
    }
}

/// A reply, with the byte that begins its type in RESP.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reply {
    /// A type of one line. The nulls of RESP2 are such lines too.
    Line(u8, Vec<u8>),
    Bulk(u8, Vec<u8>),
    /// An array, a set, or the keys and values of a map in turns.
    Items(u8, Vec<Reply>),
}

impl Reply {
    /// The content of a line or a string.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Line(_, bytes) | Self::Bulk(_, bytes) => bytes,
            Self::Items(..) => &[],
        }
    }

    pub(crate) fn number(&self) -> Option<i64> {
        str::from_utf8(self.bytes()).ok()?.parse().ok()
    }

    pub(crate) fn items(&self) -> &[Reply] {
        match self {
            Self::Items(_, items) => items,
            _ => &[],
        }
    }

    pub(crate) fn items_mut(&mut self) -> &mut [Reply] {
        match self {
            Self::Items(_, items) => items,
            _ => &mut [],
        }
    }

    pub(crate) fn is_error(&self) -> bool {
        matches!(self, Self::Line(b'-', _))
    }

    fn read(from: &mut BufReader<TcpStream>) -> Result<Self> {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line)?;
        let [kind, rest @ .., b'\r', b'\n'] = &line[..] else {
            bail!("the connection ends with \"{}\"", line.escape_ascii());
        };
        let length = || anyhow::Ok(str::from_utf8(rest)?.parse::<usize>()?);
        Ok(match kind {
            b'$' | b'=' | b'!' if rest != b"-1" => {
                let mut bytes = vec![0; length()?];
                from.read_exact(&mut bytes)?;
                from.read_exact(&mut [0; 2])?;
                Self::Bulk(*kind, bytes)
            }
            b'*' | b'~' | b'%' | b'>' if rest != b"-1" => {
                let count = length()? * if *kind == b'%' { 2 } else { 1 };
                let items = (0..count).map(|_| Self::read(from));
                Self::Items(*kind, items.collect::<Result<_>>()?)
            }
            _ => Self::Line(*kind, rest.to_vec()),
        })
    }
}

impl Display for Reply {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        match self {
            Self::Line(kind, line) => write!(out, "{}{}", *kind as char, line.escape_ascii()),
            Self::Bulk(kind, text) => write!(out, "{}\"{}\"", *kind as char, text.escape_ascii()),
            Self::Items(kind, items) => {
                let items: Vec<_> = items.iter().map(ToString::to_string).collect();
                write!(out, "{}[{}]", *kind as char, items.join(", "))
            }
        }
    }
}

pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        stream.set_write_timeout(Some(WAIT_TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends the commands as one pipeline, and returns their replies.
    pub(crate) fn ask(&mut self, commands: &[Command]) -> Result<Vec<Reply>> {
        let mut bytes = Vec::new();
        for command in commands {
            command.encode(&mut bytes);
        }
        let mut stream = self.0.get_ref().try_clone()?;
        thread::scope(|scope| {
            // A server stops reading while its replies are not read. If writing fails, so does reading.
            scope.spawn(move || stream.write_all(&bytes));
            let reply = |command: &Command| {
                Reply::read(&mut self.0)
                    .with_context(|| format!("no reply to {:.200}", command.to_string()))
            };
            commands.iter().map(reply).collect()
        })
    }
}
