//! The reverse proxies in front of a node: the URLs at which they offer it, and whose client addresses it believes.
//!
//! It must not know requests or connections.

mod network;
mod public_url;

use std::net::{IpAddr, SocketAddr};

pub use network::{InvalidNetwork, IpNetwork};
pub use public_url::{InvalidPublicUrl, PublicUrl};

/// How clients reach a node other than directly.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    /// The values of `--public-url`.
    pub public_urls: Vec<PublicUrl>,
    /// The values of `--trusted-proxy`.
    pub trusted: Vec<IpNetwork>,
}

impl Proxies {
    /// Whether this is the address of a trusted proxy.
    pub(crate) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|network| network.contains(address))
    }

    /// The client of a request that came from `peer` with these lines of `X-Forwarded-For`. Its port is 0 if unknown.
    ///
    /// Each proxy appends the address of its own peer, and the client can write anything before that. So the list is read from
    /// its end, and only as long as a trusted proxy has written the entry.
    pub fn client_address<'a>(
        &self,
        peer: SocketAddr,
        lines: impl DoubleEndedIterator<Item = &'a [u8]>,
    ) -> SocketAddr {
        let mut entries = lines
            .rev()
            .flat_map(|line| line.rsplit(|byte| *byte == b','));
        let mut client = peer;
        while self.trusts(client.ip())
            && let Some(before) = entries.next().and_then(address)
        {
            client = before;
        }
        client
    }

    /// The longest path prefix of a public URL that `path` is, or lies under. Empty if there is none.
    pub(crate) fn prefix_of(&self, path: &str) -> &str {
        let covers = |prefix: &&str| {
            let rest = path.strip_prefix(*prefix);
            rest.is_some_and(|rest| match rest.strip_prefix('/') {
                // A prefix may begin like the routes of plugins. Then it is one only before a route of the node.
                Some(rest) if path.starts_with("/app/") => {
                    let first = rest.split('/').next().unwrap_or_default();
                    matches!(first, "" | "app") || public_url::ROUTES.contains(&first)
                }
                Some(_) => true,
                None => rest.is_empty(),
            })
        };
        let prefixes = self.public_urls.iter().map(PublicUrl::prefix);
        let longest = prefixes.filter(covers).max_by_key(|prefix| prefix.len());
        longest.unwrap_or_default()
    }
}

/// An entry of `X-Forwarded-For`. Some balancers add the port.
fn address(entry: &[u8]) -> Option<SocketAddr> {
    let text = str::from_utf8(entry.trim_ascii()).ok()?;
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    match bare.unwrap_or(text).parse() {
        Ok(address) => Some(SocketAddr::new(address, 0)),
        Err(_) => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_is_not_a_trusted_proxy() {
        let proxies = Proxies {
            trusted: vec!["10.0.0.0/8".parse().unwrap()],
            ..Proxies::default()
        };
        let client = |peer: &str, lines: &[u8]| {
            let lines = lines.split(|byte| *byte == b'\n');
            let client = proxies.client_address(peer.parse().unwrap(), lines);
            client.to_string()
        };
        for (lines, expected) in [
            (&b"192.0.2.1"[..], "192.0.2.1:0"),
            (b"127.0.0.1, 192.0.2.1", "192.0.2.1:0"),
            (b"127.0.0.1\n192.0.2.1\n10.1.1.1", "192.0.2.1:0"),
            (b"10.2.2.2, 192.0.2.1,10.1.1.1", "192.0.2.1:0"),
            (b"\xff\", 192.0.2.1:77", "192.0.2.1:77"),
            (b"2001:db8::1", "[2001:db8::1]:0"),
            (b"[2001:db8::1]", "[2001:db8::1]:0"),
            (b"[2001:db8::1]:77", "[2001:db8::1]:77"),
            (b"192.0.2.1, unknown, 10.1.1.1", "10.1.1.1:0"),
            (b"192.0.2.1,", "10.0.0.1:5"),
        ] {
            assert_eq!(client("10.0.0.1:5", lines), expected);
            assert_eq!(client("192.0.2.9:5", lines), "192.0.2.9:5");
        }
    }
}
