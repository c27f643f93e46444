//! A web application on any system, and its clients over HTTP/1.1.
//!
//! The clients share the cores with the servers. So their requests are made before the load, and they read only the status and the length
//! of an answer.

use std::io::Write;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::http::response;
use super::wire::Wire;
use crate::comparison::{self, Case};
use crate::load::{self, Pipeline};
use crate::options::Timing;
use crate::random::Random;
use crate::sample::Sample;

/// The value of the header `host`.
pub(crate) const HOST: &str = "localhost";

/// Requests that are made for each second of a load. A faster system gets some twice.
const REQUESTS_PER_SECOND: f64 = 20_000.0;

/// A request that any system can get.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// What follows the [`Site::prefix`].
    pub(crate) path: String,
    /// `Some` for POST.
    pub(crate) body: Option<String>,
}

impl Request {
    pub(crate) fn get(path: String) -> Self {
        Self { path, body: None }
    }
}

/// Makes random requests.
pub(crate) type Workload<'a> = &'a dyn Fn(&mut Random) -> Request;

/// The servers of an application.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    /// The name in the tables.
    pub(crate) name: String,
    pub(crate) is_hostd: bool,
    pub(crate) is_replicated: bool,
    /// The clients are spread evenly over these, as a load balancer would spread them.
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) pids: Vec<u32>,
    /// The start of every path.
    pub(crate) prefix: String,
    /// One for each user who has logged in. Client N is user N, and they repeat if there are more clients.
    pub(crate) tokens: Vec<String>,
}

impl Site {
    /// Sends one request as this client. Returns the status and the JSON of a successful answer.
    pub(crate) async fn ask(&self, client: usize, request: &Request) -> Result<(u16, Value)> {
        let (status, body) = self.fetch(client, request).await?;
        let json = serde_json::from_slice(&body).with_context(|| self.describe(request))?;
        Ok((status, json))
    }

    /// Sends one request as this client. Returns the status and the body of a successful answer.
    pub(crate) async fn fetch(&self, client: usize, request: &Request) -> Result<(u16, Vec<u8>)> {
        let mut wire = self.connect(client).await?;
        wire.unsent = self.encode(client, request)?;
        wire.flush().await?;
        let parse = |status, parts: &[&[u8]]| {
            check(status, parts)?;
            anyhow::Ok((status, parts.concat()))
        };
        let answer = wire.read(|bytes| response(bytes, parse)).await?;
        answer.with_context(|| self.describe(request))
    }

    fn describe(&self, request: &Request) -> String {
        format!("{}{} on {}", self.prefix, request.path, self.name)
    }

    async fn connect(&self, client: usize) -> Result<Wire> {
        let address = self.addresses[client % self.addresses.len()];
        Wire::open(&address.into(), None).await
    }

    pub(super) fn encode(
        &self,
        client: usize,
        Request { path, body }: &Request,
    ) -> Result<Vec<u8>> {
        let method = if body.is_some() { "POST" } else { "GET" };
        let mut bytes = Vec::with_capacity(256);
        write!(
            bytes,
            "{method} {}{path} HTTP/1.1\r\nhost: {HOST}\r\n",
            self.prefix
        )?;
        if let Some(user) = client.checked_rem(self.tokens.len()) {
            write!(bytes, "authorization: Token {}\r\n", self.tokens[user])?;
        }
        match body {
            Some(body) => {
                let length = body.len();
                write!(
                    bytes,
                    "content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
                )?;
            }
            None => bytes.extend(b"\r\n"),
        }
        Ok(bytes)
    }
}

/// Sends a request to all sites as this client, and fails unless their answers are equal after `normalise`.
pub(crate) async fn compare_answers(
    sites: &[Site],
    client: usize,
    request: &Request,
    normalise: impl Fn(&mut Value),
) -> Result<()> {
    let mut first = None;
    for site in sites {
        let (status, mut json) = site.ask(client, request).await?;
        normalise(&mut json);
        let answer = format!("{status} {json}");
        let (name, expected) = first.get_or_insert_with(|| (&site.name, (status, json.clone())));
        ensure!(
            *expected == (status, json),
            "the answers to {request:?} differ.\n{name}: {} {}\n{}: {answer}",
            expected.0,
            expected.1,
            site.name
        );
    }
    Ok(())
}

