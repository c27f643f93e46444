//! Issues certificates to new nodes: one request and one answer, over TLS with an ALPN of its own. The new node has a
//! join token in place of a certificate.

use std::io;
use std::sync::Arc;

use hostd_protocol::codec::{decode, encode};
use hostd_protocol::enroll::ENROLL_BYTES_MAX;
use hostd_protocol::{EnrollRequest, Failure, FailureCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tracing::debug;

use super::{Io, TcpClient};
use crate::Service;
use crate::context::Shared;

/// Answers one request and closes the connection.
pub(super) async fn serve<S: Service>(
    mut stream: impl Io,
    peer: &TcpClient,
    shared: &Arc<Shared<S>>,
) {
    let from = peer.from;
    let asked = timeout(shared.limits.handshake_timeout, read(&mut stream)).await;
    let answer = match asked {
        Ok(Ok(request)) if peer.permit.mark_busy() => shared.service.enroll(from, request).await,
        Ok(Ok(_)) => return,
        Ok(Err(error)) => Err(Failure::new(
            FailureCode::InvalidArgument,
            error.to_string(),
        )),
        Err(_) => return debug!(%from, "connection closed: a new node sent no request in time"),
    };
    let frame = encode(&answer);
    let told = timeout(shared.limits.stall_timeout, write(&mut stream, &frame));
    if let Ok(Err(error)) = told.await {
        debug!(%from, %error, "a new node did not receive its answer");
    }
}

async fn read(stream: &mut impl Io) -> io::Result<EnrollRequest> {
    let length = stream.read_u32_le().await? as usize;
    if length > ENROLL_BYTES_MAX {
        return Err(io::Error::other(format!(
            "the request is too large; the limit is {ENROLL_BYTES_MAX} bytes"
        )));
    }
    let mut frame = vec![0; length];
    stream.read_exact(&mut frame).await?;
    decode(&frame).map_err(io::Error::other)
}

async fn write(stream: &mut impl Io, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    stream.write_all(&length.to_le_bytes()).await?;
    stream.write_all(frame).await?;
    stream.shutdown().await
}
