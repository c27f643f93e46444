//! A client of PostgreSQL's extended query protocol, for prepared statements that return one value.
//!
//! Unlike with pgbench, hostd and PostgreSQL get their calls from the same code, and the replies can be checked.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A server that takes longer for an answer counts as broken.
const ANSWER_WITHIN: Duration = Duration::from_mins(5);

/// A connection of the user `postgres`, whom the server trusts.
#[derive(Debug)]
pub(crate) struct Session {
    stream: BufReader<TcpStream>,
    unsent: Vec<u8>,
    /// Prepared statements. The index of one is its name.
    prepared: Vec<String>,
}

impl Session {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut session = Self {
            stream: BufReader::new(stream),
            unsent: Vec::new(),
            prepared: Vec::new(),
        };
        // StartupMessage of protocol 3.0.
        session.add(b"", b"\0\x03\0\0user\0postgres\0\0");
        session.exchange().await?;
        Ok(session)
    }

    /// Runs a statement as a transaction. Returns its value, which is empty if there is none.
    pub(crate) async fn query(&mut self, sql: &str, parameters: &[String]) -> Result<String> {
        let known = self.prepared.iter().position(|it| it == sql);
        let name = known.unwrap_or(self.prepared.len());
        if known.is_none() {
            self.add(b"P", format!("{name}\0{sql}\0\0\0").as_bytes());
            self.prepared.push(sql.to_owned());
        }
        // The unnamed portal, with parameters and results as text.
        let mut bind = format!("\0{name}\0\0\0").into_bytes();
        bind.extend((parameters.len() as u16).to_be_bytes());
        for parameter in parameters {
            bind.extend((parameter.len() as u32).to_be_bytes());
            bind.extend(parameter.as_bytes());
        }
        bind.extend([0, 0]);
        self.add(b"B", &bind);
        self.add(b"E", &[0; 5]);
        self.add(b"S", &[]);
        self.exchange().await
    }

    fn add(&mut self, tag: &[u8], body: &[u8]) {
        self.unsent.extend(tag);
        self.unsent.extend((body.len() as u32 + 4).to_be_bytes());
        self.unsent.extend(body);
    }

    async fn exchange(&mut self) -> Result<String> {
        self.stream.write_all(&self.unsent).await?;
        self.unsent.clear();
        let answer = timeout(ANSWER_WITHIN, self.read_until_ready()).await;
        answer.with_context(|| format!("no answer within {ANSWER_WITHIN:?}"))?
    }

    async fn read_until_ready(&mut self) -> Result<String> {
        let mut result = Ok(String::new());
        while let Ok(tag) = self.stream.read_u8().await {
            let mut body = vec![0; self.stream.read_u32().await?.saturating_sub(4) as usize];
            self.stream.read_exact(&mut body).await?;
            match tag {
                // DataRow: the number of columns and the length of the first come before its value.
                b'D' => {
                    result = Ok(String::from_utf8_lossy(body.get(6..).unwrap_or_default()).into());
                }
                b'E' => {
                    let fields = String::from_utf8_lossy(&body);
                    let message = fields.split('\0').find_map(|it| it.strip_prefix('M'));
                    result = Err(anyhow!(
                        "{}",
                        message.unwrap_or("an error without a message")
                    ));
                }
                b'Z' => return result,
                _ => {}
            }
        }
        result.and(Err(anyhow!("PostgreSQL closed the connection")))
    }
}
