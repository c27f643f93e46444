//! An endpoint for the outbox, in this process. It shares the cores with the servers, so it reads no more of HTTP/1.1 than
//! the length of a body.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The number with which a request's body begins, and when it arrived.
pub(crate) type Arrival = (u64, Instant);

type Arrivals = Arc<Mutex<Vec<Arrival>>>;

/// Answers every request at once, until it is dropped.
#[derive(Debug)]
pub(crate) struct Mock {
    /// Where it listens.
    pub(crate) url: String,
    arrivals: Arrivals,
    _server: JoinSet<()>,
}

impl Mock {
    /// Starts one that answers with this status, such as `200 OK`.
    pub(crate) async fn start(status: &str) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
        let arrivals = Arrivals::default();
        let (noted, mut server) = (Arc::clone(&arrivals), JoinSet::new());
        server.spawn(async move {
            // A connection that fails shows as a request that is missing or repeated.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, response.clone(), Arc::clone(&noted)));
            }
        });
        Ok(Self {
            url,
            arrivals,
            _server: server,
        })
    }

    /// The requests since the last call, in the order of their arrival.
    pub(crate) fn take_arrivals(&self) -> Vec<Arrival> {
        std::mem::take(&mut self.arrivals.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn serve(stream: TcpStream, response: String, arrivals: Arrivals) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    let (mut line, mut body) = (String::new(), Vec::new());
    while stream.read_line(&mut line).await? > 0 {
        if let Some(length) = line.strip_prefix("content-length:") {
            body.resize(length.trim().parse()?, 0);
        } else if line == "\r\n" {
            stream.read_exact(&mut body).await?;
            let number = str::from_utf8(&body)?.split(' ').next();
            let arrival = (number.context("no body")?.parse()?, Instant::now());
            (arrivals.lock().unwrap_or_else(PoisonError::into_inner)).push(arrival);
            stream.write_all(response.as_bytes()).await?;
        }
        line.clear();
    }
    Ok(())
}
