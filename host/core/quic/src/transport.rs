//! Settings of hostd's QUIC connections: timeouts, windows, datagram sizes.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use quinn::congestion::CubicConfig;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    AckFrequencyConfig, AsyncUdpSocket, ClientConfig, Connection, Endpoint, EndpointConfig,
    IdleTimeout, MtuDiscoveryConfig, ServerConfig, TokioRuntime, TransportConfig, VarInt,
};
use rustls::pki_types::CertificateDer;
use socket2::{Domain, Protocol, Socket, Type};

use crate::Ended;

/// The server name of all connections. QUIC requires one; hostd checks certificates without it.
pub const SERVER_NAME: &str = "hostd";

/// A connection is closed after nothing has arrived for this long.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Interval of keep-alive packets on an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Round trip time that is assumed before one is measured. It decides when a lost first packet is sent again, and so
/// how long it takes to connect through a lossy network. Nodes are usually near each other.
const INITIAL_RTT: Duration = Duration::from_millis(2);

/// Bytes in flight on one stream: 40 MB/s over a round trip of 100 ms.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// Bytes in flight on one connection of a client.
const CLIENT_WINDOW_BYTES: u32 = 8 << 20;

/// Bytes in flight on one connection of a peer: entries, snapshots and forwarded requests.
const PEER_WINDOW_BYTES: u32 = 32 << 20;

/// Streams that a client may have open: a few for calls, and one for each watch. The gateway limits their memory.
const CLIENT_STREAMS: u32 = 4 + 4096;

/// Streams that a peer may have open.
const PEER_STREAMS: u32 = 64;

/// The largest datagram, where probing shows that the path allows it. quinn gives the kernel up to ten datagrams in one
/// send. Beyond 65 507 bytes that send fails, and all ten are lost.
const DATAGRAM_BYTES_MAX: u16 = 6500;

/// Bytes that may be in flight before the first is acknowledged: ten large datagrams. quinn's default of 12 000 is two,
/// so a single probe of the path's limit would delay everything else. Much more overflows the queue of a slow link.
const INITIAL_WINDOW_BYTES: u64 = 64 << 10;

/// Packets that one ACK covers (draft-ietf-quic-ack-frequency). With QUIC's default of two, a third of the packets between
/// a caller and a node only acknowledge. It must stay small: a sender whose congestion window has fewer packets, as after
/// heavy loss, waits 25 ms for each ACK.
const PACKETS_PER_ACK: u32 = 4;

/// The slowest link that time limits allow for: 0.5 Mbit/s.
const BYTES_PER_SECOND_MIN: u32 = 64 << 10;

/// How long so many bytes take on the slowest link. Time limits are this much longer, or a large message would be given
/// up and sent again, and never arrive.
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / BYTES_PER_SECOND_MIN
}

const _: () = assert!(DATAGRAM_BYTES_MAX as usize * 10 <= 65_507);

/// Size of the kernel's buffers, for bursts. The kernel grants up to `net.core.rmem_max`.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The purpose of an outgoing connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// A client dials a node.
    Client,
    /// A node dials a node.
    Peer,
}

fn transport(streams: u32, window_bytes: u32) -> Arc<TransportConfig> {
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(DATAGRAM_BYTES_MAX);
    let mut congestion = CubicConfig::default();
    congestion.initial_window(INITIAL_WINDOW_BYTES);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(PACKETS_PER_ACK - 1))
        // A gap is reported at once, as without the extension.
        .reordering_threshold(VarInt::from_u32(1));
    let mut config = TransportConfig::default();
    config
        .ack_frequency_config(Some(acks))
        .congestion_controller_factory(Arc::new(congestion))
        .max_concurrent_bidi_streams(VarInt::from_u32(streams))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .max_idle_timeout(Some(
            IdleTimeout::try_from(IDLE_TIMEOUT).expect("seconds fit into a QUIC integer"),
        ))
        .keep_alive_interval(Some(KEEP_ALIVE))
        .initial_rtt(INITIAL_RTT)
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        .receive_window(VarInt::from_u32(window_bytes))
        .send_window(u64::from(window_bytes))
        // Otherwise quinn finishes one stream's data before it looks at priorities, and heartbeats wait behind entries.
        .send_fairness(true)
        .mtu_discovery_config(Some(mtu));
    Arc::new(config)
}

