//! The client of a TCP connection, before it is known which protocol it speaks.
//!
//! It must not know the protocols.

use std::net::SocketAddr;
use std::sync::Arc;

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
}

/// What a connection can be read from and written to.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}
