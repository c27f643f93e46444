//! A range of IP addresses, as `--trusted-proxy` names it.

use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv6Net};
use thiserror::Error;

/// One IP address, or a network in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork(Ipv6Net);

/// A text is not an [`IpNetwork`].
#[derive(Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct InvalidNetwork(&'static str);

const MALFORMED: InvalidNetwork =
    InvalidNetwork("write an IP address or a network, such as 127.0.0.1, 10.0.0.0/24 or fd00::/64");

impl IpNetwork {
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&mapped(address))
    }
}

/// IPv4 is mapped to IPv6, which is how a node that listens on `[::]` sees it.
fn mapped(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

impl FromStr for IpNetwork {
    type Err = InvalidNetwork;

    fn from_str(text: &str) -> Result<Self, InvalidNetwork> {
        let network = text.parse::<IpAddr>().map(IpNet::from);
        let network = network.or_else(|_| text.parse()).map_err(|_| MALFORMED)?;
        if network.prefix_len() == 0 {
            return Err(InvalidNetwork(
                "this would let every client choose its own address; name only the network of the proxies",
            ));
        }
        if network.network() != network.addr() {
            return Err(InvalidNetwork(
                "write the first address of the network, as in 10.0.0.0/24, or one address without a length",
            ));
        }
        let length = 128 - network.max_prefix_len() + network.prefix_len();
        Ok(Self(Ipv6Net::new_assert(mapped(network.addr()), length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_exactly_its_addresses() {
        for (network, inside, outside) in [
            ("127.0.0.1", "::ffff:127.0.0.1", "127.0.0.2"),
            ("10.0.0.0/23", "10.0.1.255", "10.0.2.0"),
            ("::1", "::1", "0.0.0.1"),
            ("fd00::/64", "fd00::9:9", "fd00:0:0:1::"),
        ] {
            let network: IpNetwork = network.parse().unwrap();
            assert!(network.contains(inside.parse().unwrap()), "{inside}");
            assert!(!network.contains(outside.parse().unwrap()), "{outside}");
        }
    }

    #[test]
    fn an_unclear_or_unlimited_network_is_refused() {
        for text in
            "localhost 10.0.0.1:80 10.0.0.0/ 10.0.0.0/33 10.0.0.1/8 0.0.0.0/0 ::/0".split(' ')
        {
            assert!(text.parse::<IpNetwork>().is_err(), "{text}");
        }
    }
}