fn check(status: u16, body: &[&[u8]]) -> Result<()> {
    ensure!(
        (200..300).contains(&status),
        "status {status}: {}",
        String::from_utf8_lossy(&body.concat())
    );
    Ok(())
}

/// Clients of a site, which each wait for their answer.
pub(crate) struct Visit<'a> {
    pub(crate) site: &'a Site,
    pub(crate) clients: usize,
    /// Their requests a second. Without it, each sends the next one at once.
    pub(crate) rate: Option<u32>,
    pub(crate) workload: Workload<'a>,
}

impl Case for Visit<'_> {
    fn load(&self) -> String {
        let rate = self.rate.map(|rate| format!(" at {rate}/s"));
        format!("{}×1{}", self.clients, rate.unwrap_or_default())
    }

    fn system(&self) -> String {
        self.site.name.clone()
    }

    fn is_compared_with(&self, other: &Self) -> bool {
        let (own, other) = (self.site, other.site);
        self.rate.is_none()
            && own.is_hostd
            && !other.is_hostd
            && own.is_replicated == other.is_replicated
    }

    async fn sample(&self, timing: Timing) -> Result<Sample> {
        let seconds = (timing.warmup + timing.duration).as_secs_f64();
        let each = (REQUESTS_PER_SECOND * seconds) as usize / self.clients + 1;
        let (mut random, mut clients) = (Random::fresh(), Vec::new());
        for client in 0..self.clients {
            let requests =
                (0..each).map(|_| self.site.encode(client, &(self.workload)(&mut random)));
            clients.push(Client {
                requests: requests.collect::<Result<_>>()?,
                sent: 0,
                wire: self.site.connect(client).await?,
            });
        }
        let pids = &self.site.pids;
        match self.rate {
            Some(rate) => comparison::measure(pids, load::run_at_rate(clients, rate, timing)).await,
            None => comparison::measure(pids, load::run_pipelines(clients, 1, timing)).await,
        }
    }
}

struct Client {
    requests: Vec<Vec<u8>>,
    sent: usize,
    wire: Wire,
}

impl Pipeline for Client {
    async fn send(&mut self, requests: usize) -> Result<()> {
        for _ in 0..requests {
            self.wire
                .unsent
                .extend(&self.requests[self.sent % self.requests.len()]);
            self.sent += 1;
        }
        self.wire.flush().await
    }

    async fn receive(&mut self) -> Result<Result<()>> {
        self.wire.read(|bytes| response(bytes, check)).await
    }
}

#[cfg(test)]
mod tests {
    use super::super::resp::tests::saying;
    use super::*;

    #[tokio::test]
    async fn answers_must_succeed_with_the_same_status_and_json() {
        const FIRST: &str = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n[1,2]";
        for (second, problem) in [
            (
                "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\n[1,\r\n3\r\n 2]\r\n0\r\n\r\n",
                None,
            ),
            (
                "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n[2,1]",
                Some("differ"),
            ),
            (
                "HTTP/1.1 201 Created\r\ncontent-length: 5\r\n\r\n[1,2]",
                Some("differ"),
            ),
            (
                "HTTP/1.1 503 Busy\r\ncontent-length: 5\r\n\r\n[1,2]",
                Some("status 503"),
            ),
        ] {
            let sites = [saying(FIRST).await, saying(second).await].map(|address| Site {
                addresses: vec![address],
                ..Site::default()
            });
            let compared = compare_answers(&sites, 0, &Request::get("/".to_owned()), |_| ()).await;
            match (compared, problem) {
                (Ok(()), None) => {}
                (Err(error), Some(problem)) if format!("{error:#}").contains(problem) => {}
                other => panic!("{second}: {other:?}"),
            }
        }
    }
}