/// Settings for incoming connections. The other side is known only after the handshake, so they are those of a client
/// until [`credit_peer`] raises them.
///
/// The accept loop decides when a client must prove its address before the handshake (`Incoming::retry`).
///
/// # Panics
/// When `tls` lacks TLS 1.3 with AES-128-GCM, which QUIC needs.
pub fn server_config(tls: rustls::ServerConfig) -> ServerConfig {
    let crypto = QuicServerConfig::try_from(tls).expect("TLS 1.3 with AES-128-GCM");
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config
        .transport_config(transport(CLIENT_STREAMS, CLIENT_WINDOW_BYTES))
        .migration(false)
        .max_incoming(1024)
        // Handshakes are small, and nobody may send data before.
        .incoming_buffer_size(64 << 10)
        .incoming_buffer_size_total(16 << 20);
    config
}

/// Settings for outgoing connections.
///
/// # Panics
/// When `tls` lacks TLS 1.3 with AES-128-GCM, which QUIC needs.
pub fn client_config(tls: rustls::ClientConfig, profile: Profile) -> ClientConfig {
    let crypto = QuicClientConfig::try_from(tls).expect("TLS 1.3 with AES-128-GCM");
    let mut config = ClientConfig::new(Arc::new(crypto));
    config.transport_config(match profile {
        // A node opens no stream towards a client.
        Profile::Client => transport(0, CLIENT_WINDOW_BYTES),
        Profile::Peer => transport(PEER_STREAMS, PEER_WINDOW_BYTES),
    });
    config
}

/// Raises the limits of an incoming connection to those of a node.
pub fn credit_peer(connection: &Connection) {
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(PEER_STREAMS));
    connection.set_receive_window(VarInt::from_u32(PEER_WINDOW_BYTES));
    connection.set_send_window(u64::from(PEER_WINDOW_BYTES));
}

/// Opens a UDP socket for connections in both directions; with `server`, it also listens.
///
/// Must be called on a tokio runtime.
pub fn bind(address: SocketAddr, server: Option<ServerConfig>) -> io::Result<Endpoint> {
    let socket = socket(address)?;
    #[cfg(unix)]
    return bind_abstract(
        crate::socket::Socket::new(socket, DATAGRAM_BYTES_MAX)?,
        server,
    );
    #[cfg(not(unix))]
    return Endpoint::new(endpoint_config(), server, socket, Arc::new(TokioRuntime));
}

/// As [`bind`], on another socket than one of the operating system.
pub fn bind_abstract(
    socket: Arc<dyn AsyncUdpSocket>,
    server: Option<ServerConfig>,
) -> io::Result<Endpoint> {
    Endpoint::new_with_abstract_socket(endpoint_config(), server, socket, Arc::new(TokioRuntime))
}

/// Connects to a node.
pub async fn connect(
    endpoint: &Endpoint,
    config: ClientConfig,
    address: SocketAddr,
) -> Result<Connection, Ended> {
    endpoint
        .connect_with(config, address, SERVER_NAME)
        .map_err(|error| Ended::Lost(error.to_string()))?
        .await
        .map_err(|error| Ended::new(&error))
}

/// The ALPN protocol that the handshake has chosen.
pub fn protocol(connection: &Connection) -> Option<Vec<u8>> {
    let handshake = connection.handshake_data()?;
    handshake
        .downcast::<quinn::crypto::rustls::HandshakeData>()
        .ok()?
        .protocol
}

/// The other side's certificate, which the handshake has verified.
pub fn certificate(connection: &Connection) -> Option<CertificateDer<'static>> {
    let chain = connection.peer_identity()?;
    let chain = chain.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    chain.into_iter().next()
}

fn endpoint_config() -> EndpointConfig {
    let mut config = EndpointConfig::default();
    config
        .max_udp_payload_size(DATAGRAM_BYTES_MAX)
        .expect("at least the 1200 bytes of RFC 9000");
    config
}

fn socket(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        // `[::]` means every address of the machine; the platform's default varies.
        socket.set_only_v6(false)?;
    }
    for result in [
        socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES),
        socket.set_send_buffer_size(SOCKET_BUFFER_BYTES),
    ] {
        if let Err(error) = result {
            tracing::debug!(%error, "the kernel keeps its default for the socket's buffers");
        }
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}
