//! An endpoint for the outbox, in this process. It shares the cores with the servers, so it reads no more of HTTP/1.1 than
//! the length of a body.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The numbers with which the bodies of requests begin.
type Arrivals = Arc<Mutex<HashSet<u64>>>;

/// Answers every request at once, until it is dropped.
#[derive(Debug)]
pub(crate) struct Mock {
    /// Where it listens.
    pub(crate) url: String,
    arrivals: Arrivals,
    _server: JoinSet<()>,
}

impl Mock {
    pub(crate) async fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let arrivals = Arrivals::default();
        let (noted, mut server) = (Arc::clone(&arrivals), JoinSet::new());
        server.spawn(async move {
            // A connection that fails shows as a request that is missing.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, Arc::clone(&noted)));
            }
        });
        Ok(Self {
            url,
            arrivals,
            _server: server,
        })
    }

    /// The number of different requests since the last call.
    pub(crate) fn take_arrivals(&self) -> usize {
        self.arrivals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .drain()
            .count()
    }
}

async fn serve(stream: TcpStream, arrivals: Arrivals) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let (mut line, mut body) = (String::new(), Vec::new());
    while stream.read_line(&mut line).await? > 0 {
        if let Some(length) = line.strip_prefix("content-length:") {
            body.resize(length.trim().parse()?, 0);
        } else if line == "\r\n" {
            stream.read_exact(&mut body).await?;
            let number = str::from_utf8(&body)?.split(' ').next();
            let arrival = number.context("no body")?.parse()?;
            (arrivals.lock().unwrap_or_else(PoisonError::into_inner)).insert(arrival);
            stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                .await?;
        }
        line.clear();
    }
    Ok(())
}
