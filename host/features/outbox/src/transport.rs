//! What a sender needs of the network. The simulator and tests replace it. It must not know about retries.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use hostd_protocol::outbox::{Endpoint, Header, HttpResponse};

pub(crate) const USER_AGENT: &str = concat!("hostd/", env!("CARGO_PKG_VERSION"));

/// Makes the clients of endpoints.
pub trait Transport: Send + Sync {
    /// A client with connections of its own. After an error, which is a line for operators, the requests wait.
    fn client(&self, settings: ClientSettings) -> BoxFuture<'static, Result<Client, String>>;

    /// As [`Transport::client`], for a transport that knows when it has sent nothing. By default, every failed attempt may have
    /// been sent.
    fn typed_client(
        &self,
        settings: ClientSettings,
    ) -> BoxFuture<'static, Result<TypedClient, String>> {
        let typed = |client: Client| -> TypedClient {
            Arc::new(move |attempt| client(attempt).map_err(AttemptError::MaybeSent).boxed())
        };
        self.client(settings).map_ok(typed).boxed()
    }
}

/// Makes one attempt, which sends the request once at most.
///
/// Dropping the future aborts it, which the sender does at the endpoint's timeout. An error says why there
/// is no response. Plugins can see it, so it has no URL and no header.
pub type Client =
    Arc<dyn Fn(Attempt) -> BoxFuture<'static, Result<HttpResponse, String>> + Send + Sync>;

/// A [`Client`] whose errors say whether the request was sent.
pub type TypedClient =
    Arc<dyn Fn(Attempt) -> BoxFuture<'static, Result<HttpResponse, AttemptError>> + Send + Sync>;

/// Why an attempt has no response. The texts are like the errors of a [`Client`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptError {
    /// No byte of the request has left this node.
    NotSent(String),
    /// The request may have arrived.
    MaybeSent(String),
}

impl From<AttemptError> for String {
    fn from(error: AttemptError) -> Self {
        let (AttemptError::NotSent(message) | AttemptError::MaybeSent(message)) = error;
        message
    }
}

/// [`Transport::client`] of a transport that implements [`Transport::typed_client`].
pub(crate) fn untyped(
    typed: BoxFuture<'static, Result<TypedClient, String>>,
) -> BoxFuture<'static, Result<Client, String>> {
    let untyped = |client: TypedClient| -> Client {
        Arc::new(move |attempt| client(attempt).map_err(String::from).boxed())
    };
    typed.map_ok(untyped).boxed()
}

/// What a client is made from. It has no `Debug`, because it can have a private key.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientSettings {
    /// The endpoint.
    pub endpoint: Arc<Endpoint>,
    /// The content of the file [`Endpoint::client_certificate`].
    pub client_certificate: Option<String>,
}

/// An HTTP request, ready to be sent. It has no `Debug`, because its URL and its headers can be secret.
#[derive(Clone)]
pub struct Attempt {
    /// In capitals.
    pub method: String,
    /// One of the endpoint's URLs, followed by the request's path.
    pub url: String,
    /// All headers but those of the connection.
    pub headers: Vec<Header>,
    /// The body.
    pub body: Bytes,
}

/// The transport of a node that must not use the network. All requests wait.
#[derive(Clone, Copy, Debug)]
pub struct Offline;

impl Transport for Offline {
    fn client(&self, _: ClientSettings) -> BoxFuture<'static, Result<Client, String>> {
        Box::pin(async { Err("this node was started without a transport for HTTP".into()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes on the error of a proxy behind which the request may have run.
    struct Untyped;

    impl Transport for Untyped {
        fn client(&self, _: ClientSettings) -> BoxFuture<'static, Result<Client, String>> {
            let client: Client = Arc::new(|_| Box::pin(async { Err("cannot connect".into()) }));
            Box::pin(async { Ok(client) })
        }
    }

    #[tokio::test]
    async fn an_error_without_a_type_may_have_been_sent() {
        let settings = ClientSettings {
            endpoint: Arc::new(Endpoint::new("hook", Vec::new())),
            client_certificate: None,
        };
        let attempt = Attempt {
            method: "POST".into(),
            url: String::new(),
            headers: Vec::new(),
            body: Bytes::new(),
        };
        let result = Untyped.typed_client(settings).await.unwrap()(attempt).await;
        assert_eq!(
            result.unwrap_err(),
            AttemptError::MaybeSent("cannot connect".into())
        );
    }
}
