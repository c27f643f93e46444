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
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::sync::Semaphore;
use tower_service::Service;

use super::error::describe;
use super::proxy::ProxyRules;
use super::resolver::Resolver;
use super::stream::Stream;

/// The longest time for a connection with its handshake. After it, the next URL has its turn.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The silence after which TCP checks a connection.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// The pool lets a connection go on opening when its attempt has got another one. So these have limits of their own.
#[derive(Clone)]
pub(super) struct Connector {
    https: HttpsConnector<Dialer>,
    opening: Arc<Semaphore>,
}

impl Connector {
    pub(super) fn new(
        endpoint: &Endpoint,
        tls: ClientConfig,
        resolver: Resolver,
        proxy: Arc<ProxyRules>,
    ) -> Self {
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
                .wrap_connector(Dialer { tcp, proxy }),
            opening: Arc::new(Semaphore::new(endpoint.concurrency as usize)),
        }
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<TokioIo<Stream>>;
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

/// Opens what TLS runs over: a connection to the host, or a tunnel through the proxy.
#[derive(Clone)]
struct Dialer {
    tcp: HttpConnector<Resolver>,
    proxy: Arc<ProxyRules>,
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Stream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { mut tcp, proxy } = self.clone();
        Box::pin(async move {
            let Some(proxy) = proxy.proxy_for(&uri)? else {
                return Ok(TokioIo::new(Stream(tcp.call(uri).await?.into_inner())));
            };
            let mut tunnel = Tunnel::new(proxy.uri.clone(), tcp);
            if let Some(authorization) = &proxy.authorization {
                tunnel = tunnel.with_auth(authorization.clone());
            }
            let opened = tunnel.call(uri).await;
            let opened = opened.map_err(|error| describe("through HTTPS_PROXY", &error))?;
            Ok(TokioIo::new(Stream(opened.into_inner())))
        })
    }
}
