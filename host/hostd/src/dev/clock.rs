//! `--clock`: another process moves the clock of a copy. It is no request of the protocol, so no real node can get it.
//!
//! The copy listens on a loopback port, because the path of a Unix socket has about 100 bytes at most. The address and a
//! secret are in a private file. A request is the secret and an order, and the answer is a `Result`; both are JSON.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hostd_replica::Replica;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::{copy, print};
use crate::config::Secret;
use crate::start_error::StartError;

const FILE: &str = "clock";
const MESSAGE_BYTES_MAX: u64 = 4 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What the clock is to do.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Order {
    Advance(Duration),
    Run,
    Hold,
}

pub(super) fn parse(text: &str) -> Result<Order, &'static str> {
    match text.trim() {
        "run" => Ok(Order::Run),
        "hold" => Ok(Order::Hold),
        text => hostd_schema::parse_duration(text.trim_start_matches('+'))
            .map(Order::Advance)
            .ok_or("write run, hold, or a duration such as 10m; to go back, start again with --at"),
    }
}

/// Gives an order to the copy that runs with this `--data`, and waits until it is carried out.
pub(super) async fn tell(data: &Path, order: Order) -> Result<(), StartError> {
    let ask = async {
        let file = std::fs::read(data.join(copy::DIRECTORY).join(FILE))?;
        let (address, secret): (SocketAddr, String) = serde_json::from_slice(&file)?;
        let mut stream = TcpStream::connect(address).await?;
        send(&mut stream, (secret, order)).await?;
        receive::<Result<String, String>>(&mut stream).await
    };
    let answer = ask.await.unwrap_or_else(|error| {
        Err(format!(
            "no copy answers in {} ({error}); give the --data that `hostd dev --from` has printed",
            data.display()
        ))
    });
    print::say(&answer.map_err(|error| StartError::Fault(format!("--clock: {error}")))?);
    Ok(())
}

/// Listens for orders to the copy in `directory`. The future carries them out, one after the other.
pub(super) async fn listen(
    directory: &Path,
    replica: Replica,
) -> io::Result<impl Future<Output = Infallible> + use<>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let secret = copy::new_secret();
    let file = serde_json::to_string(&(listener.local_addr()?, &secret))?;
    hostd_files::replace_file(&directory.join(FILE), &file, 0o600)?;
    let secret = Secret::from(secret);
    Ok(async move {
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let request = timeout(REQUEST_TIMEOUT, receive::<(String, Order)>(&mut stream)).await;
            if let Ok(Ok((given, order))) = request
                && secret.is(&given)
            {
                let _ = send(&mut stream, carry_out(&replica, order).await).await;
            }
        }
    })
}

async fn carry_out(replica: &Replica, order: Order) -> Result<String, String> {
    let runs = matches!(order, Order::Run);
    match order {
        Order::Advance(by) => replica.advance_clock(by).await.map_err(|it| it.message)?,
        Order::Run | Order::Hold => replica.run_clock(runs),
    }
    let state = if runs { "runs from" } else { "is held at" };
    let text = format!("the clock {state} {}", print::date(replica.date()));
    print::say(&text);
    Ok(text)
}

async fn send(stream: &mut TcpStream, message: impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(&message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream
        .take(MESSAGE_BYTES_MAX)
        .read_to_end(&mut bytes)
        .await?;
    Ok(serde_json::from_slice(&bytes)?)
}
