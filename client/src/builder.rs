//! Settings of a client, and its first connection. It must not know requests.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_pki::Credentials;
use hostd_protocol::{CallError, Failure, FailureCode};
use hostd_quic::Profile;

use crate::client::FOREVER;
use crate::cluster::Cluster;
use crate::node::Dialer;
use crate::{Client, failure};

/// Settings of a [`Client`]. Obtained from [`Client::builder`].
#[derive(Debug)]
pub struct Builder {
    servers: Vec<String>,
    credentials: Option<Credentials>,
    timeout: Duration,
    connect_timeout: Duration,
    attempt_timeout: Duration,
    endpoint: Option<quinn::Endpoint>,
    one_shot: bool,
}

impl Client {
    /// Settings of a new client.
    pub fn builder() -> Builder {
        Builder {
            servers: Vec::new(),
            credentials: None,
            timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_millis(1_500),
            attempt_timeout: Duration::from_millis(500),
            endpoint: None,
            one_shot: false,
        }
    }
}

impl Builder {
    /// Addresses of nodes, `host:port`. The client needs one that answers, and learns the others from it.
    #[must_use]
    pub fn servers<S: Into<String>>(mut self, servers: impl IntoIterator<Item = S>) -> Self {
        self.servers.extend(servers.into_iter().map(Into::into));
        self
    }

    /// The client's certificate, and the CA of the cluster's nodes.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// How long a call may take unless its options say otherwise. The default is 10 s. A large call gets a second more
    /// for each 64 KiB of its arguments.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(FOREVER);
        self
    }

    /// How long one address may take for the handshake before the client gives it up. The default is 1.5 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout.min(FOREVER);
        self
    }

    /// How long a node may take to answer before the client asks another one too. The default is 500 ms.
    #[must_use]
    pub fn attempt_timeout(mut self, attempt_timeout: Duration) -> Self {
        self.attempt_timeout = attempt_timeout.min(FOREVER);
        self
    }

    /// Connects through this endpoint instead of the client's own sockets. It must be able to reach every address.
    #[must_use]
    pub fn endpoint(mut self, endpoint: quinn::Endpoint) -> Self {
        self.endpoint = Some(endpoint);
        self
    }

    /// For a program that makes one call and ends. Writes carry a random idempotency key instead of a number in a session, which
    /// would take two more writes. [`connect`](Self::connect) returns at once, and the first call connects.
    #[must_use]
    pub fn one_shot(mut self) -> Self {
        self.one_shot = true;
        self
    }

    /// Connects to the first server that answers.
    ///
    /// Fails with `unauthenticated` if a server answers and one side refuses the other's certificate, with `unsupported` if it
    /// runs a hostd before 0.7, and with `unreachable` if none answers within the timeout.
    // Boxed and not inlined, so that it is compiled here and not again in every program.
    #[inline(never)]
    pub fn connect(self) -> BoxFuture<'static, Result<Client, CallError>> {
        Box::pin(async move {
            let Some(credentials) = &self.credentials else {
                return Err(failure::setup("a client needs credentials"));
            };
            if self.servers.is_empty() {
                return Err(failure::setup("a client needs the address of a server"));
            }
            if self.servers.iter().any(|address| address.contains("://")) {
                return Err(failure::setup(
                    "this client speaks QUIC, which an HTTP proxy does not pass on; in place of a URL, write host:port of a node",
                ));
            }
            if let Some(bad) = self.servers.iter().find(|address| !address.contains(':')) {
                return Err(failure::setup(format!(
                    "{bad:?} is not an address; write host:port, such as {}",
                    hostd_protocol::DEFAULT_ADDRESS
                )));
            }
            let tls = credentials.client_config().map_err(|error| {
                CallError::from(Failure::new(
                    FailureCode::Unauthenticated,
                    error.to_string(),
                ))
            })?;
            let dialer = Dialer::new(
                hostd_quic::client_config(tls, Profile::Client),
                self.connect_timeout,
                self.endpoint.clone(),
            );
            let cluster = Cluster::new(
                dialer,
                self.servers.clone(),
                self.attempt_timeout,
                !self.one_shot,
            );
            Client::start(Arc::new(cluster), self.timeout, self.one_shot).await
        })
    }
}
