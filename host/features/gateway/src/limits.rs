//! Limits on what clients may use of a node. `docs/reference/limits.md` lists them with their reasons. It must not know how
//! they are kept.

use std::time::Duration;

/// Bytes of a request besides its arguments: names, lengths and identifiers.
pub(crate) const ENVELOPE_BYTES: usize = 64 << 10;

/// Limits on what clients may use. Beyond them requests are refused with `overloaded` or `too_large`, and connections
/// are closed with a reason.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Connections of clients over TCP. Each is an open file, and so are up to 96 more that are being refused or closed.
    pub connections_max: usize,
    /// Connections of clients over QUIC, which need far more memory. Too many of one kind do not keep out the other.
    pub quic_connections_max: usize,
    /// Bytes of memory for clients: requests from their first byte on, answers until they are read, transactions,
    /// watches and subscriptions.
    pub memory_bytes_max: usize,
    /// Calls in progress over QUIC, RESP and WebSockets. Further ones wait in their own connection, not in the log's queue, where
    /// they would delay all clients.
    pub calls_max: usize,
    /// Bytes of one request, encoded. The service has a limit of its own for arguments, which operators can raise up to this.
    pub request_bytes_max: usize,
    /// A request that is too large is read to its end and dropped up to this size, so that its connection stays usable.
    /// After a larger one the connection is closed.
    pub skip_bytes_max: usize,
    /// Bytes of unread answers from which on no more requests are read from a connection.
    pub backlog_bytes_max: usize,
    /// A client that reads its answers, or sends the rest of a request, at less than 1 KiB a second for this long is
    /// disconnected.
    pub stall_timeout: Duration,
    /// A TLS or QUIC handshake that takes longer is aborted.
    pub handshake_timeout: Duration,
    /// Bytes of a line over TCP: an inline command of RESP, or an HTTP request line.
    pub line_bytes_max: usize,
    /// A TCP connection is closed after it has sent nothing for this long.
    pub idle_timeout: Duration,
    /// An HTTP connection is closed if a request's header takes longer to arrive.
    pub header_timeout: Duration,
    /// The reply to a write is held at most for this time, while the blocked clients that it has woken are served.
    pub hold_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let arguments = hostd_protocol::Limits::info("arguments_bytes_max");
        let arguments = arguments.map_or(0, |info| info.max);
        Self {
            connections_max: 32_768,
            quic_connections_max: 4_096,
            memory_bytes_max: 384 << 20,
            calls_max: 16_384,
            request_bytes_max: arguments as usize + ENVELOPE_BYTES,
            skip_bytes_max: 256 << 20,
            backlog_bytes_max: 1 << 20,
            stall_timeout: Duration::from_secs(30),
            handshake_timeout: Duration::from_secs(5),
            line_bytes_max: 64 << 10,
            idle_timeout: Duration::from_mins(10),
            header_timeout: Duration::from_secs(10),
            hold_timeout: Duration::from_millis(500),
        }
    }
}
