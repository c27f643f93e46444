//! `hostctl ready`: asks `/readyz`, for containers that have neither a shell nor curl.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{Failure, FailureCode};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::{connect, output};

const REQUEST: &[u8] =
    b"GET /readyz?verbose HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Prints the checks of each node in `--server`.
pub(crate) fn run(global: &Global) -> Result<(), Exit> {
    let tls = connect::credentials(global)?.http_client_config();
    let tls = Arc::new(tls.map_err(Exit::Credentials)?);
    let (mut rows, mut unready) = (Vec::new(), Vec::new());
    for address in global.servers.iter().flatten() {
        let answer = ask(address, &tls, global.timeout);
        let (is_ready, checks) =
            answer.unwrap_or_else(|error| (false, format!("no answer: {error}")));
        if global.output == Format::Text {
            output::lines(&format!("{address}\n{}", checks.trim_end()))?;
        }
        rows.push(json!({"address": address, "ready": is_ready, "checks": checks.lines().collect::<Vec<_>>()}));
        unready.extend((!is_ready).then_some(address.as_str()));
    }
    if global.output == Format::Json {
        output::json(&rows)?;
    }
    if unready.is_empty() {
        return Ok(());
    }
    let message = format!("not ready: {}", unready.join(", "));
    Err(Exit::Call(
        Failure::new(FailureCode::NoLeader, message).into(),
    ))
}

/// Whether the node is ready, and its list of checks.
fn ask(address: &str, tls: &Arc<ClientConfig>, timeout: Duration) -> io::Result<(bool, String)> {
    let mut connected = Err(io::ErrorKind::NotFound.into());
    for found in address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&found, timeout));
    }
    let socket = connected?;
    socket.set_read_timeout(Some(timeout))?;
    let name = "hostd".try_into().map_err(io::Error::other)?;
    let connection = ClientConnection::new(Arc::clone(tls), name).map_err(io::Error::other)?;
    let mut stream = StreamOwned::new(connection, socket);
    stream.write_all(REQUEST)?;
    let mut response = Vec::new();
    // A node may close the connection without ending TLS.
    let ended = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response);
    match response.split_once("\r\n\r\n") {
        Some((head, body)) => Ok((head.starts_with("HTTP/1.1 200 "), body.to_owned())),
        None => Err(ended.err().unwrap_or(io::ErrorKind::UnexpectedEof.into())),
    }
}
