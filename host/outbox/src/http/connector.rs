//! Opens an endpoint's connections.

use std::error::Error;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::outbox::Endpoint;
use hyper::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tower_service::Service;

use super::resolver::Resolver;

/// The longest time for a connection with its handshake. After it, the next URL has its turn.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The silence after which TCP checks a connection.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The pool lets a connection go on opening when its attempt has got another one. So these have limits of their own.
#[derive(Clone)]
pub(super) struct Connector {
    https: HttpsConnector<HttpConnector<Resolver>>,
    opening: Arc<Semaphore>,
}

impl Connector {
    pub(super) fn new(endpoint: &Endpoint, tls: ClientConfig, resolver: Resolver) -> Self {
        let mut tcp = HttpConnector::new_with_resolver(resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        // It is divided among the addresses of a name, so that a dead one leaves time for the others.
        let timeout = Duration::from_millis(endpoint.timeout_ms);
        tcp.set_connect_timeout(Some(timeout.min(CONNECT_TIMEOUT)));
        let https = HttpsConnectorBuilder::new().with_tls_config(tls);
        Self {
            https: https
                .https_or_http()
                .enable_all_versions()
                .wrap_connector(tcp),
            opening: Arc::new(Semaphore::new(endpoint.concurrency as usize)),
        }
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<TokioIo<TcpStream>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.https.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let mut connector = self.clone();
        let connect = async move {
            let _permit = connector.opening.acquire().await?;
            connector.https.call(uri).await
        };
        Box::pin(async move {
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
            connected.map_err(|_| format!("no connection within {CONNECT_TIMEOUT:?}"))?
        })
    }
}
