//! The client of a TCP connection, before it is known which protocol it speaks.
//!
//! It must not know the protocols.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use hostd_pki::ServerNames;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::Caller;
use crate::admission::ConnectionPermit;

/// The client of a TCP connection.
#[derive(Clone, Debug)]
pub(crate) struct TcpClient {
    pub(crate) from: SocketAddr,
    /// Who it is by its certificate, if it has one.
    pub(crate) certificate: Option<Caller>,
    /// Its permit.
    pub(crate) permit: Arc<ConnectionPermit>,
    /// Whether the kernel confirms that the user who runs this node, or root, has made the connection.
    pub(crate) is_owner: bool,
    /// Whether a password or token may come over the connection; see [`Require::TlsForSecrets`](crate::Require::TlsForSecrets).
    pub(crate) takes_secrets: bool,
    /// Whether it shows that it comes through a proxy, trusted or not.
    pub(crate) is_forwarded: bool,
    /// Whether it asks for a site: at the port of sites, or by the host name of one.
    pub(crate) is_site: bool,
    /// Whether its own TLS ends at this node, and not at a proxy.
    pub(crate) has_direct_tls: bool,
    /// The names in the node's certificates when the client connected.
    pub(crate) server_names: Arc<ServerNames>,
}

impl TcpClient {
    /// Notes that a proxy speaks for `client`, which `is_alone` on the connection or shares it with others.
    pub(crate) fn forward_for(&mut self, client: SocketAddr, is_alone: bool) {
        self.is_forwarded = true;
        if client != self.from {
            self.from = client;
            self.permit = self.permit.for_client(client.ip(), is_alone);
            if let Some(certificate) = &mut self.certificate {
                certificate.from = client;
            }
        }
    }
}

/// Takes the end of a TLS stream without `close_notify` for an ordinary end. Many clients send none before they close their
/// side, and HTTP and RESP notice themselves if a request is cut off.
pub(crate) fn plain_end(read: io::Result<()>) -> io::Result<()> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        other => other,
    }
}

/// What a connection can be read from and written to.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}
