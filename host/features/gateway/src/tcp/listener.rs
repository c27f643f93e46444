//! Accepts connections from a TCP port, or from within this process.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Once};

use hostd_files::system::is_own_peer;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{DuplexStream, duplex};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Mutex, mpsc};
use tokio_util::either::Either;

use crate::auth::canonical;

/// A connection, from either.
pub(crate) type Stream = Either<TcpStream, DuplexStream>;

/// Buffer in each direction of a connection within the process.
const PIPE_BYTES: usize = 64 << 10;

/// After two silent minutes the operating system checks that the client still exists.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(std::time::Duration::from_mins(2))
    .with_interval(std::time::Duration::from_secs(15));

/// Connections that may wait to be accepted. A client beyond them waits a second or more for a retransmission. The
/// system lowers this to its own limit, which is `net.core.somaxconn` on Linux.
const BACKLOG: u32 = 65_535;

/// As `TcpListener::bind`, whose backlog is only 128.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        // `[::]` means every address of the machine; the platform's default varies.
        SockRef::from(&socket).set_only_v6(false)?;
    }
    // A node that restarts gets its port although connections of the last process linger.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Whether the user that runs this node, or root, has made a connection from `from`.
pub(crate) fn is_from_owner(stream: &Stream, from: SocketAddr) -> bool {
    static EXPLAINED: Once = Once::new();
    if !from.ip().is_loopback() {
        return false;
    }
    let Either::Left(stream) = stream else {
        return true;
    };
    match stream
        .local_addr()
        .and_then(|local| is_own_peer(local, from))
    {
        // After a reset, the bytes of one user could still be read while the connection of another has the same ports.
        Ok(is_own) => is_own && stream.peer_addr().is_ok(),
        Err(error) => {
            EXPLAINED.call_once(|| {
                tracing::info!(%error, "the system does not tell who owns a local connection, so this node's user must log in too");
            });
            false
        }
    }
}

/// Yields connections.
#[derive(Clone, Debug)]
pub(crate) enum Listener {
    Port(Arc<TcpListener>),
    Process(Arc<Mutex<mpsc::Receiver<(DuplexStream, SocketAddr)>>>),
}

impl Listener {
    pub(crate) async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match self {
            Self::Port(listener) => {
                let (stream, from) = listener.accept().await?;
                // Answers are written whole, so there is no reason to wait for more bytes.
                let _ = stream.set_nodelay(true);
                // Finds clients that are gone without having closed the connection, even if they only listen.
                let _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
                Ok((Either::Left(stream), canonical(from)))
            }
            Self::Process(connections) => match connections.lock().await.recv().await {
                Some((stream, from)) => Ok((Either::Right(stream), from)),
                // All connectors are gone, so nobody can connect.
                None => std::future::pending().await,
            },
        }
    }
}

/// Connects clients within the process to a node's RESP and HTTP service.
#[derive(Clone, Debug)]
pub struct Connector(mpsc::Sender<(DuplexStream, SocketAddr)>);

impl Connector {
    pub(crate) fn new() -> (Self, Listener) {
        let (sender, receiver) = mpsc::channel(16);
        let listener = Listener::Process(Arc::new(Mutex::new(receiver)));
        (Self(sender), listener)
    }

    /// Opens a connection that seems to come from `from`. `None` if the node accepts no connections at present.
    pub fn connect(&self, from: SocketAddr) -> Option<DuplexStream> {
        let (near, far) = duplex(PIPE_BYTES);
        self.0.try_send((far, from)).ok()?;
        Some(near)
    }
}
