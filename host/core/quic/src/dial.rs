//! From a host name to a connection: name resolution, and dialling a name's addresses side by side (Happy Eyeballs,
//! RFC 8305).

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::sleep;

/// If there are several addresses, each one is dialled this much later than the one before.
pub const STAGGER: Duration = Duration::from_millis(150);

/// The addresses of `host:port`, at least one. It takes as long as the system's resolver does.
pub async fn resolve(address: &str) -> Result<Vec<SocketAddr>, String> {
    let failed = |why: &dyn std::fmt::Display| format!("cannot resolve {address}: {why}");
    let found = tokio::net::lookup_host(address).await;
    let found: Vec<_> = found.map_err(|error| failed(&error))?.collect();
    if found.is_empty() {
        return Err(failed(&"the name has no address"));
    }
    Ok(found)
}

/// Dials every address, each a little later than the one before, and returns the first success. For example, `localhost`
/// may mean an IPv6 address on which no node listens.
///
/// # Errors
/// The errors of all addresses, in the order in which they failed.
pub async fn dial_any<T, E, F>(
    addresses: impl IntoIterator<Item = SocketAddr>,
    dial: impl Fn(SocketAddr) -> F,
) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut dialling = FuturesUnordered::new();
    for (address, position) in addresses.into_iter().zip(0u32..) {
        let attempt = dial(address);
        dialling.push(async move {
            if position > 0 {
                sleep(STAGGER * position).await;
            }
            attempt.await
        });
    }
    let mut errors = Vec::new();
    while let Some(result) = dialling.next().await {
        match result {
            Ok(connected) => return Ok(connected),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_or_refusing_address_does_not_hide_one_that_answers() {
        let addresses = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let dial = async |address: SocketAddr| match address.port() {
            1 => std::future::pending().await,
            2 => Err("refused"),
            port => Ok(port),
        };
        assert_eq!(dial_any(addresses, &dial).await, Ok(3));
        assert_eq!(dial_any([addresses[1]], &dial).await, Err(vec!["refused"]));
    }
}
